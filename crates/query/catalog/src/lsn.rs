//! Log sequence numbers: positions in a stream of changes.

use std::fmt;

use keyspace::Timestamp;
use types::{Datum, EvalContext, SqlType};

/// The LSN of one of Cairn's transactions is its commit timestamp. As a position, an LSN follows all transactions with
/// lower ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lsn(pub u64);

impl Lsn {
    /// The position that follows everything committed at or below `at`.
    pub fn after(at: Timestamp) -> Lsn {
        Lsn(at.0.saturating_add(1))
    }

    /// The inverse of [`Lsn::after`].
    pub fn last_included(self) -> Timestamp {
        Timestamp(self.0).before()
    }

    /// Reads the text form, such as `16/B374D848`.
    pub fn parse(text: &str) -> Option<Lsn> {
        let half = |digits: &str| u32::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'));
        let (high, low) = text.split_once('/')?;
        Some(Lsn(u64::from(half(high)?) << 32 | u64::from(half(low)?)))
    }

    /// The value of type `pg_lsn`.
    pub fn to_datum(self) -> Datum {
        Datum::parse(&self.to_string(), SqlType::PG_LSN, &EvalContext::detached()).expect("the text form is valid")
    }

    /// `None` for NULL.
    pub fn from_datum(value: &Datum) -> Option<Lsn> {
        if value.is_null() {
            None
        } else {
            Lsn::parse(&value.text_form(SqlType::PG_LSN, &EvalContext::detached()).ok()?)
        }
    }
}

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 as u32)
    }
}
