//! `cairn branch`: the statements about branches, the view `cairn.branches`, and a comparison of schemas.

mod diff;

use serde_json::Value;
use tokio_postgres::Client;

use self::diff::Schema;
use crate::connect::{self, Target};
use crate::job::{Cells, Format, cells};
use crate::peer::Peer;
use crate::verb::Failure;

const COLUMNS: [&str; 8] = ["name", "parent", "as_of", "state", "shared_tables", "stored", "shared", "expires_at"];
const LIST: &str = "SELECT name, parent, date_trunc('second', as_of), state, shared_tables, pg_size_pretty(stored_bytes), \
    pg_size_pretty(shared_bytes), date_trunc('second', expires_at) FROM cairn.branches ORDER BY name";
const LIST_AS_JSON: &str = "SELECT to_json(branch) FROM cairn.branches branch ORDER BY name";

/// Create, compare, reset or remove branches of databases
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
        /// Drop it after an interval such as 7d, or at a time
        #[arg(long, value_name = "TIME")]
        expires: Option<String>,
        /// Keep values of type oid unchanged, although the objects that they name get new OIDs
        #[arg(long)]
        keep_oids: bool,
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
    /// Print how the schema, privileges and settings of a branch differ from those of its parent
    Diff {
        #[command(flatten)]
        branch: Branch,
        /// Compare it with this database instead
        #[arg(long, value_name = "DATABASE")]
        against: Option<String>,
        /// The form of the output
        #[arg(long, value_enum, default_value_t)]
        format: Format,
    },
    /// Discard the changes of a branch, and begin it again from the present state of its parent
    Reset(Branch),
    /// Change when a branch is dropped
    Expire {
        /// As in `cairn branch ls`
        name: String,
        /// An interval such as 7d, a time, or never
        time: String,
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
        Verb::Create { name, from, as_of, expires, keep_oids, target } => {
            connect::with_client(&target, async |client| create(client, &name, from, as_of, expires, keep_oids).await)
        }
        Verb::Ls { format, target } => connect::with_client(&target, async |client| list(client, format).await),
        Verb::Diff { branch: Branch { name, target }, against, format } => {
            connect::with_client(&target, async |client| compare(client, &target, &name, against, format).await)
        }
        Verb::Reset(Branch { name, target }) => {
            execute(&target, &format!("ALTER DATABASE {} RESET FROM PARENT", identifier(&name)))
        }
        Verb::Expire { name, time, target } => {
            let time = if time == "never" { "DEFAULT".to_owned() } else { literal(&time) };
            execute(&target, &format!("ALTER DATABASE {} EXPIRES {time}", identifier(&name)))
        }
        Verb::Detach(Branch { name, target }) => {
            execute(&target, &format!("CALL cairn.detach_branch({})", literal(&name)))
        }
        Verb::Rm(Branch { name, target }) => connect::with_client(&target, async |client| remove(client, &name).await),
    }
}

async fn create(
    client: &Client,
    name: &str,
    from: Option<String>,
    as_of: Option<String>,
    expires: Option<String>,
    keeps_oids: bool,
) -> Result<(), Failure> {
    let parent: String = match from {
        Some(parent) => parent,
        None => query(client, "SELECT pg_catalog.current_database()").await?.into_iter().flatten().flatten().collect(),
    };
    let as_of = as_of.map(|time| format!(" AS OF SYSTEM TIME {}", literal(&time))).unwrap_or_default();
    let expires = expires.map(|time| format!(" EXPIRES {}", literal(&time))).unwrap_or_default();
    let oids = if keeps_oids { " KEEP_OIDS true" } else { "" };
    // The owner of a database has privileges within it, as on the schema `public`. It keeps them if the user may act as that role.
    let owner = format!(
        "SELECT ' OWNER ' || datdba::regrole FROM pg_catalog.pg_database WHERE datname = {} AND pg_has_role(datdba, 'USAGE')
             AND pg_has_role(datdba, 'SET')",
        literal(&parent)
    );
    let owner: String = query(client, &owner).await?.into_iter().flatten().flatten().collect();
    let (name, parent) = (identifier(name), identifier(&parent));
    query(client, &format!("CREATE DATABASE {name} TEMPLATE {parent}{owner}{oids}{expires}{as_of}")).await.map(drop)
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

async fn compare(
    client: &Client,
    target: &Target,
    name: &str,
    against: Option<String>,
    format: Format,
) -> Result<(), Failure> {
    let other = match against {
        Some(other) => other,
        None => parent_of(client, name).await?,
    };
    let config = target.config()?;
    let old = Schema::read(&Peer::connect(&config.switch_to(Some(&other), None), "the parent").await?).await?;
    let new = Schema::read(&Peer::connect(&config.switch_to(Some(name), None), "the branch").await?).await?;
    old.print_changes(&new, format);
    Ok(())
}

async fn parent_of(client: &Client, name: &str) -> Result<String, Failure> {
    let rows = query(client, &format!("SELECT parent FROM cairn.branches WHERE name = {}", literal(name))).await?;
    let missing = || Failure(format!("there is no branch {} that has a parent; see --against", identifier(name)));
    rows.into_iter().flatten().flatten().next().ok_or_else(missing)
}

async fn remove(client: &Client, name: &str) -> Result<(), Failure> {
    if query(client, &format!("SELECT 1 FROM cairn.branches WHERE name = {}", literal(name))).await?.is_empty() {
        return Err(Failure(format!("there is no branch {}; DROP DATABASE drops other databases", identifier(name))));
    }
    query(client, &format!("DROP DATABASE {}", identifier(name))).await.map(drop)
}

fn execute(target: &Target, statement: &str) -> Result<(), Failure> {
    connect::with_client(target, async |client| query(client, statement).await.map(drop))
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
