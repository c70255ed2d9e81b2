//! Dates in the common spellings, optionally with a time. The year must have four digits.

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
    pub precision: Precision,
}

pub(crate) fn parse(text: &str) -> Option<Date> {
    let (date, time) = split_time(text);
    let precision = if time.is_empty() { Precision::Day } else { time_precision(time)? };
    let mut parts = date.split(['-', '/', '.', ' ', ',']).filter(|part| !part.is_empty());
    let (Some(a), Some(b), Some(c), None) = (parts.next(), parts.next(), parts.next(), parts.next()) else {
        return None;
    };
    let is_named = |month: &str| month.starts_with(char::is_alphabetic);
    let [day_first, month_first] = match () {
        () if !date.starts_with(char::is_alphanumeric) => return None,
        () if a.len() == 4 && !is_named(a) => [(a, b, c); 2],
        () if is_named(a) => [(c, a, b); 2],
        // No country writes the month first with points.
        () if is_named(b) || date.contains('.') => [(c, b, a); 2],
        () => [(c, b, a), (c, a, b)],
    };
    let with_time = |date: String| if time.is_empty() { date } else { format!("{date} {time}") };
    let readings = [day_first, month_first].map(|(year, month, day)| iso(year, month, day).map(with_time));
    readings.iter().any(Option::is_some).then_some(Date { readings, precision })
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
    let name = month.to_ascii_lowercase();
    let by_name = || (1..).zip(MONTHS).find(|(_, full)| name.len() >= 3 && full.starts_with(&name)).map(|it| it.0);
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
