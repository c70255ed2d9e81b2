//! UUIDs of RFC 9562: random ones, and those that derive from the clock or from a name.

use md5::{Digest, Md5};
use sqlstate::SqlResult;
use types::convert::TimestampTz;
use types::datetime::arithmetic::timestamptz_plus_interval;
use types::datetime::{SECOND, UNIX_EPOCH_SECONDS, timestamp_out_of_range};
use types::{Datum, EvalContext, Interval, buckets};

use crate::native::{Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[&[
    scalar!("uuidv7", |call; | time_ordered(&Interval::ZERO, call.ctx)),
    scalar!("uuidv7_interval", |call; shift: &Interval| time_ordered(shift, call.ctx)),
    scalar!("uuid_extract_version", |uuid: [u8; 16]| version(uuid)),
    scalar!("uuid_extract_timestamp", |uuid: [u8; 16]| timestamp(uuid).map(TimestampTz)),
    scalar!("gen_random_uuid", |call; | random(call.ctx)),
    scalar!("uuid_in_bucket", |uuid: [u8; 16], home: &Datum, count: i32| {
        let count = count.cast_unsigned();
        buckets::uuid_in(uuid, buckets::of(home, count), count)
    }),
    scalar!("uuid_generate_v4", |call; | random(call.ctx)),
    scalar!("uuid_generate_v3", |namespace: [u8; 16], name: &str| {
        let hash = Md5::new().chain_update(namespace).chain_update(name).finalize();
        versioned(u128::from_be_bytes(hash.into()), 3)
    }),
    scalar!("uuid_generate_v5", |namespace: [u8; 16], name: &str| {
        let hash = sha1::Sha1::new().chain_update(namespace).chain_update(name).finalize();
        versioned(hash[..16].iter().fold(0, |bits, byte| bits << 8 | u128::from(*byte)), 5)
    }),
    scalar!("uuid_generate_v1", |call; | from_clock(call.ctx)),
    scalar!("uuid_generate_v1mc", |call; | from_clock(call.ctx)),
    scalar!("uuid_nil", || [0_u8; 16]),
    scalar!("uuid_ns_dns", || namespace(0)),
    scalar!("uuid_ns_url", || namespace(1)),
    scalar!("uuid_ns_oid", || namespace(2)),
    scalar!("uuid_ns_x500", || namespace(4)),
]];

/// From 1582-10-15 to 2000-01-01, in units of 100 ns.
const GREGORIAN_OFFSET: i64 = 131_659_776_000_000_000;

/// The name spaces of RFC 4122, which differ in one digit.
fn namespace(number: u128) -> [u8; 16] {
    (0x6ba7_b810_9dad_11d1_80b4_00c0_4fd4_30c8 + (number << 96)).to_be_bytes()
}

fn random(ctx: &EvalContext<'_>) -> SqlResult<[u8; 16]> {
    let (high, low) = (ctx.environment.random_u64()?, ctx.environment.random_u64()?);
    Ok(versioned(u128::from(high) << 64 | u128::from(low), 4))
}

/// The node id is a random multicast address, never the machine's own.
fn from_clock(ctx: &EvalContext<'_>) -> SqlResult<[u8; 16]> {
    const MULTICAST: u64 = 1 << 40;
    let ticks = (ctx.environment.clock_time(ctx) * 10 + GREGORIAN_OFFSET) as u64;
    let time = ticks << 32 | ticks >> 16 & 0xffff_0000 | ticks >> 48;
    Ok(versioned(u128::from(time) << 64 | u128::from(ctx.environment.random_u64()? | MULTICAST), 1))
}

fn versioned(bits: u128, version: u128) -> [u8; 16] {
    (bits & !(0xf << 76) & !(0x3 << 62) | version << 76 | 0x2 << 62).to_be_bytes()
}

/// Version 7: 48 bits of Unix milliseconds, and 12 bits of their fraction, so that the UUIDs of a session ascend.
fn time_ordered(shift: &Interval, ctx: &EvalContext<'_>) -> SqlResult<[u8; 16]> {
    let time = timestamptz_plus_interval(ctx.environment.ascending_time(ctx)?, shift, &ctx.settings.time_zone)?;
    let micros = u128::try_from(i128::from(time) + i128::from(UNIX_EPOCH_SECONDS * SECOND)).ok();
    let micros = micros.filter(|micros| micros / 1000 < 1 << 48).ok_or_else(timestamp_out_of_range)?;
    Ok(versioned(
        (micros / 1000) << 80 | (micros % 1000 * 4096 / 1000) << 64 | u128::from(ctx.environment.random_u64()?),
        7,
    ))
}

/// `None` for another variant than that of the RFC.
fn version(uuid: [u8; 16]) -> Option<i16> {
    (uuid[8] >> 6 == 2).then(|| i16::from(uuid[6] >> 4))
}

fn timestamp(uuid: [u8; 16]) -> Option<i64> {
    let time = (u128::from_be_bytes(uuid) >> 64) as u64;
    match version(uuid)? {
        1 => Some((time >> 32 | (time & 0xffff_0000) << 16 | (time & 0xfff) << 48) as i64 / 10 - GREGORIAN_OFFSET / 10),
        7 => Some((time >> 16) as i64 * 1000 - UNIX_EPOCH_SECONDS * SECOND),
        _ => None,
    }
}
