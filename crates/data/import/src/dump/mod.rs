//! The SQL dumps of MySQL, MariaDB and SQLite.
//!
//! No statement of a dump is run. [`Dump::of`] reads the definitions and profiles the values, and the tables are created
//! from that. [`Dump::rows`] then converts the rows for COPY, and [`Dump::steps`] adds indexes and constraints.

mod counter;
mod definition;
mod expression;
mod first_pass;
mod insert;
mod rows;
mod statements;
mod table;
#[cfg(test)]
mod tests;
mod types;

use encoding_rs::{Encoding, UTF_8};

use self::first_pass::FirstPass;
use self::insert::Literal;
pub use self::rows::{DumpRows, RowShape};
use self::statements::{Statement, Statements};
pub use self::table::{DumpTable, Step};
use crate::{Dialect, Error, Loss, Note, Options, Source};

/// The databases in which MySQL keeps its own state.
const SYSTEM_DATABASES: [&str; 2] = ["mysql", "sys"];

pub struct Dump {
    pub tables: Vec<DumpTable>,
    source: Source,
    dialect: Dialect,
    /// Of the text values. `None` is UTF-8.
    encoding: Option<&'static Encoding>,
    nulls: Vec<String>,
    accepted: Vec<Loss>,
    /// The objects other than tables.
    left_out: Vec<Step>,
    assumes_utc: bool,
}

impl Dump {
    /// Of the options, only the encoding, the NULL values and the accepted losses apply.
    pub fn of(source: &Source, dialect: Dialect, options: &Options) -> Result<Dump, Error> {
        // UTF-16 is converted before it is read, whatever the dump says about itself.
        let encoding = if source.apparent_encoding()? == UTF_8 { options.encoding()? } else { Some(UTF_8) };
        let (source, nulls, tables, left_out) = (source.clone(), options.nulls.clone(), Vec::new(), Vec::new());
        let accepted = options.accepted.clone();
        let mut dump = Dump { tables, source, dialect, encoding, nulls, accepted, left_out, assumes_utc: false };
        FirstPass::run(&mut dump).map(|()| dump)
    }

    /// Call it after [`DumpTable::use_existing`].
    pub fn create_statements(&self) -> Result<Vec<String>, Error> {
        if let Some(table) = self.tables.iter().find(|table| table.definition.is_none() && table.existing.is_none()) {
            return Err(Error::Unreadable(format!("it does not define the table {}; create that first", table.name)));
        }
        Ok(self.tables.iter().filter_map(DumpTable::create_statement).collect())
    }

    /// What precedes the rows, since a row may leave out a column.
    pub fn defaults(&self) -> Vec<Step> {
        self.tables.iter().flat_map(DumpTable::defaults).collect()
    }

    /// Values of the type `timestamptz` that have no zone are in UTC.
    pub fn rows(&self) -> Result<DumpRows<'_>, Error> {
        DumpRows::new(self)
    }

    /// What follows the rows, in order.
    pub fn steps(&self) -> Vec<Step> {
        let (own, foreign) =
            (self.tables.iter().flat_map(DumpTable::steps), self.tables.iter().flat_map(DumpTable::foreign_keys));
        own.chain(foreign).chain(self.left_out.iter().cloned()).collect()
    }

    /// What is assumed or changed, for the user.
    pub fn notes(&self) -> Vec<Note> {
        let zone = || Note::info("the dump names no time zone, so its timestamps were read as UTC".to_owned());
        self.tables.iter().flat_map(DumpTable::notes).chain(self.assumes_utc.then(zone)).collect()
    }

    fn encoding(&self) -> &'static Encoding {
        self.encoding.unwrap_or(UTF_8)
    }

    fn statements(&self) -> Result<Statements, Error> {
        Ok(Statements::new(Box::new(self.source.ascii_compatible()?), self.dialect))
    }
}

/// The database that the latest USE statement has named.
#[derive(Default)]
struct Database {
    /// In lower case.
    name: Option<String>,
    /// MySQL keeps its own state in it. A user's database may have the same name in another case.
    is_system: bool,
}

impl Database {
    fn of(statement: &Statement) -> Option<Database> {
        let name = std::str::from_utf8(statement.text.get("USE".len()..)?).ok()?.trim();
        let quote = if name.starts_with('"') { "\"" } else { "`" };
        let name = name.trim_start_matches(quote).trim_end_matches(quote).replace(&quote.repeat(2), quote);
        Some(Database { name: Some(name.to_lowercase()), is_system: SYSTEM_DATABASES.contains(&name.as_str()) })
    }
}

/// True for a table in which SQLite keeps its own state.
fn is_system_table(dialect: Dialect, table: &str) -> bool {
    dialect == Dialect::Sqlite && table.starts_with("sqlite_")
}

fn is_null(value: &Literal, nulls: &[String]) -> bool {
    matches!(value, Literal::Text(text) if nulls.iter().any(|null| null.as_bytes() == text))
}
