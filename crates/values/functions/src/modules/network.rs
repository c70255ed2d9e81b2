//! The functions and operators of inet, cidr, macaddr and macaddr8.

use sqlstate::{SqlError, SqlResult};
use types::SqlType;
use types::modules::inet::{Inet, out_of_range};
use types::modules::mac::Mac;

use crate::native::{Module, Table, comparisons, scalar};

pub(super) const MODULE: Module = Module {
    functions: &[INET, MAC, comparisons!("network_"), comparisons!("macaddr_"), comparisons!("macaddr8_")],
    ..Module::EMPTY
};

const INET: Table = &[
    scalar!("network_sub", |a: &Inet, b: &Inet| a.prefix > b.prefix && a.overlaps(b)),
    scalar!("network_subeq", |a: &Inet, b: &Inet| a.prefix >= b.prefix && a.overlaps(b)),
    scalar!("network_sup", |a: &Inet, b: &Inet| a.prefix < b.prefix && a.overlaps(b)),
    scalar!("network_supeq", |a: &Inet, b: &Inet| a.prefix <= b.prefix && a.overlaps(b)),
    scalar!("network_overlap", |a: &Inet, b: &Inet| a.overlaps(b)),
    scalar!("network_host", |a: &Inet| a.host()),
    scalar!("network_show", |a: &Inet| format!("{}/{}", a.host(), a.prefix)),
    scalar!("inet_abbrev", |a: &Inet| a.text()),
    scalar!("cidr_abbrev", |a: &Inet| a.abbreviated()),
    scalar!("network_masklen", |a: &Inet| i32::from(a.prefix)),
    scalar!("network_family", |a: &Inet| if a.width == 32 { 4 } else { 6 }),
    scalar!("network_network", |a: &Inet| a.network()),
    scalar!("inet_to_cidr", |a: &Inet| a.network()),
    scalar!("network_broadcast", |a: &Inet| a.with_address(a.address | a.host_mask())),
    scalar!("network_netmask", |a: &Inet| Inet { prefix: a.width, ..a.with_address(!a.host_mask()) }),
    scalar!("network_hostmask", |a: &Inet| Inet { prefix: a.width, ..a.with_address(a.host_mask()) }),
    scalar!("inet_set_masklen", |a: &Inet, length: i32| a.with_prefix(length)),
    scalar!("cidr_set_masklen", |a: &Inet, length: i32| a.with_prefix(length)?.network()),
    scalar!("inet_same_family", |a: &Inet, b: &Inet| a.width == b.width),
    scalar!("inet_merge", |a: &Inet, b: &Inet| merge(a, b)),
    scalar!("inetnot", |a: &Inet| a.with_address(!a.address)),
    scalar!("inetand", |a: &Inet, b: &Inet| combine(a, b, "AND", a.address & b.address)),
    scalar!("inetor", |a: &Inet, b: &Inet| combine(a, b, "OR", a.address | b.address)),
    scalar!("inetpl", |a: &Inet, offset: i64| a.plus(i128::from(offset))),
    scalar!("sql2631", |offset: i64, a: &Inet| a.plus(i128::from(offset))),
    scalar!("inetmi_int8", |a: &Inet, offset: i64| a.plus(-i128::from(offset))),
    scalar!("inetmi", |a: &Inet, b: &Inet| distance(a, b)),
];

const MAC: Table = &[
    scalar!("macaddr_not", |a: &Mac| a.combine(a, |a, _| !a)),
    scalar!("macaddr_and", |a: &Mac, b: &Mac| a.combine(b, |a, b| a & b)),
    scalar!("macaddr_or", |a: &Mac, b: &Mac| a.combine(b, |a, b| a | b)),
    scalar!("macaddr_trunc", |a: &Mac| a.manufacturer()),
    scalar!("macaddr8_not", |a: &Mac| a.combine(a, |a, _| !a)),
    scalar!("macaddr8_and", |a: &Mac, b: &Mac| a.combine(b, |a, b| a & b)),
    scalar!("macaddr8_or", |a: &Mac, b: &Mac| a.combine(b, |a, b| a | b)),
    scalar!("macaddr8_trunc", |a: &Mac| a.manufacturer()),
    scalar!("macaddr8_set7bit", |a: &Mac| Mac([&[a.0[0] | 0x02], &a.0[1..]].concat())),
    scalar!("macaddrtomacaddr8", |a: &Mac| Mac::of(a.0.clone(), SqlType::MACADDR8)),
    scalar!("macaddr8tomacaddr", |a: &Mac| a.shortened()),
];

fn check_same_family(a: &Inet, b: &Inet, message: impl Into<String>) -> SqlResult<()> {
    if a.width == b.width { Ok(()) } else { Err(SqlError::invalid_parameter(message)) }
}

fn combine(a: &Inet, b: &Inet, operation: &str, address: u128) -> SqlResult<Inet> {
    check_same_family(a, b, format!("cannot {operation} inet values of different sizes"))?;
    Ok(Inet { prefix: a.prefix.max(b.prefix), ..a.with_address(address) })
}

fn merge(a: &Inet, b: &Inet) -> SqlResult<Inet> {
    check_same_family(a, b, "cannot merge addresses from different families")?;
    let common = (a.address ^ b.address).leading_zeros() as u8 - (128 - a.width);
    Ok(Inet { prefix: common.min(a.prefix).min(b.prefix), ..*a }.network())
}

fn distance(a: &Inet, b: &Inet) -> SqlResult<i64> {
    check_same_family(a, b, "cannot subtract inet values of different sizes")?;
    i64::try_from(a.address.wrapping_sub(b.address) as i128).map_err(|_| out_of_range())
}
