//! Column types and their values.
//!
//! The generator tracks only the family of an expression and leaves the exact type to the servers. Neighbouring
//! types therefore meet everywhere, and type resolution is compared too.

use super::random::Random;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    Boolean,
    Integer,
    Numeric,
    Float,
    Text,
    Time,
    Array,
    Enum,
    Range,
    Json,
    Interval,
    Citext,
    /// Text under a nondeterministic collation.
    Caseless,
    /// The composite type `item`, whose fields are an integer, a `citext` and caseless text.
    Record,
    /// `tsvector`.
    Words,
}

/// A domain over `int4` that rejects one value.
pub const INTEGER_DOMAIN: &str = "not_six";

impl Family {
    pub fn random(random: &mut Random) -> Family {
        match random.below(33) {
            0..=8 => Family::Integer,
            9..=11 => Family::Text,
            12..=14 => Family::Numeric,
            15 => Family::Float,
            16 | 17 => Family::Time,
            18 => Family::Boolean,
            19 => Family::Array,
            20 => Family::Text,
            21 => Family::Enum,
            22 => Family::Range,
            23 => Family::Json,
            24 => Family::Interval,
            25 | 26 => Family::Citext,
            27 | 28 => Family::Caseless,
            29 | 30 => Family::Record,
            31 => Family::Words,
            _ => Family::Integer,
        }
    }

    pub fn is_number(self) -> bool {
        matches!(self, Family::Integer | Family::Numeric | Family::Float)
    }

    /// Whether values that differ in case are equal.
    pub fn ignores_case(self) -> bool {
        matches!(self, Family::Citext | Family::Caseless | Family::Record)
    }

    pub fn has_min_and_max(self) -> bool {
        !matches!(self, Family::Boolean | Family::Range | Family::Json | Family::Record | Family::Words)
    }

    /// This family, or sometimes another that can be compared with it.
    pub fn neighbour(self, random: &mut Random) -> Family {
        if self.is_number() && random.percent(25) {
            random.pick(&[Family::Integer, Family::Numeric, Family::Numeric, Family::Float])
        } else {
            self
        }
    }

