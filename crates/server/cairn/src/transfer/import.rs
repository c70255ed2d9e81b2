//! `cairn import`: one transaction that creates the tables if necessary and loads the file.

use std::fs::File;
use std::path::{Path, PathBuf};

use clap::builder::{PossibleValuesParser, TypedValueParser};
use import::{
    Contents, DateOrder, DecimalMark, Dialect, Header, Loss, MergedNumbers, Options, Percent, Plan, Quoting, Source,
    Treatment, identifier,
};
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use super::bad_rows::BadRows;
use super::generated::GeneratedColumn;
use super::load::Loader;
use super::table::{self, Table};
use super::{counted, quoted_name, sequences, unreadable};
use crate::connect::{self, Target};
use crate::verb::Failure;

/// Load a CSV, TSV, JSON, Excel or Parquet file, or a dump of MySQL or SQLite
///
/// Tables that do not exist are created. The file may be compressed with gzip, zstd or ZIP. Its encoding, separator, header
/// and the spelling of its numbers and dates are found from the content. Either all rows are loaded, or none.
#[derive(clap::Args)]
pub struct Arguments {
    /// The file to read, a folder of Parquet files, or - for the standard input
    file: PathBuf,
    /// [SCHEMA.]TABLE [default: the file's name]
    #[arg(long, value_name = "NAME")]
    table: Option<String>,
    /// Write the rows that cannot be loaded to this new CSV file, with the reason, and load the others
    #[arg(long, value_name = "FILE")]
    skip_bad_rows: Option<PathBuf>,
    /// The sheet of a workbook that has several
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,
    /// The file of a ZIP archive that has several
    #[arg(long, value_name = "PATH")]
    member: Option<String>,
    /// The file's encoding, such as windows-1251 or shift_jis
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    /// The character between fields, "tab", or "none" for a file of one column
    #[arg(long, value_name = "CHAR", value_parser = separator)]
    separator: Option<char>,
    /// How values are protected: by double quotes, by backslashes as COPY and MySQL write them, or not at all
    #[arg(long, value_name = "STYLE", value_parser = ["csv", "backslash", "none"])]
    quoting: Option<String>,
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
    /// Decides whether 12.5% is 0.125 or 12.5
    #[arg(long, value_name = "VALUE", value_parser = ["fraction", "number"])]
    percent: Option<String>,
    /// A value that means NULL, such as n/a; may be repeated
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    null: Vec<String>,
    /// Load this column as it is written; may be repeated
    #[arg(long, value_name = "COLUMN")]
    text: Vec<String>,
    /// Leave out this column of the file; may be repeated
    #[arg(long, value_name = "COLUMN")]
    skip_column: Vec<String>,
    /// What to do with rows of totals and subtotals
    #[arg(long, value_name = "ACTION", value_parser = ["skip", "load"])]
    totals: Option<String>,
    /// What to do with rows that repeat the header
    #[arg(long, value_name = "ACTION", value_parser = ["skip", "load"])]
    repeated_headers: Option<String>,
    /// What to do with a row of units below the header
    #[arg(long, value_name = "ACTION", value_parser = ["skip", "load"])]
    units: Option<String>,
    /// Decides whether a number in a merged cell belongs to each of its rows, or only to the first
    #[arg(long, value_name = "ACTION", value_parser = ["repeat", "once"])]
    merged_numbers: Option<String>,
    /// Load the file although that drops or changes what the error has named; may be repeated
    #[arg(long, value_name = "LOSS", value_delimiter = ',', value_parser = loss())]
    accept: Vec<Loss>,
    /// Load a row whose fields are all empty as a row of NULLs
    #[arg(long)]
    keep_empty_rows: bool,
    /// The system that wrote a dump, if the dump does not say
    #[arg(long, value_name = "SYSTEM", value_parser = ["mysql", "sqlite"])]
    dialect: Option<String>,
    #[command(flatten)]
    target: Target,
}

fn separator(text: &str) -> Result<char, &'static str> {
    let letter = match text {
        "tab" | "\\t" => Some('\t'),
        "none" => Some(import::NO_SEPARATOR),
        _ => text.parse().ok(),
    };
    letter.filter(|letter| !matches!(letter, '"' | '\r' | '\n')).ok_or("it must be one character, \"tab\" or \"none\"")
}

fn loss() -> impl TypedValueParser<Value = Loss> {
    let named = |name: String| Loss::ALL.into_iter().find(|loss| loss.name() == name).expect("the name is listed");
    PossibleValuesParser::new(Loss::ALL.map(Loss::name)).map(named)
}

