//! `cairn import`: one transaction that creates the table if necessary and loads the file.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use import::{BadRow, DateOrder, DecimalMark, Header, Options, Plan, Source, identifier};
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use tokio_postgres::Client;

use super::export::csv_line;
use super::load::Loader;
use super::{quoted_name, table};
use crate::Failure;
use crate::connect::{self, Target};

/// The size of the rows that one COPY sends.
const BATCH_BYTES: usize = 4 << 20;

/// Load a CSV, TSV or JSON Lines file into a table, which is created if it does not exist
///
/// The file may be compressed with gzip or zstd. Its encoding, separator, header and the spelling of its numbers and dates
/// are found from the content. Either all rows are loaded, or none.
#[derive(clap::Args)]
pub struct Arguments {
    /// The file to read
    file: PathBuf,
    /// [SCHEMA.]TABLE [default: the file's name]
    #[arg(long, value_name = "NAME")]
    table: Option<String>,
    /// Write the rows that cannot be loaded to this new CSV file, with the reason, and load the others
    #[arg(long, value_name = "FILE")]
    skip_bad_rows: Option<PathBuf>,
    /// The file's encoding, such as windows-1251 or shift_jis
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    /// The character between fields, or "tab"
    #[arg(long, value_name = "CHAR", value_parser = separator)]
    separator: Option<char>,
    /// The line that has the column names; the lines above it are skipped
    #[arg(long, value_name = "LINE", value_parser = clap::value_parser!(u64).range(1..))]
    header: Option<u64>,
    /// The file has no column names; its fields are in the order of the table's columns
    #[arg(long, conflicts_with = "header")]
    no_header: bool,
    /// Decides whether 1,250 is about one or about a thousand
    #[arg(long, value_name = "MARK", value_parser = ["point", "comma"])]
    decimal_mark: Option<String>,
    /// Decides whether 03/04/2025 is in April or in March
    #[arg(long, value_name = "ORDER", value_parser = ["day-first", "month-first"])]
    date_order: Option<String>,
    /// A value that means NULL, such as n/a; may be repeated
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    null: Vec<String>,
    /// Load this column as it is written; may be repeated
    #[arg(long, value_name = "COLUMN")]
    text: Vec<String>,
    #[command(flatten)]
    target: Target,
}

fn separator(text: &str) -> Result<char, &'static str> {
    let letter = if matches!(text, "tab" | "\\t") { Some('\t') } else { text.parse().ok() };
    letter.filter(|letter| !matches!(letter, '"' | '\r' | '\n')).ok_or("it must be one character, or \"tab\"")
}

impl Arguments {
    fn options(&self) -> Options {
        let mark = |mark: &str| if mark == "point" { DecimalMark::Point } else { DecimalMark::Comma };
        let order = |order: &str| if order == "day-first" { DateOrder::DayFirst } else { DateOrder::MonthFirst };
        Options {
            encoding: self.encoding.clone(),
            separator: self.separator,
            header: if self.no_header { Header::Absent } else { self.header.map_or(Header::Find, Header::OnLine) },
            decimal_mark: self.decimal_mark.as_deref().map(mark),
            date_order: self.date_order.as_deref().map(order),
            nulls: self.null.clone(),
            text_columns: self.text.clone(),
        }
    }

    fn table(&self) -> String {
        let stem = || identifier(&self.file.file_prefix().unwrap_or_default().to_string_lossy());
        self.table.clone().unwrap_or_else(stem)
    }

    fn unreadable(&self, error: impl std::fmt::Display) -> Failure {
        Failure::new(format!("cannot import {}: {error}", self.file.display()))
    }
}

pub fn run(arguments: Arguments) -> Result<(), Failure> {
    connect::with_client(&arguments.target, async |client| import_file(client, &arguments).await)
}

