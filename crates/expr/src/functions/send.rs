//! The send functions of types, called by name: a value's binary form as a bytea.

use crate::native::{Call, Table};
use crate::{Datum, EvalResult};

pub(super) const FUNCTIONS: &[Table] = &[&[
    ("boolsend", send),
    ("byteasend", send),
    ("charsend", send),
    ("namesend", send),
    ("textsend", send),
    ("bpcharsend", send),
    ("varcharsend", send),
    ("int2send", send),
    ("int4send", send),
    ("int8send", send),
    ("oidsend", send),
    ("float4send", send),
    ("float8send", send),
    ("numeric_send", send),
    ("date_send", send),
    ("time_send", send),
    ("timetz_send", send),
    ("timestamp_send", send),
    ("timestamptz_send", send),
    ("interval_send", send),
    ("uuid_send", send),
    ("json_send", send),
    ("jsonb_send", send),
    ("array_send", send),
    ("record_send", send),
    ("enum_send", send),
    ("range_send", send),
    ("multirange_send", send),
    ("bit_send", send),
    ("varbit_send", send),
    ("cash_send", send),
    ("inet_send", send),
    ("cidr_send", send),
    ("macaddr_send", send),
    ("macaddr8_send", send),
    ("tsvectorsend", send),
    ("tsquerysend", send),
    ("jsonpath_send", send),
    ("hstore_send", send),
    ("pg_lsn_send", send),
    ("pg_snapshot_send", send),
    ("tidsend", send),
    ("xidsend", send),
    ("xid8send", send),
    ("cidsend", send),
    ("oidvectorsend", send),
    ("int2vectorsend", send),
    ("anyarray_send", send),
    ("regclasssend", send),
    ("regtypesend", send),
]];

fn send(call: &Call<'_>, args: &[&Datum]) -> EvalResult<Datum> {
    let mut out = Vec::new();
    args.iter().try_for_each(|value| value.to_binary(call.arg_type(0), call.ctx, &mut out))?;
    Ok(Datum::Bytea(out.into()))
}
