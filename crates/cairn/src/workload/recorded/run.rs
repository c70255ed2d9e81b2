//! Runs the clients of a recorded workload, and checks their history.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use checker::{History, Kind, Load, Operation, Outcome, Process, Verdict};
use rand::{Rng, SeedableRng, rngs::StdRng};

use super::{RunArguments, Workload};
use crate::Failure;
use crate::connect::{self, Config};
use crate::workload::nodes::{FINAL_READS_TIMEOUT, Nodes};
use crate::workload::session::{Ended, Session};

/// A schema change that takes longer is abandoned, with its connection.
const SCHEMA_CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// The state of a run. One task polls all clients, since they only wait for the server.
struct Run<W: Workload> {
    workload: W,
    load: RefCell<W::Load>,
    history: RefCell<History<W::Op>>,
    nodes: Nodes,
    begin: Instant,
    end: Instant,
    pause: Duration,
    reasons: RefCell<BTreeMap<String, u64>>,
    schema_changes: RefCell<u64>,
    /// Violations that the history does not show.
    violations: RefCell<Vec<String>>,
}

pub async fn run<W: Workload>(workload: W, arguments: RunArguments) -> Result<(), Failure> {
    let nodes = Nodes::new(&arguments.urls)?;
    must_be_empty::<W>(nodes.first()).await?;
    let begin = Instant::now();
    let run = Run {
        load: RefCell::new(workload.load()),
        workload,
        history: RefCell::default(),
        nodes,
        begin,
        end: begin + Duration::from_secs(arguments.seconds),
        pause: Duration::from_millis(arguments.pause_ms),
        reasons: RefCell::default(),
        schema_changes: RefCell::default(),
        violations: RefCell::default(),
    };
    let clients = (0..arguments.clients).map(|number| run.client(number, arguments.seed));
    futures::future::join(futures::future::join_all(clients), run.change_schema(arguments.seed)).await;
    // A client may have waited for a response beyond the end.
    let took = begin.elapsed().min(Duration::from_secs(arguments.seconds));
    let read_all = run.read_all(arguments.seed).await;
    let inspected = run.inspect().await;
    let file = arguments.history.unwrap_or_else(|| PathBuf::from(format!("{}.history", W::NAME)));
    write_history(&run.history.borrow(), &file)?;
    run.report(took);
    let checking = Instant::now();
    let verdict = run.history.borrow().check();
    println!("{verdict}");
    println!("checked in {:.1} s; the history is in {}", checking.elapsed().as_secs_f64(), file.display());
    conclude(&verdict, run.workload.guarantee(), &file)?;
    read_all?;
    inspected?;
    match &run.violations.borrow()[..] {
        [] => Ok(()),
        violations => Err(Failure::new(format!("VIOLATION outside the history:\n  {}", violations.join("\n  ")))),
    }
}

/// Each run starts with fresh keys and values.
async fn must_be_empty<W: Workload>(config: &Config) -> Result<(), Failure> {
    let (name, table) = (W::NAME, W::TABLE);
    let client = connect::connect(config).await?;
    let advice = || Failure::new(format!("run `cairn workload init {name}` first: {table} must exist and be empty"));
    let rows = client.query_one(&format!("SELECT count(*) FROM {table}"), &[]).await.map_err(|_| advice())?;
    if rows.get::<_, i64>(0) == 0 { Ok(()) } else { Err(advice()) }
}

fn write_history<O: Operation>(history: &History<O>, path: &Path) -> Result<(), Failure> {
    let cannot = |error| Failure::new(format!("cannot write {}: {error}", path.display()));
    let mut file = BufWriter::new(File::create(path).map_err(cannot)?);
    history.write_to(&mut file).map_err(cannot)?;
    file.flush().map_err(cannot)
}

/// Operations acknowledged until `took`, and the longest time without one.
fn pace<O>(history: &History<O>, took: Duration) -> (u64, Duration) {
    let (mut count, mut last, mut longest) = (0, Duration::ZERO, Duration::ZERO);
    let done = history.events().iter().filter(|event| event.kind == Kind::Ok);
    for at in done.map(|event| Duration::from_nanos(event.time)).take_while(|at| *at <= took) {
        count += 1;
        longest = longest.max(at.saturating_sub(last));
        last = at;
    }
    (count, longest.max(took.saturating_sub(last)))
}

fn conclude(verdict: &Verdict, guarantee: checker::Level, file: &Path) -> Result<(), Failure> {
    if verdict.counts.ok == 0 {
        return Err(Failure::new("no operation was acknowledged, so nothing was checked"));
    }
    if verdict.holds(guarantee) {
        println!("{guarantee} holds");
        return Ok(());
    }
    let what = if verdict.breaks.is_some() { "VIOLATION of" } else { "the check is inconclusive for" };
    Err(Failure::new(format!(
        "{what} {guarantee}; `cairn workload check-history {}` repeats the check",
        file.display()
    )))
}

