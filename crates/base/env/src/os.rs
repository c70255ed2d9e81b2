//! The production host: `CLOCK_BOOTTIME`, the system's randomness, tokio's tasks and threads. The one
//! place below `node` where they are named.
#![expect(
    clippy::disallowed_methods,
    reason = "this is where the operating system's clock, threads and randomness enter"
)]

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tokio::task::JoinHandle;

use crate::task_priority::{OF_THREAD, TaskPriority};
use crate::workers::{low_priority_runtime, supervised};
use crate::{BoxFuture, Host, Mono, processor_time};

/// Competing with one busy thread, background work gets a seventh of the core at this niceness.
#[cfg(target_os = "linux")]
const BACKGROUND_NICENESS: i32 = 8;

/// The host of a real process. It must be used within a tokio runtime.
#[derive(Debug)]
pub struct Os {
    runtime: tokio::runtime::Handle,
}

impl Os {
    pub fn new() -> Os {
        Os { runtime: tokio::runtime::Handle::current() }
    }
}

impl Default for Os {
    fn default() -> Os {
        Os::new()
    }
}

impl Host for Os {
    fn mono(&self) -> Mono {
        let time = clock_gettime(ClockId::Boottime);
        Mono(time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64)
    }

    fn wall_ms(&self) -> u64 {
        self.wall_micros() / 1000
    }

    fn wall_micros(&self) -> u64 {
        let time = clock_gettime(ClockId::Realtime);
        u64::try_from(time.tv_sec).map_or(0, |seconds| seconds * 1_000_000 + time.tv_nsec as u64 / 1000)
    }

    fn random_u64(&self) -> u64 {
        rand::random()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }

    fn spawn(&self, _name: &'static str, task: BoxFuture<'static, ()>) {
        self.runtime.spawn(supervised(task));
    }

    fn spawn_thread(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        let run = move || {
            processor_time::count_thread();
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_time()
                .thread_name(format!("{name} disk"))
                .on_thread_stop(interrupt::end_thread)
                .build()
                .expect("a thread of ours can have a runtime of its own");
            runtime.block_on(task);
        };
        std::thread::Builder::new().name(name.to_owned()).spawn(run).expect("the system starts a thread for us");
    }

    fn spawn_plain_thread(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        let runtime = self.runtime.clone();
        let run = move || {
            processor_time::count_thread();
            // For the timers and tasks that the network starts on behalf of this thread.
            let _context = runtime.enter();
            futures::executor::block_on(task);
            interrupt::end_thread();
        };
        std::thread::Builder::new().name(name.to_owned()).spawn(run).expect("the system starts a thread for us");
    }

    fn injects_faults(&self) -> bool {
        false
    }

    fn has_threads(&self) -> bool {
        true
    }

    /// The runtime of a dedicated thread has its own pool.
    fn reserved(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        Box::pin(completion_of(tokio::task::spawn_blocking(work)))
    }

    fn busy_time(&self) -> Duration {
        let metrics = self.runtime.metrics();
        let workers = metrics.num_workers();
        (0..workers).map(|worker| metrics.worker_total_busy_duration(worker)).sum::<Duration>() / workers as u32
    }

    fn workers(&self) -> usize {
        self.runtime.metrics().num_workers()
    }

    fn processor_time(&self) -> Option<Duration> {
        processor_time::total()
    }

    fn blocking(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        // A new thread inherits the priority of this one, so it must be created in the pool of the runtime with that
        // priority.
        let runtime = match OF_THREAD.get() {
            TaskPriority::Normal => &self.runtime,
            TaskPriority::Low => low_priority_runtime(),
        };
        Box::pin(completion_of(runtime.spawn_blocking(move || interrupt::Account::default().charge(work))))
    }

    /// A thread cannot raise its priority again, so the work gets one of its own.
    #[cfg(target_os = "linux")]
    fn background(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        self.blocking(Box::new(move || {
            let thread = std::thread::Builder::new().name("background".to_owned()).spawn(move || {
                // On Linux it concerns only the calling thread.
                let _may_be_refused = rustix::process::nice(BACKGROUND_NICENESS);
                work();
                interrupt::end_thread();
            });
            thread
                .expect("the system starts a thread for us")
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        }))
    }
}

/// Waits for a blocking job and passes on its panic. A runtime that shuts down discards the jobs that have not begun. Their
/// results never come, so the caller waits until it is dropped too.
async fn completion_of(job: JoinHandle<()>) {
    match job.await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(()) => {}
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        Err(Err(_discarded)) => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use crate::{Env, Priority};

    #[test]
    fn work_that_a_stopping_runtime_discards_does_not_panic_its_caller() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let handle = runtime.handle().clone();
        drop(runtime);
        let _context = handle.enter();
        let env = Env::os();
        for priority in [Priority::Normal, Priority::Background, Priority::Reserved] {
            assert_eq!(env.blocking_at(priority, || 1).now_or_never(), None);
        }
    }
}
