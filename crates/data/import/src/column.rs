//! What the values of a column reveal about its type and spelling, and their conversion.

use serde_json::Value;

use crate::date::{self, DateOrder, Precision};
use crate::error::shown;
use crate::number::{self, DecimalMark};
use crate::{Cell, Origin, json_lines};

/// The types whose spellings an import knows. The server reads the values of all others, which count as text here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Text,
    Boolean,
    Integer,
    Numeric,
    Money,
    Date,
    Timestamp,
    TimestampTz,
    Json,
    Array,
    Binary,
}

impl Kind {
    /// The type of a new column.
    pub fn sql_type(self) -> &'static str {
        match self {
            Kind::Text => "text",
            Kind::Boolean => "boolean",
            Kind::Integer => "bigint",
            Kind::Numeric => "numeric",
            Kind::Money => "money",
            Kind::Date => "date",
            Kind::Timestamp => "timestamp",
            Kind::TimestampTz => "timestamptz",
            Kind::Json => "jsonb",
            Kind::Array => "text[]",
            Kind::Binary => "bytea",
        }
    }

    pub(crate) fn is_number(self) -> bool {
        matches!(self, Kind::Integer | Kind::Numeric | Kind::Money)
    }

    pub(crate) fn is_date(self) -> bool {
        matches!(self, Kind::Date | Kind::Timestamp | Kind::TimestampTz)
    }
}

/// A column of an existing table.
#[derive(Clone, Debug)]
pub struct TableColumn {
    pub name: String,
    pub kind: Kind,
    pub has_default: bool,
    pub is_generated: bool,
}

/// A heading in lower case, with underscores for spaces and punctuation. Names are matched in this form.
pub fn identifier(heading: &str) -> String {
    let is_separator = |letter: char| letter.is_whitespace() || letter.is_ascii() && !letter.is_ascii_alphanumeric();
    heading.split(is_separator).filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_").to_lowercase()
}

/// How many values support each of two readings.
#[derive(Clone, Debug, Default)]
pub(crate) struct Evidence {
    only: [u64; 2],
    /// The line and text of the first value that the two readings interpret differently.
    pub ambiguous: Option<(u64, String)>,
}

impl Evidence {
    fn note(&mut self, readings: &[Option<String>; 2], line: u64, text: &str) {
        match readings {
            [Some(_), None] => self.only[0] += 1,
            [None, Some(_)] => self.only[1] += 1,
            [first, second] if first != second => self.note_ambiguous(line, text),
            _ => {}
        }
    }

    fn note_ambiguous(&mut self, line: u64, text: &str) {
        self.ambiguous.get_or_insert_with(|| (line, text.to_owned()));
    }

    /// The reading that more values need. The values that need the other one become bad rows.
    pub fn choose<T: Copy>(&self, choices: [T; 2]) -> Option<T> {
        (self.only != [0, 0]).then(|| choices[usize::from(self.only[1] > self.only[0])])
    }
}

/// A summary of the values of one column.
#[derive(Clone, Debug, Default)]
pub(crate) struct Profile {
    pub values: u64,
    booleans: u64,
    numbers: u64,
    dates: u64,
    documents: u64,
    json_strings: u64,
    has_code: bool,
    /// Under each decimal mark: a number is not a 64-bit integer.
    needs_numeric: [bool; 2],
    precision: Precision,
    pub marks: Evidence,
    pub orders: Evidence,
}

