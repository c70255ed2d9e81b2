//! The end of a migration: the source stops taking writes, and Cairn begins.

use std::time::{Duration, Instant};

use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::compare::{self, LAG_MAX, PAUSE_MAX};
use super::follow::Replication;
use super::peer::Peer;
use super::source::RELATIONS;
use crate::verb::Failure;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub async fn run(replication: &Replication<'_>, tables: &[String]) -> Result<(), Failure> {
    let source = &replication.source.peer;
    refresh_materialized_views(replication).await?;
    replication.get_within(LAG_MAX).await?;
    let (start, alter) =
        (Instant::now(), format!("ALTER DATABASE {}", escape_identifier(replication.source.config.database())));
    let undo = format!("{alter} RESET default_transaction_read_only");
    let stop_writes_and_switch = async {
        source.run(&format!("{alter} SET default_transaction_read_only = on")).await?;
        switch(replication).await
    };
    if let Err(Failure(why)) = unless_interrupted(stop_writes_and_switch).await {
        // The source may be within the read-only transaction of its snapshot.
        let outcome = match source.run(&format!("ROLLBACK; {undo}")).await {
            Ok(()) => "New sessions can write to the source again".to_owned(),
            Err(_) => format!("The source is still read-only; {undo} ends that"),
        };
        return Err(Failure::new(format!("the cut-over has failed: {why}. {outcome}")));
    }
    println!(
        "cut over: applications can write to Cairn now; writes stopped for {:.2} s",
        start.elapsed().as_secs_f32()
    );
    println!("the source stays read-only until: {undo}");
    unless_interrupted(compare::compare_snapshots(replication, tables)).await?;
    unless_interrupted(replication.remove()).await
}

/// Turns Ctrl-C into a failure. Once this has run, the signal no longer ends the process.
async fn unless_interrupted(step: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    tokio::select! {
        biased;
        Ok(()) = tokio::signal::ctrl_c() => Err(Failure::new("interrupted")),
        outcome = step => outcome,
    }
}

async fn switch(replication: &Replication<'_>) -> Result<(), Failure> {
    let drain = async {
        end_sessions(&replication.source.peer).await?;
        replication.catch_up().await
    };
    tokio::time::timeout(PAUSE_MAX, drain).await.map_err(|_| Failure::new("Cairn did not catch up in time"))??;
    set_sequences(replication).await?;
    compare::take_snapshots(replication).await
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

/// The relations of one kind that both sides have, in the order of their creation in Cairn.
async fn shared(replication: &Replication<'_>, condition: &str) -> Result<Vec<String>, Failure> {
    let on_source =
        replication.source.peer.column(&format!("SELECT sql_name FROM {RELATIONS} WHERE {condition}")).await?;
    let local = replication.target.column(&format!("SELECT sql_name FROM {RELATIONS} ORDER BY oid")).await?;
    let on_source: std::collections::BTreeSet<String> = on_source.into_iter().collect();
    Ok(local.into_iter().filter(|name| on_source.contains(name)).collect())
}

async fn set_sequences(replication: &Replication<'_>) -> Result<(), Failure> {
    let read = |name: &String| format!("SELECT {}, last_value, is_called FROM {name};", escape_literal(name));
    let reads: String = shared(replication, "relkind = 'S'").await?.iter().map(read).collect();
    let set = |[name, value, is_called]: [String; 3]| {
        format!("SELECT setval({}, '{value}', '{is_called}');", escape_literal(&name))
    };
    let settings: String = replication.source.peer.rows(&reads).await?.into_iter().map(set).collect();
    replication.target.run(&settings).await
}

/// They are not replicated. This precedes the pause, because it may take long.
async fn refresh_materialized_views(replication: &Replication<'_>) -> Result<(), Failure> {
    for view in shared(replication, "relkind = 'm' AND relispopulated").await? {
        let refresh = format!("SET LOCAL search_path = DEFAULT; REFRESH MATERIALIZED VIEW {view}");
        replication.target.run(&refresh).await?;
    }
    Ok(())
}
