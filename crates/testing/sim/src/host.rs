//! One simulated process of one node, which can be paused and crashed.
//!
//! A crash drops all its tasks without polling them again, and any remaining handle to the host has no effect. A
//! restart is a new host with the same name.
//!
//! Each host has a monotonic clock with a drift, and a wall clock that also has an offset. Safety must not depend on
//! either, except for bounded drift where a feature says so.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use env::sync::Mutex;
use env::{BoxFuture, Env, Host, Knobs, Mono};
use tokio::task::AbortHandle;

use crate::processor::Processor;
use crate::world::{sleep, spawn};
use crate::{Random, TraceEvent, World};

/// The errors of a host's clocks.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ClockFaults {
    /// The rate of the monotonic clock relative to simulated time.
    pub rate: f64,
    /// The offset of the wall clock. It is negative if the clock is behind.
    pub wall_offset_ms: i64,
}

impl Default for ClockFaults {
    fn default() -> ClockFaults {
        ClockFaults { rate: 1.0, wall_offset_ms: 0 }
    }
}

/// How long blocking work (an fsync) takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskDelay {
    pub min: Duration,
    pub max: Duration,
}

impl Default for DiskDelay {
    fn default() -> DiskDelay {
        DiskDelay { min: Duration::ZERO, max: Duration::from_millis(3) }
    }
}

pub struct SimHost {
    name: Box<str>,
    world: World,
    /// True if the workers appear to be always busy, which makes load control queue transactions.
    is_saturated: bool,
    state: Mutex<State>,
}

struct State {
    random: Random,
    clocks: ClockFaults,
    disk: DiskDelay,
    processor: Processor,
    life: Life,
    tasks: Vec<AbortHandle>,
    /// Tasks that were woken while the process was paused.
    parked: Vec<Waker>,
    ambush: Option<Ambush>,
}