impl Profile {
    pub fn note(&mut self, cell: &Cell, line: u64) {
        let text = cell.text.trim();
        if text.is_empty() || cell.origin == Origin::Typed {
            return;
        }
        self.values += 1;
        self.json_strings += u64::from(cell.origin == Origin::JsonString);
        if cell.origin == Origin::Json && text.starts_with(['{', '[']) {
            self.documents += 1;
        } else if text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false") {
            self.booleans += 1;
        } else if let Some(date) = date::parse(text) {
            self.dates += 1;
            self.precision = self.precision.max(date.precision);
            self.orders.note(&date.readings, line, text);
        } else {
            self.note_number(text, cell.origin, line);
        }
    }

    fn note_number(&mut self, text: &str, origin: Origin, line: u64) {
        let readings = match () {
            () if origin == Origin::Json || number::is_special(text) => [Some(text.to_owned()), Some(text.to_owned())],
            () => number::readings(text),
        };
        if readings == [None, None] {
            return;
        }
        self.numbers += 1;
        self.has_code |= origin != Origin::Json && number::is_code(text);
        for (needs_numeric, reading) in self.needs_numeric.iter_mut().zip(&readings) {
            *needs_numeric |= reading.as_ref().is_some_and(|number| number.parse::<i64>().is_err());
        }
        // 192.168.100.200 may be an address as well as a number.
        match readings[0].is_none() && !text.contains(',') {
            true => self.marks.note_ambiguous(line, text),
            false => self.marks.note(&readings, line, text),
        }
    }

    /// The type of most values. A few others are more likely mistakes than a reason to store all as text.
    pub fn kind(&self, mark: DecimalMark) -> Kind {
        let is_most = |count: u64| count * 2 > self.values;
        match self.precision {
            _ if self.documents > 0 => Kind::Json,
            Precision::Day if is_most(self.dates) => Kind::Date,
            Precision::Time if is_most(self.dates) => Kind::Timestamp,
            Precision::TimeWithZone if is_most(self.dates) => Kind::TimestampTz,
            _ if self.json_strings > 0 || self.has_code => Kind::Text,
            _ if is_most(self.booleans) => Kind::Boolean,
            _ if is_most(self.numbers) && self.needs_numeric[mark as usize] => Kind::Numeric,
            _ if is_most(self.numbers) => Kind::Integer,
            _ => Kind::Text,
        }
    }
}

/// A column that is loaded.
#[derive(Clone, Debug)]
pub struct Column {
    pub name: String,
    /// The type that it gets in a new table.
    pub sql_type: String,
    pub(crate) kind: Kind,
    /// The position of its cell in a record.
    pub(crate) position: usize,
    pub(crate) mark: DecimalMark,
    pub(crate) order: DateOrder,
}

impl Column {
    /// The value as COPY takes it, or what is wrong with it.
    pub(crate) fn convert(&self, cell: Cell) -> Result<Option<String>, String> {
        let text = cell.text.trim();
        let converted = match (self.kind, cell.origin) {
            _ if cell.text.contains('\0') => return Err(format!("{} contains a NUL character", shown(&cell.text))),
            (_, Origin::Unquoted) if cell.text.is_empty() => return Ok(None),
            (Kind::Integer, Origin::Typed) => Some(number::without_zero_fraction(text).to_owned()),
            (Kind::Text | Kind::Binary, _) | (_, Origin::Typed) => return Ok(Some(cell.text)),
            (Kind::Json, Origin::JsonString) => return Ok(Some(Value::String(cell.text).to_string())),
            _ if text.is_empty() => return Ok(None),
            (Kind::Array, Origin::Json) => serde_json::from_str(text).ok().map(|json| json_lines::array_literal(&json)),
            (Kind::Json | Kind::Array | Kind::Boolean, _) => Some(text.to_owned()),
            // The server's own spelling, which an export has.
            (Kind::Money, _) if text.trim_start_matches(['-', '(']).starts_with('$') => Some(text.to_owned()),
            (Kind::Integer | Kind::Numeric | Kind::Money, origin) => self.number(text, origin),
            (Kind::Date | Kind::Timestamp | Kind::TimestampTz, _) => self.date(text),
        };
        converted.map(Some).ok_or_else(|| format!("{} is not {}", shown(text), self.expected()))
    }

    fn number(&self, text: &str, origin: Origin) -> Option<String> {
        let is_plain = origin == Origin::Json || number::is_special(text);
        let number = if is_plain { text.to_owned() } else { number::parse(text, self.mark)? };
        Some(if self.kind == Kind::Integer { number::without_zero_fraction(&number).to_owned() } else { number })
    }

    fn date(&self, text: &str) -> Option<String> {
        if matches!(text, "infinity" | "-infinity") || text.ends_with(" BC") {
            return Some(text.to_owned());
        }
        date::parse(text)?.readings[self.order as usize].take()
    }

    fn expected(&self) -> &'static str {
        match (self.kind.is_number(), self.mark, self.order) {
            _ if self.kind == Kind::Array => "an array",
            (true, DecimalMark::Point, _) => "a number like 1234.5",
            (true, DecimalMark::Comma, _) => "a number like 1234,5",
            (false, _, DateOrder::DayFirst) => "a date like 2024-01-31 or 31/01/2024",
            (false, _, DateOrder::MonthFirst) => "a date like 2024-01-31 or 01/31/2024",
        }
    }
}
