//! The functions and operators of money.

use sqlstate::SqlResult;
use types::Numeric;
use types::modules::money::Money;
use types::numeric::{division_by_zero, out_of_range};

use crate::native::{Module, Table, comparisons, scalar};

pub(super) const MODULE: Module = Module {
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
    scalar!("cash_numeric", |call; a: &Money| {
        call.ctx.settings.locales.require_dollars()?;
        Numeric::from_scaled(i128::from(a.0), 2)
    }),
    scalar!("numeric_cash", |call; value: &Numeric| {
        call.ctx.settings.locales.require_dollars()?;
        Money(value.mul(&Numeric::from(100))?.to_i64()?)
    }),
    scalar!("int4_cash", |call; value: i64| {
        call.ctx.settings.locales.require_dollars()?;
        Money(value * 100)
    }),
    scalar!("int8_cash", |call; value: i64| {
        call.ctx.settings.locales.require_dollars()?;
        value.checked_mul(100).map(Money).ok_or_else(|| out_of_range("bigint"))
    }),
];

fn checked(cents: Option<i64>) -> SqlResult<Money> {
    cents.map(Money).ok_or_else(|| out_of_range("money"))
}

fn rounded(cents: f64) -> SqlResult<Money> {
    checked(i64::try_from(cents.round_ties_even() as i128).ok().filter(|_| !cents.is_nan()))
}

fn divisor<T: Default + PartialEq>(value: T) -> SqlResult<T> {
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
