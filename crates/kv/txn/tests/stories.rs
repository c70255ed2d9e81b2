//! Runs the scripts in `tests/stories/` against real replicas.
//!
//! Time is paused while any task can make progress. A command runs until it finishes or all tasks wait. A waiting
//! command prints `…`, and prints its result under a later command. All transactions run on one gateway, and
//! timestamps are numbered in the order in which it has fetched them. The key `end` is the end of the key space.
//!
//! ```text
//! cluster [nodes=N] [splits=KEY/KEY] [txn knobs: buffer=BYTES]   starts a new cluster; ranges are r101, r102, … and led in turn by n1, n2, …
//! split KEY · lead KEY NODE [crash] · down NODE… · up NODE…     cluster events
//! fault STEP lose-request|lose-answer|repeat|repeat-after=MS|delay=MS [key=KEY]   a fault for the next such message
//! sleep MS                                                     lets time pass
//! show · traffic · metrics NAME…                               the stored state; the messages so far; counters
//!
//! t1: begin [rc|rr|ser] [read-only] [no-fast-paths]   t1 is the transaction's name from here on
//! t1: statement · restart · command                            begin_statement, restart_statement, next_command
//! t1: get KEY… [LOCK] [nowait|skip|timeout=MS] [everything] [check] [absent]      LOCK: update no-key share key-share
//! t1: scan FROM TO [limit=N] [reverse] [LOCK…] [everything] [check]
//! t1: put KEY=VALUE… [key] · delete KEY… · new KEY=VALUE…
//! t1: savepoint NAME · back-to NAME · locks · timestamp · bytes
//! t1: catalog KEY · guard refuses|accepts                       this transaction changes the catalog; the result of its schema guard
//! t1: commit · rollback · drop · abandon                       abandon drops the commit's future when it first waits
//! ```
#![expect(clippy::disallowed_methods, reason = "a test has a clock and tasks of its own")]

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use env::{BoxFuture, FastPathMode, FastPaths, Knobs};
use goldenscript::{Argument, Command, Context};
use keyspace::{Key, NodeId, Span, Timestamp};
use kv_cluster::{Cluster, Fault, Step};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use txn::{
    CatalogTimestamp, GuardedTxn, Isolation, LockMode, LockSpec, LockWait, Savepoint, ScanSpec, SchemaGuard,
    Transaction, TxnClient, TxnOptions, TxnResult,
};

macro_rules! stories {
    ($($name:ident)*) => { $(
        #[test]
        fn $name() {
            let path = concat!("tests/stories/", stringify!($name));
            goldenscript::run(&mut Runner::new(), path).unwrap();
        }
    )* };
}

stories! {
    own_writes_over_scans
    savepoints
    refresh
    one_range_commit
    two_rounds
    one_round
    coordinator_dies
    statement_restart
    locks
    routing
    catalog_change
    constraint_checks
}

/// The time that passes after a commit, because the ranges defer the log entries that clean up after it.
const CLEANUP: Duration = Duration::from_millis(50);

type Outcome = Result<String, Box<dyn Error>>;

struct Runner {
    runtime: Runtime,
    cluster: Arc<Cluster>,
    client: TxnClient,
    open: BTreeMap<String, Open>,
    waiting: BTreeMap<String, JoinHandle<String>>,
}

struct Open {
    txn: Arc<Transaction>,
    savepoints: BTreeMap<String, Savepoint>,
    guard: Arc<Guard>,
}

#[derive(Default)]
struct Guard {
    refuses: AtomicBool,
}

impl SchemaGuard for Guard {
    fn changed_at(&self, _timestamp: CatalogTimestamp, _txn: GuardedTxn) -> BoxFuture<'_, TxnResult<Option<String>>> {
        Box::pin(async { Ok(self.refuses.load(Ordering::Relaxed).then(|| "a table".to_owned())) })
    }
}

impl goldenscript::Runner for Runner {
    type Command = Command;

    fn run(&mut self, command: &Command, context: &Context) -> Outcome {
        let words = Words::of(command);
        let output = match &context.prefix {
            Some(name) => self.transaction(name, &command.name, words),
            None => self.cluster(&command.name, words),
        };
        Ok(self.renumber(&output?))
    }

