//! What the values of a column reveal about its type and spelling.
//!
//! An ambiguous value such as `1.250` or `03/04/2025` is read like the other values of its column, or else like the
//! other columns.

use std::collections::BTreeSet;

use crate::date::{self, Date, Precision};
use crate::number::{self, DecimalMark};
use crate::{Cell, Kind, Origin};

/// The values that have some property.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally {
    pub count: u64,
    /// The line and the text of the first.
    pub first: Option<(u64, String)>,
}

impl Tally {
    fn add_if(&mut self, has_property: bool, line: u64, text: &str) {
        if has_property {
            self.count += 1;
            self.first.get_or_insert_with(|| (line, text.to_owned()));
        }
    }
}

/// How many values support each of two readings.
#[derive(Clone, Debug, Default)]
pub(crate) struct Evidence {
    /// The values that have only the first reading, and those that have only the second.
    pub only: [u64; 2],
    /// The values that the two readings interpret differently.
    pub ambiguous: Tally,
}

impl Evidence {
    fn note(&mut self, readings: &[Option<String>; 2], line: u64, text: &str) {
        match readings {
            [Some(_), None] => self.only[0] += 1,
            [None, Some(_)] => self.only[1] += 1,
            [first, second] => self.ambiguous.add_if(first != second, line, text),
        }
    }

    /// The reading that more values need. The values that need the other one become bad rows.
    pub fn choose<T: Copy>(&self, choices: [T; 2]) -> Option<T> {
        (self.only != [0, 0]).then(|| choices[usize::from(self.only[1] > self.only[0])])
    }

    pub fn is_contradictory(&self) -> bool {
        !self.only.contains(&0)
    }

    /// True if more values have one reading than have two.
    pub fn is_strong(&self) -> bool {
        self.only[0].max(self.only[1]) > self.ambiguous.count
    }
}

/// A summary of the values of one column. Its pairs are indexed by [`DecimalMark`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Profile {
    /// The values whose type the file does not declare.
    values: u64,
    /// All values.
    pub filled: u64,
    /// The first value, if the values so far are consecutive integers.
    counter_start: Option<u64>,
    not_booleans: Tally,
    not_numbers: Tally,
    not_dates: Tally,
    /// The numbers that have digits and no unit.
    pub numbers: Tally,
    /// `None` without any date.
    pub precision: Option<Precision>,
    pub without_zone: Tally,
    has_document: bool,
    has_json_string: bool,
    /// Some value is a number in JSON or in a sheet, and not a text that spells one.
    pub has_typed_number: bool,
    has_code: bool,
    /// The values in brackets. If all values have them, the column more likely holds pairs than negative amounts.
    bracketed: u64,
    /// A number is not a 64-bit integer.
    needs_numeric: [bool; 2],
    pub marks: Evidence,
    /// The numbers in which the other mark can only separate thousands, such as `1.250,75`.
    pub grouped: [Tally; 2],
    /// The ambiguous numbers in which the other mark would separate thousands, such as `1.250`.
    pub maybe_grouped: [Tally; 2],
    pub with_comma: Tally,
    /// Some number with a comma is no list of two integers, as `3,05` and `-1,5` are not.
    pub has_certain_comma: bool,
    pub orders: Evidence,
    /// The first separator of each date whose reading depends on the order.
    pub date_separators: BTreeSet<char>,
    pub short_years: Tally,
    /// A date such as `25-02-17` may also begin with its year.
    pub short_numeric_dates: Tally,
    /// The numbers and dates that may be codes, such as `123-` and `1.2.2020`.
    pub maybe_codes: Tally,
    /// The numbers that may be words, such as `Nan`.
    pub maybe_words: Tally,
    /// The numbers with a currency or a percent sign. They reveal the mark, but make a new column text.
    pub with_unit: Tally,
    /// The most digits after the point that a percentage needs as a fraction, and the first that needs them.
    pub percent_scales: [(i64, Tally); 2],
    /// The times with an offset such as `GMT+1`.
    pub named_offsets: Tally,
}

impl Profile {
    /// Stands for a column whose values need no interpretation.
    pub fn of_typed_values() -> Profile {
        Profile { filled: 1, ..Profile::default() }
    }

