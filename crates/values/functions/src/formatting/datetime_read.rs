//! Parses text into date and time fields according to a template.
//!
//! Unless the template has `FX`, blanks are skipped freely and any separator matches any other. Whether a number ends
//! with its pattern (`YYYYMMDD`) or with its digits (`YYYY-MM-DD`) depends on the next node of the template.

use sqlstate::{SqlError, SqlResult};
use types::datetime::{Abbreviation, DAY_NAMES, MONTH_NAMES};

use super::datetime_template::{Field, Node, Pattern, is_separator, parse};
use super::literal::{is_space, split_first};
use super::roman;

/// The calendar that a template uses. It cannot mix the two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Convention {
    Gregorian,
    IsoWeek,
}

/// The parsed fields. As in PostgreSQL, 0 also means absent.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Found {
    pub convention: Option<Convention>,
    pub hour: i32,
    pub is_12_hours: bool,
    /// 1 for PM.
    pub pm: i32,
    pub minute: i32,
    pub second: i32,
    pub second_of_day: i32,
    /// 1 is Sunday.
    pub day_of_week: i32,
    pub day: i32,
    pub day_of_year: i32,
    pub month: i32,
    pub millisecond: i32,
    pub microsecond: i32,
    /// Digits of the fraction that `FFn` keeps.
    pub precision: i32,
    pub year: i32,
    /// Digits of the year's pattern: 1 to 4.
    pub year_digits: u8,
    /// 1 for BC.
    pub bc: i32,
    pub century: i32,
    pub week: i32,
    pub week_of_month: i32,
    pub julian_day: i32,
    /// -1 or 1 where the text has an offset from UTC.
    pub offset_sign: i32,
    pub offset_hours: i32,
    pub offset_minutes: i32,
    pub abbreviation: Option<Abbreviation>,
}

fn invalid(message: String) -> SqlError {
    SqlError::new(sqlstate::INVALID_DATETIME_FORMAT, message)
}

pub(super) fn read(text: &str, template: &str) -> SqlResult<Found> {
    let nodes = parse(template);
    let mut reader = Reader { text, at: 0, skipped: 0, is_fixed: false };
    let mut found = Found::default();
    for (at, node) in nodes.iter().enumerate() {
        if reader.rest().is_empty() {
            break;
        }
        match node {
            Node::Field(field) => {
                if field.pattern != Pattern::Fixed {
                    reader.skip_spaces();
                }
                found.take(field, &mut reader, is_open(field, nodes.get(at + 1)))?;
                reader.after_field();
            }
            other => {
                if at == 0 {
                    reader.skip_spaces();
                }
                reader.pass(matches!(other, Node::Separator(_)));
            }
        }
    }
    Ok(found)
}