    fn end_command(&mut self, _: &Command, _: &Context) -> Outcome {
        let output = self.settle();
        Ok(self.renumber(&output))
    }
}

impl Runner {
    fn new() -> Runner {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let cluster = runtime.block_on(async { Cluster::start(kv_cluster::env(), 1, []).await });
        Runner { runtime, client: cluster.gateway(), cluster, open: BTreeMap::new(), waiting: BTreeMap::new() }
    }

    /// Replaces each timestamp in `output` by its ordinal. All other numbers are small.
    fn renumber(&self, output: &str) -> String {
        let chars = Vec::from_iter(output.chars());
        let words = chars.chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit()).map(String::from_iter);
        let renumber = |word: String| match word.parse().map(Timestamp) {
            Ok(at) if at.unix_ms() > 0 => self.cluster.oracle().ordinal(at).to_string(),
            _ => word,
        };
        words.map(renumber).collect()
    }

    /// Runs all tasks, and prints the results of those that have finished.
    fn settle(&mut self) -> String {
        self.runtime.block_on(async { tokio::time::sleep(Duration::from_micros(1)).await });
        let mut out = String::new();
        let done: Vec<String> =
            self.waiting.iter().filter(|(_, task)| task.is_finished()).map(|(name, _)| name.clone()).collect();
        for name in done {
            let result = self.runtime.block_on(self.waiting.remove(&name).unwrap());
            let result = result.unwrap_or_else(|_| "was dropped".to_owned());
            writeln!(out, "{name} goes on: {}", result.trim_end()).unwrap();
        }
        out
    }

    fn forget_all(&mut self) {
        let _guard = self.runtime.enter();
        self.open.clear();
        self.waiting.clear();
    }

    // ---- the cluster ----

    fn cluster(&mut self, name: &str, mut words: Words) -> Outcome {
        match name {
            "cluster" => {
                let nodes = words.option("nodes").map_or(Ok(1), |nodes| nodes.parse())?;
                let splits = words.option("splits").unwrap_or_default();
                let mut knobs = Knobs::default();
                if let Some(bytes) = words.option("buffer") {
                    knobs.write_buffer_bytes = bytes.parse()?;
                }
                self.forget_all();
                let splits = splits.split('/').filter(|key| !key.is_empty()).map(Key::from);
                self.cluster =
                    self.runtime.block_on(async { Cluster::start(kv_cluster::env_with(knobs), nodes, splits).await });
                self.client = self.cluster.gateway();
            }
            "split" => self.runtime.block_on(self.cluster.split(words.key()?)),
            "lead" => match (words.key()?, words.node()?, words.has("crash")) {
                (key, node, true) => self.runtime.block_on(self.cluster.crash_leader(&key, node)),
                (key, node, false) => self.runtime.block_on(self.cluster.move_leader(&key, node)),
            },
            "down" | "up" => {
                while !words.positional.is_empty() {
                    self.cluster.set_down(words.node()?, name == "down");
                }
            }
            "fault" => {
                let step = step(&words.next()?)?;
                let key = words.option("key").map(|key| Key::from(key.as_str()));
                self.cluster.inject(step, key, words.fault()?);
            }
            "sleep" => {
                let pause = Duration::from_millis(words.next()?.parse()?);
                self.runtime.block_on(async { tokio::time::sleep(pause).await });
            }
            "show" => return Ok(lines(self.runtime.block_on(self.cluster.describe()))),
            "traffic" => return Ok(lines(self.cluster.take_traffic())),
            "metrics" => {
                let metrics = self.cluster.env().metrics().render();
                let value = |name: &String| {
                    let name = format!("cairn_txn_{name}_total ");
                    let total = metrics
                        .lines()
                        .filter_map(|line| line.strip_prefix(&name))
                        .filter_map(|n| n.parse::<u64>().ok());
                    total.sum::<u64>()
                };
                return Ok(lines(words.rest().iter().map(|name| format!("{name} {}", value(name))).collect()));
            }
            other => return Err(format!("unknown command {other}").into()),
        }
        words.end()
    }

    // ---- one transaction ----

    fn transaction(&mut self, name: &str, command: &str, mut words: Words) -> Outcome {
        if command == "begin" {
            return self.begin(name, words);
        }
        if self.waiting.contains_key(name) {
            if command == "drop" {
                self.waiting.remove(name).unwrap().abort();
                self.settle();
                let _guard = self.runtime.enter();
                self.open.remove(name);
                return Ok(String::new());
            }
            return Err(format!("{name} still waits").into());
        }
        if let "commit" | "rollback" | "drop" | "abandon" = command {
            return self.end(name, command);
        }
        let open = self.open.get_mut(name).ok_or("no such transaction")?;
        let txn = open.txn.clone();
        let task: BoxFuture<'static, TxnResult<String>> = match command {
            "statement" => Box::pin(async move { txn.begin_statement().await.map(|()| String::new()) }),
            "restart" => {
                Box::pin(async move { txn.restart_statement().await.map(|()| format!("at {}", txn.timestamp().at)) })
            }
            "command" => {
                txn.next_command();
                return Ok(String::new());
            }
            "get" => {
                let (lock, snapshot, check) = (words.lock()?, words.snapshot(&txn), words.has("check"));
                let keys: Vec<Key> = words.rest().iter().map(|key| Key::from(key.as_str())).collect();
                Box::pin(async move {
                    let values = match check {
                        true => txn.reads().get_latest(snapshot, &keys, lock).await?,
                        false => txn.reads().get(snapshot, &keys, lock).await?,
                    };
                    let show = |(key, value): (&Key, Option<Bytes>)| {
                        format!("{} = {}", text(key), value.map_or("none".to_owned(), |value| text(&value)))
                    };
                    Ok(lines(keys.iter().zip(values).map(show).collect()))
                })
            }
            "scan" => {
                let lock = words.lock()?;
                let spec = ScanSpec {
                    reverse: words.has("reverse"),
                    rows_max: words.option("limit").map_or(Ok(0), |limit| limit.parse())?,
                    lock,
                    untracked: words.has("check"),
                    ..ScanSpec::new(words.snapshot(&txn), Span::new(words.key()?, words.key()?))
                };
                Box::pin(async move {
                    let mut scan = txn.reads().scan(spec);
                    let mut rows = Vec::new();
                    loop {
                        let page = scan.next_page().await?;
                        if page.is_empty() {
                            return Ok(if rows.is_empty() { "nothing".to_owned() } else { rows.join(", ") });
                        }
                        rows.extend(page.iter().map(|row| format!("{}={}", text(&row.key), text(&row.value))));
                    }
                })
            }
            "put" | "new" => {
                let changes_key = words.has("key");
                for (key, value) in words.pairs() {
                    let (key, value) = (Key::from(key.as_str()), Bytes::from(value));
                    if command == "new" {
                        txn.writes().put_new(key, value)?
                    } else {
                        txn.writes().put(key, Some(value), changes_key)?
                    }
                }
                return words.end();
            }
            "delete" => {
                words.rest().iter().try_for_each(|key| txn.writes().put(Key::from(key.as_str()), None, true))?;
                return Ok(String::new());
            }
            "savepoint" => {
                open.savepoints.insert(words.next()?, txn.savepoint());
                return words.end();
            }
            "back-to" => {
                let savepoint = *open.savepoints.get(&words.next()?).ok_or("no such savepoint")?;
                Box::pin(async move { txn.rollback_to(savepoint).await.map(|()| String::new()) })
            }
            "locks" => {
                return Ok(lines(
                    txn.locks().list().iter().map(|(key, mode)| format!("{} {mode:?}", text(key))).collect(),
                ));
            }
            "timestamp" => return Ok(format!("{} catalog {}", txn.timestamp().at, txn.timestamp().catalog)),
            "bytes" => return Ok(txn.writes().buffered_bytes().to_string()),
            "catalog" => {
                let key = words.key()?;
                self.cluster.oracle().set_version_key(key.clone());
                txn.mark_catalog_change(key);
                return words.end();
            }
            "guard" => {
                open.guard.refuses.store(words.has("refuses"), Ordering::Relaxed);
                words.has("accepts");
                return words.end();
            }
            other => return Err(format!("unknown command {other}").into()),
        };
        words.end()?;
        self.start(name, task)
    }

    fn begin(&mut self, name: &str, mut words: Words) -> Outcome {
        let isolation = match (words.has("rc"), words.has("rr"), words.has("ser")) {
            (true, ..) => Isolation::ReadCommitted,
            (_, true, _) => Isolation::RepeatableRead,
            _ => Isolation::Serializable,
        };
        let mode = if words.has("no-fast-paths") { FastPathMode::Off } else { FastPathMode::On };
        let options = TxnOptions {
            isolation,
            read_only: words.has("read-only"),
            reads_for: None,
            as_of: None,
            lock_timeout: None,
            fast_paths: FastPaths::new(mode),
        };
        words.end()?;
        let txn = self.runtime.block_on(self.client.begin(options))?;
        let guard = Arc::new(Guard::default());
        txn.set_schema_guard(guard.clone());
        let id = txn.id();
        self.open.insert(name.to_owned(), Open { txn: Arc::new(txn), savepoints: BTreeMap::new(), guard });
        Ok(format!("{id}"))
    }

    fn end(&mut self, name: &str, how: &str) -> Outcome {
        let open = self.open.remove(name).ok_or("no such transaction")?;
        let txn = Arc::into_inner(open.txn).ok_or("the transaction is still used")?;
        match how {
            "commit" => {
                let guard = open.guard;
                let output = self.start(
                    name,
                    Box::pin(async move {
                        let at = txn.commit().await;
                        drop(guard);
                        Ok(format!("committed {}", at?))
                    }),
                );
                if !self.waiting.contains_key(name) {
                    self.runtime.block_on(async { tokio::time::sleep(CLEANUP).await });
                }
                output
            }
            "rollback" => self.start(
                name,
                Box::pin(async move {
                    txn.rollback().await;
                    Ok(String::new())
                }),
            ),
            "abandon" => {
                let _guard = self.runtime.enter();
                let mut commit = Box::pin(txn.commit());
                let waits = self.runtime.block_on(async { waits_at_first(&mut commit).await });
                Ok(if waits { String::new() } else { "it did not wait".to_owned() })
            }
            _ => {
                let _guard = self.runtime.enter();
                drop(txn);
                Ok(String::new())
            }
        }
    }

    fn start(&mut self, name: &str, task: BoxFuture<'static, TxnResult<String>>) -> Outcome {
        let task = async move { task.await.unwrap_or_else(|error| describe(&error)) };
        let task = self.runtime.spawn(task);
        self.runtime.block_on(async { tokio::time::sleep(Duration::from_micros(1)).await });
        if task.is_finished() {
            return Ok(self.runtime.block_on(task)?);
        }
        self.waiting.insert(name.to_owned(), task);
        Ok("…".to_owned())
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        self.forget_all();
    }
}

