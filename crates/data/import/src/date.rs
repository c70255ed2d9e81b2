//! Dates in the common spellings, optionally with a time.

use std::borrow::Cow;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DateOrder {
    DayFirst,
    MonthFirst,
}

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Precision {
    #[default]
    Day,
    Time,
    TimeWithZone,
}

pub(crate) struct Date {
    /// The value in ISO form under [`DateOrder::DayFirst`] and under [`DateOrder::MonthFirst`]. At least one exists.
    pub readings: [Option<String>; 2],
    /// `None` if the spelling is too unusual to give a new column its type.
    pub precision: Option<Precision>,
    /// The year has two digits. As in PostgreSQL, it is between 1970 and 2069.
    pub has_short_year: bool,
}

pub(crate) fn parse(text: &str) -> Option<Date> {
    let text = with_plain_offset(text)?;
    let (date, time) = split_time(&text);
    let precision = if time.is_empty() { Some(Precision::Day) } else { time_precision(time) };
    let mut parts = date.split(['-', '/', '.', ' ', ',']).filter(|part| !part.is_empty());
    let (Some(a), Some(b), Some(c), None) = (parts.next(), parts.next(), parts.next(), parts.next()) else {
        return None;
    };
    let is_named = |month: &str| month.starts_with(char::is_alphabetic);
    let has_short_year = c.len() == 2 && (a.len() <= 2 || is_named(a));
    let long_year = has_short_year.then(|| format!("{}{c}", if c < "70" { 20 } else { 19 }));
    let (c, precision) = (long_year.as_deref().unwrap_or(c), precision.filter(|_| !has_short_year));
    let [day_first, month_first] = match () {
        () if !date.starts_with(char::is_alphanumeric) => return None,
        () if a.len() == 4 && !is_named(a) => [(a, b, c); 2],
        () if is_named(a) => [(c, a, b); 2],
        () if is_named(b) => [(c, b, a); 2],
        () => [(c, b, a), (c, a, b)],
    };
    let with_time = |date: String| if time.is_empty() { date } else { format!("{date} {time}") };
    let readings = [day_first, month_first].map(|(year, month, day)| iso(year, month, day).map(with_time));
    readings.iter().any(Option::is_some).then_some(Date { readings, precision, has_short_year })
}

/// `None` unless the text is a date in a common spelling.
pub(crate) fn precision(text: &str) -> Option<Precision> {
    parse(text)?.precision
}

/// Splits a text with an offset such as `GMT+1` into what precedes the zone's name, that name, and the rest from the sign on.
/// The name in `Etc/GMT+1` has one meaning, and does not count.
pub(crate) fn named_offset(text: &str) -> Option<(&str, &str, &str)> {
    text.match_indices(['+', '-', '−']).find_map(|(sign, symbol)| {
        let head = text[..sign].trim_end();
        let before = head.trim_end_matches(|letter: char| letter.is_ascii_alphabetic());
        let name = &head[before.len()..];
        let is_other_word = ["", "am", "pm"].iter().any(|it| name.eq_ignore_ascii_case(it)) || names_month(name);
        let is_zone = is_utc(name) || before.contains(':') && !is_other_word;
        let has_digits = text[sign + symbol.len()..].trim_start().starts_with(|letter: char| letter.is_ascii_digit());
        (is_zone && has_digits && !before.ends_with('/')).then(|| (before, name, &text[sign..]))
    })
}

fn is_utc(name: &str) -> bool {
    ["GMT", "UTC", "UT"].iter().any(|utc| name.eq_ignore_ascii_case(utc))
}

/// Rewrites `GMT+1` as `+1`. Programs and people mean east of Greenwich, but the server follows POSIX and reads west.
/// `None` for an offset after another name, such as `CET+1`, which has no common meaning.
fn with_plain_offset(text: &str) -> Option<Cow<'_, str>> {
    let Some((before, name, rest)) = named_offset(text) else { return Some(Cow::Borrowed(text)) };
    // JavaScript appends the name of the zone in brackets.
    let offset = rest.split_once(" (").filter(|_| rest.ends_with(')')).map_or(rest, |(offset, _)| offset);
    is_utc(name).then(|| Cow::Owned(format!("{} {}", before.trim_end(), offset.replace('−', "-"))))
}