/// Reads as the SQL standard demands: the text has every field and literal of the template, and nothing else.
pub(super) fn read_exactly(text: &str, nodes: &[Node<'_>]) -> SqlResult<Found> {
    let mut reader = Reader { text, at: 0, skipped: 0, is_fixed: true };
    let mut found = Found::default();
    for (at, node) in nodes.iter().enumerate() {
        match node {
            _ if reader.rest().is_empty() => {
                return Err(invalid("input string is too short for datetime format".into()));
            }
            Node::Field(field) => found.take(field, &mut reader, is_open(field, nodes.get(at + 1)))?,
            Node::Separator(literal) | Node::Character(literal) if reader.rest().starts_with(literal) => {
                reader.at += literal.len();
            }
            Node::Separator(literal) => return Err(invalid(format!("unmatched format separator \"{literal}\""))),
            Node::Character(literal) => return Err(invalid(format!("unmatched format character \"{literal}\""))),
        }
    }
    if !reader.rest().bytes().all(is_space) {
        return Err(invalid("trailing characters remain in input string after datetime format".into()));
    }
    Ok(found)
}

/// Whether a number ends with its digits, and not after the width of its pattern.
fn is_open(field: &Field<'_>, next: Option<&Node<'_>>) -> bool {
    field.fill || field.ordinal.is_some() || !may_begin_with_digit(next)
}

/// Whether a number before this node has a fixed width, because the next field's digits may follow directly.
fn may_begin_with_digit(next: Option<&Node<'_>>) -> bool {
    match next {
        None => false,
        Some(Node::Separator(text) | Node::Character(text)) => text.starts_with(|c: char| c.is_ascii_digit()),
        Some(Node::Field(field)) => !matches!(
            field.pattern,
            Pattern::Meridian { .. }
                | Pattern::Era { .. }
                | Pattern::DayName { .. }
                | Pattern::MonthName { .. }
                | Pattern::Fixed
                | Pattern::Offset
                | Pattern::RomanMonth
                | Pattern::OffsetHours
                | Pattern::ZoneName
        ),
    }
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
    /// The number of blanks and separators that were skipped beyond those of the template.
    skipped: i32,
    is_fixed: bool,
}

impl<'a> Reader<'a> {
    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn next_byte(&self) -> u8 {
        self.text.as_bytes().get(self.at).copied().unwrap_or(0)
    }

    fn skip_spaces(&mut self) {
        while !self.is_fixed && is_space(self.next_byte()) {
            self.at += 1;
            self.skipped += 1;
        }
    }

    fn after_field(&mut self) {
        if !self.is_fixed {
            self.skipped = 0;
            self.skip_spaces();
        }
    }

    fn pass_character(&mut self) {
        self.at += split_first(self.rest()).0.len();
    }

    /// Skips one input character for a literal character of the template. They need not be the same.
    fn pass(&mut self, is_separator_wanted: bool) {
        if self.is_fixed {
            self.pass_character();
        } else if is_separator_wanted {
            if is_space(self.next_byte()) || is_separator(self.next_byte()) {
                self.at += 1;
            } else {
                self.skipped -= 1;
            }
        } else if self.skipped > 0 {
            // The character was skipped already.
            self.skipped -= 1;
        } else {
            self.pass_character();
        }
    }

    /// Reads an integer of exactly `width` digits, or of any number of them if `open`. Also returns its length in
    /// bytes.
    fn integer(&mut self, field: &Field<'_>, width: usize, open: bool) -> SqlResult<(i32, usize)> {
        let (name, start) = (field.written, self.at);
        let blanks = self.rest().bytes().take_while(|byte| is_space(*byte)).count();
        let rest = &self.rest()[blanks..];
        let head = &rest[..rest.floor_char_boundary(width)];
        let not_fixed = "If your source string is not fixed-width, try using the \"FM\" modifier.";
        let (value, used) = if open { integer_at(rest) } else { integer_at(head) };
        if !open {
            if rest.len() < width {
                let detail = format!("Field requires {width} characters, but only {} remain.", rest.len());
                return Err(invalid(format!("source string too short for \"{name}\" formatting field"))
                    .with_detail(detail)
                    .with_hint(not_fixed));
            }
            if used > 0 && used < width {
                let detail = format!("Field requires {width} characters, but only {used} could be parsed.");
                return Err(invalid(format!("invalid value \"{head}\" for \"{name}\""))
                    .with_detail(detail)
                    .with_hint(not_fixed));
            }
        }
        // With `FX`, a field of blanks is 0.
        self.at += if used == 0 && open { 0 } else { blanks + used };
        if self.at == start {
            return Err(
                invalid(format!("invalid value \"{head}\" for \"{name}\"")).with_detail("Value must be an integer.")
            );
        }
        let value = value.ok_or_else(|| {
            SqlError::new(
                sqlstate::DATETIME_FIELD_OVERFLOW,
                format!("value for \"{name}\" in source string is out of range"),
            )
            .with_detail(format!("Value must be in the range {} to {}.", i32::MIN, i32::MAX))
        })?;
        Ok((value, self.at - start))
    }

    /// The index of the first of `names` with which the text continues, ignoring case.
    fn name<'n>(&mut self, field: &Field<'_>, names: impl IntoIterator<Item = &'n str>) -> SqlResult<i32> {
        let rest = self.rest();
        let fits = |name: &str| rest.get(..name.len()).is_some_and(|head| head.eq_ignore_ascii_case(name));
        if let Some((place, name)) = names.into_iter().enumerate().find(|(_, name)| fits(name)) {
            self.at += name.len();
            return Ok(place as i32);
        }
        let word = rest.split([' ', '\t', '\n', '\r', '\x0c']).next().unwrap_or("");
        Err(invalid(format!("invalid value \"{word}\" for \"{}\"", field.written))
            .with_detail("The given value did not match any of the allowed values for this field."))
    }

    /// The longest time zone abbreviation with which the text continues.
    fn abbreviation(&mut self, field: &Field<'_>) -> SqlResult<Abbreviation> {
        const LENGTH_MAX: usize = 10;
        let rest = self.rest();
        let found =
            (1..=LENGTH_MAX).rev().find_map(|length| Abbreviation::find(&rest.get(..length)?.to_ascii_lowercase()));
        let found = found.ok_or_else(|| {
            invalid(format!("invalid value \"{rest}\" for \"{}\"", field.written))
                .with_detail("Time zone abbreviation is not recognized.")
        })?;
        self.at += found.name.len();
        Ok(found)
    }

    /// Reads `12,345`. Each part may have leading blanks and a sign, as with C's `scanf`.
    fn year_with_comma(&mut self) -> SqlResult<i32> {
        let wrong = || invalid("invalid input string for \"Y,YYY\"".to_owned());
        let (thousands, used) = spaced_integer(self.rest(), usize::MAX);
        let rest = self.rest()[used..].strip_prefix(',').ok_or_else(wrong)?;
        let (years, more) = spaced_integer(rest, 3);
        if used == 0 || more == 0 {
            return Err(wrong());
        }
        self.at += used + 1 + more;
        let (thousands, years) = (thousands.unwrap_or(i32::MAX), years.unwrap_or(i32::MAX));
        thousands.checked_mul(1000).and_then(|thousands| thousands.checked_add(years)).ok_or_else(|| {
            SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "value for \"Y,YYY\" in source string is out of range")
        })
    }
}

