//! What all scenarios share: a scratch directory, servers, randomness, figures and the verdict.

use std::cell::{Cell, RefCell};
use std::fmt::Display;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rand::distr::uniform::{SampleRange, SampleUniform};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tempfile::TempDir;

use crate::cluster::{Cluster, Node, PORT_STEP, Postgres, Session, Shape, capabilities};
use crate::error::{Context, Error, Result};
use crate::report::{Figure, Origin, RESULT, Report, Role};
use crate::system::daemon::Lifetime;
use crate::system::{is_root, namespace, wait};

/// Nodes in network namespaces have the addresses 10.212.10.NODE.
const SUBNET: u8 = 10;

#[derive(clap::Args)]
#[group(skip)]
pub struct Options {
    /// Keep a scenario's logs and data below this directory [default: keep them only after a failure]
    #[arg(long, global = true, env = "OUT", value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Seed of the choice and the timing of faults
    #[arg(long, global = true, env = "SEED", default_value_t = 1)]
    pub seed: u64,
    /// Write a scenario's figures and failures to this file
    #[arg(long, global = true, value_name = "FILE")]
    pub json: Option<PathBuf>,
}

pub struct Bed {
    pub seed: u64,
    binary: PathBuf,
    base_port: u16,
    dir: TempDir,
    keeps_dir: bool,
    began: Instant,
    rng: RefCell<StdRng>,
    clusters: Cell<u32>,
    report: RefCell<Report>,
    json: Option<PathBuf>,
    /// A part that this machine could not do.
    skipped: RefCell<Option<String>>,
}

