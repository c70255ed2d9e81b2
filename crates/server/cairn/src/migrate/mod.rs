//! `cairn migrate`: moves a database from a running PostgreSQL into Cairn.
//!
//! A subscription in the cluster does the copying, and holds all state of a migration in its [`Record`]. The command can
//! therefore be interrupted and run again at any time.

mod checks;
mod compare;
mod cut_over;
mod database;
mod difference;
mod drift;
mod dump;
mod fence;
mod follow;
mod inventory;
mod large_objects;
mod libpq;
mod lines;
mod locale;
mod privileges;
mod property_copy;
mod recopy;
mod record;
mod report;
mod roles;
mod schema;
mod source;
mod stems;
mod triggers;
mod unreadable;
mod version;
mod views;

use std::path::PathBuf;

use self::checks::Check;
use self::database::NewDatabase;
use self::drift::{Drift, Schemas};
use self::follow::Replication;
use self::inventory::Inventory;
use self::large_objects::LargeObjects;
use self::property_copy::Sides;
use self::record::Record;
use self::report::Report;
use self::source::Source;
use crate::connect::{Config, Target};
use crate::peer::Peer;
use crate::transfer::quoted_name;
use crate::verb::Failure;

/// Move a database from a running PostgreSQL into Cairn
///
/// Reports what would not work, copies the schema, settings, roles and rows, and compares checksums. The cluster then follows the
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
    /// Finish: compare the schemas, close the source to its clients, apply its last changes, and set the sequences
    #[arg(long)]
    cut_over: bool,
    /// Stop following the source, and remove the migration's slot and publication from it
    #[arg(long)]
    cancel: bool,
    /// In the first run, leave out the objects that would not work, instead of stopping
    #[arg(long)]
    skip_unsupported: bool,
    /// Go on although this object differs between the two sides; name it as the command has listed it
    #[arg(long, value_name = "OBJECT", conflicts_with = "cancel")]
    accept: Vec<String>,
    /// Delete the rows that this table has in Cairn, and copy it again
    #[arg(long, value_name = "SCHEMA.TABLE", conflicts_with_all = ["check", "cancel"])]
    recopy: Vec<String>,
    /// Store the rows by tenant, as CALL cairn.set_tenant_table does
    #[arg(long, value_name = "TABLE", conflicts_with = "cancel")]
    tenant_table: Option<String>,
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
        let target = prepare(&source.peer, target).await?;
        if !arguments.cancel {
            source.find_unreadable_values(&target).await?;
        }
        let (record, copied) = match Replication::find(&source, &target).await? {
            Some(replication) if arguments.cancel => return replication.cancel(&Record::load(&target).await?).await,
            None if arguments.cancel => return Err(Failure::new("no migration into this database is running")),
            Some(_) if arguments.check => {
                return Err(Failure::new("a migration into this database is running already"));
            }
            Some(replication) => (resume(&replication, &arguments).await?, None),
            None => {
                let begun =
                    begin(&Schemas { source: &source, target: &target, pg_dump: &arguments.pg_dump }, &arguments).await;
                if let Some(created) = created.filter(|_| !matches!(begun, Ok(Some(_))))
                    && let Err(Failure(why)) = created.drop_if_empty(&target).await
                {
                    println!("note: the new database remains: {why}");
                }
                let Some((record, copied)) = begun? else { return Ok(()) };
                (record, Some(copied))
            }
        };
        // Only a new session has the copied settings as its defaults.
        let target = prepare(&source.peer, Peer::connect(&to, "Cairn").await?).await?;
        let replication = Replication::find(&source, &target).await?;
        let replication = replication.ok_or_else(|| Failure::new("the migration has been cancelled meanwhile"))?;
        let schemas = Schemas { source: &source, target: &target, pg_dump: &arguments.pg_dump };
        let drift = match copied {
            Some(copied) => schemas.compare_with(&copied, &record).await?,
            None => schemas.compare(&record).await?,
        };
        proceed(&replication, &schemas, drift, record, &arguments).await
    })
}