/// The leading integer, or `None` on overflow, and its length, which is 0 if there is none.
fn integer_at(text: &str) -> (Option<i32>, usize) {
    let sign = usize::from(text.starts_with(['-', '+']));
    let digits = text[sign..].bytes().take_while(u8::is_ascii_digit).count();
    if digits == 0 {
        return (Some(0), 0);
    }
    (text[..sign + digits].parse().ok(), sign + digits)
}

fn spaced_integer(text: &str, width: usize) -> (Option<i32>, usize) {
    let blanks = text.bytes().take_while(|byte| is_space(*byte)).count();
    let rest = &text[blanks..];
    let (value, used) = integer_at(&rest[..rest.floor_char_boundary(width)]);
    (value, if used == 0 { 0 } else { blanks + used })
}

/// Sets a field. It may be given twice with the same value.
fn set(place: &mut i32, value: i32, field: &Field<'_>) -> SqlResult<()> {
    if *place != 0 && *place != value {
        return Err(invalid(format!("conflicting values for \"{}\" field in formatting string", field.written))
            .with_detail("This value contradicts a previous setting for the same field type."));
    }
    *place = value;
    Ok(())
}

/// A year of fewer than four digits is the one nearest to 2020.
fn near_2020(year: i32) -> i32 {
    match year {
        ..70 => year + 2000,
        70..100 => year + 1900,
        100..520 => year + 2000,
        520..1000 => year + 1000,
        _ => year,
    }
}

impl Found {
    fn agree(&mut self, pattern: Pattern) -> SqlResult<()> {
        let Some(convention) = convention(pattern) else { return Ok(()) };
        if self.convention.is_some_and(|earlier| earlier != convention) {
            return Err(invalid("invalid combination of date conventions".to_owned())
                .with_hint("Do not mix Gregorian and ISO week date conventions in a formatting template."));
        }
        self.convention = Some(convention);
        Ok(())
    }

    fn take(&mut self, field: &Field<'_>, reader: &mut Reader<'_>, open: bool) -> SqlResult<()> {
        self.agree(field.pattern)?;
        match field.pattern {
            Pattern::Fixed => reader.is_fixed = true,
            Pattern::ZoneName if reader.next_byte().is_ascii_alphabetic() => {
                self.abbreviation = Some(reader.abbreviation(field)?)
            }
            Pattern::ZoneName | Pattern::Offset | Pattern::OffsetHours => {
                self.offset_sign = offset_sign(reader);
                let (hours, _) = reader.integer(field, 2, open)?;
                set(&mut self.offset_hours, hours, field)?;
                if field.pattern != Pattern::OffsetHours && reader.next_byte() == b':' {
                    reader.at += 1;
                    set(&mut self.offset_minutes, reader.integer(field, 2, open)?.0, field)?;
                }
            }
            Pattern::OffsetMinutes => {
                if self.offset_sign == 0 {
                    self.offset_sign = 1;
                }
                let (minutes, _) = reader.integer(field, 2, open)?;
                set(&mut self.offset_minutes, minutes, field)?;
            }
            Pattern::Meridian { .. }
            | Pattern::Era { .. }
            | Pattern::MonthName { .. }
            | Pattern::DayName { .. }
            | Pattern::RomanMonth => self.take_name(field, reader)?,
            _ => {
                self.take_number(field, reader, open)?;
                if field.ordinal.is_some() {
                    reader.pass_character();
                    reader.pass_character();
                }
            }
        }
        Ok(())
    }

    fn take_name(&mut self, field: &Field<'_>, reader: &mut Reader<'_>) -> SqlResult<()> {
        match field.pattern {
            Pattern::Meridian { points } => {
                let names = if points { ["a.m.", "p.m."] } else { ["am", "pm"] };
                set(&mut self.pm, reader.name(field, names)?, field)?;
                self.is_12_hours = true;
            }
            Pattern::Era { points } => {
                let names = if points { ["a.d.", "b.c."] } else { ["ad", "bc"] };
                set(&mut self.bc, reader.name(field, names)?, field)?;
            }
            Pattern::MonthName { short } => {
                set(&mut self.month, reader.name(field, names_of(&MONTH_NAMES, short))? + 1, field)?;
            }
            Pattern::RomanMonth => set(&mut self.month, 12 - reader.name(field, roman::MONTHS)?, field)?,
            Pattern::DayName { short } => {
                set(&mut self.day_of_week, reader.name(field, names_of(&DAY_NAMES, short))?, field)?;
                self.day_of_week += 1;
            }
            _ => {}
        }
        Ok(())
    }

