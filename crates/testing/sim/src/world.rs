//! One run: the runtime with paused time, the seed, the trace and the violations.

use std::collections::BTreeSet;
use std::fmt;
use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use env::sync::Mutex;
use foldhash::fast::FixedState;
use tokio::runtime::Builder;
use tokio::time::Instant;

use crate::trace::Trace;
use crate::{Event, Fault, Random, TraceEvent, TraceHash};

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Which invariant, as a name: `one_leader_per_term`, `panic`, …
    pub invariant: &'static str,
    pub what: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.what)
    }
}

/// Shared by everything in one run; cheap to clone.
#[derive(Clone)]
pub struct World {
    inner: Arc<Inner>,
}

struct Inner {
    begin: Instant,
    seed: u64,
    /// True while the points of [`env::buggify!`] are enabled.
    is_wild: AtomicBool,
    /// The sum of the steps that all wall clocks have made together.
    clock_steps_ms: AtomicU64,
    state: Mutex<State>,
}

struct State {
    random: Random,
    trace: Trace,
    violations: Vec<Violation>,
    /// The kinds of faults that have been injected.
    faults: BTreeSet<Fault>,
}

/// Unix time at the start of each run, in milliseconds.
const EPOCH_MS: u64 = 1_800_000_000_000;

/// One `buggify!` point in this many is enabled.
const POINTS_SWITCHED_ON: u64 = 2;

/// Whether a seed always gives the same run. Tokio's own random choices can be seeded only with `--cfg tokio_unstable`,
/// which `.cargo/config.toml` sets and `cargo install --git` does not.
pub const SEEDS_REPLAY: bool = cfg!(tokio_unstable);

#[cfg(tokio_unstable)]
fn seeded_runtime(seed: u64) -> Builder {
    let mut builder = Builder::new_current_thread();
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_be_bytes()));
    builder
}

#[cfg(not(tokio_unstable))]
fn seeded_runtime(_: u64) -> Builder {
    Builder::new_current_thread()
}

impl World {
    /// Runs `simulation` to its end in a new world, on the calling thread.
    pub fn run<F: Future>(seed: u64, simulation: impl FnOnce(World) -> F) -> F::Output {
        let mut random = Random::new(seed);
        let runtime = seeded_runtime(random.next())
            .enable_time()
            .start_paused(true)
            .build()
            .expect("a runtime without input and output needs nothing of the system");
        runtime.block_on(async {
            let state = State { random, trace: Trace::default(), violations: Vec::new(), faults: BTreeSet::new() };
            let world = World {
                inner: Arc::new(Inner {
                    begin: Instant::now(),
                    seed,
                    is_wild: AtomicBool::new(false),
                    clock_steps_ms: AtomicU64::new(0),
                    state: Mutex::new(state),
                }),
            };
            simulation(world).await
        })
    }

    /// The simulated time since the start.
    pub fn elapsed(&self) -> Duration {
        self.inner.begin.elapsed()
    }

    /// The Unix time that a correct wall clock shows.
    pub(crate) fn wall_ms(&self) -> u64 {
        let elapsed_ms = u64::try_from(self.elapsed().as_millis()).expect("a run ends within centuries");
        EPOCH_MS + elapsed_ms + self.inner.clock_steps_ms.load(Ordering::SeqCst)
    }

    /// Moves all wall clocks forward, also those of machines that are off.
    pub(crate) fn step_clocks(&self, by: Duration) {
        self.inner.clock_steps_ms.fetch_add(by.as_millis() as u64, Ordering::SeqCst);
    }

    /// A separate generator for a part of the simulation. The order of calls matters.
    pub fn split_random(&self) -> Random {
        self.inner.state.lock().random.split()
    }

    /// Enables or disables the points of [`env::buggify!`].
    pub fn set_wild(&self, is_wild: bool) {
        self.inner.is_wild.store(is_wild, Ordering::SeqCst);
    }

    /// True if this point of [`env::buggify!`] is enabled. Each seed enables a different subset.
    pub(crate) fn is_switched_on(&self, point: &str) -> bool {
        self.inner.is_wild.load(Ordering::SeqCst)
            && FixedState::with_seed(self.inner.seed).hash_one(point).is_multiple_of(POINTS_SWITCHED_ON)
    }

    pub async fn sleep(&self, duration: Duration) {
        sleep(duration).await;
    }

    pub fn record(&self, what: TraceEvent) {
        let at = u64::try_from(self.elapsed().as_nanos()).expect("a run ends within centuries");
        let event = Event { at, what };
        tracing::trace!(target: "sim", "{event}");
        self.inner.state.lock().trace.record(event);
    }

    pub fn note(&self, note: impl Into<String>) {
        self.record(TraceEvent::Note(note.into().into()));
    }

    /// Records a fault, or a change in the state of a process.
    pub fn milestone(&self, what: impl Into<String>) {
        self.record(TraceEvent::Milestone(what.into().into()));
    }

    pub(crate) fn note_fault(&self, fault: Fault) {
        self.inner.state.lock().faults.insert(fault);
    }

    /// True if such a fault has been injected. Some errors are expected after it, and are violations without it.
    pub(crate) fn had(&self, fault: Fault) -> bool {
        self.inner.state.lock().faults.contains(&fault)
    }

    pub fn violation(&self, invariant: &'static str, what: impl Into<String>) {
        let violation = Violation { invariant, what: what.into() };
        self.milestone(format!("VIOLATION {violation}"));
        self.inner.state.lock().violations.push(violation);
    }

    pub fn violations(&self) -> Vec<Violation> {
        self.inner.state.lock().violations.clone()
    }

    pub fn trace_hash(&self) -> TraceHash {
        self.inner.state.lock().trace.hash()
    }

    pub fn event_count(&self) -> u64 {
        self.inner.state.lock().trace.count()
    }

    pub fn milestones(&self) -> Vec<Event> {
        self.inner.state.lock().trace.milestones().to_vec()
    }

    /// The most recent events, for the report of a failure.
    pub fn last_events(&self) -> Vec<Event> {
        self.inner.state.lock().trace.last().cloned().collect()
    }
}

#[expect(clippy::disallowed_methods, reason = "this is where simulated time passes")]
pub(crate) async fn sleep(duration: Duration) {
    tokio::time::sleep(duration).await;
}

/// Spawns a task that belongs to no node, such as the delivery of a message or a scheduled fault.
#[expect(clippy::disallowed_methods, reason = "this is where the simulator's own tasks start")]
pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) -> tokio::task::AbortHandle {
    tokio::spawn(task).abort_handle()
}