/// A fault that waits for this process to reach a moment ([`env::moment!`]).
pub struct Ambush {
    pub moment: &'static str,
    /// How many times the host may still reach the moment before the fault is injected.
    pub spared: u64,
    /// Runs at that moment, on the same thread.
    pub strike: Box<dyn FnOnce(&SimHost) + Send>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Life {
    Running,
    Paused,
    Crashed,
}

impl SimHost {
    pub fn start(world: &World, name: &str, clocks: ClockFaults) -> Arc<SimHost> {
        world.record(TraceEvent::Started { host: name.into() });
        let mut state = State {
            random: world.split_random(),
            clocks,
            disk: DiskDelay::default(),
            processor: Processor::default(),
            life: Life::Running,
            tasks: Vec::new(),
            parked: Vec::new(),
            ambush: None,
        };
        let is_saturated = state.random.chance(0.3);
        Arc::new(SimHost { name: name.into(), world: world.clone(), is_saturated, state: Mutex::new(state) })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn is_running(&self) -> bool {
        self.state.lock().life != Life::Crashed
    }

    pub fn env(self: &Arc<SimHost>, knobs: Knobs) -> Env {
        Env::new(Arc::new(Handle(self.clone())), knobs)
    }

    pub fn set_disk_delay(&self, disk: DiskDelay) {
        self.state.lock().disk = disk;
    }

    /// Sets the time that each poll of a task takes.
    pub fn set_step_time(&self, step: Duration) {
        self.state.lock().processor.set_step(step);
    }

    /// Makes a share of the polls take up to the given time.
    pub fn set_long_steps(&self, long_steps: Option<(f64, Duration)>) {
        self.state.lock().processor.set_long_steps(long_steps);
    }

    pub fn step_wall_clock(&self, by_ms: i64) {
        self.state.lock().clocks.wall_offset_ms += by_ms;
    }

    /// The host's monotonic clock.
    pub fn mono(&self) -> Mono {
        let rate = self.state.lock().clocks.rate;
        Mono((self.elapsed().as_nanos() as f64 * rate) as u64 + 1_000_000_000)
    }

    /// Sets or clears the waiting fault.
    pub fn set_ambush(&self, ambush: Option<Ambush>) {
        self.state.lock().ambush = ambush;
    }

    fn reach(&self, moment: &'static str) -> bool {
        let mut state = self.state.lock();
        let Some(ambush) = state.ambush.as_mut().filter(|ambush| ambush.moment == moment) else { return false };
        if ambush.spared > 0 {
            ambush.spared -= 1;
            return false;
        }
        let Some(ambush) = state.ambush.take() else { return false };
        drop(state);
        self.world.milestone(format!("{} is struck at the moment: {moment}", self.name));
        (ambush.strike)(self);
        true
    }

    /// `kill -9`. The runtime drops the tasks in the order in which they were started.
    pub fn crash(&self) {
        let tasks = {
            let mut state = self.state.lock();
            if state.life == Life::Crashed {
                return;
            }
            state.life = Life::Crashed;
            state.parked.clear();
            state.ambush = None;
            std::mem::take(&mut state.tasks)
        };
        self.world.record(TraceEvent::Crashed { host: self.name.clone() });
        for task in tasks {
            task.abort();
        }
    }

    /// `kill -STOP`: no task runs, and time continues.
    pub fn pause(&self) {
        let mut state = self.state.lock();
        if state.life == Life::Running {
            state.life = Life::Paused;
            drop(state);
            self.world.record(TraceEvent::Paused { host: self.name.clone() });
        }
    }

    /// `kill -CONT`.
    pub fn resume(&self) {
        let mut state = self.state.lock();
        if state.life == Life::Paused {
            state.life = Life::Running;
            let parked = std::mem::take(&mut state.parked);
            drop(state);
            self.world.record(TraceEvent::Resumed { host: self.name.clone() });
            parked.into_iter().for_each(Waker::wake);
        }
    }

    /// Runs `task` in this process, or drops it if the process has ended.
    pub fn spawn(self: &Arc<SimHost>, name: &'static str, task: BoxFuture<'static, ()>) {
        self.spawn_on(Thread::Worker, name, task);
    }

    fn spawn_on(self: &Arc<SimHost>, thread: Thread, name: &'static str, task: BoxFuture<'static, ()>) {
        let mut state = self.state.lock();
        if state.life == Life::Crashed {
            drop(state); // dropping the task may call back
            return;
        }
        if state.tasks.len() == state.tasks.capacity() {
            state.tasks.retain(|task| !task.is_finished());
        }
        let task = spawn(Task { host: self.clone(), name, thread, computing: None, work: Some(task) });
        state.tasks.push(task);
    }

    /// Runs synchronous work in this process: at once if it is running, after it resumes if it is paused, and never if
    /// it has crashed.
    pub fn handle(self: &Arc<SimHost>, name: &'static str, work: impl FnOnce() + Send + 'static) {
        let life = self.state.lock().life;
        match life {
            Life::Running => {
                if let Err(panic) = catch_unwind(AssertUnwindSafe(work)) {
                    self.panicked(name, &*panic);
                    self.crash();
                }
            }
            Life::Paused => self.spawn(name, Box::pin(async move { work() })),
            Life::Crashed => {}
        }
    }

    fn elapsed(&self) -> Duration {
        self.world.elapsed()
    }

    fn panicked(&self, task: &str, panic: &(dyn Any + Send)) {
        let message =
            panic.downcast_ref::<&str>().copied().or_else(|| panic.downcast_ref::<String>().map(String::as_str));
        self.world
            .violation("no_panic", format!("{} in {task}: {}", self.name, message.unwrap_or("a panic without words")));
    }
}

/// A task of a host. It is polled only while the host runs, and a panic becomes a violation.
struct Task {
    host: Arc<SimHost>,
    name: &'static str,
    thread: Thread,
    /// The time that the next step takes.
    computing: Option<BoxFuture<'static, ()>>,
    work: Option<BoxFuture<'static, ()>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Thread {
    Worker,
    Dedicated,
}

impl Task {
    /// Waits for the time of one step.
    fn compute(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.thread == Thread::Worker && self.computing.is_none() {
            let State { processor, random, .. } = &mut *self.host.state.lock();
            if let Some(delay) = processor.admit(|| self.host.elapsed(), random) {
                self.computing = Some(Box::pin(sleep(delay)));
            }
        }
        if let Some(computing) = &mut self.computing {
            ready!(computing.as_mut().poll(cx));
            self.computing = None;
        }
        Poll::Ready(())
    }
}

impl Future for Task {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        {
            let mut state = self.host.state.lock();
            match state.life {
                Life::Running => {}
                Life::Paused => {
                    state.parked.push(cx.waker().clone());
                    return Poll::Pending;
                }
                Life::Crashed => {
                    drop(state);
                    self.work = None;
                    return Poll::Ready(());
                }
            }
        }
        ready!(self.compute(cx));
        let Some(work) = self.work.as_mut() else { return Poll::Ready(()) };
        match catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(cx))) {
            Ok(Poll::Pending) => Poll::Pending,
            Ok(Poll::Ready(())) => Poll::Ready(()),
            Err(panic) => {
                self.host.panicked(self.name, &*panic);
                self.host.crash(); // as the process would
                Poll::Ready(())
            }
        }
    }
}

/// The host as its node sees it.
struct Handle(Arc<SimHost>);

impl Host for Handle {
    fn mono(&self) -> Mono {
        self.0.mono()
    }

    fn wall_ms(&self) -> u64 {
        let offset = self.0.state.lock().clocks.wall_offset_ms;
        self.0.world.wall_ms().saturating_add_signed(offset)
    }

    fn random_u64(&self) -> u64 {
        self.0.state.lock().random.next()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        let rate = self.0.state.lock().clocks.rate;
        // A sleep that is longer than the run never ends, and would overflow the timer.
        let duration = duration.min(Duration::from_secs(1 << 30));
        Box::pin(sleep(duration.div_f64(rate)))
    }

    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        self.0.spawn(name, task);
    }

    fn spawn_thread(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        self.0.spawn_on(Thread::Dedicated, name, task);
    }

    fn blocking(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        // The work happens at a random moment within its delay.
        let (before, after) = {
            let mut state = self.0.state.lock();
            let DiskDelay { min, max } = state.disk;
            let micros = state.random.between(min.as_micros() as u64, max.as_micros() as u64);
            let before = state.random.between(0, micros);
            (Duration::from_micros(before), Duration::from_micros(micros - before))
        };
        Box::pin(async move {
            if !before.is_zero() {
                sleep(before).await;
            }
            work();
            if !after.is_zero() {
                sleep(after).await;
            }
        })
    }

    fn busy_time(&self) -> Duration {
        if self.0.is_saturated { self.0.elapsed() } else { Duration::ZERO }
    }

    fn buggify(&self, name: &'static str, probability: f64) -> bool {
        self.0.world.is_switched_on(name) && self.0.state.lock().random.chance(probability)
    }

    fn moment(&self, name: &'static str) -> bool {
        self.0.reach(name)
    }
}
