//! # Clocks, tasks and randomness, passed as an argument
//!
//! No crate below `node` reads a clock, spawns a task, opens a socket or generates randomness directly: they use an
//! [`Env`]. Production uses [`Os`], which is tokio and the operating system. The simulator uses a seeded host on a
//! single-threaded runtime with paused time, which makes a whole cluster deterministic.
//!
//! This crate also has the utilities that every crate needs: [`Knobs`] (tuning constants), [`probe!`] (coverage marks),
//! [`buggify!`] and [`moment!`] (fault injection points), [`sabotage`] (mutation testing of the protocol), [`Budget`]
//! (memory accounting), [`Places`] (slots for unauthenticated connections) and [`Metrics`] (the registry behind
//! `/metrics`). [`FastPaths`] is the switch that every shortcut consults.

mod backoff;
mod budget;
mod buggify;
mod caches;
pub mod cork;
mod fast_paths;
mod knobs;
mod lease;
mod metrics;
mod os;
mod pinned;
mod pipeline;
mod places;
mod probe;
mod processor_time;
mod sabotage;
mod saturation;
mod starvation;
mod static_knobs;
pub mod sync;
mod task_priority;
mod thread_clock;
mod workers;

pub use backoff::Backoff;
pub use budget::{Budget, BudgetExceeded, BudgetScope, Reservation};
pub use buggify::{BUGGIFIED, BuggifyPlace, MOMENTS, MomentPlace, buggified, moments_struck};
pub use caches::{CacheSwitches, Caching};
pub use fast_paths::{FastPath, FastPathChoice, FastPathMode, FastPaths};
pub use knobs::{Knobs, Reloadable};
pub use lease::{LeaseEnd, LeaseTime};
pub use metrics::{Counter, Gauge, Histogram, Metrics};
pub use os::Os;
pub use pinned::{PinnedCharge, PinnedMemory, PinnedMemoryExceeded};
pub use pipeline::Pipeline;
pub use places::{Place, Places};
pub use probe::{PROBES, ProbePlace, probe_hits, sabotage_reached};
pub use sabotage::sabotage;
#[cfg(feature = "sabotage")]
pub use sabotage::set_sabotage;
pub use static_knobs::{AnyKnob, KnobAssignment, KnobValue, StaticKnob};
pub use task_priority::{TaskPriority, UrgentJob, urgent};
pub use thread_clock::ThreadClock;
pub use workers::{STACK_BYTES, node_runtime};

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Nanoseconds on the monotonic clock that counts suspend (`CLOCK_BOOTTIME`). Comparable only with
/// other values of the same node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Mono(pub u64);

