//! `cairn export`: the rows of a table or a query, streamed to a file.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use futures::TryStreamExt;
use import::{DelimitedWriter, Shape};
use tokio_postgres::{Client, SimpleQueryMessage};

use super::partial_file::PartialFile;
use super::{counted, quoted_name, table};
use crate::connect::{self, Target};
use crate::verb::Failure;

/// The role's defaults must not change how values are written, a query must not change any row, and notices must not end
/// up between the rows.
const SESSION: &str = "SET DateStyle = ISO; SET IntervalStyle = postgres; SET extra_float_digits = 1; \
    SET bytea_output = hex; \
    SET default_transaction_read_only = on; SET client_min_messages = error";

const NULL_ROWS: &str = "note: some rows have only NULLs; to import them, use --keep-empty-rows";

/// Linux follows no more symbolic links in one path.
const SYMLINKS_MAX: usize = 40;

/// Write a table or the result of a query to a CSV, TSV, JSON Lines or Parquet file
#[derive(clap::Args)]
#[command(group(clap::ArgGroup::new("rows").args(["table", "query"]).required(true)))]
pub struct Arguments {
    /// The file to write, or - for the standard output
    file: PathBuf,
    /// [SCHEMA.]TABLE
    #[arg(long, value_name = "NAME")]
    table: Option<String>,
    /// A SELECT statement
    #[arg(long, value_name = "SQL", allow_hyphen_values = true)]
    query: Option<String>,
    /// The file's format [default: by its extension, and csv for -]
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// Make CSV or TSV safe for spreadsheets: add a byte order mark, and an apostrophe before text that looks like a formula
    #[arg(long)]
    spreadsheet: bool,
    /// Write CSV or TSV unchanged even if a spreadsheet would run some text as a formula
    #[arg(long, conflicts_with = "spreadsheet")]
    verbatim: bool,
    #[command(flatten)]
    target: Target,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    Csv,
    Tsv,
    Jsonl,
    Parquet,
}

#[derive(Clone, Copy)]
enum Writer {
    Delimited { writer: DelimitedWriter, refuses_formulas: bool },
    JsonLines,
    Parquet,
}

struct Written {
    rows: u64,
    /// The names of the columns, if a row of CSV or TSV has only NULLs. An import keeps it only under a special header.
    null_rows_under: Option<Vec<String>>,
}

pub fn run(arguments: Arguments) -> Result<(), Failure> {
    let (path, is_stdout) = (&arguments.file, arguments.file == Path::new("-"));
    let by_extension = || clap::ValueEnum::from_str(path.extension()?.to_str()?, true).ok();
    let format = arguments.format.or_else(by_extension).or(is_stdout.then_some(Format::Csv)).ok_or_else(|| {
        Failure::new(format!(
            "{} does not end in .csv, .tsv, .jsonl or .parquet; choose one with --format",
            path.display()
        ))
    })?;
    let delimited = |separator| Writer::Delimited {
        writer: DelimitedWriter { separator, is_for_spreadsheet: arguments.spreadsheet },
        refuses_formulas: !(arguments.spreadsheet || arguments.verbatim),
    };
    let writer = match format {
        Format::Csv => delimited(','),
        Format::Tsv => delimited('\t'),
        _ if arguments.spreadsheet => return Err(Failure::new("--spreadsheet applies only to CSV and TSV")),
        _ if arguments.verbatim => return Err(Failure::new("--verbatim applies only to CSV and TSV")),
        Format::Jsonl => Writer::JsonLines,
        Format::Parquet => Writer::Parquet,
    };
    let query = match &arguments.table {
        Some(table) => format!("SELECT * FROM {}", quoted_name(table)),
        None => syntax::without_terminator(arguments.query.as_deref().unwrap_or_default()).to_owned(),
    };
    connect::with_user_path(&arguments.target, async |client| {
        if let Some(stream) = open_stream(path)? {
            if write_rows(client, &query, writer, stream).await?.null_rows_under.is_some() {
                eprintln!("{NULL_ROWS}");
            }
            return Ok(());
        }
        let count = write_file(client, &query, writer, path).await?;
        println!("exported {} to {}", counted(count, "row"), path.display());
        Ok(())
    })
}

/// Opens a destination that must not be replaced by renaming: a pipe, a device, or a file that the shell has opened.
fn open_stream(path: &Path) -> std::io::Result<Option<Box<dyn Write + Send>>> {
    let descriptor = descriptor_named_by(path);
    let stream: Box<dyn Write + Send> = if path == Path::new("-") || descriptor == Some(1) {
        Box::new(std::io::stdout())
    } else if descriptor.is_some() {
        Box::new(File::options().append(true).open(path)?)
    } else if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
        Box::new(File::create(path)?)
    } else {
        return Ok(None);
    };
    Ok(Some(stream))
}

/// The file descriptor that a path such as `/dev/stdout` or `/dev/fd/3` stands for.
fn descriptor_named_by(path: &Path) -> Option<u32> {
    let (descriptors, mut path) = (Path::new("/dev/fd").canonicalize().ok()?, path.to_owned());
    for _ in 0..SYMLINKS_MAX {
        let folder = path.parent()?;
        if folder.canonicalize().is_ok_and(|folder| folder == descriptors) {
            return path.file_name()?.to_str()?.parse().ok();
        }
        path = folder.join(path.read_link().ok()?);
    }
    None
}