    pub fn note(&mut self, cell: &Cell, line: u64) {
        let text = cell.text.trim();
        if text.is_empty() {
            return;
        }
        let start = || text.parse::<u64>().ok()?.checked_sub(self.filled);
        self.counter_start =
            if self.filled == 0 { start() } else { self.counter_start.filter(|it| start() == Some(*it)) };
        self.filled += 1;
        if cell.origin == Origin::Typed {
            return;
        }
        self.values += 1;
        self.has_json_string |= cell.origin == Origin::JsonString;
        let (mut is_boolean, mut is_number, mut is_date) = (false, false, matches!(text, "infinity" | "-infinity"));
        if cell.origin == Origin::Json && text.starts_with(['{', '[']) {
            self.has_document = true;
        } else if text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false") {
            is_boolean = true;
        } else if let Some(date) = date::parse(text) {
            is_date = date.precision.is_some();
            self.note_date(&date, text, line);
        } else {
            is_number = self.note_number(text, cell.origin, line);
        }
        self.named_offsets.add_if(!is_number && date::named_offset(text).is_some(), line, text);
        self.not_booleans.add_if(!is_boolean, line, text);
        self.not_numbers.add_if(!is_number, line, text);
        self.not_dates.add_if(!is_date, line, text);
    }

    pub fn finish(&mut self, rows: u64) {
        self.counter_start = self.counter_start.filter(|_| self.filled == rows);
    }

    /// True if the values are the positions of their rows, from 0 or from 1.
    pub fn numbers_rows(&self) -> bool {
        matches!(self.counter_start, Some(0 | 1))
    }

    fn note_date(&mut self, date: &Date, text: &str, line: u64) {
        self.precision = self.precision.max(date.precision);
        self.orders.note(&date.readings, line, text);
        self.short_years.add_if(date.has_short_year, line, text);
        self.short_numeric_dates.add_if(date.has_short_year && !date::names_month(text), line, text);
        self.without_zone.add_if(date.precision.is_some_and(|it| it < Precision::TimeWithZone), line, text);
        if date.readings[0] != date.readings[1] {
            self.date_separators.extend(text.chars().find(|letter| !letter.is_ascii_digit()));
        }
        self.maybe_codes.add_if(date.precision == Some(Precision::Day) && date::may_be_code(text), line, text);
    }

    /// Returns false if the text is not a number.
    fn note_number(&mut self, text: &str, origin: Origin, line: u64) -> bool {
        if let Some(readings) = number::split_unit(text).map(|(_, amount)| number::readings(&amount)) {
            if readings != [None, None] {
                self.with_unit.add_if(true, line, text);
                self.note_percent_scales(&readings, text, line);
                self.note_marks(&readings, text, origin, line);
            }
            return false;
        }
        let is_special = number::special(text).is_some();
        self.maybe_words.add_if(is_special, line, text);
        let readings = match () {
            () if origin == Origin::Json || is_special => [Some(text.to_owned()), Some(text.to_owned())],
            () => number::readings(text),
        };
        if readings == [None, None] {
            return false;
        }
        self.numbers.add_if(!is_special, line, text);
        self.has_typed_number |= origin == Origin::Json;
        self.has_code |= origin != Origin::Json && number::is_code(text);
        self.maybe_codes.add_if(text.starts_with(['+', '(']) || text.ends_with('-'), line, text);
        self.bracketed += u64::from(text.starts_with('('));
        self.with_comma.add_if(text.contains(','), line, text);
        self.has_certain_comma |=
            readings[0].is_none() && text.split_once(',').is_some_and(|(a, b)| !number::is_pair(a, b));
        for (needs_numeric, number) in self.needs_numeric.iter_mut().zip(&readings) {
            *needs_numeric |= number.as_ref().is_some_and(|number| number.parse::<i64>().is_err());
        }
        self.note_marks(&readings, text, origin, line);
        true
    }

    fn note_percent_scales(&mut self, readings: &[Option<String>; 2], text: &str, line: u64) {
        for (largest, reading) in self.percent_scales.iter_mut().zip(readings) {
            let fraction = reading.as_deref().filter(|_| text.contains(number::PERCENT)).and_then(number::hundredth);
            let scale = fraction.as_deref().and_then(number::scale).unwrap_or(0);
            if scale > largest.0 {
                *largest = (scale, Tally { count: 1, first: Some((line, text.to_owned())) });
            }
        }
    }

    fn note_marks(&mut self, readings: &[Option<String>; 2], text: &str, origin: Origin, line: u64) {
        let ambiguous_before = self.marks.ambiguous.count;
        // 1.250.000 may be a code as well as a number.
        match readings[0].is_none() && !text.contains(',') {
            true => self.marks.ambiguous.add_if(true, line, text),
            false => self.marks.note(readings, line, text),
        }
        let grouped =
            if self.marks.ambiguous.count > ambiguous_before { &mut self.maybe_grouped } else { &mut self.grouped };
        for (mark, other_mark) in [',', '.'].into_iter().enumerate() {
            let is_grouped = readings[mark].is_some() && origin != Origin::Json && text.contains(other_mark);
            grouped[mark].add_if(is_grouped, line, text);
        }
    }

    /// The currency or percent sign of the first number that has one.
    pub fn unit(&self) -> Option<&str> {
        Some(number::split_unit(&self.with_unit.first.as_ref()?.1)?.0)
    }

    pub fn has_plain_numbers(&self) -> bool {
        self.not_numbers.count < self.values
    }

    /// The type of most values, and the values that are not of that type.
    pub fn kind(&self, mark: DecimalMark) -> (Kind, Option<&Tally>) {
        let are_few = |others: &Tally| others.count * 2 < self.values;
        let number = if self.needs_numeric[mark as usize] { Kind::Numeric } else { Kind::Integer };
        match self.precision.filter(|_| are_few(&self.not_dates)) {
            _ if self.has_document => (Kind::Json, None),
            Some(Precision::Day) => (Kind::Date, Some(&self.not_dates)),
            Some(Precision::Time) => (Kind::Timestamp, Some(&self.not_dates)),
            Some(Precision::TimeWithZone) => (Kind::TimestampTz, Some(&self.not_dates)),
            None if self.has_json_string || self.has_code || self.bracketed == self.values => (Kind::Text, None),
            None if are_few(&self.not_booleans) => (Kind::Boolean, Some(&self.not_booleans)),
            None if are_few(&self.not_numbers) => (number, Some(&self.not_numbers)),
            None => (Kind::Text, None),
        }
    }
}
