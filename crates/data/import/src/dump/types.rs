//! Chooses the type of a column from its declaration and its values, and converts the values.
//!
//! The values matter because SQLite stores any value in any column, and MySQL has wider integers and times.

use encoding_rs::Encoding;

use super::insert::Literal;
use crate::date::{self, Precision};
use crate::error::shown;
use crate::{Dialect, hex};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeclaredType {
    /// In lower case, such as `double precision`.
    pub name: String,
    /// Lengths, or the labels of an enum.
    pub arguments: Vec<String>,
    pub is_unsigned: bool,
}

/// What a column holds.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    pub has_null: bool,
    /// The dump gives the column a value or NULL in some row.
    pub is_given: bool,
    /// The smallest and the largest integer.
    pub integers: Option<(i128, i128)>,
    has_fraction: bool,
    has_text: bool,
    has_binary: bool,
    /// The precision of the texts that are ISO dates, and whether there are others.
    dates: Precision,
    has_other_text: bool,
    /// A time of MySQL is negative, or a day or longer.
    has_duration: bool,
}

/// How the values of a column are written for COPY.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    Text,
    /// MySQL reads a hexadecimal or binary literal as an integer here.
    Number,
    /// A date or a timestamp. The server would guess at a Unix time, `03/04/2025` or `now`.
    Date,
    Binary,
    Bits(usize),
}

#[derive(Clone, Debug)]
pub struct ColumnType {
    pub sql: String,
    pub form: Form,
    /// The values have ruled out the type that the declaration suggests.
    pub is_fallback: bool,
    /// The declared type has no translation.
    pub is_unknown: bool,
}

impl DeclaredType {
    /// MySQL reads a number as the position of an enum's label, or as the bits of a set's labels.
    pub fn labels_of(&self, number: &str) -> Option<String> {
        let number: u64 = number.parse().ok()?;
        if self.name == "enum" {
            return self.arguments.get(usize::try_from(number.checked_sub(1)?).ok()?).cloned();
        }
        let bits = (0..64_usize).filter(|bit| number & (1_u64 << *bit) != 0);
        let labels: Option<Vec<&str>> = bits.map(|bit| self.arguments.get(bit).map(String::as_str)).collect();
        Some(labels?.join(","))
    }
}

impl Contents {
    /// For a column without values, whose type must hold more than a flag.
    pub fn allow_numbers(&mut self, has_fraction: bool) {
        (self.integers, self.has_fraction) = (Some((0, 2)), has_fraction);
    }

    pub fn note(&mut self, value: &Literal, declared: &DeclaredType, dialect: Dialect) {
        self.is_given |= *value != Literal::Default;
        match value {
            Literal::Default => {}
            Literal::Null => self.has_null = true,
            Literal::Blob(_) => self.has_binary = true,
            Literal::Number(text) => match text.parse::<i128>() {
                Ok(n) => self.integers = Some(self.integers.map_or((n, n), |(min, max)| (min.min(n), max.max(n)))),
                Err(_) => self.has_fraction = true,
            },
            Literal::Text(text) if dialect == Dialect::Sqlite => self.note_text(text),
            Literal::Text(text) if declared.name == "time" => {
                self.has_duration |= !matches!(text[..], [b'0' | b'1', _, b':', ..] | [b'2', b'0'..=b'3', b':', ..]);
            }
            Literal::Text(text) => self.has_binary |= text.contains(&0),
        }
    }

    fn note_text(&mut self, bytes: &[u8]) {
        let Ok(text) = std::str::from_utf8(bytes) else { return self.has_binary = true };
        self.has_text = true;
        let is_iso = !self.has_other_text && matches!(bytes, [b'0'..=b'9', _, _, _, b'-', _, _, b'-', ..]);
        match is_iso.then(|| date::precision(text)).flatten() {
            Some(precision) => self.dates = self.dates.max(precision),
            None => self.has_other_text = true,
        }
    }

