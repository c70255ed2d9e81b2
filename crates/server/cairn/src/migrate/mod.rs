//! `cairn migrate`: moves a database from a running PostgreSQL into Cairn.
//!
//! A subscription in the cluster does the copying, and is also the only state of a migration. The command can therefore
//! be interrupted and run again at any time.

mod compare;
mod cut_over;
mod follow;
mod peer;
mod report;
mod roles;
mod schema;
mod source;

use std::path::PathBuf;

use self::follow::Replication;
use self::peer::Peer;
use self::report::Report;
use self::source::Source;
use crate::connect::{Config, Target};
use crate::verb::Failure;

/// Move a database from a running PostgreSQL into Cairn
///
/// Reports what would not work, copies the schema and the rows, and compares checksums. The cluster then follows the
/// source until you run the command again with --cut-over. It needs pg_dump, and wal_level=logical on the source.
#[derive(clap::Args)]
#[command(group(clap::ArgGroup::new("step").args(["check", "cut_over", "cancel"])))]
pub struct Arguments {
    /// The source database, as postgresql://USER:PASSWORD@HOST:PORT/DATABASE
    #[arg(long, env = "CAIRN_MIGRATE_FROM", hide_env_values = true, value_name = "URL")]
    from: String,
    /// Only report what would not work, and change nothing
    #[arg(long)]
    check: bool,
    /// Finish: make the source read-only and end its sessions, apply its last changes, and set the sequences
    #[arg(long)]
    cut_over: bool,
    /// Stop following the source, and remove the migration's slot and publication from it
    #[arg(long)]
    cancel: bool,
    /// Leave out the objects that would not work, instead of stopping
    #[arg(long)]
    skip_unsupported: bool,
    /// How the nodes connect to the source, if they need another address or their own TLS files
    #[arg(long, env = "CAIRN_MIGRATE_NODE_URL", hide_env_values = true, value_name = "URL")]
    node_url: Option<String>,
    /// A pg_dump that is not older than the source
    #[arg(long, value_name = "PATH", default_value = "pg_dump")]
    pg_dump: PathBuf,
    #[command(flatten)]
    target: Target,
}

pub fn run(arguments: Arguments) -> Result<(), Failure> {
    let (from, to) = (Config::of_url(&arguments.from)?, arguments.target.config()?);
    crate::verb::block_on(async {
        let (source, target) = (Source::connect(from).await?, Peer::connect(&to, "Cairn").await?);
        match Replication::find(&source, &target).await? {
            Some(replication) if arguments.cancel => replication.cancel().await,
            None if arguments.cancel => Err(Failure::new("no migration into this database is running")),
            Some(_) if arguments.check => Err(Failure::new("a migration into this database is running already")),
            Some(replication) => proceed(&replication, &arguments).await,
            None => match begin(&source, &target, &arguments).await? {
                Some(replication) => proceed(&replication, &arguments).await,
                None => Ok(()),
            },
        }
    })
}

/// Tries the whole schema in one transaction, which commits only if the report allows it.
async fn begin<'a>(
    source: &'a Source,
    target: &'a Peer,
    arguments: &Arguments,
) -> Result<Option<Replication<'a>>, Failure> {
    let connection = arguments.node_url.clone().map_or_else(|| source.conninfo_for_nodes(), Ok)?;
    let mut report = Report::default();
    source.inspect(target, &mut report).await?;
    let dump = schema::dump(source, &arguments.pg_dump)?;
    target.run("BEGIN").await?;
    roles::copy(source, target, &mut report).await?;
    schema::restore(&dump, target, &mut report).await?;
    report.conclude(arguments.skip_unsupported)?;
    if arguments.check {
        println!("the database can be migrated");
        return target.run("ROLLBACK").await.map(|()| None);
    }
    let replication = Replication::define(source, target, &connection).await?;
    target.run("COMMIT").await?;
    println!("copied the schema");
    Ok(Some(replication))
}

async fn proceed(replication: &Replication<'_>, arguments: &Arguments) -> Result<(), Failure> {
    let tables = replication.tables(arguments.skip_unsupported).await?;
    replication.start(&tables).await?;
    replication.wait_for_copy().await?;
    compare::while_source_runs(replication, &tables).await?;
    if arguments.cut_over {
        return cut_over::run(replication, &tables).await;
    }
    println!("Cairn follows the source. To finish, run this command again with --cut-over.");
    Ok(())
}
