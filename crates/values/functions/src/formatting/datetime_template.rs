//! Date and time templates: patterns with their modifiers, and the literal text between them.

use sqlstate::SqlResult;
use types::{Conventions, Locales};

use super::literal::{self, is_space};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pattern {
    /// `AM`, `PM`; with points `A.M.`, `P.M.`
    Meridian {
        points: bool,
    },
    /// `AD`, `BC`; `A.D.`, `B.C.`
    Era {
        points: bool,
    },
    Century,
    /// `DAY`, `DY`
    DayName {
        short: bool,
    },
    DayOfYear,
    Day,
    /// 1 is Sunday.
    DayOfWeek,
    /// `FF1` to `FF6`
    Fraction(u8),
    /// `FX`: from here on, the input must have exactly the template's widths.
    Fixed,
    Hour24,
    Hour12,
    IsoDayOfYear,
    /// 1 is Monday.
    IsoDayOfWeek,
    IsoWeek,
    /// This many trailing digits of the year.
    IsoYear(u8),
    JulianDay,
    Minute,
    Month,
    /// `MONTH`, `MON`
    MonthName {
        short: bool,
    },
    Millisecond,
    Offset,
    Quarter,
    RomanMonth,
    SecondOfDay,
    Second,
    OffsetHours,
    OffsetMinutes,
    ZoneName,
    Microsecond,
    /// Weeks counted from the first day of the year or the month, not ISO weeks.
    WeekOfYear,
    WeekOfMonth,
    YearWithComma,
    Year(u8),
}

/// In upper case. The first pattern that matches is taken.
const PATTERNS: &[(&str, Pattern)] = &[
    ("A.D.", Pattern::Era { points: true }),
    ("A.M.", Pattern::Meridian { points: true }),
    ("AD", Pattern::Era { points: false }),
    ("AM", Pattern::Meridian { points: false }),
    ("B.C.", Pattern::Era { points: true }),
    ("BC", Pattern::Era { points: false }),
    ("CC", Pattern::Century),
    ("DAY", Pattern::DayName { short: false }),
    ("DDD", Pattern::DayOfYear),
    ("DD", Pattern::Day),
    ("DY", Pattern::DayName { short: true }),
    ("D", Pattern::DayOfWeek),
    ("FF1", Pattern::Fraction(1)),
    ("FF2", Pattern::Fraction(2)),
    ("FF3", Pattern::Fraction(3)),
    ("FF4", Pattern::Fraction(4)),
    ("FF5", Pattern::Fraction(5)),
    ("FF6", Pattern::Fraction(6)),
    ("FX", Pattern::Fixed),
    ("HH24", Pattern::Hour24),
    ("HH12", Pattern::Hour12),
    ("HH", Pattern::Hour12),
    ("IDDD", Pattern::IsoDayOfYear),
    ("ID", Pattern::IsoDayOfWeek),
    ("IW", Pattern::IsoWeek),
    ("IYYY", Pattern::IsoYear(4)),
    ("IYY", Pattern::IsoYear(3)),
    ("IY", Pattern::IsoYear(2)),
    ("I", Pattern::IsoYear(1)),
    ("J", Pattern::JulianDay),
    ("MI", Pattern::Minute),
    ("MM", Pattern::Month),
    ("MONTH", Pattern::MonthName { short: false }),
    ("MON", Pattern::MonthName { short: true }),
    ("MS", Pattern::Millisecond),
    ("OF", Pattern::Offset),
    ("P.M.", Pattern::Meridian { points: true }),
    ("PM", Pattern::Meridian { points: false }),
    ("Q", Pattern::Quarter),
    ("RM", Pattern::RomanMonth),
    ("SSSSS", Pattern::SecondOfDay),
    ("SSSS", Pattern::SecondOfDay),
    ("SS", Pattern::Second),
    ("TZH", Pattern::OffsetHours),
    ("TZM", Pattern::OffsetMinutes),
    ("TZ", Pattern::ZoneName),
    ("US", Pattern::Microsecond),
    ("WW", Pattern::WeekOfYear),
    ("W", Pattern::WeekOfMonth),
    ("Y,YYY", Pattern::YearWithComma),
    ("YYYY", Pattern::Year(4)),
    ("YYY", Pattern::Year(3)),
    ("YY", Pattern::Year(2)),
    ("Y", Pattern::Year(1)),
];

