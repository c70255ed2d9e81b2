//! DDL scripts (`tests/ddl/`): statements in several sessions, with their tags, notices, errors and lock waits.
//!
//! A line `a:> STATEMENT` runs a statement in the session `a`. A blocked statement prints `(waits)`, and its result
//! appears under the line that unblocked it. There are four commands besides SQL: `tables` lists the relations that the
//! session sees, `table NAME` describes one, `database NAME` connects to another database, and `dropped` counts the
//! storage ids and indexes that await garbage collection.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use gateway::Server;
use sql::session::{Session, Startup};
use sqlstate::SqlError;
use tokio::sync::mpsc;
use txn::{ScanSpec, TxnOptions};

use crate::support;

const TABLES: &str = "
    SELECT relnamespace::regnamespace || '.' || relname, relkind,
           CASE relkind WHEN 'v' THEN regexp_replace(pg_get_viewdef(c.oid), '\\s+', ' ', 'g') END,
           (SELECT string_agg(i.relname, ' ' ORDER BY i.oid) FROM pg_index JOIN pg_class i ON i.oid = indexrelid
            WHERE indrelid = c.oid)
    FROM pg_class c
    WHERE relkind <> 'i' AND relnamespace::regnamespace::text NOT IN ('pg_catalog', 'information_schema', 'cairn')
    ORDER BY 1";

/// `$1` stands for the relation.
const TABLE: [&str; 5] = [
    "SELECT attnum, attname, format_type(atttypid, atttypmod), CASE WHEN attnotnull THEN 'not null' END,
            'default ' || pg_get_expr(adbin, adrelid), 'identity ' || nullif(attidentity::text, '')
     FROM pg_attribute LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
     WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped ORDER BY attnum",
    "SELECT conname || ':', pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = $1 ORDER BY conname",
    "SELECT pg_get_indexdef(indexrelid) FROM pg_index
     WHERE indrelid = $1 AND indexrelid NOT IN (SELECT conindid FROM pg_constraint WHERE contype <> 'f') ORDER BY 1",
    "SELECT 'sequence', seqtypid::regtype, seqstart, seqincrement, seqmin, seqmax, seqcache, seqcycle
     FROM pg_sequence WHERE seqrelid = $1",
    "SELECT 'options', reloptions FROM pg_class WHERE oid = $1 AND reloptions IS NOT NULL",
];

