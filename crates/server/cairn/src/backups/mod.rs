//! `cairn backup` and `cairn restore`. For a folder this process moves the files; for a URL it starts a job on the nodes.

mod folder;
mod remote;
mod url;

use std::path::PathBuf;

use backup::BackupOptions;
use external::is_url;
use indicatif::{ProgressBar, ProgressStyle};
use jobs::{JobError, parse_duration};
use sqlstate::{SqlError, SqlResult};

use self::remote::Remote;
use crate::connect::Target;
use crate::job::Format;
use crate::verb::Failure;

/// Create, list or verify backups
#[derive(clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand)]
enum Verb {
    /// Back up the cluster: in full the first time, and after that only what has changed
    Create(CreateArguments),
    /// List the backups at a destination, and the times that they can restore
    List(ListArguments),
    /// Read every file of every backup at a destination, and name those that are missing or damaged
    Verify(ListArguments),
}

#[derive(clap::Args)]
struct Destination {
    /// A folder on this machine, or a URL that the nodes open: s3://, gs://, az:// or file:
    #[arg(value_name = "DEST")]
    location: String,
    /// The backups are encrypted with the passphrase in this file
    #[arg(long, value_name = "FILE", env = "CAIRN_PASSPHRASE_FILE")]
    passphrase_file: Option<PathBuf>,
    #[command(flatten)]
    target: Target,
}

#[derive(clap::Args)]
struct CreateArguments {
    #[command(flatten)]
    destination: Destination,
    /// Back up an encrypted store without a passphrase
    #[arg(long, conflicts_with = "passphrase_file")]
    unencrypted: bool,
    /// Make a full backup even if an increment is possible
    #[arg(long)]
    full: bool,
    /// Make a full backup when the last one is this old [default: 7d]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    full_every: Option<u64>,
    /// Delete the backups that no restore to a time within this period needs [default: keep all]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    keep: Option<u64>,
    /// How long the cluster keeps old row versions for the next increment; 0 for a single backup [default: 25h, or two
    /// intervals of --every if that is longer]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    hold: Option<u64>,
    /// Back up a recent past time, such as -5m, instead of the present
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    as_of: Option<String>,
    /// Let the cluster repeat the backup at this interval; DEST must be a URL
    #[arg(long, value_name = "DURATION", value_parser = duration, conflicts_with = "as_of")]
    every: Option<u64>,
    /// Write to a destination that belongs to another cluster; restores then get this cluster's data
    #[arg(long, conflicts_with = "every")]
    take_over: bool,
    /// Leave out the rows of these databases; * stands for any text
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    exclude_database: Vec<String>,
    /// Return once the job has started; DEST must be a URL
    #[arg(long)]
    detach: bool,
}

#[derive(clap::Args)]
struct ListArguments {
    #[command(flatten)]
    destination: Destination,
    /// The form of the output
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

/// Restore a backup: everything into an empty cluster, or one database or table
#[derive(clap::Args)]
#[command(group(clap::ArgGroup::new("object").args(["database", "table"])))]
pub struct RestoreArguments {
    #[command(flatten)]
    source: Destination,
    /// The time to restore, such as '2026-11-21 04:00:00+00' or -10m [default: that of the latest backup]
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    as_of: Option<String>,
    /// Restore only this database
    #[arg(long, value_name = "NAME")]
    database: Option<String>,
    /// Restore only this table: [[DATABASE.]SCHEMA.]TABLE
    #[arg(long, value_name = "NAME")]
    table: Option<String>,
    /// The new name of the database or table
    #[arg(long = "as", value_name = "NAME", requires = "object")]
    new_name: Option<String>,
    /// Read the backups of this cluster, if the destination has those of several
    #[arg(long, value_name = "ID")]
    from_cluster: Option<String>,
    /// Accept old OIDs in those regclass and similar columns whose values cannot be replaced
    #[arg(long, requires = "object")]
    keep_oids: bool,
    /// Give the objects and privileges of the backup's role OLD to NEW; * as OLD stands for all missing roles
    #[arg(long, value_name = "OLD=NEW", value_delimiter = ',', requires = "object")]
    map_role: Vec<String>,
    /// Return once the job has started; DEST must be a URL
    #[arg(long)]
    detach: bool,
}

fn duration(text: &str) -> Result<u64, String> {
    parse_duration(text).map_err(|error| JobError::from(&error).to_text())
}

impl Destination {
    fn is_url(&self) -> bool {
        is_url(&self.location)
    }

    /// The file's content without its final line break.
    fn passphrase(&self) -> SqlResult<Option<String>> {
        let read = |file: &PathBuf| {
            let text = std::fs::read_to_string(file).map_err(|error| {
                let message = format!("could not read the passphrase file \"{}\": {error}", file.display());
                SqlError::new(sqlstate::IO_ERROR, message)
            })?;
            Ok(text.trim_end_matches(['\r', '\n']).to_owned())
        };
        self.passphrase_file.as_ref().map(read).transpose()
    }

    fn remote(&self, as_of: Option<&str>) -> SqlResult<Remote> {
        Remote::new(&self.target, as_of)
    }
}

impl CreateArguments {
    fn options(&self) -> BackupOptions {
        BackupOptions {
            full: self.full,
            full_every_ms: self.full_every,
            keep_ms: self.keep,
            hold_ms: self.hold,
            as_of: None,
            every_ms: self.every,
            take_over: self.take_over,
            exclude: self.exclude_database.iter().map(|pattern| pattern.trim().to_owned()).collect(),
        }
    }
}

pub fn run(arguments: Arguments) -> Result<(), Failure> {
    block_on(async {
        match &arguments.verb {
            Verb::Create(create) if create.destination.is_url() => url::create(create).await,
            Verb::Create(create) if create.every.is_some() || create.detach => Err(needs_url("--every and --detach")),
            Verb::Create(create) => folder::create(create).await,
            Verb::List(list) | Verb::Verify(list) => {
                let (destination, verify) = (&list.destination, matches!(arguments.verb, Verb::Verify(_)));
                let rows = match destination.is_url() {
                    true => url::list(destination, verify).await?,
                    false => folder::list(destination, verify).await?,
                };
                list.format.print(&backup::BackupSummary::COLUMNS, &rows);
                Ok(())
            }
        }
    })
}

pub fn restore(arguments: RestoreArguments) -> Result<(), Failure> {
    block_on(async {
        match arguments.source.is_url() {
            true => url::restore(&arguments).await,
            false if arguments.detach => Err(needs_url("--detach")),
            false => folder::restore(&arguments).await,
        }
    })
}

fn needs_url(flags: &str) -> SqlError {
    SqlError::invalid_parameter(format!("{flags} can only be used with a URL"))
        .with_detail("The nodes cannot reach a folder on this machine.")
}

fn block_on(work: impl Future<Output = SqlResult<()>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(work).map_err(|error| Failure::new(JobError::from(&error).to_text()))
}

/// Shown only on a terminal.
fn progress_bar() -> ProgressBar {
    let style = ProgressStyle::with_template("{bar:40} {percent:>3}% {elapsed} {msg}").expect("the template is valid");
    ProgressBar::new(100).with_style(style).with_finish(indicatif::ProgressFinish::AndClear)
}