impl Bed {
    pub fn new(Options { out, seed, json }: Options, binary: PathBuf, base_port: u16) -> Result<Bed> {
        wait::catch_signals();
        namespace::isolate_self()?;
        let mut report = Report::default();
        if let Some(path) = &json {
            // A file that cannot be written is reported before the scenario, and an earlier result is not left in it.
            std::fs::write(path, "").context(path.display())?;
            report.origin = Origin::now(&binary)?;
        }
        let keeps_dir = out.is_some();
        let parent = std::path::absolute(out.unwrap_or_else(std::env::temp_dir))?;
        let dir = std::fs::create_dir_all(&parent).and_then(|()| TempDir::with_prefix_in("testbed-", &parent));
        Ok(Bed {
            seed,
            binary,
            base_port,
            dir: dir.context(parent.display())?,
            keeps_dir,
            began: Instant::now(),
            rng: RefCell::new(StdRng::seed_from_u64(seed)),
            clusters: Cell::new(0),
            report: RefCell::new(report),
            json,
            skipped: RefCell::new(None),
        })
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Nodes on loopback that share this machine's file system.
    pub fn shape(&self, count: Node) -> Shape {
        Shape {
            count,
            binary: self.binary.clone(),
            flags: Vec::new(),
            base_port: self.base_port,
            port_step: PORT_STEP,
            subnet: None,
            disk_mib: None,
        }
    }

    /// Nodes in network namespaces, if this machine has them.
    pub fn networked_shape(&self, count: Node) -> Shape {
        Shape { subnet: capabilities::network_namespaces().ok().map(|()| SUBNET), ..self.shape(count) }
    }

    /// Returns when every range has its replicas.
    pub fn start(&self, shape: Shape) -> Result<Cluster> {
        let cluster = self.create(shape)?;
        cluster.up()?;
        Ok(cluster)
    }

    /// Like [`Bed::start`]. The seed chooses the count of Raft threads for each start of a node.
    pub fn start_varied(&self, shape: Shape) -> Result<Cluster> {
        let mut cluster = self.create(shape)?;
        cluster.vary_raft_threads(self.seed);
        cluster.up()?;
        Ok(cluster)
    }

    /// Starts no node yet.
    pub fn create(&self, shape: Shape) -> Result<Cluster> {
        self.create_with(shape, Lifetime::Attached)
    }

    pub fn create_with(&self, shape: Shape, lifetime: Lifetime) -> Result<Cluster> {
        let number = self.clusters.get() + 1;
        let cluster = Cluster::create(self.dir().join(format!("cluster{number}")), shape, lifetime)?;
        self.clusters.set(number);
        Ok(cluster)
    }

    pub fn start_nodes(&self, count: Node) -> Result<Cluster> {
        self.start(self.shape(count))
    }

    /// Starts `count` servers from the directory `programs`, at ports between those of the nodes. Earlier ones must have ended.
    pub fn start_postgres(&self, programs: &Path, base_port: u16, count: u8) -> Result<Postgres> {
        if is_root() {
            // The servers run as another user.
            std::fs::set_permissions(self.dir(), PermissionsExt::from_mode(0o711))?;
        }
        let dir = self.dir().join("postgres");
        if dir.exists() {
            std::fs::remove_dir_all(&dir)?;
        }
        let postgres = Postgres::start(programs, dir, base_port + 50, count)?;
        let version: String = Session::connect(&postgres.url())?.value("SHOW server_version")?;
        self.report.borrow_mut().origin.postgres = version.split(' ').next().map(str::to_owned);
        Ok(postgres)
    }

    /// The version of the server that [`Bed::start_postgres`] has started.
    pub fn postgres_version(&self) -> String {
        self.report.borrow().origin.postgres.clone().unwrap_or_default()
    }

    /// Reports the role of the measured clients. Without this call it is a superuser.
    pub fn record_role(&self, role: Role) {
        self.report.borrow_mut().origin.role = role;
    }

    pub fn random<T: SampleUniform>(&self, range: impl SampleRange<T>) -> T {
        self.rng.borrow_mut().random_range(range)
    }

    /// Removes a random item, if there is any.
    pub fn pick<T>(&self, items: &mut Vec<T>) -> Option<T> {
        (!items.is_empty()).then(|| items.swap_remove(self.random(0..items.len())))
    }

    /// Waits for a random number of seconds.
    pub fn linger(&self, shortest: f64, longest: f64) -> Result<()> {
        wait::seconds(self.random(shortest..=longest))
    }

    /// Prints a line of progress.
    pub fn say(&self, text: impl Display) {
        println!("{:7.1} s  {text}", self.began.elapsed().as_secs_f64());
    }

    /// Adds a figure to the report.
    pub fn record(&self, row: impl Display, column: &str, value: f64, unit: &str) {
        let (row, column, unit) = (row.to_string(), column.to_owned(), unit.trim().to_owned());
        self.report.borrow_mut().record(Figure { row, column, unit, value });
    }

    /// Adds a figure to the report, in a row of its own.
    pub fn figure(&self, what: impl Display, value: f64, unit: &str) {
        self.record(what, RESULT, value, unit);
    }

    /// Sorts some latencies, and prints and records their median, 99th percentile and maximum.
    pub fn latencies(&self, what: &str, latencies: &mut [Duration]) {
        latencies.sort_unstable();
        let parts = [("p50", 50), ("p99", 99), ("worst", 100)].map(|(name, percent)| {
            let milliseconds = workloads::percentile(latencies, percent).as_secs_f64() * 1000.0;
            self.figure(format_args!("{what}, {name}"), milliseconds, "ms");
            format!("{name} {milliseconds:.1} ms")
        });
        self.say(format_args!("{what}, {} times: {}", latencies.len(), parts.join(", ")));
    }

    /// Fails the scenario, which still runs to its end.
    pub fn fail(&self, why: impl Display) {
        self.report.borrow_mut().failures.push(why.to_string());
        self.say(format_args!("FAILED: {why}"));
    }

    /// Prints a result, and fails the scenario unless it is good.
    pub fn expect(&self, is_good: bool, result: impl Display) {
        if is_good { self.say(result) } else { self.fail(result) }
    }

    /// Prints whether a claim holds, and fails the scenario unless it does.
    pub fn claim(&self, holds: bool, claim: &str) {
        self.expect(holds, format_args!("{claim}: {}", if holds { "yes" } else { "no" }));
    }

    /// Prints and records a figure, and fails the scenario if it is above its bar.
    pub fn bar(&self, what: impl Display, figure: f64, bar: f64, unit: &str) {
        self.figure(&what, figure, unit);
        let rounded = (figure * 100.0).round() / 100.0;
        self.expect(figure <= bar, format_args!("{what}: {rounded}{unit} (bar: {bar}{unit})"));
    }

    pub fn time_bar(&self, what: impl Display, time: Duration, bar_seconds: f64) {
        self.bar(what, time.as_secs_f64(), bar_seconds, " s");
    }

    /// Prints and records a count, and fails the scenario unless it is zero.
    pub fn none(&self, what: impl Display, count: u64) {
        self.figure(&what, count as f64, "");
        self.expect(count == 0, format_args!("{what}: {count}"));
    }

    /// Notes a part that this machine cannot do. Unless something fails, the exit code is then 3.
    pub fn skip(&self, why: String) {
        self.say(format_args!("NOT DONE: {why}"));
        self.skipped.replace(Some(why));
    }

    pub fn conclude(mut self, outcome: Result<()>) -> Result<()> {
        self.check_for_panics();
        let (mut report, skipped) = (self.report.take(), self.skipped.take());
        report.error = outcome.as_ref().err().map(Error::to_string).or_else(|| skipped.clone());
        let written = self.json.as_ref().map_or(Ok(()), |path| report.write(path));
        let outcome = outcome.and(written).and_then(|()| match (report.failures.len(), skipped) {
            (0, None) => Ok(()),
            (0, Some(why)) => Err(Error::Unsupported(why)),
            (count, _) => Err(Error::Failed(format!("failed checks: {count}"))),
        });
        if outcome.is_ok() {
            self.say("passed");
        }
        let has_failed = !report.failures.is_empty() || outcome.as_ref().is_err_and(|error| error.exit_code() == 1);
        if self.keeps_dir || has_failed && self.clusters.get() > 0 {
            self.dir.disable_cleanup(true);
            eprintln!("testbed: the logs are in {}", self.dir().display());
        }
        outcome
    }

    fn check_for_panics(&self) {
        let entries = |dir: &Path| dir.read_dir().into_iter().flatten().flatten().collect::<Vec<_>>();
        let files = entries(self.dir()).into_iter().flat_map(|cluster| entries(&cluster.path()));
        for log in files.filter(|file| file.file_name().to_string_lossy().starts_with("log")).map(|file| file.path()) {
            if String::from_utf8_lossy(&std::fs::read(&log).unwrap_or_default()).contains("panicked at") {
                self.fail(format_args!("a node panicked: {}", log.display()));
            }
        }
    }
}

/// The node of a round, for taking three nodes in turn.
pub fn in_turn(round: u32) -> Node {
    (round % 3) as Node + 1
}
