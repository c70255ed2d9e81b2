//! Runs the clients of a recorded workload, and checks their history.

use std::cell::RefCell;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use checker::{History, Level, Load, Operation, Outcome, Process, Verdict};
use futures::future::join_all;
use rand::{Rng, SeedableRng, rngs::StdRng};

use super::tables::Tables;
use super::{Name, ddl};
use crate::history::Workload;
use crate::report::Recorder;
use crate::servers::{FINAL_READS_TIMEOUT, Link};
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

#[derive(Clone, Copy)]
pub struct Plan<'a> {
    pub name: Name,
    /// What the history must satisfy.
    pub guarantee: Level,
    pub servers: &'a Servers,
    pub options: &'a Options,
    pub control: &'a Control,
}

/// The state of a run. One task polls all clients, since they only wait for the server.
struct Run<'a, W: Workload> {
    workload: W,
    plan: Plan<'a>,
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

impl Plan<'_> {
    pub async fn run<W: Workload>(self, workload: W) -> Result<Report, Error> {
        let Plan { name, guarantee, servers, options, control } = self;
        require_empty(servers, name).await?;
        let run = Run {
            load: RefCell::new(W::Load::default()),
            workload,
            plan: self,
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
        let changes_schema = name == Name::DdlAppend;
        let inspection = if changes_schema { servers.finally(ddl::inspect).await } else { Ok(Vec::new()) };

        let file = options.history.clone().unwrap_or_else(|| PathBuf::from(format!("{name}.history")));
        let history = run.history.into_inner();
        write_history(&history, &file).map_err(|error| Error::on_file("write", &file, &error))?;
        let verdict = history.check();
        let mut details = vec![verdict.to_string(), format!("the history is in {}", file.display())];
        details.extend(changes_schema.then(|| format!("{} schema changes", changes.count)));
        let verdict = conclude(&verdict, guarantee, &file).and(final_reads).and(inspection).and_then(|found| {
            match [changes.violations, found].concat() {
                violations if violations.is_empty() => Ok(format!("{guarantee} holds")),
                violations => Err(Error::Violation(violations.join("; "))),
            }
        });
        Ok(Report { workload: name.to_string(), tally, details, verdict })
    }
}

/// Each run starts with fresh keys and values.
async fn require_empty(servers: &Servers, name: Name) -> Result<(), Error> {
    let rows: Vec<String> = name.schema().tables().iter().map(|table| format!("SELECT 1 FROM {table}")).collect();
    match servers.connect().await?.query_opt(&format!("{} LIMIT 1", rows.join(" UNION ALL ")), &[]).await {
        Ok(None) => Ok(()),
        Err(error) if !is_missing_table(&error) => Err(error.into()),
        _ => Err(Error::Failed(format!("run `cairn workload init {name}` first: its tables must exist and be empty"))),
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
    /// The isolation level also applies to statements outside a block.
    fn link(&self, number: u32) -> Link<'_> {
        let level = self.workload.isolation().sql();
        self.plan.servers.link(number).with_setup(format!("SET default_transaction_isolation = '{level}'"))
    }

    async fn client(&self, number: u32) {
        let mut rng = StdRng::seed_from_u64(self.plan.options.seed << 16 | u64::from(number));
        let mut process = self.history.borrow_mut().new_process();
        let mut link = self.link(number);
        while !self.plan.control.is_over() {
            let Some(session) = link.session().await else { continue };
            let op = self.load.borrow_mut().next_op(&mut |bound| rng.random_range(0..bound));
            self.operate(&mut process, session, op, &mut rng).await;
            if self.plan.options.pause_ms > 0 {
                tokio::time::sleep(Duration::from_millis(self.plan.options.pause_ms)).await;
            }
        }
    }

    fn now(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    async fn operate(&self, process: &mut Process, session: &Session, op: W::Op, rng: &mut StdRng) -> Outcome {
        self.history.borrow_mut().invoke(*process, self.now(), op.clone());
        let mut client = Tables::new(self.plan.name, session, self.workload.isolation(), W::only_reads(&op), rng);
        let result = self.workload.perform(&mut client, op.clone()).await;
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
        let mut rng = StdRng::seed_from_u64(!self.plan.options.seed);
        let (mut link, mut changes) = (self.link(0), SchemaChanges::default());
        while self.plan.name == Name::DdlAppend && !self.plan.control.is_over() {
            let Some(session) = link.session().await else { continue };
            let change = ddl::change_schema(session, &mut rng);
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
        let mut rng = StdRng::seed_from_u64(self.plan.options.seed);
        let mut process = self.history.borrow_mut().new_process();
        let (mut link, mut pending) = (self.link(0), self.load.borrow().last_reads());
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