impl Arguments {
    fn options(&self) -> Options {
        let mark = |mark: &str| if mark == "point" { DecimalMark::Point } else { DecimalMark::Comma };
        let order = |order: &str| if order == "day-first" { DateOrder::DayFirst } else { DateOrder::MonthFirst };
        let percent = |value: &str| if value == "fraction" { Percent::Fraction } else { Percent::Number };
        let treatment = |action: &str| if action == "skip" { Treatment::Skip } else { Treatment::Load };
        let merged = |action: &str| if action == "once" { MergedNumbers::Once } else { MergedNumbers::Repeat };
        Options {
            encoding: self.encoding.clone(),
            separator: self.separator,
            header: if self.no_header { Header::Absent } else { self.header.map_or(Header::Find, Header::OnLine) },
            decimal_mark: self.decimal_mark.as_deref().map(mark),
            date_order: self.date_order.as_deref().map(order),
            percent: self.percent.as_deref().map(percent),
            sheet: self.sheet.clone(),
            nulls: self.null.clone(),
            text_columns: self.text.clone(),
            skipped_columns: self.skip_column.clone(),
            quoting: self.quoting.as_deref().map(|style| match style {
                "csv" => Quoting::Csv,
                "backslash" => Quoting::Backslash,
                _ => Quoting::None,
            }),
            totals: self.totals.as_deref().map(treatment),
            repeated_headers: self.repeated_headers.as_deref().map(treatment),
            units: self.units.as_deref().map(treatment),
            merged_numbers: self.merged_numbers.as_deref().map(merged),
            accepted: self.accept.clone(),
            keeps_empty_rows: self.keep_empty_rows,
            skips_bad_rows: self.skip_bad_rows.is_some(),
        }
    }

    fn table(&self) -> String {
        let file = self.member.as_ref().map_or(self.file.as_path(), Path::new);
        let stem = || identifier(&file.file_prefix().unwrap_or_default().to_string_lossy());
        self.table.clone().unwrap_or_else(stem)
    }

    fn unreadable(&self, error: impl std::fmt::Display) -> Failure {
        unreadable(&self.file, error)
    }

    /// Fails for a flag that means nothing for such a file.
    fn check_flags(&self, contents: Contents) -> Result<(), Failure> {
        let (is_dump, is_text) = (matches!(contents, Contents::Dump(_)), contents == Contents::Text);
        let has_header = is_text || contents == Contents::Zip;
        let flags = [
            ("--separator", self.separator.is_some(), is_text),
            ("--header", self.header.is_some(), has_header),
            ("--no-header", self.no_header, has_header),
            ("--quoting", self.quoting.is_some(), is_text),
            ("--totals", self.totals.is_some(), has_header),
            ("--repeated-headers", self.repeated_headers.is_some(), has_header),
            ("--units", self.units.is_some(), has_header),
            ("--merged-numbers", self.merged_numbers.is_some(), contents == Contents::Zip),
            ("--keep-empty-rows", self.keep_empty_rows, has_header),
            ("--sheet", self.sheet.is_some(), contents == Contents::Zip),
            ("--percent", self.percent.is_some(), !is_dump),
            ("--skip-column", !self.skip_column.is_empty(), !is_dump),
            ("--encoding", self.encoding.is_some(), is_text || is_dump),
            ("--table", self.table.is_some(), !is_dump),
            ("--decimal-mark", self.decimal_mark.is_some(), !is_dump),
            ("--date-order", self.date_order.is_some(), !is_dump),
            ("--text", !self.text.is_empty(), !is_dump),
        ];
        let Some((flag, ..)) = flags.iter().find(|(_, is_given, applies)| *is_given && !applies) else { return Ok(()) };
        let format = match contents {
            Contents::Text => "text file",
            Contents::Parquet => "Parquet file",
            Contents::Zip => "workbook",
            Contents::Dump(_) => "dump",
        };
        Err(self.unreadable(format_args!("{flag} does not apply to a {format}")))
    }

    fn contents(&self, source: &Source) -> Result<Contents, import::Error> {
        match self.dialect.as_deref() {
            Some("mysql") => Ok(Contents::Dump(Dialect::MySql)),
            Some(_) => Ok(Contents::Dump(Dialect::Sqlite)),
            None if self.separator.is_some() => Ok(source.contents().unwrap_or(Contents::Text)),
            None => source.contents(),
        }
    }

    /// The data, in a form that can be read repeatedly.
    fn source(&self) -> Result<Source, import::Error> {
        let source = match () {
            () if self.file == Path::new("-") => Source::copy_of(std::io::stdin())?,
            () if self.file.is_file() || self.file.is_dir() => Source::new(self.file.clone()),
            () => Source::copy_of(File::open(&self.file)?)?,
        };
        import::unpack(source.seekable()?, self.member.as_deref())
    }
}

