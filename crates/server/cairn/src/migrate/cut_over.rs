//! The end of a migration: the source stops taking writes, and Cairn begins.

use std::time::{Duration, Instant};

use postgres_protocol::escape::escape_literal;
use tokio::signal::unix::{SignalKind, signal};

use super::checks::{self, Check};
use super::compare::{self, LAG_MAX, PAUSE_MAX};
use super::drift::{Drift, Schemas};
use super::fence::{self, Fence, describe_restored};
use super::follow::Replication;
use super::large_objects::LargeObjects;
use super::record::Record;
use super::source::{Table, shared_relations};
use super::{roles, triggers, views};
use crate::peer::Peer;
use crate::properties::Properties;
use crate::verb::Failure;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The source takes writes again if the switch takes this much longer than a comparison of the schemas and large objects.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(30);

pub async fn run(
    replication: &Replication<'_>,
    schemas: &Schemas<'_>,
    record: &Record,
    tables: &[Table],
) -> Result<(), Failure> {
    let (source, fence) = (&replication.source.peer, replication.fence());
    let mut large_objects = LargeObjects::copy(source, replication.target).await?;
    // This precedes the pause, because it may take long.
    views::refresh(source, replication.target).await?;
    // A table that is created later has no trigger, but stops the cut-over because the schemas differ.
    fence.install().await?;
    let start = Instant::now();
    large_objects.catch_up().await?;
    let drift = schemas.compare(record).await?;
    drift.require_none(record)?;
    if !schemas.tables(&drift, record).await?.iter().map(|it| &it.sql_name).eq(tables.iter().map(|it| &it.sql_name)) {
        return Err(Failure::new("the source's tables have changed since they were compared; run this command again"));
    }
    println!("{}", drift.conclusion());
    let timeout = SWITCH_TIMEOUT + start.elapsed();
    replication.get_within(LAG_MAX).await?;
    let closing = record_closing(replication.target, &fence).await?;
    let limit = fence.limit_statement(closing.earlier_connection_limit.as_deref().unwrap_or("-1"));
    let (start, undo) = (Instant::now(), format!("{}; {limit}", fence.restore_statement(&closing.earlier_read_only)));
    let stop_writes_and_switch = async {
        fence.close().await?;
        let switching = switch(replication, schemas, record, &drift, &mut large_objects);
        let switched = tokio::time::timeout(timeout, switching).await;
        switched.map_err(|_| Failure::new("it took too long"))?
    };
    if let Err(Failure(why)) = unless_interrupted(stop_writes_and_switch).await {
        // Both sides may be within the read-only transactions of their snapshots.
        let is_undone = source.run(&format!("ROLLBACK; {undo}")).await.is_ok();
        let outcome = match is_undone {
            true => describe_restored(&closing.earlier_read_only),
            false => format!("The source is still read-only; {undo} restores its earlier default"),
        };
        let suspend_triggers = async {
            replication.target.run("ROLLBACK").await?;
            if is_undone {
                let stored = Record::load(replication.target).await?;
                let undone =
                    Record { is_cut_over: false, has_closed_source: false, earlier_connection_limit: None, ..stored };
                undone.store(replication.target).await?;
            }
            triggers::suspend(source, replication.target).await
        };
        if !matches!(tokio::time::timeout(PAUSE_MAX, suspend_triggers).await, Ok(Ok(()))) {
            println!("note: triggers that are enabled ALWAYS or REPLICA may fire in Cairn until the next run");
        }
        return Err(Failure::new(format!("the cut-over has failed: {why}. {outcome}")));
    }
    println!(
        "cut over: applications can write to Cairn now; writes stopped for {:.2} s",
        start.elapsed().as_secs_f32()
    );
    println!("the source stays read-only until: {}", fence.open_statement(&closing));
    println!("until then it admits only superusers");
    println!("its tables keep the triggers that enforce this until: {}", fence.drop_statement());
    unless_interrupted(compare::compare_snapshots(replication, tables)).await?;
    unless_interrupted(replication.remove(record)).await?;
    unless_interrupted(checks::validate(source, replication.target)).await
}

/// Fails if an earlier run has cut over, but has not removed the subscription. Another run would drop the checks and
/// suspend the triggers of a database that is in use, and could set its sequences back.
pub async fn require_pending(replication: &Replication<'_>, record: &Record) -> Result<(), Failure> {
    if !replication.is_cut_over(record).await? {
        return Ok(());
    }
    Err(Failure::new(format!(
        "an earlier run has cut over already. To keep Cairn and remove the slot, run this command with --cancel. \
         To go back, run this on the source: {}",
        replication.fence().open_statement(record)
    )))
}

