//! money, in the format of the C locale: dollars and cents.

use super::Module;
use crate::custom::CustomType;
use crate::error::invalid_syntax;
use crate::native::{Table, comparisons, scalar};
use crate::numeric::{division_by_zero, out_of_range};
use crate::{CustomValue, Datum, EvalContext, EvalError, EvalResult, Numeric, SqlType};

pub(super) const MODULE: Module = Module {
    types: &[CustomType {
        is: |ty| ty == SqlType::MONEY,
        parse: |text, _, _| parse(text).map(Datum::custom),
        receive: |input, _, _| Ok(Datum::custom(Money(input.i64()?))),
        load: None,
        ordered: true,
    }],
    functions: &[
        FUNCTIONS,
        comparisons!("cash_"),
        by_integer!("int2"),
        by_integer!("int4"),
        by_integer!("int8"),
        by_float!("flt4"),
        by_float!("flt8"),
    ],
    ..Module::EMPTY
};

macro_rules! by_integer {
    ($name:literal) => {
        &[
            scalar!(concat!("cash_mul_", $name), |a: &Money, b: i64| checked(a.0.checked_mul(b))),
            scalar!(concat!($name, "_mul_cash"), |b: i64, a: &Money| checked(a.0.checked_mul(b))),
            scalar!(concat!("cash_div_", $name), |a: &Money, b: i64| checked(a.0.checked_div(divisor(b)?))),
        ]
    };
}

macro_rules! by_float {
    ($name:literal) => {
        &[
            scalar!(concat!("cash_mul_", $name), |a: &Money, b: f64| rounded(a.0 as f64 * b)),
            scalar!(concat!($name, "_mul_cash"), |b: f64, a: &Money| rounded(a.0 as f64 * b)),
            scalar!(concat!("cash_div_", $name), |a: &Money, b: f64| rounded(a.0 as f64 / divisor(b)?)),
        ]
    };
}

use {by_float, by_integer};

const FUNCTIONS: Table = &[
    scalar!("cash_pl", |a: &Money, b: &Money| checked(a.0.checked_add(b.0))),
    scalar!("cash_mi", |a: &Money, b: &Money| checked(a.0.checked_sub(b.0))),
    scalar!("cash_div_cash", |a: &Money, b: &Money| a.0 as f64 / divisor(b.0)? as f64),
    scalar!("cashlarger", |a: &Money, b: &Money| Money(a.0.max(b.0))),
    scalar!("cashsmaller", |a: &Money, b: &Money| Money(a.0.min(b.0))),
    scalar!("cash_words", |a: &Money| in_words(a.0)),
    scalar!("cash_numeric", |a: &Money| Numeric::from_scaled(i128::from(a.0), 2)),
    scalar!("numeric_cash", |value: &Numeric| Money(value.mul(&Numeric::from(100))?.to_i64()?)),
    scalar!("int4_cash", |value: i64| Money(value * 100)),
    scalar!("int8_cash", |value: i64| value.checked_mul(100).map(Money).ok_or_else(|| out_of_range("bigint"))),
];

/// In cents.
#[derive(Debug)]
struct Money(i64);

fn checked(cents: Option<i64>) -> EvalResult<Money> {
    cents.map(Money).ok_or_else(|| out_of_range("money"))
}

fn rounded(cents: f64) -> EvalResult<Money> {
    checked(i64::try_from(cents.round_ties_even() as i128).ok().filter(|_| !cents.is_nan()))
}

fn divisor<T: Default + PartialEq>(value: T) -> EvalResult<T> {
    if value == T::default() { Err(division_by_zero()) } else { Ok(value) }
}

/// `One hundred twenty three dollars and zero cents`
fn in_words(amount: i64) -> String {
    const GROUPS: [&str; 6] = ["", " thousand ", " million ", " billion ", " trillion ", " quadrillion "];
    let (dollars, cents) = (amount.unsigned_abs() / 100, amount.unsigned_abs() % 100);
    let mut out = String::from(if amount < 0 { "minus " } else { "" });
    for (power, name) in GROUPS.iter().enumerate().rev() {
        match dollars / 1000_u64.pow(power as u32) % 1000 {
            0 if power > 0 || dollars > 0 => {}
            group => out.extend([&number_in_words(group as usize), *name]),
        }
    }
    let plural = |count: u64| if count == 1 { "" } else { "s" };
    out += &format!(" dollar{} and {} cent{}", plural(dollars), number_in_words(cents as usize), plural(cents));
    out[..1].make_ascii_uppercase();
    out
}

/// A number below 1000.
fn number_in_words(number: usize) -> String {
    const SMALL: [&str; 20] = [
        "zero",
        "one",
        "two",
        "three",
        "four",
        "five",
        "six",
        "seven",
        "eight",
        "nine",
        "ten",
        "eleven",
        "twelve",
        "thirteen",
        "fourteen",
        "fifteen",
        "sixteen",
        "seventeen",
        "eighteen",
        "nineteen",
    ];
    const TENS: [&str; 8] = ["twenty", "thirty", "forty", "fifty", "sixty", "seventy", "eighty", "ninety"];
    match (number / 100, number % 100) {
        (0, small @ ..20) => SMALL[small].to_owned(),
        (0, rest) if rest % 10 == 0 => TENS[rest / 10 - 2].to_owned(),
        (0, rest) => format!("{} {}", TENS[rest / 10 - 2], SMALL[rest % 10]),
        (hundreds, 0) => format!("{} hundred", SMALL[hundreds]),
        (hundreds, small @ ..20) => format!("{} hundred and {}", SMALL[hundreds], SMALL[small]),
        (hundreds, rest) => format!("{} hundred {}", SMALL[hundreds], number_in_words(rest)),
    }
}

/// An amount with optional commas. A currency sign, and a minus or parentheses, may surround it.
fn parse(text: &str) -> EvalResult<Money> {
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
        EvalError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, format!("value \"{text}\" is out of range for type money"))
    })
}

impl CustomValue for Money {
    fn ty(&self) -> SqlType {
        SqlType::MONEY
    }

    fn write_text(&self, _: &EvalContext<'_>, out: &mut String) {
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
    }

    fn write_binary(&self, _: &EvalContext<'_>, out: &mut Vec<u8>) -> EvalResult<()> {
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
