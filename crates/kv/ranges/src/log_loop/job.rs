//! Disk work that another thread does for the log loop.

use env::{BoxFuture, Env, Mono, Priority};

/// At most one piece of work, with its start time.
pub struct Job<T>(Option<(Mono, BoxFuture<'static, T>)>);

impl<T> Default for Job<T> {
    fn default() -> Job<T> {
        Job(None)
    }
}

impl<T: Send + 'static> Job<T> {
    pub fn start(&mut self, env: &Env, work: impl FnOnce() -> T + Send + 'static) {
        assert!(!self.is_running(), "a job runs once at a time");
        self.0 = Some((env.now(), env.blocking_at(Priority::Reserved, work)));
    }

    pub fn is_running(&self) -> bool {
        self.0.is_some()
    }

    pub fn running_since(&self) -> Option<Mono> {
        self.0.as_ref().map(|(since, _)| *since)
    }

    /// Waits for the result. It is cancel-safe, and pending while nothing runs.
    pub async fn finished(&mut self) -> T {
        let Some((_, done)) = &mut self.0 else { return std::future::pending().await };
        let result = done.await;
        self.0 = None;
        result
    }
}
