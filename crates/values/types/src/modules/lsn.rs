//! pg_lsn: a 64-bit position in a log, written as two hexadecimal halves.

use super::CustomType;
use crate::error::invalid_syntax;
use crate::{CustomValue, Datum, EvalContext, Numeric, SqlType, lookup3};
use sqlstate::SqlResult;

pub(super) const TYPE: CustomType = CustomType {
    is: |ty| ty == SqlType::PG_LSN,
    parse: |text, _, _| parse(text).map(Datum::custom).ok_or_else(|| invalid_syntax("pg_lsn", text)),
    receive: |input, _, _| Ok(Datum::custom(Lsn(u64::from_be_bytes(input.take()?)))),
    load: None,
    ordered: true,
};

#[derive(Debug)]
pub struct Lsn(pub u64);

impl Lsn {
    pub fn numeric(&self) -> Numeric {
        Numeric::from(i128::from(self.0))
    }
}

fn parse(text: &str) -> Option<Lsn> {
    let half =
        |digits: &str| u64::from_str_radix(digits, 16).ok().filter(|_| digits.len() <= 8 && !digits.starts_with('+'));
    let (high, low) = text.split_once('/')?;
    Some(Lsn(half(high)? << 32 | half(low)?))
}

impl CustomValue for Lsn {
    fn ty(&self) -> SqlType {
        SqlType::PG_LSN
    }

    fn write_text(&self, _: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
        out.push_str(&format!("{:X}/{:X}", self.0 >> 32, self.0 as u32));
        Ok(())
    }

    fn write_binary(&self, _: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        self.write_key(out);
        Ok(())
    }

    fn write_key(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0.to_be_bytes());
    }

    fn hash(&self, seed: i64) -> SqlResult<i64> {
        Ok(lookup3::integer(self.0 as i64, seed))
    }

    fn heap_bytes(&self) -> usize {
        size_of::<Lsn>()
    }
}
