//! pg_lsn: a 64-bit position in a log, written as two hexadecimal halves.

use super::Module;
use crate::custom::CustomType;
use crate::error::invalid_syntax;
use crate::native::{comparisons, scalar};
use crate::{CustomValue, Datum, EvalContext, EvalError, EvalResult, Numeric, SqlType};

pub(super) const MODULE: Module = Module {
    types: &[CustomType {
        is: |ty| ty == SqlType::PG_LSN,
        parse: |text, _, _| parse(text).map(Datum::custom).ok_or_else(|| invalid_syntax("pg_lsn", text)),
        receive: |input, _, _| Ok(Datum::custom(Lsn(u64::from_be_bytes(input.take()?)))),
        load: None,
        ordered: true,
    }],
    functions: &[
        comparisons!("pg_lsn_"),
        &[
            scalar!("pg_lsn_mi", |a: &Lsn, b: &Lsn| a.numeric().sub(&b.numeric())),
            scalar!("pg_wal_lsn_diff", |a: &Lsn, b: &Lsn| a.numeric().sub(&b.numeric())),
            scalar!("pg_lsn_pli", |a: &Lsn, bytes: &Numeric| from_numeric(&a.numeric().add(bytes)?)),
            scalar!("sql5023", |bytes: &Numeric, a: &Lsn| from_numeric(&a.numeric().add(bytes)?)),
            scalar!("pg_lsn_mii", |a: &Lsn, bytes: &Numeric| from_numeric(&a.numeric().sub(bytes)?)),
            scalar!("numeric_pg_lsn", |value: &Numeric| from_numeric(value)),
        ],
    ],
    ..Module::EMPTY
};

#[derive(Debug)]
struct Lsn(u64);

impl Lsn {
    fn numeric(&self) -> Numeric {
        Numeric::from(i128::from(self.0))
    }
}

fn parse(text: &str) -> Option<Lsn> {
    let half =
        |digits: &str| u64::from_str_radix(digits, 16).ok().filter(|_| digits.len() <= 8 && !digits.starts_with('+'));
    let (high, low) = text.split_once('/')?;
    Some(Lsn(half(high)? << 32 | half(low)?))
}

fn from_numeric(value: &Numeric) -> EvalResult<Lsn> {
    if !value.is_finite() {
        let message = format!("cannot convert {} to pg_lsn", if value.is_nan() { "NaN" } else { "infinity" });
        return Err(EvalError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    let position = value.round(0)?.as_scaled().and_then(|(position, _)| u64::try_from(position).ok());
    position.map(Lsn).ok_or_else(|| EvalError::new(sqlstate::INVALID_PARAMETER_VALUE, "pg_lsn out of range"))
}

impl CustomValue for Lsn {
    fn ty(&self) -> SqlType {
        SqlType::PG_LSN
    }

    fn write_text(&self, _: &EvalContext<'_>, out: &mut String) {
        out.push_str(&format!("{:X}/{:X}", self.0 >> 32, self.0 as u32));
    }

    fn write_binary(&self, _: &EvalContext<'_>, out: &mut Vec<u8>) -> EvalResult<()> {
        self.write_key(out);
        Ok(())
    }

    fn write_key(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0.to_be_bytes());
    }

    fn hash(&self, seed: i64) -> EvalResult<i64> {
        Ok(crate::hash::integer(self.0 as i64, seed))
    }

    fn heap_bytes(&self) -> usize {
        size_of::<Lsn>()
    }
}
