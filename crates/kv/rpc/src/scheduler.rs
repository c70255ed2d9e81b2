//! The tasks and timers that the in-process network uses. Its owner supplies them, so that it names no runtime.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::BoxFuture;

type Spawn = dyn Fn(&'static str, BoxFuture<'static, ()>) + Send + Sync;
type Sleep = dyn Fn(Duration) -> BoxFuture<'static, ()> + Send + Sync;

/// A way to spawn tasks and to sleep.
#[derive(Clone)]
pub struct Scheduler {
    spawn: Arc<Spawn>,
    sleep: Arc<Sleep>,
}

impl Scheduler {
    pub fn new(
        spawn: impl Fn(&'static str, BoxFuture<'static, ()>) + Send + Sync + 'static,
        sleep: impl Fn(Duration) -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) -> Scheduler {
        Scheduler { spawn: Arc::new(spawn), sleep: Arc::new(sleep) }
    }

    pub(crate) fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        (self.spawn)(name, Box::pin(task));
    }

    pub(crate) fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        (self.sleep)(duration)
    }
}

impl fmt::Debug for Scheduler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Scheduler")
    }
}

/// A scheduler whose timers run `hurry` times as fast as real time.
#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "a test is its own host")]
pub(crate) fn tokio_scheduler(hurry: u32) -> Scheduler {
    Scheduler::new(
        |_, task| {
            tokio::spawn(task);
        },
        move |duration| Box::pin(tokio::time::sleep(duration / hurry)),
    )
}
