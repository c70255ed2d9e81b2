//! Numbers with a decimal point or comma, and with separators between thousands.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecimalMark {
    Point,
    Comma,
}

/// The value of `12.5%`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Percent {
    /// 0.125, as in a spreadsheet.
    Fraction,
    /// 12.5.
    Number,
}

pub(crate) const PERCENT: &str = "%";
const CURRENCY_SYMBOLS: [char; 13] = ['$', '€', '£', '¥', '₹', '₩', '₽', '₺', '₪', '₫', '₴', '₱', '฿'];
const CURRENCY_CODES: [&str; 17] = [
    "AUD", "BRL", "CAD", "CHF", "CNY", "CZK", "DKK", "EUR", "GBP", "INR", "JPY", "MXN", "NOK", "PLN", "SEK", "USD",
    "zł",
];

/// Besides the point or comma that is not the decimal mark.
const GROUP_SEPARATORS: [char; 6] = [' ', '\u{a0}', '\u{202f}', '\u{2009}', '\'', '’'];

/// The number under [`DecimalMark::Point`] and under [`DecimalMark::Comma`].
pub(crate) fn readings(text: &str) -> [Option<String>; 2] {
    [DecimalMark::Point, DecimalMark::Comma].map(|mark| parse(text, mark))
}

/// The number in PostgreSQL's spelling.
pub(crate) fn parse(text: &str, mark: DecimalMark) -> Option<String> {
    let (sign, unsigned) = split_sign(text);
    let (decimal, other) = if mark == DecimalMark::Point { ('.', ',') } else { (',', '.') };
    let (mantissa, exponent) = unsigned.split_at(unsigned.find(['e', 'E']).unwrap_or(unsigned.len()));
    let (whole, fraction) = mantissa.split_once(decimal).map_or((mantissa, None), |(whole, it)| (whole, Some(it)));
    let has_exponent = |exponent: &str| is_digits(exponent[1..].strip_prefix(['+', '-']).unwrap_or(&exponent[1..]));
    if !fraction.is_none_or(is_digits) || !(exponent.is_empty() || has_exponent(exponent)) {
        return None;
    }
    let whole = if whole.is_empty() && fraction.is_some() { "0".to_owned() } else { ungrouped(whole, other)? };
    Some(format!(
        "{sign}{whole}{}{}{exponent}",
        if fraction.is_some() { "." } else { "" },
        fraction.unwrap_or_default()
    ))
}

/// Accountants write a negative number in brackets, and some programs with the sign after it.
fn split_sign(text: &str) -> (&str, &str) {
    let bracketed = || text.strip_prefix('(')?.strip_suffix(')');
    match text.strip_prefix(['-', '−']).or_else(bracketed).or_else(|| text.strip_suffix('-')) {
        Some(unsigned) => ("-", unsigned),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    }
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn ungrouped(whole: &str, other_mark: char) -> Option<String> {
    let Some(separator) = whole.chars().find(|letter| *letter == other_mark || GROUP_SEPARATORS.contains(letter))
    else {
        return is_digits(whole).then(|| whole.to_owned());
    };
    let (first, rest) = whole.split_once(separator)?;
    let is_grouped = is_digits(first)
        && first.len() <= 3
        && !first.starts_with('0')
        && rest.split(separator).all(|group| group.len() == 3 && is_digits(group));
    is_grouped.then(|| whole.replace(separator, ""))
}

/// True for digits that name something, such as a postal code or a telephone number. A number type would change them.
pub(crate) fn is_code(text: &str) -> bool {
    let has_fraction = text.contains(['.', ',']);
    let has_leading_zero = matches!(split_sign(text).1.as_bytes(), [b'0', b'0'..=b'9', ..]);
    // Domain registries write +49.301234567.
    let is_telephone =
        text.starts_with('+') && text.split_once('.').is_some_and(|(_, rest)| rest.len() >= 7 && is_digits(rest));
    let is_address = text.parse::<std::net::Ipv4Addr>().is_ok();
    has_leading_zero
        || is_telephone
        || is_address
        || !has_fraction && (text.starts_with('+') || text.contains([' ', 'e', 'E', '(']))
}

/// True if the texts on both sides of a comma could be the items of a list, such as ids.
pub(crate) fn is_pair(first: &str, second: &str) -> bool {
    [first, second].iter().all(|item| is_digits(item) && (item.len() == 1 || !item.starts_with('0')))
}

/// PostgreSQL's spelling of a number that has no digits.
pub(crate) fn special(text: &str) -> Option<&'static str> {
    let spellings = [
        ("nan", "NaN"),
        ("inf", "Infinity"),
        ("infinity", "Infinity"),
        ("-inf", "-Infinity"),
        ("-infinity", "-Infinity"),
    ];
    spellings.into_iter().find(|(spelling, _)| text.eq_ignore_ascii_case(spelling)).map(|(_, number)| number)
}

/// Splits `-$1,250.75`, `3,50 EUR` or `12.5%` into its currency or percent sign and the rest.
pub(crate) fn split_unit(text: &str) -> Option<(&str, String)> {
    let is_digit = |letter: char| letter.is_ascii_digit();
    let unit = text.trim_matches(|it: char| is_digit(it) || "+-−().,".contains(it) || GROUP_SEPARATORS.contains(&it));
    // Letters tell the dollars apart, as in US$ and R$.
    let is_symbol = |country: &str| country.len() <= 2 && country.bytes().all(|byte| byte.is_ascii_uppercase());
    if !(unit == PERCENT
        || CURRENCY_CODES.contains(&unit)
        || unit.strip_suffix(CURRENCY_SYMBOLS).is_some_and(is_symbol))
    {
        return None;
    }
    let (before, after) = text.split_once(unit)?;
    // In 12€50 the symbol stands for the decimal mark.
    (before.contains(is_digit) != after.contains(is_digit))
        .then(|| (unit, [before.trim_end(), after.trim_start()].concat()))
}

/// True for the currencies whose amounts are customarily written with a decimal point.
pub(crate) fn has_decimal_point(unit: &str) -> bool {
    matches!(unit, "$" | "US$" | "£" | "¥" | "₹")
}

/// A hundredth of a number in PostgreSQL's spelling, with all its digits.
pub(crate) fn hundredth(number: &str) -> Option<String> {
    let (sign, unsigned) = split_sign(number);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let padded = format!("{whole:0>3}");
    let (whole, moved) = padded.split_at(padded.len() - 2);
    (!number.contains(['e', 'E'])).then(|| format!("{sign}{whole}.{moved}{fraction}"))
}

/// How many digits a number in PostgreSQL's spelling needs after its point: -2 for 1200. `None` for zero.
pub(crate) fn scale(number: &str) -> Option<i64> {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let fraction = mantissa.split_once('.').map_or("", |(_, fraction)| fraction);
    let zeros = mantissa.bytes().rev().filter(|byte| *byte != b'.').take_while(|byte| *byte == b'0').count();
    let digits = (fraction.len() as i64 - zeros as i64).saturating_sub(exponent.parse().unwrap_or(0));
    mantissa.contains(|digit| matches!(digit, '1'..='9')).then_some(digits)
}

/// The digits of a whole number that a spreadsheet has written as `12.0`.
pub(crate) fn without_zero_fraction(number: &str) -> &str {
    number.split_once('.').filter(|(_, fraction)| fraction.bytes().all(|digit| digit == b'0')).map_or(number, |it| it.0)
}