/// Polls the future once. Returns true if it is pending.
async fn waits_at_first<F: Future + Unpin>(future: &mut F) -> bool {
    std::future::poll_fn(|context| std::task::Poll::Ready(std::pin::Pin::new(&mut *future).poll(context).is_pending()))
        .await
}

fn describe(error: &txn::TxnError) -> String {
    match error {
        txn::TxnError::StatementRestart { newer } => format!("statement restart: newer version {}", newer.at),
        txn::TxnError::Serialization { why, key, .. } => {
            format!("40001: {why}{}", key.as_ref().map_or(String::new(), |key| format!(" ({})", text(key))))
        }
        txn::TxnError::KeyExists { key } => format!("the key {} exists", text(key)),
        txn::TxnError::Deadlock { cycle } => format!("deadlock of {}", cycle.len()),
        txn::TxnError::LockNotAvailable { key, holder, timed_out } => {
            format!("{} is locked by {holder}{}", text(key), if *timed_out { ", waited long enough" } else { "" })
        }
        txn::TxnError::SchemaChanged { .. } => "the schema changed".to_owned(),
        txn::TxnError::OutcomeUnknown { .. } => "the outcome is unknown".to_owned(),
        other => other.to_string(),
    }
}

fn text(bytes: &[u8]) -> String {
    bytes.escape_ascii().to_string()
}

