//! Runs the pieces of a bulk statement on several threads, and returns their results in order.

use std::collections::VecDeque;

use crate::{BoxFuture, Budget, Env, Reservation};

/// Pieces fill the pipeline when they take this much memory together, or this fraction of their budget.
const BYTES_MAX: usize = 8 << 20;
const BUDGET_DIVISOR: usize = 8;

/// A bounded queue of running jobs. Results, and so errors, arrive as if the jobs ran one after the other.
///
/// Dropping it abandons the jobs, which cannot be interrupted. So a job must be short, and must own what it uses.
pub struct Pipeline<T> {
    env: Env,
    jobs: VecDeque<Job<T>>,
    jobs_max: usize,
    bytes_max: usize,
    memory: Option<Reservation>,
}

struct Job<T> {
    result: BoxFuture<'static, T>,
    /// The memory that is charged for it. `None` if the budget has refused that.
    bytes: Option<usize>,
}

impl<T: Send + 'static> Pipeline<T> {
    /// It runs up to [`Knobs::scan_tasks`](crate::Knobs::scan_tasks) jobs, whose memory is charged to `budget`.
    pub fn new(env: &Env, budget: Option<&Budget>) -> Pipeline<T> {
        Pipeline {
            env: env.clone(),
            jobs: VecDeque::new(),
            jobs_max: env.knobs().scan_tasks,
            bytes_max: budget.map_or(BYTES_MAX, |budget| BYTES_MAX.min(budget.limit_bytes() / BUDGET_DIVISOR)),
            memory: budget.map(Budget::reservation),
        }
    }

    /// Limits it to one job, for work whose effects must be in order. That job still runs beside the caller.
    pub fn one_at_a_time(self) -> Pipeline<T> {
        Pipeline { jobs_max: 1, ..self }
    }

    pub fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    /// True if the caller must take a result before it starts another job. An empty pipeline accepts a job of any size.
    pub fn is_full(&self) -> bool {
        let bytes: Option<usize> = self.jobs.iter().map(|job| job.bytes).sum();
        !self.is_empty() && (self.jobs.len() >= self.jobs_max || bytes.is_none_or(|bytes| bytes >= self.bytes_max))
    }

    /// Starts a job whose input and result take about `bytes`.
    pub fn start(&mut self, bytes: usize, work: impl FnOnce() -> T + Send + 'static) {
        assert!(!self.is_full(), "a result is taken before the next job starts");
        let is_charged = self.memory.as_mut().is_none_or(|memory| memory.grow(bytes).is_ok());
        self.jobs.push_back(Job { result: self.env.blocking(work), bytes: is_charged.then_some(bytes) });
    }

    /// The result of the oldest job; `None` if there is none. It is cancel-safe.
    pub async fn next(&mut self) -> Option<T> {
        let result = self.jobs.front_mut()?.result.as_mut().await;
        if let (Some(bytes), Some(memory)) = (self.jobs.pop_front()?.bytes, &mut self.memory) {
            memory.shrink(bytes);
        }
        Some(result)
    }

    /// Abandons all jobs.
    pub fn clear(&mut self) {
        self.jobs.clear();
        if let Some(memory) = &mut self.memory {
            memory.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn jobs_run_together_and_their_results_keep_their_order() {
        let mut pipeline = Pipeline::new(&Env::os(), None);
        let (send, receive) = std::sync::mpsc::channel();
        pipeline.start(0, move || receive.recv().map(|()| "first").unwrap());
        pipeline.start(0, move || send.send(()).map(|()| "second").unwrap());
        assert_eq!([pipeline.next().await, pipeline.next().await], [Some("first"), Some("second")]);
        assert_eq!(pipeline.next().await, None);
    }

    #[tokio::test]
    async fn the_budget_limits_the_jobs_and_gets_its_memory_back() {
        let budget = Budget::new(8 << 20);
        for (bytes, expected) in [(1, 4), (600 << 10, 2), (100 << 20, 1)] {
            let (mut pipeline, mut jobs) = (Pipeline::new(&Env::os(), Some(&budget)), 0);
            while !pipeline.is_full() {
                pipeline.start(bytes, || ());
                jobs += 1;
            }
            assert_eq!(jobs, expected);
            while pipeline.next().await.is_some() {}
            assert_eq!(pipeline.memory.as_ref().map(Reservation::bytes), Some(0));
        }
    }
}