/// Records the source's read-only setting and connection limit from before any unfinished cut-over, for a later `--cancel`.
async fn record_closing(target: &Peer, fence: &Fence<'_>) -> Result<Record, Failure> {
    let mut record = Record::load(target).await?;
    let is_closed = fence.is_closed().await?;
    if !(record.has_closed_source && is_closed) {
        record.has_closed_source = !is_closed;
        record.earlier_read_only = fence.read_only_setting().await?;
    }
    let limit = fence.connection_limit().await?;
    if limit != "0" || record.earlier_connection_limit.is_none() {
        record.earlier_connection_limit = Some(limit);
    }
    record.store(target).await.map(|()| record)
}

/// Turns Ctrl-C, SIGTERM and SIGHUP into a failure. Once this has run, they no longer end the process.
async fn unless_interrupted(step: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let (mut terminate, mut hangup) = (signal(SignalKind::terminate())?, signal(SignalKind::hangup())?);
    tokio::select! {
        biased;
        Ok(()) = tokio::signal::ctrl_c() => Err(Failure::new("interrupted")),
        _ = terminate.recv() => Err(Failure::new("terminated")),
        _ = hangup.recv() => Err(Failure::new("the terminal was closed")),
        outcome = step => outcome,
    }
}

/// `compared` is the last comparison of the schemas.
async fn switch(
    replication: &Replication<'_>,
    schemas: &Schemas<'_>,
    record: &Record,
    compared: &Drift,
    large_objects: &mut LargeObjects<'_>,
) -> Result<(), Failure> {
    let drain = async {
        end_sessions(&replication.source.peer).await?;
        replication.catch_up().await
    };
    tokio::time::timeout(PAUSE_MAX, drain).await.map_err(|_| Failure::new("Cairn did not catch up in time"))??;
    if schemas.source_now(record).await?.digest() != compared.source {
        return Err(Failure::new("the source's schema has changed since it was compared"));
    }
    // This follows the last dump, because the user of --from may be refused too.
    replication.fence().refuse_clients().await?;
    end_sessions(&replication.source.peer).await?;
    require_same_properties(&replication.source.peer, record, &compared.properties).await?;
    large_objects.catch_up().await?;
    set_sequences(replication).await?;
    checks::restore(replication.target, &Check::postponed(&replication.source.peer, record).await?).await?;
    triggers::restore(&replication.source.peer, replication.target).await?;
    let switched = Record { is_cut_over: true, has_closed_source: false, ..Record::load(replication.target).await? };
    switched.store(replication.target).await?;
    compare::take_snapshots(replication).await
}

async fn require_same_properties(source: &Peer, record: &Record, compared: &Properties) -> Result<(), Failure> {
    let now = Properties::in_effect(source, &roles::used(source, &record.roles).await?).await?;
    let mut all = now.0.keys().chain(compared.0.keys()).filter(|it| !fence::properties().contains(it));
    match all.find(|it| now.0.get(it) != compared.0.get(it)) {
        Some(property) => Err(Failure::new(format!("{property} has changed on the source since it was compared"))),
        None => Ok(()),
    }
}

/// A session that is open keeps the default with which it began.
async fn end_sessions(source: &Peer) -> Result<(), Failure> {
    let since = escape_literal(&source.value("SELECT clock_timestamp()").await?);
    // A role that may not see the details of a session may not end it either, and the statement then fails.
    let terminate = format!(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
         WHERE datname = current_database() AND pid <> pg_backend_pid() AND usename IS NOT NULL
             AND coalesce(backend_type = 'client backend' AND backend_start <= {since}, true)"
    );
    while !source.column(&terminate).await?.is_empty() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    match source.value("SELECT gid FROM pg_prepared_xacts WHERE database = current_database()").await? {
        none if none.is_empty() => Ok(()),
        name => Err(Failure::new(format!("the source has the prepared transaction \"{name}\""))),
    }
}

pub async fn set_sequences(replication: &Replication<'_>) -> Result<(), Failure> {
    let read = |name: &String| format!("SELECT {}, last_value, is_called FROM {name};", escape_literal(name));
    let sequences = shared_relations(&replication.source.peer, replication.target, "relkind = 'S'").await?;
    let reads: String = sequences.iter().map(read).collect();
    let set = |[name, value, is_called]: [String; 3]| {
        format!("SELECT setval({}, '{value}', '{is_called}');", escape_literal(&name))
    };
    let settings: String = replication.source.peer.rows(&reads).await?.into_iter().map(set).collect();
    replication.target.run(&settings).await
}
