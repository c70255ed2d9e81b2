//! A host on one thread with paused time: sleeps jump the clock, a crash ends all tasks of a node.
#![expect(clippy::disallowed_methods, reason = "this is the world outside of the tests")]

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use env::sync::Mutex;
use env::{BoxFuture, Env, Host, Knobs, Mono};
use rand::rngs::SmallRng;
use rand::{RngCore, SeedableRng};
use tokio::task::AbortHandle;

thread_local! {
    /// True while the work of [`Host::blocking`] runs.
    pub static MAY_BLOCK: Cell<bool> = const { Cell::new(false) };
}

/// An environment in the current runtime, with random numbers from a fixed seed.
pub fn env() -> Env {
    env_with(Knobs::default())
}

pub fn env_with(knobs: Knobs) -> Env {
    Env::new(Arc::new(TestHost::with_instant_disk(1)), knobs)
}

pub struct TestHost {
    start: tokio::time::Instant,
    /// The wall clock at `start`.
    pub start_ms: u64,
    /// The sum of the wall clock's steps since then.
    pub step_ms: AtomicI64,
    random: Mutex<SmallRng>,
    tasks: Mutex<Vec<AbortHandle>>,
    crashed: AtomicBool,
    /// True if the workers count as always busy.
    is_saturated: bool,
    blocking_time: Mutex<Duration>,
    /// The `buggify!` points that always take their rare branch.
    choices: Mutex<Vec<&'static str>>,
}

impl TestHost {
    pub fn new(seed: u64) -> TestHost {
        TestHost {
            start: tokio::time::Instant::now(),
            start_ms: 1_700_000_000_000,
            step_ms: AtomicI64::new(0),
            random: Mutex::new(SmallRng::seed_from_u64(seed)),
            tasks: Mutex::default(),
            crashed: AtomicBool::new(false),
            is_saturated: false,
            blocking_time: Mutex::new(Duration::from_millis(2)),
            choices: Mutex::default(),
        }
    }

    /// A host on which blocking work takes no time.
    pub fn with_instant_disk(seed: u64) -> TestHost {
        TestHost { blocking_time: Mutex::default(), ..TestHost::new(seed) }
    }

    pub fn saturated(seed: u64) -> TestHost {
        TestHost { is_saturated: true, ..TestHost::new(seed) }
    }

    pub fn set_blocking_time(&self, time: Duration) {
        *self.blocking_time.lock() = time;
    }

    pub fn always(&self, choices: &[&'static str]) {
        *self.choices.lock() = choices.to_vec();
    }

    pub fn crash(&self) {
        self.crashed.store(true, Ordering::SeqCst);
        for task in self.tasks.lock().drain(..) {
            task.abort();
        }
    }
}

impl Host for TestHost {
    fn mono(&self) -> Mono {
        Mono(u64::try_from(self.start.elapsed().as_nanos()).unwrap())
    }

    fn wall_ms(&self) -> u64 {
        (self.start_ms + self.mono().0 / 1_000_000).saturating_add_signed(self.step_ms.load(Ordering::SeqCst))
    }

    fn busy_time(&self) -> Duration {
        self.processor_time().unwrap_or_default()
    }

    fn processor_time(&self) -> Option<Duration> {
        self.is_saturated.then(|| self.start.elapsed())
    }

    fn random_u64(&self) -> u64 {
        self.random.lock().next_u64()
    }

    fn buggify(&self, name: &'static str, _: f64) -> bool {
        self.choices.lock().contains(&name)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }

    fn spawn(&self, _: &'static str, task: BoxFuture<'static, ()>) {
        if !self.crashed.load(Ordering::SeqCst) {
            let task = tokio::spawn(task).abort_handle();
            let mut tasks = self.tasks.lock();
            if tasks.len() == tasks.capacity() {
                tasks.retain(|task| !task.is_finished());
            }
            tasks.push(task);
        }
    }

    fn spawn_thread(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        self.spawn(name, task);
    }

    fn blocking(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        let time = *self.blocking_time.lock();
        Box::pin(async move {
            if !time.is_zero() {
                tokio::time::sleep(time).await;
            }
            MAY_BLOCK.set(true);
            work();
            MAY_BLOCK.set(false);
        })
    }
}