fn lines(lines: Vec<String>) -> String {
    lines.join("\n")
}

fn step(name: &str) -> Result<Step, Box<dyn Error>> {
    Ok(match name {
        "read" => Step::Read,
        "refresh" => Step::Refresh,
        "release" => Step::ReleaseLocks,
        "commit-one-range" => Step::CommitOneRange,
        "prewrite" => Step::Prewrite,
        "commit-record" => Step::CommitRecord,
        "abort-record" => Step::AbortRecord,
        "heartbeat" => Step::Heartbeat,
        "check-keys" => Step::CheckKeys,
        "resolve" => Step::Resolve,
        "forget" => Step::Forget,
        other => return Err(format!("unknown step {other}").into()),
    })
}

/// The arguments of a command, taken one by one.
struct Words {
    positional: Vec<String>,
    pairs: Vec<(String, String)>,
}

impl Words {
    fn of(command: &Command) -> Words {
        let mut words = Words { positional: Vec::new(), pairs: Vec::new() };
        for argument in &command.args {
            match argument {
                Argument::KeyValue(key, value) => words.pairs.push((key.clone(), value.clone())),
                other => words.positional.push(other.to_string()),
            }
        }
        words
    }

    fn has(&mut self, word: &str) -> bool {
        let before = self.positional.len();
        self.positional.retain(|other| other != word);
        self.positional.len() < before
    }