/// The file appears only when it is complete. It keeps the permissions of the one that it replaces, and the symbolic links to it.
async fn write_file(client: &Client, query: &str, writer: Writer, path: &Path) -> Result<u64, Failure> {
    let failure = |Failure(why): Failure| Failure::new(format!("cannot export to {}: {why}", path.display()));
    let partial = PartialFile::create(path).map_err(|error| failure(error.into()))?;
    let write = async {
        partial.inherit_permissions()?;
        let Written { rows, null_rows_under } = write_rows(client, query, writer, &partial.file).await?;
        if let (Writer::Delimited { writer, .. }, Some(names)) = (writer, null_rows_under) {
            match writer.header_for_null_rows(&names) {
                Some(header) => partial.replace_header(&writer.header(&names), &header)?,
                None => eprintln!("{NULL_ROWS}"),
            }
        }
        partial.complete()?;
        Ok::<u64, Failure>(rows)
    };
    write.await.inspect_err(|_| partial.discard()).map_err(failure)
}

async fn write_rows(client: &Client, query: &str, writer: Writer, out: impl Write + Send) -> Result<Written, Failure> {
    client.batch_execute(SESSION).await.map_err(|error| connect::describe(&error))?;
    // The subquery admits exactly one statement. The line break ends a comment in it.
    let (from, out) = (format!("FROM ({query}\n) AS exported"), BufWriter::new(out));
    let rows = match writer {
        Writer::Delimited { writer, refuses_formulas } => {
            return write_delimited(client, &from, writer, refuses_formulas, out).await;
        }
        Writer::JsonLines => write_json_lines(client, &from, out).await?,
        #[cfg(feature = "parquet")]
        Writer::Parquet => super::parquet::write(client, &format!("SELECT * {from}"), out).await?,
        #[cfg(not(feature = "parquet"))]
        Writer::Parquet => return Err(import::Error::MissingFeature("parquet").into()),
    };
    Ok(Written { rows, null_rows_under: None })
}

async fn write_delimited(
    client: &Client,
    from: &str,
    writer: DelimitedWriter,
    refuses_formulas: bool,
    mut out: impl Write,
) -> Result<Written, Failure> {
    let describe = |error| connect::describe(&error);
    let mut messages = std::pin::pin!(client.simple_query_raw(&format!("SELECT * {from}")).await.map_err(describe)?);
    let (mut names, mut rows, mut has_null_row) = (Vec::new(), 0, false);
    while let Some(message) = messages.try_next().await.map_err(describe)? {
        let line = match message {
            SimpleQueryMessage::RowDescription(columns) => {
                names = columns.iter().map(|column| column.name().to_owned()).collect();
                if refuses_formulas {
                    check_formulas(0, &names, names.iter().map(|name| Some(name.as_str())))?;
                }
                writer.header(&names)
            }
            SimpleQueryMessage::Row(row) => {
                let values: Vec<Option<&str>> = (0..row.len()).map(|at| row.get(at)).collect();
                has_null_row |= values.iter().all(Option::is_none);
                rows += 1;
                if refuses_formulas {
                    check_formulas(rows, &names, values.iter().copied())?;
                }
                writer.row(&names, &values)
            }
            _ => continue,
        };
        out.write_all(line.as_bytes())?;
    }
    out.flush()?;
    Ok(Written { rows, null_rows_under: has_null_row.then_some(names) })
}

/// Row 0 is the header. Protecting a formula unasked would change the data for every reader that is no spreadsheet.
fn check_formulas<'a>(
    row: u64,
    names: &[String],
    values: impl Iterator<Item = Option<&'a str>>,
) -> Result<(), Failure> {
    let Some((name, _)) = names.iter().zip(values).find(|(_, value)| value.is_some_and(import::runs_as_formula)) else {
        return Ok(());
    };
    let place = if row == 0 { "the name".to_owned() } else { format!("row {row}") };
    Err(Failure::new(format!(
        "a spreadsheet would run {place} of column {name} as a formula; \
         protect such text with --spreadsheet, or write it unchanged with --verbatim"
    )))
}

async fn write_json_lines(client: &Client, from: &str, mut out: impl Write) -> Result<u64, Failure> {
    let describe = |error| connect::describe(&error);
    let statement = client.prepare(&format!("SELECT * {from}")).await.map_err(describe)?;
    table::require_distinct_names(statement.columns())?;
    let shapes: Vec<Shape> = statement.columns().iter().map(|column| table::shape_of(column.type_())).collect();
    // The text forms show whether the JSON of a nested value has lost anything.
    let texts = if shapes.iter().any(Shape::is_nested) { ", exported.*" } else { "" };
    let query = format!("SELECT pg_catalog.row_to_json(exported.*){texts} {from}");
    let mut messages = std::pin::pin!(client.simple_query_raw(&query).await.map_err(describe)?);
    let mut rows = 0;
    while let Some(message) = messages.try_next().await.map_err(describe)? {
        if let SimpleQueryMessage::Row(row) = message {
            let columns = shapes.iter().zip((1..row.len()).map(|at| row.get(at)));
            out.write_all(import::json_line(row.get(0).unwrap_or_default(), columns).as_bytes())?;
            rows += 1;
        }
    }
    out.flush()?;
    Ok(rows)
}