pub fn run(arguments: Arguments) -> Result<(), Failure> {
    let source = arguments.source().map_err(|error| arguments.unreadable(error))?;
    let contents = arguments.contents(&source).map_err(|error| arguments.unreadable(error))?;
    arguments.check_flags(contents)?;
    connect::with_user_path(&arguments.target, async |client| match contents {
        #[cfg(not(feature = "dumps"))]
        Contents::Dump(_) => Err(arguments.unreadable(import::Error::MissingFeature("dumps"))),
        #[cfg(feature = "dumps")]
        Contents::Dump(dialect) => import_dump(client, &arguments, &source, dialect).await,
        Contents::Text | Contents::Parquet | Contents::Zip => import_table(client, &arguments, &source).await,
    })
}

async fn import_table(client: &Client, arguments: &Arguments, source: &Source) -> Result<(), Failure> {
    let name = Some(arguments.table()).filter(|name| !name.is_empty());
    let name = name.ok_or_else(|| arguments.unreadable("name the table with --table"))?;
    let table = quoted_name(&name);
    let mut existing = table::find(client, &table).await.map_err(|error| connect::describe(&error))?;
    let columns = existing.as_ref().map(|table| &table.columns[..]);
    let plan = Plan::of(source, &arguments.options(), columns).map_err(|it| arguments.unreadable(it))?;
    let mut loader = begin(client, arguments, source).await?;
    if let Some(order) = arguments.options().date_order {
        // The server reads the dates within arrays, ranges and composite values.
        let order = if order == DateOrder::DayFirst { "DMY" } else { "MDY" };
        execute(client, &format!("SET LOCAL DateStyle = {order}")).await?;
    }
    let create = existing.is_none().then(|| table::create_statement(&table, &plan.columns));
    if let Some(create) = &create {
        execute(client, create).await?;
    }
    loader.switch_to(&table, plan.columns.iter().map(|column| column.name.as_str())).await?;
    loader.generated = GeneratedColumn::all(&plan, columns.unwrap_or_default());
    let mut rows = plan.rows().map_err(|error| arguments.unreadable(error))?;
    while let Some(row) = rows.next_row().map_err(|error| arguments.unreadable(error))? {
        loader.add(row).await?;
    }
    loader.flush().await?;
    if let Some(table) = &mut existing {
        table.columns.retain(|column| plan.columns.iter().any(|loaded| loaded.name == column.name));
    }
    let loaded = commit(client, loader, &plan.notes, existing.as_slice()).await?;
    create.iter().for_each(|create| println!("{create}"));
    println!("imported {} into {name}", counted(loaded, "row"));
    Ok(())
}

#[cfg(feature = "dumps")]
async fn import_dump(client: &Client, arguments: &Arguments, source: &Source, dialect: Dialect) -> Result<(), Failure> {
    let dump = import::Dump::of(source, dialect, &arguments.options()).map_err(|error| arguments.unreadable(error))?;
    let (tables, mut loader) = (dump.tables.len() as u64, begin(client, arguments, source).await?);
    let (notes, existing) = super::dump::load(client, dump, &mut loader, &arguments.accept).await?;
    let loaded = commit(client, loader, &notes, &existing).await?;
    println!("imported {} into {}", counted(loaded, "row"), counted(tables, "table"));
    Ok(())
}

/// A load reads nothing that a later transaction could invalidate, and so should not fail at its commit.
async fn begin<'a>(client: &'a Client, arguments: &'a Arguments, source: &'a Source) -> Result<Loader<'a>, Failure> {
    let loader = Loader::new(client, &arguments.file, source, arguments.skip_bad_rows.as_deref())?;
    execute(client, "BEGIN ISOLATION LEVEL READ COMMITTED").await.map(|()| loader)
}

/// Advances the sequences of the tables that existed, prints the notes, and returns the number of rows.
async fn commit(client: &Client, loader: Loader<'_>, notes: &[String], existing: &[Table]) -> Result<u64, Failure> {
    let (loaded, bad_rows) = loader.finish()?;
    let committed = match client.batch_execute("COMMIT").await {
        Err(error) if is_rolled_back(&error) => return Err(connect::describe(&error)),
        committed => committed,
    };
    let skipped = bad_rows.and_then(BadRows::keep);
    committed.map_err(|error| {
        let Failure(why) = connect::describe(&error);
        Failure(format!("{why}. The rows may or may not have been committed: check before you repeat the import"))
    })?;
    notes.iter().chain(&skipped).for_each(|note| eprintln!("note: {note}"));
    for table in existing {
        sequences::advance(client, table).await.iter().for_each(|note| eprintln!("note: {note}"));
    }
    Ok(loaded)
}

/// A session that ends during its commit may have committed, and a second import would then double the rows.
fn is_rolled_back(error: &tokio_postgres::Error) -> bool {
    error
        .as_db_error()
        .is_some_and(|error| error.severity() == "ERROR" && *error.code() != SqlState::T_R_STATEMENT_COMPLETION_UNKNOWN)
}

async fn execute(client: &Client, statement: &str) -> Result<(), Failure> {
    client.batch_execute(statement).await.map_err(|error| connect::describe(&error))
}