    fn option(&mut self, name: &str) -> Option<String> {
        let at = self.pairs.iter().position(|(key, _)| key == name)?;
        Some(self.pairs.remove(at).1)
    }

    fn next(&mut self) -> Result<String, Box<dyn Error>> {
        if self.positional.is_empty() {
            return Err("an argument is missing".into());
        }
        Ok(self.positional.remove(0))
    }

    fn key(&mut self) -> Result<Key, Box<dyn Error>> {
        Ok(match self.next()?.as_str() {
            "end" => Key::MAX,
            key => Key::from(key),
        })
    }

    fn node(&mut self) -> Result<NodeId, Box<dyn Error>> {
        Ok(NodeId(self.next()?.trim_start_matches('n').parse()?))
    }

    fn rest(&mut self) -> Vec<String> {
        std::mem::take(&mut self.positional)
    }

    fn pairs(&mut self) -> Vec<(String, String)> {
        std::mem::take(&mut self.pairs)
    }

    fn snapshot(&mut self, txn: &Transaction) -> txn::Snapshot {
        if self.has("everything") { txn.snapshot().with_own_writes() } else { txn.snapshot() }
    }

    fn lock(&mut self) -> Result<Option<LockSpec>, Box<dyn Error>> {
        let modes = [
            ("update", LockMode::Update),
            ("no-key", LockMode::NoKeyUpdate),
            ("share", LockMode::Share),
            ("key-share", LockMode::KeyShare),
        ];
        let mode = modes.into_iter().find(|(name, _)| self.has(name)).map(|(_, mode)| mode);
        let timeout = self.option("timeout").map(|ms| ms.parse().map(Duration::from_millis)).transpose()?;
        let wait = match (self.has("nowait"), self.has("skip")) {
            (true, _) => LockWait::NoWait,
            (_, true) => LockWait::SkipLocked,
            _ => LockWait::Block { timeout },
        };
        let absent_too = self.has("absent");
        Ok(mode.map(|mode| LockSpec { mode, wait, absent_too }))
    }

    fn fault(&mut self) -> Result<Fault, Box<dyn Error>> {
        let ms = |text: String| text.parse().map(Duration::from_millis);
        if let Some(pause) = self.option("repeat-after") {
            return Ok(Fault::RepeatAfter(ms(pause)?));
        }
        if let Some(pause) = self.option("delay") {
            return Ok(Fault::Delay(ms(pause)?));
        }
        Ok(match self.next()?.as_str() {
            "lose-request" => Fault::LoseRequest,
            "lose-answer" => Fault::LoseAnswer,
            "repeat" => Fault::RepeatAfter(Duration::ZERO),
            other => return Err(format!("unknown fault {other}").into()),
        })
    }

    fn end(&self) -> Outcome {
        match (self.positional.first(), self.pairs.first()) {
            (None, None) => Ok(String::new()),
            (Some(word), _) => Err(format!("what is {word}?").into()),
            (None, Some((key, _))) => Err(format!("what is {key}=?").into()),
        }
    }
}
