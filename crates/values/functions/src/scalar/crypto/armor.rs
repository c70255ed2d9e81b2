//! The ASCII armor of OpenPGP: Base64 with headers and a checksum.

use sqlstate::{SqlError, SqlResult};
use types::convert::FromDatum;
use types::{ArrayValue, Datum};

use super::{invalid, pgp_error};
use crate::native::{SetTable, Table, rows, scalar};
use crate::scalar::bytes::{decode_base64, encode_base64};

pub(super) const FUNCTIONS: Table = &[
    ("pg_armor", |_, args| {
        let headers = if let [_, keys, values] = args { headers(keys, values)? } else { String::new() };
        Ok(Datum::text(armor(FromDatum::from_datum(args[0])?, &headers)))
    }),
    scalar!("pg_dearmor", |text: &str| dearmor(text).ok_or_else(corrupt)),
];

pub(crate) const SET_FUNCTIONS: SetTable = &[("pgp_armor_headers", |_, args| {
    let (headers, _) = split(FromDatum::from_datum(args[0])?).ok_or_else(corrupt)?;
    let row = |line: &&str| line.split_once(": ").map(|(key, value)| vec![Datum::text(key), Datum::text(value)]);
    headers.iter().map(row).collect::<Option<_>>().map(rows).ok_or_else(corrupt)
})];

fn corrupt() -> SqlError {
    pgp_error("Corrupt ascii-armor")
}

fn headers(keys: &Datum, values: &Datum) -> SqlResult<String> {
    let (keys, values) = (<&ArrayValue>::from_datum(keys)?, <&ArrayValue>::from_datum(values)?);
    if keys.dimensions.len() > 1 || keys.dimensions.len() != values.dimensions.len() {
        return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts"));
    }
    if keys.elements.len() != values.elements.len() {
        return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "mismatched array dimensions"));
    }
    let line = |(key, value)| Ok(format!("{}: {}\n", header_part(key, "key")?, header_part(value, "value")?));
    keys.elements.iter().zip(&values.elements).map(line).collect()
}

fn header_part<'a>(part: &'a Datum, name: &str) -> SqlResult<&'a str> {
    let Datum::Text(text) = part else {
        return Err(SqlError::new(
            sqlstate::NULL_VALUE_NOT_ALLOWED,
            format!("null value not allowed for header {name}"),
        ));
    };
    let forbidden = match &**text {
        text if !text.is_ascii() => "non-ASCII characters",
        text if name == "key" && text.contains(": ") => "\": \"",
        text if text.contains('\n') => "newlines",
        text => return Ok(text),
    };
    Err(invalid(format!("header {name} must not contain {forbidden}")))
}

fn armor(data: &[u8], headers: &str) -> String {
    let mut out = format!("-----BEGIN PGP MESSAGE-----\n{headers}\n");
    encode_base64(&mut out, data);
    out.push_str(if out.ends_with('\n') { "=" } else { "\n=" });
    encode_base64(&mut out, &checksum(data));
    out + "\n-----END PGP MESSAGE-----\n"
}

/// The header lines and the lines of the body.
fn split(text: &str) -> Option<(Vec<&str>, Vec<&str>)> {
    let mut lines = text.lines().skip_while(|line| !line.starts_with("-----BEGIN")).skip(1);
    let headers = lines.by_ref().take_while(|line| !line.is_empty()).collect();
    let mut body: Vec<&str> = lines.collect();
    body.truncate(body.iter().position(|line| line.starts_with("-----END"))?);
    Some((headers, body))
}

fn dearmor(text: &str) -> Option<Vec<u8>> {
    let (_, body) = split(text)?;
    let (last, lines) = body.split_last()?;
    let data = decode_base64(&lines.concat()).ok()?;
    (decode_base64(last.strip_prefix('=')?).ok()? == checksum(&data)).then_some(data)
}

/// CRC-24.
fn checksum(data: &[u8]) -> [u8; 3] {
    let shift = |crc: u32, _| if crc & 0x80_0000 == 0 { crc << 1 } else { crc << 1 ^ 0x186_4cfb };
    let [_, bytes @ ..] =
        data.iter().fold(0xb7_04ce, |crc, byte| (0..8).fold(crc ^ u32::from(*byte) << 16, shift)).to_be_bytes();
    bytes
}