#[test]
fn scripts() {
    let mut scripts: Vec<_> = std::fs::read_dir("tests/ddl").unwrap().map(|entry| entry.unwrap().path()).collect();
    scripts.sort();
    assert!(!scripts.is_empty());
    for script in scripts {
        goldenscript::run(&mut Runner::new(), &script).unwrap_or_else(|error| panic!("{}: {error}", script.display()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_restart_frees_the_temporary_tables_of_a_crashed_node() {
    let crashed = support::server(Vec::new()).await;
    let mut session = support::connect(&crashed).await;
    let tables = "CREATE TEMP TABLE a AS SELECT 1; CREATE TEMP TABLE b (id serial); CREATE TABLE kept (id int)";
    support::run(&mut session, tables).await.unwrap();
    // A crash ends a session without running any of its code.
    std::mem::forget(session);

    let restarted = support::server_of(kv_cluster::env(), crashed.catalogs().client().clone()).await;
    assert_eq!(count_dropped(&restarted).await, 0);
    restarted.prepare_for_sessions().await.unwrap();
    assert_eq!(count_dropped(&restarted).await, 3, "two tables and a sequence");
}

#[tokio::test(start_paused = true)]
async fn a_validated_check_saves_the_scan() {
    let (server, cluster) = support::remote_cluster(Vec::new()).await;
    let mut session = support::connect(&server).await;
    for statement in [
        "CREATE TABLE whole (n int) PARTITION BY RANGE (n)",
        "CREATE TABLE proved AS SELECT n FROM generate_series(1, 1000) n",
        "CREATE TABLE unproved AS SELECT n FROM generate_series(1, 1000) n",
        "ALTER TABLE proved ADD CHECK (n IS NOT NULL AND n >= 0 AND n < 5000)",
        "ALTER TABLE unproved ADD CHECK (n IS NOT NULL AND n >= 0 AND n < 5000) NOT VALID",
    ] {
        support::run(&mut session, statement).await.unwrap();
    }
    for statement in
        ["ALTER TABLE $1 ALTER n SET NOT NULL", "ALTER TABLE whole ATTACH PARTITION $1 FOR VALUES FROM (0) TO (5000)"]
    {
        let mut reads = Vec::new();
        // The first two runs fill the caches.
        for table in ["proved", "unproved", "proved", "unproved"] {
            support::run(&mut session, "BEGIN").await.unwrap();
            cluster.take_traffic();
            support::run(&mut session, &statement.replace("$1", table)).await.unwrap();
            reads.push(cluster.take_traffic().iter().filter(|line| line.starts_with("Read ")).count());
            support::run(&mut session, "ROLLBACK").await.unwrap();
        }
        assert!(reads[2] < reads[3], "{statement}: {reads:?}");
    }
}

/// The number of storage ids and indexes that await garbage collection.
async fn count_dropped(server: &Server) -> usize {
    let txn = server.catalogs().client().begin(TxnOptions::default()).await.unwrap();
    txn.reads()
        .scan(ScanSpec::new(txn.snapshot(), catalog_store::rows::dropped_span()))
        .next_page()
        .await
        .unwrap()
        .len()
}

struct Runner {
    runtime: tokio::runtime::Runtime,
    local: tokio::task::LocalSet,
    server: Arc<Server>,
    sessions: BTreeMap<String, mpsc::UnboundedSender<String>>,
    /// Pairs of a session's name and the output of one of its lines.
    results: mpsc::UnboundedReceiver<(String, String)>,
    result_sender: mpsc::UnboundedSender<(String, String)>,
    waiting: Vec<String>,
}

impl Runner {
    fn new() -> Runner {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let local = tokio::task::LocalSet::new();
        let server = local.block_on(&runtime, support::server(Vec::new()));
        let (result_sender, results) = mpsc::unbounded_channel();
        Runner { runtime, local, server, sessions: BTreeMap::new(), results, result_sender, waiting: Vec::new() }
    }

    fn session(&mut self, name: &str) -> mpsc::UnboundedSender<String> {
        if let Some(session) = self.sessions.get(name) {
            return session.clone();
        }
        let (send, mut receive) = mpsc::unbounded_channel::<String>();
        let (server, results, own_name) = (self.server.clone(), self.result_sender.clone(), name.to_owned());
        self.local.spawn_local(async move {
            let mut session = support::connect(&server).await;
            while let Some(line) = receive.recv().await {
                results.send((own_name.clone(), run_line(&server, &mut session, &line).await)).unwrap();
            }
        });
        self.sessions.insert(name.to_owned(), send.clone());
        send
    }

    /// Collects the results that arrive before all sessions have been idle or blocked for a second.
    fn collect(&mut self, out: &mut String, of: &str) {
        let (runtime, local, results) = (&self.runtime, &self.local, &mut self.results);
        let mut all: Vec<(String, String)> = Vec::new();
        local.block_on(runtime, async {
            let deadline = kv_cluster::env().sleep(Duration::from_secs(1));
            tokio::pin!(deadline);
            loop {
                tokio::select! {
                    biased;
                    result = results.recv() => all.push(result.unwrap()),
                    () = &mut deadline => break,
                }
            }
        });
        // A session that a commit wakes may finish before the committing one.
        all.sort_by_key(|(name, _)| name != of);
        for (name, result) in &all {
            if name != of || self.waiting.contains(name) {
                writeln!(out, "({name} resumes)").unwrap();
                self.waiting.retain(|waiting| waiting != name);
            }
            out.push_str(result);
        }
        if !all.iter().any(|(name, _)| name == of) {
            self.waiting.push(of.to_owned());
            out.push_str("(waits)\n");
        }
    }
}

impl goldenscript::Runner for Runner {
    type Command = goldenscript::Command;

    fn run(
        &mut self,
        command: &goldenscript::Command,
        context: &goldenscript::Context,
    ) -> Result<String, Box<dyn Error>> {
        let name = context.prefix.clone().unwrap_or_else(|| "a".into());
        let line = std::iter::once(command.name.clone()).chain(command.args.iter().map(|arg| arg.to_string()));
        let line = line.collect::<Vec<_>>().join(" ");
        self.session(&name).send(line).unwrap();
        let mut out = String::new();
        self.collect(&mut out, &name);
        Ok(out)
    }
}

async fn run_line(server: &Arc<Server>, session: &mut Session, line: &str) -> String {
    let sql = match line.split_once(' ').unwrap_or((line, "")) {
        ("tables", _) => TABLES.to_owned(),
        ("table", name) => TABLE.join(";").replace("$1", &format!("'{name}'::regclass")),
        ("database", name) => {
            let startup = Startup { user: "root".into(), database: name.into(), ..Startup::default() };
            *session = Session::connect(server, startup).await.expect("the database exists");
            return String::new();
        }
        ("dropped", _) => return format!("{} dropped\n", count_dropped(server).await),
        _ => line.to_owned(),
    };
    let mut out = String::new();
    match support::run(session, &sql).await {
        Ok(result) => {
            result.notices.iter().for_each(|notice| write_error(&mut out, notice.severity, &notice.error));
            let rows = result.rows.into_iter().map(|row| row.into_iter().flatten().collect::<Vec<_>>().join(" "));
            let tags = result.tags.into_iter().filter(|_| sql == line);
            rows.chain(tags).for_each(|line| writeln!(out, "{line}").unwrap());
        }
        Err(error) => write_error(&mut out, "ERROR", &error),
    }
    out
}

fn write_error(out: &mut String, severity: &str, error: &SqlError) {
    let failure = &error.0;
    writeln!(out, "{severity} {}: {}", failure.state.as_str(), failure.message).unwrap();
    let parts = [("DETAIL", &failure.detail), ("HINT", &failure.hint)];
    for (name, text) in parts {
        if let Some(text) = text {
            writeln!(out, "{name}: {}", text.replace('\n', "\n        ")).unwrap();
        }
    }
}
