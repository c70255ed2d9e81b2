//! `cairn job`: the view `cairn.jobs`, and PAUSE, RESUME and CANCEL JOB.

use serde_json::{Map, Value};
use tokio_postgres::SimpleQueryMessage;

use crate::connect::{self, Target};
use crate::listing;
use crate::verb::Failure;

const BRIEF: [&str; 8] = ["job_id", "kind", "description", "state", "percent", "created", "protected_until", "outcome"];
const LIST: &str = "SELECT job_id, kind, description, state, (progress * 100)::int, date_trunc('second', created), \
    date_trunc('second', protected_until), coalesce(error, result) FROM cairn.jobs ORDER BY job_id";

/// List, pause, resume or cancel background jobs
#[derive(clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand)]
enum Verb {
    /// List the running, scheduled and recent jobs; the view cairn.jobs has more columns
    Ls {
        /// The form of the output
        #[arg(long, value_enum, default_value_t)]
        format: Format,
        #[command(flatten)]
        target: Target,
    },
    /// Stop a job until it is resumed
    Pause(Job),
    /// Continue a paused job
    Resume(Job),
    /// End a job and undo its effects; for a finished backup, release the row versions that it protects
    Cancel(Job),
}

#[derive(clap::Args)]
struct Job {
    /// As in `cairn job ls`
    job: u64,
    #[command(flatten)]
    target: Target,
}

#[derive(Clone, Copy, Default, clap::ValueEnum)]
pub enum Format {
    #[default]
    Table,
    Json,
}

/// The values of a row as text. `None` is NULL.
pub type Cells = Vec<Option<String>>;

impl Format {
    pub fn print(self, columns: &[&str], rows: &[Cells]) {
        let header: Vec<String> = columns.iter().map(|name| (*name).to_owned()).collect();
        let value = |cell: &Option<String>| match cell {
            Some(text) => text.parse::<u64>().map_or_else(|_| Value::from(text.as_str()), Value::from),
            None => Value::Null,
        };
        let object = |row: &Cells| header.iter().cloned().zip(row.iter().map(value)).collect::<Map<_, _>>();
        match self {
            Format::Table => print!("{}", listing::render(&header, rows)),
            Format::Json => println!("{:#}", rows.iter().map(object).collect::<Value>()),
        }
    }
}

pub fn cells(messages: Vec<SimpleQueryMessage>) -> Vec<Cells> {
    let row = |message| match message {
        SimpleQueryMessage::Row(row) => Some((0..row.len()).map(|at| row.get(at).map(str::to_owned)).collect()),
        _ => None,
    };
    messages.into_iter().filter_map(row).collect()
}

pub fn run(arguments: Arguments) -> Result<(), Failure> {
    let (action, Job { job, target }) = match arguments.verb {
        Verb::Ls { format, target } => return query(&target, LIST).map(|rows| format.print(&BRIEF, &rows)),
        Verb::Pause(job) => ("PAUSE", job),
        Verb::Resume(job) => ("RESUME", job),
        Verb::Cancel(job) => ("CANCEL", job),
    };
    query(&target, &format!("{action} JOB {job}")).map(drop)
}

fn query(target: &Target, statement: &str) -> Result<Vec<Cells>, Failure> {
    let mut rows = Vec::new();
    connect::with_client(target, async |client| {
        rows = cells(client.simple_query(statement).await.map_err(|error| connect::describe(&error))?);
        Ok(())
    })?;
    Ok(rows)
}