/// Applies [`with_plain_offset`] to a time, or to each time in the text form of an array or a range.
pub(crate) fn with_plain_offsets(text: &str) -> Option<String> {
    text.split_inclusive(',').map(with_plain_offset).collect()
}

/// True if a time in the text form of a composite value has an offset such as `GMT+1`.
pub(crate) fn has_named_offset(text: &str) -> bool {
    text.split(',').filter_map(named_offset).any(|(before, ..)| before.contains(':'))
}

/// The value for the server, for a spelling that [`parse`] does not know.
pub(crate) fn for_server(text: &str) -> Option<String> {
    with_plain_offset(text).filter(|text| has_one_reading(text)).map(Cow::into_owned)
}

/// A length of time as `HH:MM:SS.FFF`. `per_second` is a power of ten.
pub(crate) fn duration_text(ticks: i64, per_second: i64) -> String {
    let (seconds, rest) = ((ticks / per_second).unsigned_abs(), (ticks % per_second).unsigned_abs());
    let fraction = format!(".{rest:0digits$}", digits = per_second.ilog10() as usize);
    let (sign, fraction) = (if ticks < 0 { "-" } else { "" }, fraction.trim_end_matches('0').trim_end_matches('.'));
    format!("{sign}{:02}:{:02}:{:02}{fraction}", seconds / 3600, seconds / 60 % 60, seconds % 60)
}

/// A spreadsheet's number of days as a length of time. Spreadsheets keep milliseconds.
pub(crate) fn days_text(days: f64) -> String {
    duration_text((days * 86_400_000.0).round() as i64, 1_000)
}

/// True if the text can be left to the server, because its reading depends neither on `DateStyle` nor on today's date.
fn has_one_reading(text: &str) -> bool {
    let rest = text.trim_start_matches(|letter: char| letter.is_ascii_digit());
    let has_year = text.split(|letter: char| !letter.is_ascii_digit()).any(|digits| digits.len() >= 4);
    match text.len() - rest.len() {
        _ if names_month(text) => has_year,
        0 if text.starts_with('J') => has_year,
        0 => ["infinity", "+infinity", "-infinity", "epoch"].iter().any(|word| text.eq_ignore_ascii_case(word)),
        // The server would also take other runs of digits, such as a Unix time, for a year, a month and a day.
        8 => true,
        // An ordinary date that `parse` has refused does not exist.
        4 => rest.starts_with(['-', '/', '.', ' ']) && rest.len() != "-02-30".len(),
        digits => digits > 4 && rest.starts_with('-'),
    }
}

/// The value for the server, unless its reading depends on the order of its parts or on today's date.
pub(crate) fn only_reading(text: &str) -> Option<String> {
    let Some(date) = parse(text) else { return for_server(text) };
    let may_begin_with_year = date.has_short_year && !names_month(text);
    match date.readings {
        [Some(day_first), Some(month_first)] if day_first != month_first => None,
        [day_first, month_first] => day_first.or(month_first).filter(|_| !may_begin_with_year),
    }
}

/// True for a run of digits that is not a date, such as a Unix time. The server would read it as one.
pub(crate) fn is_number(text: &str) -> bool {
    text.parse::<u64>().is_ok() && !has_one_reading(text)
}

pub(crate) fn names_month(text: &str) -> bool {
    text.split(|letter: char| !letter.is_alphabetic()).any(|word| month_named(word).is_some())
}

/// True for a date without a time that looks like a version, a list or a part number, such as `1.2.2020` or `2001,3,4`.
pub(crate) fn may_be_code(text: &str) -> bool {
    let is_unpadded = text.split(['.', '-']).any(|part| part.len() == 1);
    (is_unpadded || text.contains([',', ' '])) && !names_month(text)
}

