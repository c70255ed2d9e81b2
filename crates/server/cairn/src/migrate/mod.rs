//! `cairn migrate`: moves a database from a running PostgreSQL into Cairn.
//!
//! A subscription in the cluster does the copying, and holds all state of a migration in its [`Record`]. The command can
//! therefore be interrupted and run again at any time.

mod checks;
mod compare;
mod cut_over;
mod database;
mod defaults;
mod drift;
mod dump;
mod fence;
mod follow;
mod inventory;
mod large_objects;
mod libpq;
mod lines;
mod locale;
mod peer;
mod privileges;
mod record;
mod report;
mod roles;
mod schema;
mod source;
mod triggers;
mod unreadable;
mod views;

use std::path::PathBuf;

use self::checks::Check;
use self::database::NewDatabase;
use self::drift::{Drift, Schemas};
use self::follow::Replication;
use self::inventory::Inventory;
use self::large_objects::LargeObjects;
use self::peer::Peer;
use self::record::Record;
use self::report::Report;
use self::source::Source;
use crate::connect::{Config, Target};
use crate::verb::Failure;

/// Move a database from a running PostgreSQL into Cairn
///
/// Reports what would not work, copies the schema and the rows, and compares checksums. The cluster then follows the
/// source until you run the command again with --cut-over. It needs pg_dump, and wal_level=logical on the source.
/// If the database does not exist in Cairn, it is created with the locale of the source.
#[derive(clap::Args)]
#[command(group(clap::ArgGroup::new("step").args(["check", "cut_over", "cancel"])))]
pub struct Arguments {
    /// The source database, as postgresql://USER:PASSWORD@HOST:PORT/DATABASE
    #[arg(long, env = "CAIRN_MIGRATE_FROM", hide_env_values = true, value_name = "URL")]
    from: String,
    /// Only report what would not work, and change nothing
    #[arg(long)]
    check: bool,
    /// Finish: compare the schemas, make the source read-only and end its sessions, apply its last changes, and set the sequences
    #[arg(long)]
    cut_over: bool,
    /// Stop following the source, and remove the migration's slot and publication from it
    #[arg(long)]
    cancel: bool,
    /// In the first run, leave out the objects that would not work, instead of stopping
    #[arg(long)]
    skip_unsupported: bool,
    /// Go on although this object differs between the two sides; name it as the command has listed it
    #[arg(long, value_name = "OBJECT", conflicts_with_all = ["check", "cancel"])]
    accept: Vec<String>,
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
        let mut source = Source::connect(from).await?;
        let (target, created) = match arguments.cancel {
            true => (Peer::connect(&to, "Cairn").await?, None),
            false => NewDatabase::connect(&source.peer, &to).await?,
        };
        let target = defaults::with_version_of(&source.peer, target).await?;
        // The copied event triggers must not react to the statements of the migration.
        target
            .run(
                "SELECT set_config(name, 'off', false) FROM pg_settings WHERE name = 'event_triggers' \
             AND current_setting('is_superuser')::bool",
            )
            .await?;
        if !arguments.cancel {
            source.find_unreadable_values(&target).await?;
        }
        let schemas = Schemas { source: &source, target: &target, pg_dump: &arguments.pg_dump };
        match Replication::find(&source, &target).await? {
            Some(replication) if arguments.cancel => replication.cancel(&Record::load(&target).await?).await,
            None if arguments.cancel => Err(Failure::new("no migration into this database is running")),
            Some(_) if arguments.check => Err(Failure::new("a migration into this database is running already")),
            Some(replication) => {
                let record = Record::load(&target).await?;
                cut_over::require_pending(&replication, &record).await?;
                replication.check_source().await?;
                let notes = [defaults::notes(&source.peer, &target).await?, source.database_notes().await?].concat();
                notes.iter().for_each(|note| println!("note: {note}"));
                let record = Record { is_cut_over: false, ..record };
                proceed(&replication, &schemas, schemas.compare(&record).await?, record, &arguments).await
            }
            None => {
                let begun = begin(&schemas, &arguments).await;
                if let Some(created) = created.filter(|_| !matches!(begun, Ok(Some(_))))
                    && let Err(Failure(why)) = created.drop_if_empty(&target).await
                {
                    println!("note: the new database remains: {why}");
                }
                let Some((replication, record, copied)) = begun? else { return Ok(()) };
                proceed(&replication, &schemas, schemas.compare_with(&copied, &record).await?, record, &arguments).await
            }
        }
    })
}