    fn has_only_integers_within(&self, low: i128, high: i128) -> bool {
        !(self.has_fraction || self.has_text || self.has_binary)
            && self.integers.is_none_or(|(min, max)| low <= min && max <= high)
    }
}

impl ColumnType {
    pub fn of(declared: &DeclaredType, contents: &Contents, dialect: Dialect) -> ColumnType {
        let choose = |contents: &Contents| match dialect {
            Dialect::MySql => mysql_type(declared, contents),
            Dialect::Sqlite => Some(sqlite_type(declared, contents)),
        };
        let sql = choose(contents);
        let (is_fallback, is_unknown) =
            (!declared.name.is_empty() && sql != choose(&Contents::default()), sql.is_none());
        let sql = sql.unwrap_or_else(|| if contents.has_binary { "bytea" } else { "text" }.to_owned());
        let form = match sql.as_str() {
            "bytea" => Form::Binary,
            _ if dialect == Dialect::MySql && declared.name == "bit" => Form::Bits(bit_count(declared)),
            "smallint" | "integer" | "bigint" | "double precision" => Form::Number,
            name if name.starts_with("numeric") => Form::Number,
            "date" | "timestamp" | "timestamptz" => Form::Date,
            _ => Form::Text,
        };
        ColumnType { sql, form, is_fallback, is_unknown }
    }
}

fn bit_count(declared: &DeclaredType) -> usize {
    declared.arguments.first().and_then(|count| count.parse().ok()).unwrap_or(1).min(64)
}

/// The usual name of a type of MySQL or MariaDB.
fn without_synonym(name: &str) -> &str {
    let mut words = name.split(' ');
    match (words.next().unwrap_or_default(), words.next()) {
        ("long", Some("varbinary")) | ("char", Some("byte")) | ("raw", _) => "blob",
        ("long" | "clob", _) => "text",
        ("national" | "nchar" | "nvarchar" | "character" | "varcharacter" | "varchar2", _) => "varchar",
        ("int1", _) => "tinyint",
        ("int2", _) => "smallint",
        ("int3" | "middleint", _) => "mediumint",
        ("int4", _) => "int",
        ("int8", _) => "bigint",
        ("float4" | "float8", _) => "double",
        ("fixed" | "number", _) => "decimal",
        (first, _) => first,
    }
}

fn mysql_type(declared: &DeclaredType, contents: &Contents) -> Option<String> {
    let DeclaredType { name, arguments, is_unsigned } = declared;
    let sized =
        |name: &str| if arguments.is_empty() { name.to_owned() } else { format!("{name}({})", arguments.join(",")) };
    let has_sizes = arguments.iter().all(|argument| argument.parse::<u32>().is_ok_and(|size| size < 1 << 20));
    let is_flag = name.starts_with("bool") || name == "tinyint" && arguments[..] == ["1"];
    let sql = match without_synonym(name) {
        _ if is_flag && contents.has_only_integers_within(0, 1) => "boolean",
        "smallint" if *is_unsigned => "integer",
        "int" | "integer" if *is_unsigned => "bigint",
        "bool" | "boolean" | "tinyint" | "smallint" | "year" => "smallint",
        "mediumint" | "int" | "integer" => "integer",
        "bigint" | "serial" if contents.integers.is_some_and(|(_, max)| max > i64::MAX.into()) => "numeric(20)",
        "bigint" | "serial" => "bigint",
        "decimal" | "numeric" | "dec" if has_sizes => return Some(sized("numeric")),
        // A dump has the decimal digits that MySQL shows, and `real` would round some of them.
        "float" | "double" | "real" => "double precision",
        "bit" if bit_count(declared) == 1 => "boolean",
        "bit" => return Some(format!("bit({})", bit_count(declared))),
        "char" | "varchar" if has_sizes && arguments[..] != ["0"] => return Some(sized("varchar")),
        "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" | "enum" | "set" => "text",
        "time" if contents.has_duration => "interval",
        "datetime" => "timestamp",
        "timestamp" => "timestamptz",
        "json" => "jsonb",
        "inet4" | "inet6" => "inet",
        same @ ("date" | "time" | "uuid") => same,
        "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" | "vector" => "bytea",
        "geometry" | "point" | "linestring" | "polygon" | "geometrycollection" | "geomcollection" => "bytea",
        "multipoint" | "multilinestring" | "multipolygon" => "bytea",
        _ => return None,
    };
    Some(sql.to_owned())
}

