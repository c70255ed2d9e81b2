//! `query_int` of the extension intarray: a condition on the elements of an array, such as `1 & (2 | !3)`.

use sqlstate::{SqlError, SqlResult};

use super::CustomType;
use super::boolean_query::{BooleanQuery, syntax_error};
use super::scanner::Scanner;
use crate::{CustomValue, Datum, EvalContext, SqlType};

pub(super) const TYPE: CustomType = CustomType {
    is: |ty| ty == SqlType::QUERY_INT,
    parse: |text, _, _| IntQuery::parse(text, integer).map(Datum::custom),
    receive: |_, _, _| Err(no_binary_form("input")),
    load: Some(|body, _| IntQuery::parse(std::str::from_utf8(body).ok()?, integer).ok().map(Datum::custom)),
    ordered: false,
};

pub type IntQuery = BooleanQuery<i32>;

/// As in C, a leading zero makes the number octal, and it ends before any other digit.
fn integer(input: &mut Scanner<'_>) -> SqlResult<i32> {
    let sign = if input.accept('-') { -1 } else { 1 };
    let digits = input.take_while(|c| c.is_ascii_digit());
    let radix = if digits.starts_with('0') { 8 } else { 10 };
    let value = digits
        .chars()
        .map_while(|c| c.to_digit(radix))
        .try_fold(0_i32, |value, digit| value.checked_mul(radix as i32)?.checked_add(sign * digit as i32));
    value.filter(|_| !digits.is_empty()).ok_or_else(|| syntax_error("syntax error"))
}

fn no_binary_form(direction: &str) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("no binary {direction} function available for type query_int"))
}

impl CustomValue for IntQuery {
    fn ty(&self) -> SqlType {
        SqlType::QUERY_INT
    }

    fn write_text(&self, _: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
        out.push_str(&self.to_string());
        Ok(())
    }

    fn write_binary(&self, _: &EvalContext<'_>, _: &mut Vec<u8>) -> SqlResult<()> {
        Err(no_binary_form("output"))
    }

    fn write_key(&self, out: &mut Vec<u8>) {
        self.store(out);
    }

    fn store(&self, out: &mut Vec<u8>) {
        out.extend(self.to_string().into_bytes());
    }

    fn heap_bytes(&self) -> usize {
        self.item_bytes()
    }
}
