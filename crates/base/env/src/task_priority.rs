//! The priority of a task, which decides the threads on which it runs.
//!
//! A second runtime has threads that the kernel runs only on idle cores, and preempts at once for any other thread. A task
//! moves between the two runtimes between its polls, so a session keeps its socket and its state.
//!
//! ```text
//!   normal workers ── TaskPriority::Low.adopt() ──► low-priority workers
//!                  ◄── while urgent(work) is pending ──
//! ```
//!
//! Only the tasks of [`Os`](crate::Os) have a priority. Elsewhere, as in a simulation, none of this has an effect.

use std::cell::Cell;
use std::future::poll_fn;
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll};

use crate::BoxFuture;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TaskPriority {
    #[default]
    Normal,
    /// The task gets only the processor time that other tasks do not use.
    Low,
}

thread_local! {
    pub(crate) static OF_THREAD: Cell<TaskPriority> = const { Cell::new(TaskPriority::Normal) };
    /// `None` outside the poll of a task that can move.
    pub(crate) static OF_TASK: Cell<Option<TaskPriority>> = const { Cell::new(None) };
    /// The running poll has left [`urgent`] work pending.
    pub(crate) static IS_URGENT: Cell<bool> = const { Cell::new(false) };
}

impl TaskPriority {
    /// The priority of the running task.
    #[inline]
    pub fn current() -> TaskPriority {
        OF_TASK.get().unwrap_or_default()
    }

    /// Gives the running task this priority from now on.
    pub async fn adopt(self) {
        if OF_TASK.get().is_some_and(|current| current != self) {
            OF_TASK.set(Some(self));
            let mut has_yielded = false;
            poll_fn(|cx| if std::mem::replace(&mut has_yielded, true) { Poll::Ready(()) } else { end_poll(cx) }).await;
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            TaskPriority::Normal => "normal",
            TaskPriority::Low => "low",
        }
    }
}

/// Runs `work` at the normal priority. It prevents a priority inversion where other tasks may wait for the work.
#[inline]
pub fn urgent<'a, T: Send + 'a>(mut work: BoxFuture<'a, T>) -> BoxFuture<'a, T> {
    if TaskPriority::current() == TaskPriority::Normal {
        return work;
    }
    let mut output: Option<T> = None;
    Box::pin(poll_fn(move |cx| {
        if let Some(output) = output.take() {
            return Poll::Ready(output);
        }
        let work = work.as_mut();
        if TaskPriority::current() == TaskPriority::Normal {
            return work.poll(cx);
        }
        if OF_THREAD.get() == TaskPriority::Low {
            IS_URGENT.set(true);
            return end_poll(cx);
        }
        OF_TASK.set(Some(TaskPriority::Normal));
        let progress = work.poll(cx);
        OF_TASK.set(Some(TaskPriority::Low));
        let Poll::Ready(done) = progress else {
            IS_URGENT.set(true);
            return Poll::Pending;
        };
        // The code after the urgent work must not run on this thread.
        output = Some(done);
        end_poll(cx)
    }))
}

/// Blocking work that takes a lock which urgent threads need too. It prevents a priority inversion: a thread of low priority
/// waits while a thread of this job does the work.
pub struct UrgentJob<T> {
    work: Arc<dyn Fn() -> T + Send + Sync>,
    requests: mpsc::Sender<mpsc::Sender<T>>,
}

impl<T: Send + 'static> UrgentJob<T> {
    /// Starts the job's thread, which inherits the priority of this one and ends when the job is dropped.
    pub fn new(name: &str, work: impl Fn() -> T + Send + Sync + 'static) -> UrgentJob<T> {
        let (requests, queue) = mpsc::channel::<mpsc::Sender<T>>();
        let work = Arc::new(work);
        let job = UrgentJob { work: work.clone(), requests };
        let serve = move || {
            for reply in queue {
                let _caller_waits = reply.send(work());
            }
            interrupt::end_thread();
        };
        std::thread::Builder::new().name(name.to_owned()).spawn(serve).expect("the system starts a thread for us");
        job
    }

    pub fn run(&self) -> T {
        if OF_THREAD.get() == TaskPriority::Normal {
            return (self.work)();
        }
        let (reply, result) = mpsc::channel();
        self.requests.send(reply).ok().and_then(|()| result.recv().ok()).expect("the job's thread has not panicked")
    }
}

/// Lets the task move. Without the wake-up, a combinator such as `FuturesUnordered` would not poll this future again.
fn end_poll<T>(cx: &Context<'_>) -> Poll<T> {
    cx.waker().wake_by_ref();
    Poll::Pending
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::Env;

    fn is_idle_class() -> bool {
        // SAFETY: the call takes only a number.
        unsafe { libc::sched_getscheduler(0) == libc::SCHED_IDLE }
    }

    async fn in_task(env: &Env, priority: TaskPriority) -> bool {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        env.spawn_at(priority, "child", async move { sender.send(is_idle_class()).unwrap() });
        receiver.await.unwrap()
    }

    #[tokio::test]
    async fn a_task_and_its_work_run_on_threads_of_its_priority() {
        let (env, (sender, receiver)) = (Env::os(), tokio::sync::oneshot::channel());
        env.clone().spawn("parent", async move {
            assert!(!is_idle_class());
            let job = UrgentJob::new("job", is_idle_class);
            TaskPriority::Low.adopt().await;
            assert!(!job.run());
            assert!(is_idle_class());
            assert!(env.blocking(is_idle_class).await);
            assert!(in_task(&env, TaskPriority::current()).await);
            assert!(!in_task(&env, TaskPriority::Normal).await);
            let shared = async {
                env.sleep(Duration::from_millis(1)).await;
                is_idle_class() || env.blocking(is_idle_class).await
            };
            assert!(!urgent(Box::pin(shared)).await);
            assert!(is_idle_class());
            TaskPriority::Normal.adopt().await;
            sender.send(is_idle_class()).unwrap();
        });
        assert_eq!(receiver.await, Ok(false));
    }
}