    fn take_number(&mut self, field: &Field<'_>, reader: &mut Reader<'_>, open: bool) -> SqlResult<()> {
        if field.pattern == Pattern::YearWithComma {
            set(&mut self.year, reader.year_with_comma()?, field)?;
            self.year_digits = 4;
            return Ok(());
        }
        let (value, used) = reader.integer(field, width(field), open)?;
        let place = match field.pattern {
            Pattern::Hour12 | Pattern::Hour24 => &mut self.hour,
            Pattern::Minute => &mut self.minute,
            Pattern::Second => &mut self.second,
            Pattern::SecondOfDay => &mut self.second_of_day,
            Pattern::Millisecond => &mut self.millisecond,
            Pattern::Microsecond | Pattern::Fraction(_) => &mut self.microsecond,
            Pattern::Month => &mut self.month,
            Pattern::Day => &mut self.day,
            Pattern::DayOfYear | Pattern::IsoDayOfYear => &mut self.day_of_year,
            Pattern::DayOfWeek | Pattern::IsoDayOfWeek => &mut self.day_of_week,
            Pattern::WeekOfYear | Pattern::IsoWeek => &mut self.week,
            Pattern::WeekOfMonth => &mut self.week_of_month,
            Pattern::Century => &mut self.century,
            Pattern::JulianDay => &mut self.julian_day,
            Pattern::Year(_) | Pattern::IsoYear(_) => &mut self.year,
            // The quarter is parsed and ignored, as in PostgreSQL.
            _ => return Ok(()),
        };
        set(place, value, field)?;
        // Both 25 and 250 mean a quarter of a second; 025 does not.
        let scale = |places: usize| 10_i32.pow(places.saturating_sub(used) as u32);
        match field.pattern {
            Pattern::Hour12 => self.is_12_hours = true,
            Pattern::Millisecond => *place = place.wrapping_mul(scale(3)),
            Pattern::Microsecond => *place = place.wrapping_mul(scale(6)),
            Pattern::Fraction(digits) => {
                *place = place.wrapping_mul(scale(6));
                self.precision = digits.into();
            }
            // Monday is 2.
            Pattern::IsoDayOfWeek => *place = if *place >= 7 { 1 } else { *place + 1 },
            Pattern::Year(digits) | Pattern::IsoYear(digits) => {
                if digits < 4 && used < 4 {
                    *place = near_2020(*place);
                }
                self.year_digits = digits;
            }
            _ => {}
        }
        Ok(())
    }
}

fn names_of(names: &'static [&'static str], short: bool) -> impl Iterator<Item = &'static str> {
    names.iter().map(move |name| name.split_at(if short { 3 } else { name.len() }).0)
}

/// The number of digits of a fixed-width field.
fn width(field: &Field<'_>) -> usize {
    match field.pattern {
        Pattern::Hour12 | Pattern::Hour24 => 2,
        Pattern::Millisecond | Pattern::IsoDayOfYear => 3,
        Pattern::Microsecond => 6,
        Pattern::Fraction(digits) => digits.into(),
        Pattern::IsoDayOfWeek => 1,
        _ => field.written.len(),
    }
}

/// A minus sign may have been skipped as a separator.
fn offset_sign(reader: &mut Reader<'_>) -> i32 {
    let next = reader.next_byte();
    if matches!(next, b'+' | b'-' | b' ') {
        reader.at += 1;
        return if next == b'-' { -1 } else { 1 };
    }
    let earlier = reader.at.checked_sub(1).map(|at| reader.text.as_bytes()[at]);
    if reader.skipped > 0 && earlier == Some(b'-') { -1 } else { 1 }
}

fn convention(pattern: Pattern) -> Option<Convention> {
    match pattern {
        Pattern::IsoDayOfYear | Pattern::IsoDayOfWeek | Pattern::IsoWeek | Pattern::IsoYear(_) => {
            Some(Convention::IsoWeek)
        }
        Pattern::DayOfYear
        | Pattern::Day
        | Pattern::DayOfWeek
        | Pattern::Month
        | Pattern::MonthName { .. }
        | Pattern::RomanMonth
        | Pattern::WeekOfYear
        | Pattern::WeekOfMonth
        | Pattern::YearWithComma
        | Pattern::Year(_) => Some(Convention::Gregorian),
        _ => None,
    }
}