/// Tries the whole schema in one transaction, which commits only if the report allows it. Returns what it has copied.
async fn begin<'a>(
    schemas: &Schemas<'a>,
    arguments: &Arguments,
) -> Result<Option<(Replication<'a>, Record, Inventory)>, Failure> {
    let Schemas { source, target, pg_dump } = *schemas;
    let connection = arguments.node_url.clone().map_or_else(|| libpq::conninfo_for_nodes(&source.peer.config), Ok)?;
    let mut report = Report { notes: defaults::notes(&source.peer, target).await?, ..Report::default() };
    source.inspect(target, &mut report).await?;
    let dump = dump::read(&source.peer, pg_dump, "").await?;
    target.run("BEGIN").await?;
    let roles = roles::copy(&source.peer, target, &mut report).await?;
    schema::restore(&dump, target, &mut report).await?;
    if report.obstacles.is_empty() {
        defaults::copy_isolation(&source.peer, target, &mut report).await?;
        defaults::copy_version(&source.peer, target, &mut report).await?;
        views::inspect(&source.peer, target, &mut report).await?;
    }
    report.conclude(arguments.skip_unsupported)?;
    if arguments.check {
        println!("the database can be migrated");
        return target.run("ROLLBACK").await.map(|()| None);
    }
    let replication = Replication::define(source, target, &connection).await?;
    let mut record = Record { roles, left_out: report.unsupported.into_iter().collect(), ..Record::default() };
    checks::postpone(&source.peer, target, &mut record).await?;
    let copied = schemas.source_of(&dump, &record).await?;
    record.copied = Some(copied.digest());
    record.store(target).await?;
    target.run("COMMIT").await?;
    println!("copied the schema");
    Ok(Some((replication, record, copied)))
}

async fn proceed(
    replication: &Replication<'_>,
    schemas: &Schemas<'_>,
    drift: Drift,
    mut record: Record,
    arguments: &Arguments,
) -> Result<(), Failure> {
    let (source, target) = (&replication.source.peer, replication.target);
    drift.allow(&mut record, &arguments.accept);
    record.store(target).await?;
    drift.print_allowed(&record);
    let comparison = drift.require_none(&record);
    let is_in_step = comparison.is_ok();
    match comparison {
        Err(Failure(why)) if !arguments.cut_over => println!("note: a cut-over would stop, because {why}"),
        outcome => outcome?,
    }
    let tables = schemas.tables(&drift, &record).await?;

    // What has to be undone later is recorded before it takes effect.
    target.run("BEGIN").await?;
    checks::postpone(source, target, &mut record).await?;
    triggers::suspend(source, target).await?;
    record.identities.extend(tables.iter().filter_map(|it| Some((it.sql_name.clone(), it.unfit_identity.clone()?))));
    record.store(target).await?;
    target.run("COMMIT").await?;

    replication.start(&tables).await?;
    replication.wait_for_copy().await?;
    compare::while_source_runs(replication, &tables).await?;
    let postponed = Check::postponed(source, &record).await?;
    checks::restore(target, postponed.iter().filter(|check| check.holds_for_changes())).await?;
    if arguments.cut_over {
        return cut_over::run(replication, schemas, &record, &tables).await;
    }
    // A new owner of an object may be among the roles that Cairn lacks.
    if is_in_step {
        LargeObjects::copy(source, target).await?;
    }
    println!("Cairn follows the source. To finish, run this command again with --cut-over.");
    Ok(())
}
