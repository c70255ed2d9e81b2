//! Runs the clients of a recorded workload, and checks their history.

use std::cell::RefCell;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use checker::{History, Level, Load, Operation, Outcome, Process, Verdict};
use futures::future::join_all;
use rand::{Rng, SeedableRng, rngs::StdRng};

use super::workload::Workload;
use crate::report::Recorder;
use crate::servers::FINAL_READS_TIMEOUT;
use crate::session::{Session, is_missing_table};
use crate::{Control, Error, Report, Servers};

/// A schema change that takes longer is abandoned, with its connection.
const SCHEMA_CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, clap::Args)]
#[group(skip)]
pub struct Options {
    /// Concurrent connections
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..))]
    pub clients: u32,
    /// Seed of the operations
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Pause of each client between two operations, in milliseconds
    #[arg(long, default_value_t = 0)]
    pub pause_ms: u64,
    /// Where the history goes [default: NAME.history]
    #[arg(long, value_name = "FILE")]
    pub history: Option<PathBuf>,
}

/// The state of a run. One task polls all clients, since they only wait for the server.
struct Run<'a, W: Workload> {
    workload: W,
    servers: &'a Servers,
    options: &'a Options,
    control: &'a Control,
    began: Instant,
    load: RefCell<W::Load>,
    history: RefCell<History<W::Op>>,
    recorder: RefCell<Recorder<'a>>,
}

#[derive(Default)]
struct SchemaChanges {
    count: u64,
    /// Violations that the history does not show.
    violations: Vec<String>,
}

pub async fn run<W: Workload>(
    servers: &Servers,
    workload: W,
    options: &Options,
    control: &Control,
) -> Result<Report, Error> {
    require_empty::<W>(servers).await?;
    let run = Run {
        load: RefCell::new(W::Load::default()),
        workload,
        servers,
        options,
        control,
        began: Instant::now(),
        history: RefCell::default(),
        recorder: RefCell::new(Recorder::start(control)),
    };
    let clients = async {
        join_all((0..options.clients).map(|number| run.client(number))).await;
        run.recorder.borrow_mut().finish()
    };
    let (tally, changes) = futures::join!(clients, run.change_schema());
    let final_reads = run.read_all().await;
    let inspection = servers.finally(async |session| run.workload.inspect(session).await).await;

    let file = options.history.clone().unwrap_or_else(|| PathBuf::from(format!("{}.history", W::NAME)));
    let history = run.history.into_inner();
    write_history(&history, &file).map_err(|error| Error::on_file("write", &file, &error))?;
    let verdict = history.check();
    let mut details = vec![verdict.to_string(), format!("the history is in {}", file.display())];
    details.extend(W::CHANGES_SCHEMA.then(|| format!("{} schema changes", changes.count)));
    let guarantee = run.workload.guarantee();
    let verdict = conclude(&verdict, guarantee, &file).and(final_reads).and(inspection).and_then(|found| {
        match [changes.violations, found].concat() {
            violations if violations.is_empty() => Ok(format!("{guarantee} holds")),
            violations => Err(Error::Violation(violations.join("; "))),
        }
    });
    Ok(Report { workload: W::NAME, tally, details, verdict })
}

/// Each run starts with fresh keys and values.
async fn require_empty<W: Workload>(servers: &Servers) -> Result<(), Error> {
    let (name, table) = (W::NAME, W::TABLE);
    match servers.connect().await?.query_opt(&format!("SELECT 1 FROM {table} LIMIT 1"), &[]).await {
        Ok(None) => Ok(()),
        Err(error) if !is_missing_table(&error) => Err(error.into()),
        _ => Err(Error::Failed(format!("run `cairn workload init {name}` first: {table} must exist and be empty"))),
    }
}

fn write_history<O: Operation>(history: &History<O>, path: &Path) -> std::io::Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    history.write_to(&mut file)?;
    file.flush()
}

fn conclude(verdict: &Verdict, guarantee: Level, file: &Path) -> Result<(), Error> {
    let advice = format!("`cairn workload check-history {}` repeats the check", file.display());
    if verdict.counts.ok == 0 {
        Err(Error::Failed("no operation was acknowledged, so nothing was checked".to_owned()))
    } else if verdict.holds(guarantee) {
        Ok(())
    } else if verdict.breaks.is_some() {
        Err(Error::Violation(format!("{guarantee} does not hold; {advice}")))
    } else {
        Err(Error::Failed(format!("the check is inconclusive for {guarantee}; {advice}")))
    }
}

impl<W: Workload> Run<'_, W> {
    async fn client(&self, number: u32) {
        let mut rng = StdRng::seed_from_u64(self.options.seed << 16 | u64::from(number));
        let mut process = self.history.borrow_mut().new_process();
        let mut link = self.servers.link(number);
        while !self.control.is_over() {
            let Some(session) = link.session().await else { continue };
            let op = self.load.borrow_mut().next_op(&mut |bound| rng.random_range(0..bound));
            self.operate(&mut process, session, op, &mut rng).await;
            if self.options.pause_ms > 0 {
                tokio::time::sleep(Duration::from_millis(self.options.pause_ms)).await;
            }
        }
    }

    fn now(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    async fn operate(&self, process: &mut Process, session: &Session, op: W::Op, rng: &mut StdRng) -> Outcome {
        self.history.borrow_mut().invoke(*process, self.now(), op.clone());
        let result = self.workload.perform(session, op.clone(), rng).await;
        let outcome = self.recorder.borrow_mut().record(&result);
        let mut history = self.history.borrow_mut();
        history.complete(*process, self.now(), outcome, result.unwrap_or(op));
        if outcome == Outcome::Info {
            *process = history.new_process();
        }
        outcome
    }

    /// The client that changes the schema.
    async fn change_schema(&self) -> SchemaChanges {
        let mut rng = StdRng::seed_from_u64(!self.options.seed);
        let (mut link, mut changes) = (self.servers.link(0), SchemaChanges::default());
        while W::CHANGES_SCHEMA && !self.control.is_over() {
            let Some(session) = link.session().await else { continue };
            let change = self.workload.change_schema(session, &mut rng);
            let why = match tokio::time::timeout(SCHEMA_CHANGE_TIMEOUT, change).await {
                Ok(Ok(violations)) => {
                    changes.count += 1;
                    changes.violations.extend(violations);
                    continue;
                }
                Ok(Err(stop)) => stop.to_string(),
                Err(_) => "no response".to_owned(),
            };
            self.recorder.borrow_mut().record_error(format!("schema change: {why}"));
            // The session may be inside a transaction.
            link.disconnect();
        }
        changes
    }

    /// Reads everything once more, as soon as a server responds.
    async fn read_all(&self) -> Result<(), Error> {
        let deadline = Instant::now() + FINAL_READS_TIMEOUT;
        let mut rng = StdRng::seed_from_u64(self.options.seed);
        let mut process = self.history.borrow_mut().new_process();
        let (mut link, mut pending) = (self.servers.link(0), self.load.borrow().last_reads());
        while let Some(op) = pending.last().cloned() {
            if Instant::now() > deadline {
                let left = pending.len();
                return Err(Error::Failed(format!(
                    "{left} of the final reads got no response, so the check is incomplete"
                )));
            }
            let Some(session) = link.session().await else { continue };
            if self.operate(&mut process, session, op, &mut rng).await == Outcome::Ok {
                pending.pop();
            } else {
                link.disconnect();
            }
        }
        Ok(())
    }
}