/// The declaration is read by the rules of SQLite's type affinity.
fn sqlite_type(declared: &DeclaredType, contents: &Contents) -> String {
    let has = |parts: &[&str]| parts.iter().any(|part| declared.name.contains(part));
    let has_numbers = contents.integers.is_some() || contents.has_fraction;
    let is_temporal = has(&["date", "timestamp"]) && !has_numbers && !contents.has_other_text;
    let sql = match contents.dates {
        _ if contents.has_binary => "bytea",
        Precision::Day if is_temporal && declared.name == "date" => "date",
        Precision::TimeWithZone if is_temporal => "timestamptz",
        _ if is_temporal => "timestamp",
        _ if contents.has_text || has(&["char", "clob", "text"]) => "text",
        _ if has(&["bool"]) && contents.has_only_integers_within(0, 1) => "boolean",
        _ if has(&["real", "floa", "doub"]) => "double precision",
        _ if contents.has_fraction || has(&["num", "dec", "money"]) => "numeric",
        _ if has_numbers || has(&["int"]) => "bigint",
        _ if has(&["blob"]) => "bytea",
        _ => "text",
    };
    sql.to_owned()
}

impl Form {
    /// The value as COPY takes it, or what is wrong with it.
    pub fn convert(
        self,
        value: Literal,
        dialect: Dialect,
        encoding: &'static Encoding,
    ) -> Result<Option<String>, String> {
        let bytes = match value {
            Literal::Null | Literal::Default => return Ok(None),
            Literal::Number(text) if dialect == Dialect::Sqlite => shortest(text).into_bytes(),
            Literal::Number(text) => match (self, text.parse::<u64>()) {
                (Form::Bits(_), Ok(number)) => number.to_be_bytes().to_vec(),
                _ => text.into_bytes(),
            },
            Literal::Blob(bytes) if self == Form::Number && dialect == Dialect::MySql => {
                let number = u64::from_str_radix(&hex(&bytes), 16);
                number.map_err(|_| "the literal is no integer of 64 bits".to_owned())?.to_string().into_bytes()
            }
            Literal::Text(bytes) | Literal::Blob(bytes) => bytes,
        };
        let text = match self {
            Form::Binary => format!("\\x{}", hex(&bytes)),
            Form::Bits(count) => {
                format!("{:0count$b}", bytes.iter().fold(0, |bits, byte| bits << 8 | u64::from(*byte)))
            }
            Form::Text | Form::Number | Form::Date => match encoding
                .decode_without_bom_handling_and_without_replacement(&bytes)
            {
                Some(text) if text.contains('\0') => return Err(format!("{} contains a NUL character", shown(&text))),
                Some(text) if self == Form::Date => date::only_reading(text.trim())
                    .ok_or_else(|| format!("{} is not a date with only one reading, like 2024-01-31", shown(&text)))?,
                Some(text) => text.into_owned(),
                None => {
                    let (value, name) = (shown(&String::from_utf8_lossy(&bytes)), encoding.name());
                    return Err(format!("{value} is not valid {name}; name the dump's encoding with --encoding"));
                }
            },
        };
        Ok(Some(text))
    }
}

/// SQLite writes the float 12.34 as 12.339999999999999857, and stores the default 007 as 7 even in a column of text.
fn shortest(number: String) -> String {
    match (number.parse::<i64>(), number.parse::<f64>()) {
        (Ok(integer), _) => integer.to_string(),
        (_, Ok(float)) => format!("{float:?}").replace("inf", "Infinity"),
        _ => number,
    }
}
