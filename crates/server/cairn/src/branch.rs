//! `cairn branch`: CREATE DATABASE with a template, the view `cairn.branches`, and `cairn.detach_branch`.

use serde_json::Value;
use tokio_postgres::Client;

use crate::connect::{self, Target};
use crate::job::{Cells, Format, cells};
use crate::verb::Failure;

const COLUMNS: [&str; 7] = ["name", "parent", "as_of", "state", "shared_tables", "stored", "shared"];
const LIST: &str = "SELECT name, parent, date_trunc('second', as_of), state, shared_tables, pg_size_pretty(stored_bytes), \
    pg_size_pretty(shared_bytes) FROM cairn.branches ORDER BY name";
const LIST_AS_JSON: &str = "SELECT to_json(branch) FROM cairn.branches branch ORDER BY name";

/// Create, list, detach or remove branches of databases
#[derive(clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand)]
enum Verb {
    /// Create a database that shares the rows of another until either changes them
    Create {
        /// The new database
        name: String,
        /// Its parent [default: the database of the connection]
        #[arg(long, value_name = "DATABASE")]
        from: Option<String>,
        /// Branch from the past: an interval such as -5m, or a time
        #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
        as_of: Option<String>,
        #[command(flatten)]
        target: Target,
    },
    /// List the branches, with the bytes that each stores and shares
    Ls {
        /// The form of the output
        #[arg(long, value_enum, default_value_t)]
        format: Format,
        #[command(flatten)]
        target: Target,
    },
    /// Copy the shared rows into a branch, which becomes an ordinary database
    Detach(Branch),
    /// Drop a branch; any other database is refused
    Rm(Branch),
}

#[derive(clap::Args)]
struct Branch {
    /// As in `cairn branch ls`
    name: String,
    #[command(flatten)]
    target: Target,
}

pub fn run(arguments: Arguments) -> Result<(), Failure> {
    match arguments.verb {
        Verb::Create { name, from, as_of, target } => {
            connect::with_client(&target, async |client| create(client, &name, from, as_of).await)
        }
        Verb::Ls { format, target } => connect::with_client(&target, async |client| list(client, format).await),
        Verb::Detach(Branch { name, target }) => connect::with_client(&target, async |client| {
            query(client, &format!("CALL cairn.detach_branch({})", literal(&name))).await.map(drop)
        }),
        Verb::Rm(Branch { name, target }) => connect::with_client(&target, async |client| remove(client, &name).await),
    }
}

async fn create(client: &Client, name: &str, from: Option<String>, as_of: Option<String>) -> Result<(), Failure> {
    let parent: String = match from {
        Some(parent) => parent,
        None => query(client, "SELECT pg_catalog.current_database()").await?.into_iter().flatten().flatten().collect(),
    };
    let as_of = as_of.map(|time| format!(" AS OF SYSTEM TIME {}", literal(&time))).unwrap_or_default();
    query(client, &format!("CREATE DATABASE {} TEMPLATE {}{as_of}", identifier(name), identifier(&parent)))
        .await
        .map(drop)
}

async fn list(client: &Client, format: Format) -> Result<(), Failure> {
    match format {
        Format::Table => format.print(&COLUMNS, &query(client, LIST).await?),
        Format::Json => {
            let objects = query(client, LIST_AS_JSON).await?.into_iter().flatten().flatten();
            let branches: Result<Value, _> = objects.map(|text| serde_json::from_str::<Value>(&text)).collect();
            println!("{:#}", branches.map_err(|error| Failure(format!("the server has sent invalid JSON: {error}")))?);
        }
    }
    Ok(())
}

async fn remove(client: &Client, name: &str) -> Result<(), Failure> {
    if query(client, &format!("SELECT 1 FROM cairn.branches WHERE name = {}", literal(name))).await?.is_empty() {
        return Err(Failure(format!("there is no branch {}; DROP DATABASE drops other databases", identifier(name))));
    }
    query(client, &format!("DROP DATABASE {}", identifier(name))).await.map(drop)
}

async fn query(client: &Client, statement: &str) -> Result<Vec<Cells>, Failure> {
    Ok(cells(client.simple_query(statement).await.map_err(|error| connect::describe(&error))?))
}

fn identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}
