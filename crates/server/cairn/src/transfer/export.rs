//! `cairn export`: the rows of a table or a query, streamed to a file.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use futures::TryStreamExt;
use tokio_postgres::{Client, SimpleQueryMessage};

use super::{counted, quoted_name};
use crate::connect::{self, Target};
use crate::verb::Failure;

/// The role's defaults must not change how values are written, a query must not change any row, and notices must not end
/// up between the rows.
const SESSION: &str = "SET DateStyle = ISO; SET IntervalStyle = postgres; SET extra_float_digits = 1; \
    SET bytea_output = hex; \
    SET default_transaction_read_only = on; SET client_min_messages = error";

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
    #[arg(long, value_name = "SQL")]
    query: Option<String>,
    /// The file's format [default: by its extension, and csv for -]
    #[arg(long, value_enum)]
    format: Option<Format>,
    #[command(flatten)]
    target: Target,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    Csv,
    Tsv,
    #[value(alias = "ndjson")]
    Jsonl,
    Parquet,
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
    let query = match &arguments.table {
        Some(table) => format!("SELECT * FROM {}", quoted_name(table)),
        None => arguments.query.as_deref().unwrap_or_default().trim_end_matches([';', ' ', '\n']).to_owned(),
    };
    connect::with_user_path(&arguments.target, async |client| {
        // A pipe or a device cannot be replaced by renaming.
        if is_stdout || path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
            let stream: Box<dyn Write + Send> =
                if is_stdout { Box::new(std::io::stdout()) } else { Box::new(File::create(path)?) };
            return write_rows(client, &query, format, stream).await.map(drop);
        }
        let count = write_file(client, &query, format, path).await?;
        println!("exported {} to {}", counted(count, "row"), path.display());
        Ok(())
    })
}

/// The file appears only when it is complete.
async fn write_file(client: &Client, query: &str, format: Format, path: &Path) -> Result<u64, Failure> {
    let partial = path.with_added_extension("partial");
    let write = async {
        let file = File::create(&partial)?;
        let count = write_rows(client, query, format, &file).await?;
        file.sync_all()?;
        std::fs::rename(&partial, path)?;
        Ok(count)
    };
    write.await.map_err(|Failure(why)| {
        let _may_not_exist = std::fs::remove_file(&partial);
        Failure::new(format!("cannot export to {}: {why}", path.display()))
    })
}

async fn write_rows(client: &Client, query: &str, format: Format, out: impl Write + Send) -> Result<u64, Failure> {
    let describe = |error| connect::describe(&error);
    client.batch_execute(SESSION).await.map_err(describe)?;
    // The subquery admits exactly one statement. The line break ends a comment in it.
    let output = if format == Format::Jsonl { "row_to_json(exported.*)" } else { "*" };
    let query = format!("SELECT {output} FROM ({query}\n) AS exported");
    if format == Format::Parquet {
        #[cfg(feature = "parquet")]
        return super::parquet::write(client, &query, BufWriter::new(out)).await;
        #[cfg(not(feature = "parquet"))]
        return Err(import::Error::MissingFeature("parquet").into());
    }
    let mut messages = std::pin::pin!(client.simple_query_raw(&query).await.map_err(describe)?);
    let (mut out, separator, mut count) = (BufWriter::new(out), if format == Format::Tsv { '\t' } else { ',' }, 0);
    while let Some(message) = messages.try_next().await.map_err(describe)? {
        count += u64::from(matches!(message, SimpleQueryMessage::Row(_)));
        let line = match (message, format) {
            // A value of type json keeps the line breaks between its tokens.
            (SimpleQueryMessage::Row(row), Format::Jsonl) => {
                row.get(0).unwrap_or_default().replace(['\r', '\n'], " ") + "\n"
            }
            (SimpleQueryMessage::Row(row), _) => csv_line((0..row.len()).map(|at| row.get(at)), separator),
            (SimpleQueryMessage::RowDescription(columns), Format::Csv | Format::Tsv) => {
                csv_line(columns.iter().map(|column| Some(column.name())), separator)
            }
            _ => continue,
        };
        out.write_all(line.as_bytes())?;
    }
    out.flush()?;
    Ok(count)
}

/// NULL is an empty field, and the empty string is quoted. So are outer spaces, which `cairn import` would drop.
pub(super) fn csv_line<'a>(fields: impl IntoIterator<Item = Option<&'a str>>, separator: char) -> String {
    let field = |value: Option<&str>| match value {
        Some(text) if text.is_empty() || text.trim() != text || text.contains([separator, '"', '\r', '\n']) => {
            format!("\"{}\"", text.replace('"', "\"\""))
        }
        value => value.unwrap_or_default().to_owned(),
    };
    fields.into_iter().map(field).collect::<Vec<_>>().join(&separator.to_string()) + "\n"
}