/// The copied event triggers must not react to the statements of the migration, and a copied default role must not run them.
async fn prepare(source: &Peer, target: Peer) -> Result<Peer, Failure> {
    let target = version::with_version_of(source, target).await?;
    let settings = "SET ROLE NONE; SELECT set_config(name, 'off', false) FROM pg_settings WHERE name = 'event_triggers' \
        AND current_setting('is_superuser')::bool";
    target.run(settings).await.map(|()| target)
}

/// Tries the whole schema in one transaction, which commits only if the report allows it. Returns what it has copied.
async fn begin(schemas: &Schemas<'_>, arguments: &Arguments) -> Result<Option<(Record, Inventory)>, Failure> {
    let Schemas { source, target, pg_dump } = *schemas;
    let connection = arguments.node_url.clone().map_or_else(|| libpq::conninfo_for_nodes(&source.peer.config), Ok)?;
    let mut report = Report { notes: locale::notes(&source.peer).await?, ..Report::default() };
    source.inspect(target, &mut report).await?;
    let (dump, mut record) = (dump::read(&source.peer, pg_dump, "").await?, Record::default());
    target.run("BEGIN").await?;
    // The schema names the roles, and a setting may name an object of the schema.
    let early = property_copy::copy(&source.peer, target, &mut record, &arguments.accept).await?;
    schema::restore(&dump, target, &mut report).await?;
    if report.obstacles.is_empty() {
        let late = property_copy::copy(&source.peer, target, &mut record, &arguments.accept).await?;
        report.notes.extend(early.notes.into_iter().chain(late.notes).chain(late.refusals));
        report.differences =
            Sides::read(&source.peer, target, &record).await?.differences(&source.peer, target).await?;
        version::copy_version(&source.peer, target, &mut report).await?;
    }
    report.conclude(arguments.skip_unsupported, &arguments.accept)?;
    declare_tenants(target, arguments).await?;
    if arguments.check {
        println!("the database can be migrated");
        return target.run("ROLLBACK").await.map(|()| None);
    }
    Replication::define(target, &connection).await?;
    record.left_out = report.unsupported.into_iter().collect();
    checks::postpone(&source.peer, target, &mut record).await?;
    let copied = schemas.source_of(&dump, &record).await?;
    record.copied = Some(copied.digest());
    record.store(target).await?;
    target.run("COMMIT").await?;
    println!("copied the schema");
    Ok(Some((record, copied)))
}

/// Runs within a transaction. A later run changes only the tables that have not joined yet.
async fn declare_tenants(target: &Peer, arguments: &Arguments) -> Result<(), Failure> {
    let Some(table) = arguments.tenant_table.as_deref().map(quoted_name) else { return Ok(()) };
    target
        .run(&format!("SET LOCAL search_path = DEFAULT; ALTER TABLE {table} SET TENANTS; SET LOCAL search_path = ''"))
        .await
}

/// Copies the properties that the source has changed since the last run.
async fn resume(replication: &Replication<'_>, arguments: &Arguments) -> Result<Record, Failure> {
    let (source, target) = (&replication.source.peer, replication.target);
    let mut record = Record::load(target).await?;
    cut_over::require_pending(replication, &record).await?;
    replication.check_source().await?;
    record.is_cut_over = false;
    target.run("BEGIN").await?;
    let outcome = property_copy::copy(source, target, &mut record, &arguments.accept).await?;
    declare_tenants(target, arguments).await?;
    record.store(target).await?;
    target.run("COMMIT").await?;
    outcome.notes.iter().chain(&outcome.refusals).for_each(|note| println!("note: {note}"));
    Ok(record)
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

    recopy::follow(replication, &tables, &arguments.recopy).await?;
    compare::while_source_runs(replication, &tables).await?;
    let postponed = Check::postponed(source, &record).await?;
    checks::restore(target, postponed.iter().filter(|check| check.holds_for_changes())).await?;
    if arguments.cut_over {
        return cut_over::run(replication, schemas, &record, &tables).await;
    }
    // A schema migration that runs in Cairn first draws from the sequences.
    cut_over::set_sequences(replication).await?;
    recopy::release_tables_of_tools(replication, &tables).await?;
    // A new owner of an object may be among the roles that Cairn lacks.
    if is_in_step {
        LargeObjects::copy(source, target).await?;
    }
    println!("Cairn follows the source. To finish, run this command again with --cut-over.");
    Ok(())
}
