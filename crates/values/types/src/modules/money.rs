//! money, in the format of the locales C and `en_US`: dollars and cents.

use super::CustomType;
use crate::error::invalid_syntax;
use crate::{CustomValue, Datum, EvalContext, SqlType};
use sqlstate::{SqlError, SqlResult};

pub(super) const TYPE: CustomType = CustomType {
    is: |ty| ty == SqlType::MONEY,
    parse: |text, _, ctx| {
        ctx.settings.locales.require_dollars()?;
        parse(text).map(Datum::custom)
    },
    receive: |input, _, _| Ok(Datum::custom(Money(input.i64()?))),
    load: None,
    ordered: true,
};

/// In cents.
#[derive(Debug)]
pub struct Money(pub i64);

/// An amount with optional commas. A currency sign, and a minus or parentheses, may surround it.
fn parse(text: &str) -> SqlResult<Money> {
    let is_padding = |c: char| c.is_ascii_whitespace() || c == '$';
    let unsigned = text.trim_start_matches(is_padding);
    let amount = unsigned.strip_prefix(['-', '(', '+']).unwrap_or(unsigned).trim_start_matches(is_padding);
    let amount = amount.trim_end_matches(|c| is_padding(c) || matches!(c, ')' | '-' | '+')).replace(',', "");
    let (dollars, fraction) = amount.split_once('.').unwrap_or((&amount, ""));
    if !dollars.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
        return Err(invalid_syntax("money", text));
    }
    let mut digits = dollars.bytes().chain(fraction.bytes().chain([b'0'; 3]).take(3));
    let mills = digits.try_fold(0_i128, |value, digit| value.checked_mul(10)?.checked_add(i128::from(digit - b'0')));
    let cents = mills.map(|mills| mills.saturating_add(5) / 10 * if text.contains(['-', '(']) { -1 } else { 1 });
    cents.and_then(|cents| i64::try_from(cents).ok()).map(Money).ok_or_else(|| {
        SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, format!("value \"{text}\" is out of range for type money"))
    })
}

impl CustomValue for Money {
    fn ty(&self) -> SqlType {
        SqlType::MONEY
    }

    fn write_text(&self, ctx: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
        ctx.settings.locales.require_dollars()?;
        let cents = self.0.unsigned_abs();
        let dollars = (cents / 100).to_string();
        out.push_str(if self.0 < 0 { "-$" } else { "$" });
        for (position, digit) in dollars.char_indices() {
            if position > 0 && (dollars.len() - position).is_multiple_of(3) {
                out.push(',');
            }
            out.push(digit);
        }
        out.push_str(&format!(".{:02}", cents % 100));
        Ok(())
    }

    fn write_binary(&self, _: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        out.extend_from_slice(&self.0.to_be_bytes());
        Ok(())
    }

    fn write_key(&self, out: &mut Vec<u8>) {
        keyspace::encoding::put_int(out, self.0);
    }

    fn heap_bytes(&self) -> usize {
        size_of::<Money>()
    }
}
