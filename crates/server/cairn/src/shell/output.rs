//! Prints results as a table, CSV or JSON, or collects their rows for the shell's own use.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, Write};
use std::rc::Rc;
use std::sync::Arc;

use postgres_protocol::message::backend::{DataRowBody, RowDescriptionBody};
use serde_json::Value;
use tokio_postgres::fallible_iterator::FallibleIterator;
use tokio_postgres::types::Type;

use super::pager;
use crate::table;

pub type Row = Vec<Option<String>>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    #[default]
    Table,
    Csv,
    Json,
}

#[derive(Clone, Default)]
pub struct Layout {
    pub format: Format,
    /// `\x`. It applies only to tables.
    pub is_expanded: bool,
    /// A table that does not fit the terminal goes to the pager.
    pub is_paged: bool,
    /// `\a`: the values of a table are separated by `|`, without padding.
    pub is_unaligned: bool,
    /// `\t`: no header and no row count.
    pub is_tuples_only: bool,
    /// No command tags.
    pub is_quiet: bool,
    redirection: Option<Rc<Redirection>>,
}

/// The file of `\o`.
struct Redirection {
    file: Arc<File>,
    unreported_error: Cell<Option<io::Error>>,
}

impl Layout {
    /// Sends results to a file, or with `None` to standard output.
    pub fn redirect(&mut self, file: Option<File>) {
        self.redirection =
            file.map(|file| Rc::new(Redirection { file: Arc::new(file), unreported_error: Cell::new(None) }));
    }

    pub fn take_write_error(&self) -> Option<io::Error> {
        self.redirection.as_ref()?.unreported_error.take()
    }

    pub fn show(&self, text: &str) {
        if !(self.is_paged && self.redirection.is_none() && pager::show_if_large(text)) {
            self.print(text);
        }
    }

    fn print(&self, text: &str) {
        if let Some(redirection) = &self.redirection {
            let mut file: &File = &redirection.file;
            if let Err(error) = file.write_all(text.as_bytes()) {
                redirection.unreported_error.set(Some(error));
            }
        } else {
            print!("{text}");
        }
    }

    fn table(&self, names: &[String], rows: &[Row]) -> String {
        match (self.is_unaligned, self.is_tuples_only) {
            (true, _) if self.is_expanded => unaligned_records(names, rows),
            _ if self.is_expanded => table::expand(names, rows),
            (false, false) => table::render(names, rows),
            (false, true) => {
                table::align(&vec![String::new(); names.len()], rows).split_inclusive('\n').skip(2).collect()
            }
            (true, false) => format!("{}\n{}{}", names.join("|"), unaligned(rows), table::footer(rows.len())),
            (true, true) => unaligned(rows),
        }
    }
}

/// Receives the results of one text of statements. CSV and JSON are printed row by row. A table is as wide as its widest
/// row, so it is printed at the end.
#[derive(Default)]
pub struct Output {
    /// `None` collects the rows without printing.
    layout: Option<Layout>,
    /// The names and type OIDs of the current result.
    columns: Option<(Vec<String>, Vec<u32>)>,
    rows: Vec<Row>,
    printed_rows: usize,
    /// COPY has printed its data, which takes the place of its tag.
    is_copy_data: bool,
    has_changed_names: bool,
}

impl Output {
    pub fn printing(layout: Layout) -> Output {
        Output { layout: Some(layout), ..Output::default() }
    }

    pub fn collecting() -> Output {
        Output::default()
    }

    pub fn into_rows(self) -> Vec<Row> {
        self.rows
    }

    /// True if a statement may have created, renamed or dropped an object.
    pub fn has_changed_names(&self) -> bool {
        self.has_changed_names
    }

    fn format(&self) -> Option<Format> {
        self.layout.as_ref().map(|layout| layout.format)
    }

    fn print(&self, text: &str) {
        if let Some(layout) = &self.layout {
            layout.print(text);
        }
    }

    /// Where the data of COPY TO STDOUT goes.
    pub fn destination(&self) -> Box<dyn Write> {
        match self.layout.as_ref().and_then(|layout| layout.redirection.as_ref()) {
            Some(redirection) => Box::new(redirection.file.clone()),
            None => Box::new(io::stdout()),
        }
    }

    pub fn begin(&mut self, description: &RowDescriptionBody) -> io::Result<()> {
        let columns: Vec<_> =
            description.fields().map(|field| Ok((field.name().to_owned(), field.type_oid()))).collect()?;
        let (names, types): (Vec<String>, Vec<u32>) = columns.into_iter().unzip();
        if self.layout.as_ref().is_some_and(|layout| layout.format == Format::Csv && !layout.is_tuples_only) {
            self.print(&csv_line(names.iter().map(|name| Some(name.as_str()))));
        }
        (self.columns, self.printed_rows) = (Some((names, types)), 0);
        Ok(())
    }

