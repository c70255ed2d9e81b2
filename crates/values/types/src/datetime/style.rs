//! The settings `DateStyle` and `IntervalStyle`.

/// `DateStyle`: how dates are written, and in which order `1/2/03` is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct DateStyle {
    pub format: DateFormat,
    pub order: DateOrder,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum DateFormat {
    #[default]
    Iso,
    Sql,
    Postgres,
    German,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum DateOrder {
    #[default]
    Mdy,
    Dmy,
    Ymd,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum IntervalStyle {
    #[default]
    Postgres,
    PostgresVerbose,
    SqlStandard,
    Iso8601,
}

impl DateStyle {
    /// Applies a value of `SET datestyle`: a format, an order, or both. `None` if it is invalid.
    pub fn parse(mut self, value: &str) -> Option<DateStyle> {
        for word in value.split([',', ' ']).filter(|word| !word.is_empty()) {
            match word.to_ascii_lowercase().as_str() {
                "iso" => self.format = DateFormat::Iso,
                "sql" => self.format = DateFormat::Sql,
                "postgres" | "postgresql" => self.format = DateFormat::Postgres,
                "german" => (self.format, self.order) = (DateFormat::German, DateOrder::Dmy),
                "ymd" => self.order = DateOrder::Ymd,
                "dmy" | "euro" | "european" | "euros" => self.order = DateOrder::Dmy,
                "mdy" | "us" | "noneuro" | "noneuropean" => self.order = DateOrder::Mdy,
                "default" => self = DateStyle::default(),
                _ => return None,
            }
        }
        Some(self)
    }
}

/// The value that `SHOW datestyle` reports.
impl std::fmt::Display for DateStyle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let format = match self.format {
            DateFormat::Iso => "ISO",
            DateFormat::Sql => "SQL",
            DateFormat::Postgres => "Postgres",
            DateFormat::German => "German",
        };
        let order = match self.order {
            DateOrder::Mdy => "MDY",
            DateOrder::Dmy => "DMY",
            DateOrder::Ymd => "YMD",
        };
        write!(f, "{format}, {order}")
    }
}

impl IntervalStyle {
    pub fn parse(value: &str) -> Option<IntervalStyle> {
        Some(match value.to_ascii_lowercase().as_str() {
            "postgres" => IntervalStyle::Postgres,
            "postgres_verbose" => IntervalStyle::PostgresVerbose,
            "sql_standard" => IntervalStyle::SqlStandard,
            "iso_8601" => IntervalStyle::Iso8601,
            _ => return None,
        })
    }
}

impl std::fmt::Display for IntervalStyle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            IntervalStyle::Postgres => "postgres",
            IntervalStyle::PostgresVerbose => "postgres_verbose",
            IntervalStyle::SqlStandard => "sql_standard",
            IntervalStyle::Iso8601 => "iso_8601",
        })
    }
}
