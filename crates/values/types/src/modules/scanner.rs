//! A cursor over the text form of a value.

use sqlstate::SqlResult;

use crate::convert::FromDatum;
use crate::{Datum, EvalContext, SqlType};

pub(crate) struct Scanner<'t> {
    pub text: &'t str,
    pub rest: &'t str,
}

impl<'t> Scanner<'t> {
    pub fn new(text: &'t str) -> Scanner<'t> {
        Scanner { text, rest: text }
    }

    /// The position of the next character, from 1. It takes linear time, and is for messages.
    pub fn position(&self) -> usize {
        self.text[..self.text.len() - self.rest.len()].chars().count() + 1
    }

    pub fn accept(&mut self, wanted: char) -> bool {
        interrupt::checkpoint();
        let Some(rest) = self.rest.strip_prefix(wanted) else { return false };
        self.rest = rest;
        true
    }

    pub fn take_while(&mut self, test: fn(char) -> bool) -> &'t str {
        self.take(self.rest.find(|c| !test(c)).unwrap_or(self.rest.len()))
    }

    pub fn after_blanks(&mut self) -> &mut Self {
        self.take_while(|c| matches!(c, ' ' | '\t'..='\r'));
        self
    }

    /// The longest text that is a floating-point number.
    pub fn float(&mut self) -> Option<&'t str> {
        let bytes = self.rest.as_bytes();
        let after_sign = |at: usize| at + usize::from(matches!(bytes.get(at), Some(b'+' | b'-')));
        let after_digits = |at: usize| at + bytes[at..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        let start = after_sign(0);
        for word in ["infinity", "inf", "nan"] {
            if bytes.get(start..start + word.len()).is_some_and(|found| found.eq_ignore_ascii_case(word.as_bytes())) {
                return Some(self.take(start + word.len()));
            }
        }
        let mut end = after_digits(start);
        if bytes.get(end) == Some(&b'.') {
            end = after_digits(end + 1);
        }
        if !bytes[start..end].iter().any(u8::is_ascii_digit) {
            return None;
        }
        if matches!(bytes.get(end), Some(b'e' | b'E')) && bytes.get(after_sign(end + 1)).is_some_and(u8::is_ascii_digit)
        {
            end = after_digits(after_sign(end + 1));
        }
        Some(self.take(end))
    }

    fn take(&mut self, length: usize) -> &'t str {
        let (taken, rest) = self.rest.split_at(length);
        self.rest = rest;
        taken
    }
}

/// The value of a result of [`Scanner::float`].
pub(crate) fn parse_f64(text: &str) -> SqlResult<f64> {
    f64::from_datum(&Datum::parse(text, SqlType::FLOAT8, &EvalContext::detached())?)
}