    pub fn row(&mut self, row: &DataRowBody) -> io::Result<()> {
        let text = |range: Option<std::ops::Range<usize>>| {
            Ok(range.map(|range| String::from_utf8_lossy(&row.buffer()[range]).into_owned()))
        };
        let row: Row = row.ranges().map(text).collect()?;
        match (self.format(), &self.columns) {
            (Some(Format::Csv), _) => self.print(&csv_line(row.iter().map(Option::as_deref))),
            (Some(Format::Json), Some((names, types))) => {
                self.print(&format!(
                    "{}{}",
                    if self.printed_rows == 0 { "[\n" } else { ",\n" },
                    json_object(names, types, row)
                ));
                self.printed_rows += 1;
            }
            _ => self.rows.push(row),
        }
        Ok(())
    }

    pub fn data_follows(&mut self) {
        self.is_copy_data = true;
    }

    /// The statement has failed. A JSON array that has begun stays open, so that it cannot pass for a whole result.
    pub fn abandon(&mut self) {
        if std::mem::take(&mut self.printed_rows) > 0 {
            self.print("\n");
        }
        (self.columns, self.rows, self.is_copy_data) = (None, Vec::new(), false);
    }

    /// As in psql, rows are printed without their tag, unless they come from a change.
    pub fn complete(&mut self, tag: &str) {
        let Some(layout) = &self.layout else { return };
        let is_one_of = |commands: &[&str]| commands.iter().any(|command| tag.starts_with(command));
        self.has_changed_names |= is_one_of(&["CREATE", "ALTER", "DROP"]);
        let (columns, rows) = (self.columns.take(), std::mem::take(&mut self.rows));
        match (layout.format, &columns) {
            (Format::Table, Some((names, _))) => layout.show(&layout.table(names, &rows)),
            (Format::Json, Some(_)) => layout.print(if self.printed_rows == 0 { "[]\n" } else { "\n]\n" }),
            _ => {}
        }
        self.printed_rows = 0;
        let has_result = columns.is_some() | std::mem::take(&mut self.is_copy_data);
        if layout.format == Format::Table
            && !layout.is_quiet
            && (!has_result || is_one_of(&["INSERT", "UPDATE", "DELETE", "MERGE"]))
        {
            layout.print(&format!("{tag}\n"));
        }
    }
}

fn unaligned(rows: &[Row]) -> String {
    let line =
        |row: &Row| row.iter().map(|value| value.as_deref().unwrap_or_default()).collect::<Vec<_>>().join("|") + "\n";
    rows.iter().map(line).collect()
}

/// Each column on a line of its own, with an empty line between rows.
fn unaligned_records(names: &[String], rows: &[Row]) -> String {
    let line = |(name, value): (&String, &Option<String>)| format!("{name}|{}\n", value.as_deref().unwrap_or_default());
    rows.iter().map(|row| names.iter().zip(row).map(line).collect::<String>()).collect::<Vec<_>>().join("\n")
}

/// As in COPY, NULL is nothing and the empty string is `""`.
fn csv_line<'v>(values: impl Iterator<Item = Option<&'v str>>) -> String {
    let field = |value: Option<&str>| match value {
        Some(text) if text.is_empty() || text == "\\." || text.contains([',', '"', '\n', '\r']) => {
            format!("\"{}\"", text.replace('"', "\"\""))
        }
        other => other.unwrap_or_default().to_owned(),
    };
    values.map(field).collect::<Vec<_>>().join(",") + "\n"
}

/// Written by hand, because a map would drop columns that have the same name.
fn json_object(names: &[String], types: &[u32], row: Row) -> String {
    let members = names.iter().zip(types).zip(row);
    let members =
        members.map(|((name, oid), text)| format!("{}:{}", Value::from(name.as_str()), json_value(*oid, text)));
    format!("{{{}}}", members.collect::<Vec<_>>().join(","))
}

/// Booleans, finite numbers and JSON keep their kind. Everything else becomes a string.
fn json_value(oid: u32, text: Option<String>) -> Value {
    const LITERAL: [Type; 8] =
        [Type::INT2, Type::INT4, Type::INT8, Type::FLOAT4, Type::FLOAT8, Type::NUMERIC, Type::JSON, Type::JSONB];
    match (Type::from_oid(oid), text) {
        (_, None) => Value::Null,
        (Some(ty), Some(text)) if ty == Type::BOOL => Value::Bool(text == "t"),
        (Some(ty), Some(text)) if LITERAL.contains(&ty) => serde_json::from_str(&text).unwrap_or(Value::String(text)),
        (_, Some(text)) => Value::String(text),
    }
}