impl Mono {
    /// The time from `earlier` to `self`, zero if `earlier` is later.
    pub fn since(self, earlier: Mono) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl std::ops::Add<Duration> for Mono {
    type Output = Mono;
    fn add(self, d: Duration) -> Mono {
        Mono(self.0.saturating_add(u64::try_from(d.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// The clocks, tasks and randomness of a process. [`Os`] and the simulator implement it.
pub trait Host: Send + Sync + 'static {
    fn mono(&self) -> Mono;
    /// Unix time in milliseconds. No safety rule may depend on it, but it can end a lease early ([`LeaseTime`]).
    fn wall_ms(&self) -> u64;
    /// Like `wall_ms` in microseconds, if the clock has that resolution.
    fn wall_micros(&self) -> u64 {
        self.wall_ms() * 1000
    }
    fn random_u64(&self) -> u64;
    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()>;
    /// Runs `task` to its end, or until the host stops (a simulated node crashes).
    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>);
    /// Runs `task` on a dedicated thread, for loops that make blocking disk calls. The simulator runs it like any other
    /// task.
    fn spawn_thread(&self, name: &'static str, task: BoxFuture<'static, ()>);
    /// Like [`Host::spawn_thread`] for a task that needs neither a timer of its own nor [`Priority::Reserved`]. Its thread has
    /// no runtime, which makes it cheaper to park and to wake.
    fn spawn_plain_thread(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        self.spawn_thread(name, task);
    }
    /// True if dedicated threads are real ones, whose blocking stops no other task.
    fn has_threads(&self) -> bool {
        false
    }
    /// Runs blocking `work` (an fsync, a flush) off the async threads. The simulator runs it in place,
    /// after a simulated delay.
    fn blocking(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()>;
    /// Like [`Host::blocking`], at [`Priority::Background`].
    fn background(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        self.blocking(work)
    }
    /// Like [`Host::blocking`], at [`Priority::Reserved`].
    fn reserved(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        self.blocking(work)
    }
    /// The time that an average worker thread of the runtime has spent running tasks, as opposed to parked. Zero if unknown.
    fn busy_time(&self) -> Duration {
        Duration::ZERO
    }
    /// The count of those threads.
    fn workers(&self) -> usize {
        1
    }
    /// The processor time that serving requests has taken since the process began, if it is measured.
    fn processor_time(&self) -> Option<Duration> {
        None
    }
    /// False if [`Host::buggify`] and [`Host::moment`] need not be called.
    fn injects_faults(&self) -> bool {
        true
    }
    /// True if a [`buggify!`] point takes its rare branch, which only happens in simulations.
    fn buggify(&self, _name: &'static str, _probability: f64) -> bool {
        false
    }
    /// Reports that a [`moment!`] is reached. Returns true if a simulation has injected a fault.
    fn moment(&self, _name: &'static str) -> bool {
        false
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    Normal,
    /// For maintenance that no request waits for. It leaves most of a busy core to other threads.
    Background,
    /// For a task of [`Env::spawn_thread`], which must await the work itself. It runs on threads that no other task can occupy.
    Reserved,
}

/// The interval at which [`Env::timeout_unless`] polls its condition.
pub const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The consecutive polls at which that condition must hold.
const POLLS: u32 = 2;

/// A handle to the [`Host`]. Cheap to clone.
#[derive(Clone)]
pub struct Env(Arc<EnvParts>);

/// It has cache lines of its own, because all threads read it while clones change the reference count.
#[repr(align(128))]
struct EnvParts {
    host: Arc<dyn Host>,
    injects_faults: bool,
    knobs: Knobs,
    metrics: Metrics,
    saturation: saturation::Saturation,
}

impl fmt::Debug for Env {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Env")
    }
}

impl Env {
    pub fn new(host: Arc<dyn Host>, knobs: Knobs) -> Env {
        let (metrics, saturation) = Default::default();
        Env(Arc::new(EnvParts { injects_faults: host.injects_faults(), host, knobs, metrics, saturation }))
    }

    /// Production: the operating system's clocks and randomness, tokio's tasks. Call inside a runtime.
    pub fn os() -> Env {
        Env::new(Arc::new(Os::new()), Knobs::default())
    }

    #[inline]
    pub fn knobs(&self) -> &Knobs {
        &self.0.knobs
    }

    pub fn metrics(&self) -> &Metrics {
        &self.0.metrics
    }

    #[inline]
    pub fn now(&self) -> Mono {
        self.0.host.mono()
    }

    #[inline]
    pub fn wall_ms(&self) -> u64 {
        self.0.host.wall_ms()
    }

    #[inline]
    pub fn wall_micros(&self) -> u64 {
        self.0.host.wall_micros()
    }

    /// See [`Host::busy_time`].
    pub fn busy_time(&self) -> Duration {
        self.0.host.busy_time()
    }

    /// See [`Host::processor_time`].
    pub fn processor_time(&self) -> Option<Duration> {
        self.0.host.processor_time()
    }

    pub fn random_u64(&self) -> u64 {
        self.0.host.random_u64()
    }

    /// A number in `0..bound`; zero if `bound` is zero.
    pub fn random_below(&self, bound: u64) -> u64 {
        if bound == 0 { 0 } else { self.0.host.random_u64() % bound }
    }

    pub fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.0.host.sleep(duration)
    }

    /// `future`'s output, or `None` when `duration` passes first.
    pub async fn timeout<F: Future>(&self, duration: Duration, future: F) -> Option<F::Output> {
        tokio::select! {
            biased;
            output = future => Some(output),
            () = self.sleep(duration) => None,
        }
    }

    /// Like [`Env::timeout`], but also ends when `look` returns a value twice in a row. It is polled twenty times a
    /// second, and one result is not enough because it may be ahead of other nodes.
    pub async fn timeout_unless<F: Future, T>(
        &self,
        duration: Duration,
        future: F,
        look: impl Fn() -> Option<T>,
    ) -> Result<F::Output, Option<T>> {
        let mut future = std::pin::pin!(future);
        let (mut left, mut found) = (duration, 0);
        loop {
            let pause = left.min(POLL_INTERVAL);
            tokio::select! {
                biased;
                output = &mut future => return Ok(output),
                () = self.sleep(pause) => {}
            }
            left -= pause;
            let seen = look();
            found = if seen.is_some() { found + 1 } else { 0 };
            if found == POLLS || left.is_zero() {
                return Err(seen.filter(|_| found == POLLS));
            }
        }
    }

    pub fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.0.host.spawn(name, Box::pin(task));
    }

    /// A task does not inherit a priority. One that does part of a statement's work is given [`TaskPriority::current`].
    pub fn spawn_at(
        &self,
        priority: TaskPriority,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let task: BoxFuture<'static, ()> = Box::pin(task);
        match priority {
            TaskPriority::Normal => self.0.host.spawn(name, task),
            TaskPriority::Low => self.spawn(name, async move {
                priority.adopt().await;
                task.await;
            }),
        }
    }

    pub fn spawn_thread(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.0.host.spawn_thread(name, Box::pin(task));
    }

    /// See [`Host::spawn_plain_thread`].
    pub fn spawn_plain_thread(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.0.host.spawn_plain_thread(name, Box::pin(task));
    }

    /// Does blocking `work` on the dedicated thread of the caller. In a simulation it takes the time of [`Env::blocking`], in
    /// which the other tasks run.
    pub async fn blocking_in_place<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        if self.0.host.has_threads() { work() } else { self.blocking(work).await }
    }

    /// The delay of [`hesitate!`]: usually brief, and one time in three up to eight seconds.
    pub async fn hesitate(&self) {
        let longest = if self.random_below(3) == 0 { 8_000 } else { 1 << self.random_below(9) };
        self.sleep(Duration::from_millis(1 + self.random_below(longest))).await;
    }

    /// Hands blocking `work` to another thread at once, not on the first poll. The future yields its result.
    pub fn blocking<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> BoxFuture<'static, T> {
        self.blocking_at(Priority::Normal, work)
    }

    pub fn blocking_at<T: Send + 'static>(
        &self,
        priority: Priority,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> BoxFuture<'static, T> {
        let (send, receive) = tokio::sync::oneshot::channel();
        let job = Box::new(move || {
            let _receiver_gone = send.send(work());
        });
        let done = match priority {
            Priority::Normal => self.0.host.blocking(job),
            Priority::Background => self.0.host.background(job),
            Priority::Reserved => self.0.host.reserved(job),
        };
        Box::pin(async move {
            done.await;
            receive.await.expect("the blocking work ran to its end")
        })
    }
}