    /// Types that hold every value of the family, though some round it.
    pub fn wide_types(self) -> &'static [&'static str] {
        match self {
            Family::Boolean => &["bool"],
            Family::Integer => &["int8"],
            Family::Numeric => &["numeric"],
            Family::Float => &["float8", "float4"],
            Family::Text => &["text", "varchar"],
            Family::Time => &["date", "timestamp", "timestamptz"],
            Family::Array => &["int4[]"],
            Family::Enum => &["mood"],
            Family::Range => &["int4range"],
            Family::Json => &["jsonb"],
            Family::Interval => &["interval"],
            Family::Citext => &["citext"],
            Family::Caseless => &["text"],
            Family::Record => &["item"],
            Family::Words => &["tsvector"],
        }
    }

    pub fn types(self) -> &'static [&'static str] {
        match self {
            Family::Integer => &["int4", "int4", "int8", "int2"],
            Family::Numeric => &["numeric", "numeric(6,2)", "numeric(4,1)", "numeric(5,0)"],
            Family::Text => &["text", "text", "varchar", "varchar(3)", "char(3)"],
            Family::Time => &["date", "timestamp", "timestamp(0)", "timestamptz"],
            _ => self.wide_types(),
        }
    }

    /// The type of a new column. A family has one linguistic collation, so that no two can conflict.
    pub fn column_type(self, random: &mut Random) -> &'static str {
        match self {
            Family::Integer if random.percent(10) => INTEGER_DOMAIN,
            Family::Text if random.percent(25) => "text COLLATE \"und-x-icu\"",
            Family::Caseless => random.pick(&["text COLLATE caseless", "varchar COLLATE caseless"]),
            _ => random.pick(self.types()),
        }
    }

    /// Columns are named by family and position, so that tables share names for USING.
    pub fn column_name(self, position: usize) -> String {
        let prefix = match self {
            Family::Boolean => 'b',
            Family::Integer => 'i',
            Family::Numeric => 'n',
            Family::Float => 'f',
            Family::Text => 's',
            Family::Time => 'd',
            Family::Array => 'a',
            Family::Enum => 'e',
            Family::Range => 'r',
            Family::Json => 'j',
            Family::Interval => 'p',
            Family::Citext => 'c',
            Family::Caseless => 'k',
            Family::Record => 'o',
            Family::Words => 'w',
        };
        format!("{prefix}{position}")
    }

    /// A value in input syntax. The domains are small, so that predicates and joins often match.
    pub fn value(self, random: &mut Random) -> &'static str {
        let values = if random.percent(7) { self.edge_values() } else { self.common_values() };
        random.pick(values)
    }

    pub fn common_values(self) -> &'static [&'static str] {
        match self {
            Family::Boolean => &["true", "false"],
            Family::Integer => &["0", "1", "1", "2", "2", "3", "4", "5", "6", "7", "-1", "-2", "10"],
            Family::Numeric => {
                &["0.0", "1.0", "1.00", "2.0", "3.0", "0.5", "1.5", "2.5", "1.25", "1.449", "-1.5", "2.04"]
            }
            Family::Float => &["0", "1", "2", "3", "0.5", "1.5", "2.5", "-1", "0.1", "1.25"],
            Family::Text => &["", "a", "a", "ab", "abc", "b", "A", "a ", "ba", "c", "a%", "1"],
            Family::Time => &[
                "2024-03-09",
                "2024-03-10",
                "2024-03-11",
                "2024-03-10 02:30:00",
                "2024-03-10 03:30:00",
                "2024-03-10 23:59:59.6",
                "2024-02-29",
            ],
            Family::Array => &["{}", "{}", "{1}", "{1,2}", "{2,1}", "{1,1,3}", "{NULL}", "{2,NULL}", "{0,3,4,5}"],
            Family::Enum => &["sad", "ok", "ok", "happy"],
            Family::Range => &["empty", "[1,3)", "[1,2]", "[3,5)", "(2,4]", "[2,3)", "(,2)", "[4,)"],
            Family::Json => &[
                r#"{"a": 1}"#,
                r#"{"a": 2}"#,
                r#"{"a": 1, "b": [1, 2]}"#,
                r#"{"b": [2]}"#,
                r#"{"a": {"b": null}}"#,
                r#"["a", 1]"#,
                "[1]",
                "1",
            ],
            // No two are equal, since equal intervals may print differently.
            Family::Interval => {
                &["0 seconds", "1 day", "1 day", "23 hours", "25 hours", "1 month", "31 days", "-1 day"]
            }
            Family::Citext | Family::Caseless => &["x", "X", "y", "Y", "xy", "Xy", "xY", "Z", "xz"],
            Family::Record => {
                &["(1,x,y)", "(1,X,y)", "(1,x,Y)", "(1,Y,x)", "(1,x,Z)", "(2,x,x)", "(2,X,)", "(,z,y)", "(,,)"]
            }
            Family::Words => {
                &["", "cat:1", "fat:1 cat:2", "cat:1A fat:2", "fat:1,3 rat:4B", "cat rat", "catalog:2", "a:1"]
            }
        }
    }

    fn edge_values(self) -> &'static [&'static str] {
        match self {
            Family::Integer => &[
                "32767",
                "-32768",
                "32768",
                "2147483647",
                "-2147483648",
                "4294967297",
                "9007199254740993",
                "9223372036854775807",
                "-9223372036854775808",
            ],
            Family::Numeric => &["NaN", "Infinity", "999.95", "0.001", "-0.5", "2147483647.5", "9223372036854775808.0"],
            Family::Float => &["NaN", "Infinity", "-Infinity", "-0", "1e15", "16777217", "1e-7"],
            Family::Text => &["é", "aé", "Ab", "abcd", "abc  ", "a_", " ", "a\u{10FFFF}", "日本"],
            Family::Time => {
                &["infinity", "-infinity", "1999-12-31 23:59:59.999999", "0001-01-01", "2024-11-03 01:30:00"]
            }
            Family::Array => &["{2147483647}", "{{1,2},{3,4}}", "{-1,NULL,-1}"],
            Family::Range => &["(,)", "[-2147483648,2147483647)", "[3,3)"],
            Family::Json => &["[]", "{}", "null", r#""a""#, "[[1], {}]"],
            Family::Interval => &["1 month -1 second", "0.000001 seconds", "-100 years", "100000000 years"],
            Family::Citext | Family::Caseless => &["", "x ", "X ", "x_", "xé", "Xé", "10"],
            Family::Record => &[r#"(0,"","")"#, r#"(-2147483648,"x,y","(Z)")"#, "(1,,)"],
            Family::Words => &["cat:16383", "é:1", "cat:1A,2B,3C,4"],
            Family::Boolean | Family::Enum => self.common_values(),
        }
    }
}

/// Whether an integer type holds `value`. Other types accept all values of their family.
pub fn holds(type_name: &str, value: &str) -> bool {
    match type_name {
        "int2" => value.parse::<i16>().is_ok(),
        "int4" | INTEGER_DOMAIN => value.parse::<i32>().is_ok(),
        _ => true,
    }
}
