//! The columns that are loaded, and the conversion of their values.

use crate::date::{self, DateOrder};
use crate::error::shown;
use crate::number::{self, DecimalMark, PERCENT, Percent};
use crate::{BaseType, Cell, Loss, Origin, Shape, json, json_lines, narrowing};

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
    /// In a sheet, its numbers count days. In other formats, it counts as text.
    Interval,
    Json,
    Array,
    Binary,
}

impl Kind {
    /// The kind of a type other than an array, by its name in `pg_type`.
    pub fn of_type(name: &str) -> Kind {
        match name {
            "bool" => Kind::Boolean,
            "int2" | "int4" | "int8" => Kind::Integer,
            "numeric" | "float4" | "float8" => Kind::Numeric,
            "money" => Kind::Money,
            "date" => Kind::Date,
            "timestamp" => Kind::Timestamp,
            "timestamptz" => Kind::TimestampTz,
            "interval" => Kind::Interval,
            "json" | "jsonb" => Kind::Json,
            "bytea" => Kind::Binary,
            _ => Kind::Text,
        }
    }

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
            Kind::Interval => "interval",
            Kind::Json => "jsonb",
            Kind::Array => "text[]",
            Kind::Binary => "bytea",
        }
    }

    /// The shape of a new column.
    pub(crate) fn shape(self) -> Shape {
        match self {
            Kind::Json => Shape::Json,
            Kind::Array => Shape::Array(Box::default()),
            Kind::Binary => Shape::Bytes,
            _ => Shape::Scalar,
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
    pub shape: Shape,
    /// Its type is `timetz` or `timestamptz`, or contains one of those.
    pub has_zone: bool,
    /// Its declared type, as SQL.
    pub sql_type: String,
    pub base: BaseType,
    pub has_default: bool,
    /// The sequence that its default takes values from, as SQL.
    pub sequence: Option<String>,
    /// The expression of a generated column, as SQL.
    pub generation: Option<String>,
}

impl TableColumn {
    pub(crate) fn is_generated(&self) -> bool {
        self.generation.is_some()
    }
}

/// A heading in lower case, with underscores for spaces and punctuation. Names are matched in this form.
pub fn identifier(heading: &str) -> String {
    let is_separator = |letter: char| letter.is_whitespace() || letter.is_ascii() && !letter.is_ascii_alphanumeric();
    heading.split(is_separator).filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_").to_lowercase()
}

/// A column that is loaded.
#[derive(Clone, Debug)]
pub struct Column {
    pub name: String,
    /// The type that it gets in a new table.
    pub sql_type: String,
    pub(crate) kind: Kind,
    pub(crate) shape: Shape,
    /// Its values have times with a zone, but are not parsed as dates.
    pub(crate) has_zone: bool,
    pub(crate) base: BaseType,
    pub(crate) has_default: bool,
    /// The position of its cell in a record.
    pub(crate) position: usize,
    pub(crate) mark: DecimalMark,
    pub(crate) order: DateOrder,
    /// The currency or percent sign that its numbers may have. Another would be lost, and so makes a bad row.
    pub(crate) unit: Option<String>,
    pub(crate) percent: Percent,
}

impl Column {
    /// The value as COPY takes it, or why it cannot be loaded as it is.
    pub(crate) fn value(&self, mut cell: Cell, accepted: &[Loss]) -> Result<Option<String>, String> {
        cell.problem.take().map_or(Ok(()), Err)?;
        let value = self.convert(cell)?;
        value.iter().try_for_each(|value| narrowing::check(value, self.kind, &self.base, accepted))?;
        Ok(value)
    }

    /// The value in PostgreSQL's spelling, or what is wrong with it.
    pub(crate) fn convert(&self, cell: Cell) -> Result<Option<String>, String> {
        match self.text_form(cell)? {
            // The offset may be in a field of text, which must not be rewritten.
            Some(text) if self.has_zone && self.shape.has_fields() => match date::has_named_offset(&text) {
                true => Err(format!("{} has an offset after the name of a zone; write GMT+1 as +01", shown(&text))),
                false => Ok(Some(text)),
            },
            Some(text) if self.has_zone => {
                let problem = || format!("{} has an offset that can be read in two ways", shown(&text));
                date::with_plain_offsets(&text).map(Some).ok_or_else(problem)
            }
            value => Ok(value),
        }
    }

    fn text_form(&self, cell: Cell) -> Result<Option<String>, String> {
        let text = cell.text.trim();
        let converted = match (self.kind, cell.origin) {
            _ if cell.exact.as_deref().is_some_and(|exact| self.takes_exact(exact)) => cell.exact,
            (Kind::Array, Origin::JsonString) if text.is_empty() => return Ok(None),
            (_, Origin::Json | Origin::JsonString) if self.shape.is_nested() => {
                json_lines::nested_text(&cell, &self.shape)
            }
            _ if cell.text.contains('\0') => return Err(format!("{} contains a NUL character", shown(&cell.text))),
            (_, Origin::Unquoted) if cell.text.is_empty() => return Ok(None),
            (Kind::Integer, Origin::Typed) => Some(number::without_zero_fraction(text).to_owned()),
            (kind, Origin::Typed) if kind.is_date() && date::is_number(text) => None,
            (Kind::Interval, _) if text.parse::<f64>().is_ok_and(f64::is_finite) => {
                text.parse().ok().map(date::days_text)
            }
            (Kind::Text | Kind::Interval | Kind::Binary, _) | (_, Origin::Typed) => return Ok(Some(cell.text)),
            _ if text.is_empty() => return Ok(None),
            (Kind::Json, _) => return Ok(Some(cell.text)),
            (Kind::Array | Kind::Boolean, _) => Some(text.to_owned()),
            (Kind::Integer | Kind::Numeric | Kind::Money, origin) => self.number(text, origin),
            (Kind::Date | Kind::Timestamp | Kind::TimestampTz, _) => self.date(text),
        };
        let converted = converted.filter(|value| !value.contains('\0'));
        converted.map(Some).ok_or_else(|| format!("{} is not {}", shown(text), self.expected()))
    }

    /// The text form of an array, for example, is of no use to a column of JSON.
    fn takes_exact(&self, exact: &str) -> bool {
        self.shape.is_nested() && (self.shape != Shape::Json || json::validate(exact).is_ok())
    }

    fn number(&self, text: &str, origin: Origin) -> Option<String> {
        let plain = if origin == Origin::Json { Some(text) } else { number::special(text) };
        let number =
            plain.map(str::to_owned).or_else(|| number::parse(text, self.mark)).or_else(|| self.amount(text))?;
        Some(if self.kind == Kind::Integer { number::without_zero_fraction(&number).to_owned() } else { number })
    }

    fn amount(&self, text: &str) -> Option<String> {
        let (unit, amount) = number::split_unit(text).filter(|(unit, _)| self.unit.as_deref() == Some(*unit))?;
        let number = number::parse(&amount, self.mark)?;
        if unit == PERCENT && self.percent == Percent::Fraction { number::hundredth(&number) } else { Some(number) }
    }

    fn date(&self, text: &str) -> Option<String> {
        match date::parse(text) {
            Some(mut date) => date.readings[self.order as usize].take(),
            None => date::for_server(text),
        }
    }

    fn expected(&self) -> &'static str {
        match (self.kind.is_number(), self.mark, self.order) {
            _ if self.kind == Kind::Array => "an array of the column's type",
            _ if self.shape.is_nested() => "a value of the column's type",
            (true, DecimalMark::Point, _) => "a number like 1234.5",
            (true, DecimalMark::Comma, _) => "a number like 1234,5",
            (false, _, DateOrder::DayFirst) => "a date like 2024-01-31 or 31/01/2024",
            (false, _, DateOrder::MonthFirst) => "a date like 2024-01-31 or 01/31/2024",
        }
    }
}