impl<W: Workload> Run<W> {
    async fn client(&self, number: u32, seed: u64) {
        let mut rng = StdRng::seed_from_u64(seed << 16 | u64::from(number));
        let mut process = self.history.borrow_mut().new_process();
        let mut node = number as usize;
        let mut session: Option<Session> = None;
        while Instant::now() < self.end {
            let connected = match session.take() {
                Some(connected) => connected,
                None => match self.nodes.connect(&mut node).await {
                    Some(connected) => connected,
                    None => continue,
                },
            };
            let op = self.load.borrow_mut().next_op(&mut |bound| rng.random_range(0..bound));
            self.operate(&mut process, &connected, op, &mut rng).await;
            session = (!connected.is_broken()).then_some(connected);
            if !self.pause.is_zero() {
                tokio::time::sleep(self.pause).await;
            }
        }
    }

    fn now(&self) -> u64 {
        u64::try_from(self.begin.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Returns true if the operation was acknowledged.
    async fn operate(&self, process: &mut Process, session: &Session, op: W::Op, rng: &mut StdRng) -> bool {
        self.history.borrow_mut().invoke(*process, self.now(), op.clone());
        let ended = self.workload.perform(session, op.clone(), rng).await;
        let (outcome, done, why) = match ended {
            Ok(done) => (Outcome::Ok, done, None),
            Err(Ended::Failed(why)) => (Outcome::Fail, op, Some(why)),
            Err(Ended::Unknown(why)) => (Outcome::Info, op, Some(why)),
        };
        if let Some(why) = why {
            *self.reasons.borrow_mut().entry(why).or_default() += 1;
        }
        let mut history = self.history.borrow_mut();
        history.complete(*process, self.now(), outcome, done);
        if outcome == Outcome::Info {
            *process = history.new_process();
        }
        outcome == Outcome::Ok
    }

    /// The client that changes the schema.
    async fn change_schema(&self, seed: u64) {
        if !W::CHANGES_SCHEMA {
            return;
        }
        let mut rng = StdRng::seed_from_u64(!seed);
        let mut node = 0;
        while Instant::now() < self.end {
            let Some(session) = self.nodes.connect(&mut node).await else { continue };
            while Instant::now() < self.end && !session.is_broken() {
                match tokio::time::timeout(SCHEMA_CHANGE_TIMEOUT, self.workload.change_schema(&session, &mut rng)).await
                {
                    Ok(Ok(violations)) => {
                        *self.schema_changes.borrow_mut() += 1;
                        self.violations.borrow_mut().extend(violations);
                    }
                    // The session may be inside a transaction, so it is replaced.
                    Ok(Err(stop)) => {
                        *self.reasons.borrow_mut().entry(format!("schema change: {stop}")).or_default() += 1;
                        break;
                    }
                    Err(_) => break,
                }
            }
        }
    }

    /// Inspects the final state, as soon as a node responds.
    async fn inspect(&self) -> Result<(), Failure> {
        let deadline = Instant::now() + FINAL_READS_TIMEOUT;
        let mut node = 0;
        loop {
            let why = match self.nodes.connect(&mut node).await {
                None => "no node accepts connections".to_owned(),
                Some(session) => match tokio::time::timeout(FINAL_READS_TIMEOUT, self.workload.inspect(&session)).await
                {
                    Ok(Ok(violations)) => {
                        self.violations.borrow_mut().extend(violations);
                        return Ok(());
                    }
                    Ok(Err(stop)) => stop.to_string(),
                    Err(_) => "it timed out".to_owned(),
                },
            };
            if Instant::now() > deadline {
                return Err(Failure::new(format!("the final state could not be inspected: {why}")));
            }
        }
    }

    /// Reads everything once more, as soon as a node responds.
    async fn read_all(&self, seed: u64) -> Result<(), Failure> {
        let deadline = Instant::now() + FINAL_READS_TIMEOUT;
        let mut rng = StdRng::seed_from_u64(seed);
        let mut process = self.history.borrow_mut().new_process();
        let mut open = self.load.borrow().last_reads();
        let mut node = 0;
        while !open.is_empty() {
            if Instant::now() > deadline {
                let left = open.len();
                return Err(Failure::new(format!(
                    "{left} of the final reads got no response, so the check is incomplete"
                )));
            }
            let Some(session) = self.nodes.connect(&mut node).await else { continue };
            while let Some(op) = open.pop() {
                if !self.operate(&mut process, &session, op.clone(), &mut rng).await {
                    open.push(op);
                    break;
                }
            }
        }
        Ok(())
    }

    fn report(&self, took: Duration) {
        let history = self.history.borrow();
        let seconds = took.as_secs_f64();
        let (acknowledged, longest) = pace(&history, took);
        println!(
            "{}: {acknowledged} operations acknowledged in {seconds:.0} s ({:.0}/s), worst outage {:.2} s",
            W::NAME,
            acknowledged as f64 / seconds,
            longest.as_secs_f64()
        );
        if W::CHANGES_SCHEMA {
            println!("  {} schema changes", self.schema_changes.borrow());
        }
        for (why, times) in self.reasons.borrow().iter() {
            println!("  {times} x {why}");
        }
    }
}