/// The digits of the time, and what follows them.
fn split_clock(text: &str) -> (&str, &str) {
    let time = split_time(text).1;
    time.split_at(time.find(|it: char| !it.is_ascii_digit() && !matches!(it, ':' | '.')).unwrap_or(time.len()))
}

/// How many digits the seconds need after their point.
pub(crate) fn scale_of_seconds(text: &str) -> usize {
    split_clock(text).0.split_once('.').map_or(0, |(_, fraction)| fraction.trim_end_matches('0').len())
}

/// True if a date precedes the time.
pub(crate) fn has_date(text: &str) -> bool {
    text.contains(':') && split_time(text).0.contains(|letter: char| letter.is_ascii_digit())
}

/// True for a time other than midnight.
pub(crate) fn has_time_of_day(text: &str) -> bool {
    let (clock, rest) = split_clock(text);
    let is_morning = rest.trim_start().get(..2).is_some_and(|half| half.eq_ignore_ascii_case("am"));
    clock.strip_prefix("12:").filter(|_| is_morning).unwrap_or(clock).contains(|it| matches!(it, '1'..='9'))
}

/// True if the time names a zone or an offset other than UTC.
pub(crate) fn has_local_zone(text: &str) -> bool {
    let rest = split_clock(text).1;
    let offset = rest.split_once(['+', '-']).and_then(|(_, rest)| rest.split_whitespace().next());
    let is_zone = |word: &str| {
        let is_other_word = ["", "am", "pm", "ad", "bc", "z"].iter().any(|it| word.eq_ignore_ascii_case(it));
        !(is_other_word || is_utc(word) || names_month(word))
    };
    offset.is_some_and(|offset| offset.contains(|it| matches!(it, '1'..='9')))
        || rest.split(|letter: char| !letter.is_alphabetic()).any(is_zone)
}

pub(crate) fn has_points(text: &str) -> bool {
    split_time(text).0.contains('.')
}

fn month_named(word: &str) -> Option<u32> {
    let is_named =
        |full: &str| word.len() >= 3 && full.get(..word.len()).is_some_and(|it| it.eq_ignore_ascii_case(word));
    (1..).zip(MONTHS).find(|(_, full)| is_named(full)).map(|(number, _)| number)
}

/// The time begins with the digits before the first colon.
fn split_time(text: &str) -> (&str, &str) {
    let Some(colon) = text.find(':') else { return (text, "") };
    let date = text[..colon].trim_end_matches(|letter: char| letter.is_ascii_digit());
    (date.trim_end_matches(['T', ' ', ',']), &text[date.len()..])
}

/// The server reads the time itself, so only its shape matters here.
fn time_precision(time: &str) -> Option<Precision> {
    let rest =
        time.trim_start_matches(|letter: char| letter.is_ascii_digit() || matches!(letter, ':' | '.')).trim_start();
    let zone = ["AM", "PM", "am", "pm"].iter().find_map(|half| rest.strip_prefix(half)).unwrap_or(rest).trim_start();
    let is_offset =
        |offset: &str| !offset.is_empty() && offset.bytes().all(|byte| byte.is_ascii_digit() || byte == b':');
    match zone {
        "" => Some(Precision::Time),
        "Z" | "UTC" => Some(Precision::TimeWithZone),
        _ => zone.strip_prefix(['+', '-']).is_some_and(is_offset).then_some(Precision::TimeWithZone),
    }
}

fn iso(year: &str, month: &str, day: &str) -> Option<String> {
    let number = |text: &str, digits: std::ops::RangeInclusive<usize>| {
        let is_plain = digits.contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
        text.parse::<u32>().ok().filter(|_| is_plain)
    };
    let by_name = || month_named(month);
    let (year, month, day) = (number(year, 4..=4)?, number(month, 1..=2).or_else(by_name)?, number(day, 1..=2)?);
    let is_leap = year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
    let days = match month {
        2 => 28 + u32::from(is_leap),
        4 | 6 | 9 | 11 => 30,
        1..=12 => 31,
        _ => 0,
    };
    (year > 0 && (1..=days).contains(&day)).then(|| format!("{year:04}-{month:02}-{day:02}"))
}