async fn import_file(client: &Client, arguments: &Arguments) -> Result<(), Failure> {
    let execute = async |statement: &str| client.batch_execute(statement).await.map_err(|it| connect::describe(&it));
    let (name, source) = (arguments.table(), Source::new(arguments.file.clone()));
    let table = quoted_name(&name);
    let existing = table::columns(client, &table).await.map_err(|error| connect::describe(&error))?;
    let plan = Plan::of(&source, &arguments.options(), existing.as_deref()).map_err(|it| arguments.unreadable(it))?;
    let mut bad_rows = BadRows::new(arguments)?;
    // A load reads nothing that a later transaction could invalidate, and so should not fail at its commit.
    execute("BEGIN ISOLATION LEVEL READ COMMITTED").await?;
    let create = existing.is_none().then(|| table::create_statement(&table, &plan.columns));
    if let Some(create) = &create {
        execute(create).await?;
    }
    let loader = Loader { client, copy: table::copy_statement(&table, &plan.columns) };
    let loaded = load_rows(&loader, &plan, &source, &mut bad_rows).await?;
    let skipped = bad_rows.finish()?;
    execute("COMMIT").await?;
    plan.notes.iter().chain(&skipped).for_each(|note| eprintln!("note: {note}"));
    create.iter().for_each(|create| println!("{create}"));
    println!("imported {loaded} {} into {name}", if loaded == 1 { "row" } else { "rows" });
    Ok(())
}

async fn load_rows(loader: &Loader<'_>, plan: &Plan, source: &Source, bad: &mut BadRows<'_>) -> Result<u64, Failure> {
    let arguments = bad.arguments;
    let style = ProgressStyle::with_template("{bar:40} {percent:>3}% {bytes_per_sec} {eta}")?;
    let bar =
        ProgressBar::new(arguments.file.metadata()?.len()).with_style(style).with_finish(ProgressFinish::AndClear);
    let (mut rows, mut loaded) = (plan.rows().map_err(|error| arguments.unreadable(error))?, 0);
    loop {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while bytes < BATCH_BYTES
            && let Some(row) = rows.next_row().map_err(|error| arguments.unreadable(error))?
        {
            match row {
                Ok(row) => {
                    bytes += row.raw.len() + size_of_val(&row.values[..]);
                    batch.push(row);
                }
                Err(row) => bad.add(row)?,
            }
        }
        if batch.is_empty() {
            return Ok(loaded);
        }
        loaded += loader.load(&batch, &mut |row| bad.add(row)).await?;
        bar.set_position(source.position());
    }
}

/// Fails the import at the first bad row, or collects them in a file.
struct BadRows<'a> {
    arguments: &'a Arguments,
    file: Option<(&'a Path, BufWriter<File>)>,
    count: u64,
}

impl<'a> BadRows<'a> {
    fn new(arguments: &'a Arguments) -> Result<BadRows<'a>, Failure> {
        let create = |path: &'a Path| {
            let mut file = BufWriter::new(File::create_new(path).map_err(|error| unwritable(path, &error))?);
            file.write_all(b"line,column,problem,row\n").map_err(|error| unwritable(path, &error))?;
            Ok::<_, Failure>((path, file))
        };
        Ok(BadRows { arguments, file: arguments.skip_bad_rows.as_deref().map(create).transpose()?, count: 0 })
    }

    fn add(&mut self, row: BadRow) -> Result<(), Failure> {
        let Some((path, file)) = &mut self.file else {
            let advice = "Nothing was loaded. Correct the row, or see --skip-bad-rows, --null and --text";
            return Err(self.arguments.unreadable(format_args!("{row}. {advice}")));
        };
        self.count += 1;
        let line = row.line.to_string();
        let fields = [Some(line.as_str()), row.column.as_deref(), Some(&row.problem), Some(&row.raw)];
        file.write_all(csv_line(fields, ',').as_bytes()).map_err(|error| unwritable(path, &error))
    }

    /// Returns a note for the user if any row was skipped.
    fn finish(self) -> Result<Option<String>, Failure> {
        let Some((path, mut file)) = self.file else { return Ok(None) };
        file.flush().map_err(|error| unwritable(path, &error))?;
        Ok((self.count > 0).then(|| format!("bad rows skipped: {}; see {}", self.count, path.display())))
    }
}

fn unwritable(path: &Path, error: &std::io::Error) -> Failure {
    Failure::new(format!("cannot write {}: {error}", path.display()))
}