/// The case of a pattern's letters, which is also the case of the name that it outputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Case {
    Upper,
    /// `Month`, `Mon`, `Day`, `Dy` alone.
    Capital,
    Lower,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Field<'a> {
    pub pattern: Pattern,
    pub written: &'a str,
    pub case: Case,
    /// `FM`: no padding on output, and any width on input.
    pub fill: bool,
    /// `TM`: names in the locale's language, which are not padded.
    pub translated: bool,
    /// The suffix `TH` or `th`; `true` is upper case.
    pub ordinal: Option<bool>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Node<'a> {
    Field(Field<'a>),
    /// A blank or a separator. On input it matches any of them.
    Separator(&'a str),
    Character(&'a str),
}

/// Printable, neither letter nor digit.
pub(super) fn is_separator(byte: u8) -> bool {
    byte.is_ascii_punctuation()
}

/// Fails if the template needs names that are not implemented.
pub(super) fn check_locale(template: &str, locales: Locales) -> SqlResult<()> {
    let is_translated = |node: &Node<'_>| matches!(node, Node::Field(field) if field.translated);
    match locales.time == Conventions::Unsupported && parse(template).iter().any(is_translated) {
        true => locales.require_english_names(),
        false => Ok(()),
    }
}

pub(super) fn parse(template: &str) -> Vec<Node<'_>> {
    parse_with(template, |byte| is_separator(byte) || is_space(byte))
}

/// Each unquoted character that is no pattern becomes a separator, for the caller to check.
pub(super) fn parse_standard(template: &str) -> Vec<Node<'_>> {
    parse_with(template, |_| true)
}

fn parse_with(template: &str, separates: fn(u8) -> bool) -> Vec<Node<'_>> {
    let (mut nodes, mut rest) = (Vec::new(), template);
    while !rest.is_empty() {
        let prefix = ["FM", "fm", "TM", "tm"].into_iter().find(|prefix| rest.starts_with(prefix));
        if let Some(prefix) = prefix {
            rest = &rest[prefix.len()..];
        }
        if let Some((mut field, after)) = field(rest) {
            field.fill = prefix.is_some_and(|prefix| prefix.starts_with(['F', 'f']));
            field.translated = prefix.is_some() && !field.fill;
            nodes.push(Node::Field(field));
            rest = after;
        } else if !rest.is_empty() {
            rest = literal::take(rest, |character, is_quoted| {
                let byte = character.as_bytes().first().copied().unwrap_or(0);
                let is_separator = !is_quoted && separates(byte);
                nodes.push(if is_separator { Node::Separator(character) } else { Node::Character(character) });
            });
        }
    }
    nodes
}

fn field(rest: &str) -> Option<(Field<'_>, &str)> {
    interrupt::checkpoint();
    let first = rest.as_bytes().first()?.to_ascii_uppercase();
    let mut candidates = PATTERNS.iter().filter(|(name, _)| name.as_bytes()[0] == first);
    let (name, pattern, case) = candidates.find_map(|(name, pattern)| {
        let head = rest.get(..name.len())?;
        Some((name, *pattern, case_of(head, name, *pattern)?))
    })?;
    let (written, mut rest) = rest.split_at(name.len());
    let mut ordinal = None;
    if rest.starts_with("TH") || rest.starts_with("th") {
        ordinal = Some(rest.starts_with('T'));
        rest = &rest[2..];
    } else if let Some(after) = rest.strip_prefix("SP") {
        // `SP`, which PostgreSQL accepts and ignores.
        rest = after;
    }
    Some((Field { pattern, written, case, fill: false, translated: false, ordinal }, rest))
}

/// The case of a pattern; `None` for an invalid mixture such as `Hh`.
fn case_of(written: &str, name: &str, pattern: Pattern) -> Option<Case> {
    let is_name = matches!(pattern, Pattern::DayName { .. } | Pattern::MonthName { .. });
    if written == name {
        Some(Case::Upper)
    } else if !written.eq_ignore_ascii_case(name) {
        None
    } else if !written.bytes().any(|byte| byte.is_ascii_uppercase()) {
        Some(Case::Lower)
    } else {
        (is_name && !written[1..].bytes().any(|byte| byte.is_ascii_uppercase())).then_some(Case::Capital)
    }
}
