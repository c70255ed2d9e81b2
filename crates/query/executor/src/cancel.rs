//! Cancels a running statement from outside: by a CancelRequest, another session, a timeout, or a draining node.
//!
//! As in PostgreSQL, a request that arrives between two statements is dropped. COMMIT cannot be cancelled (protocol.md,
//! rule 3).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::Duration;

use env::sync::Mutex;
use env::{Env, Mono};
use tokio::sync::{Notify, oneshot};

use sqlstate::SqlError;

/// How long an interrupted statement may take to finish or undo work that a rollback does not undo.
pub const GRACE_PERIOD: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
enum Request {
    None,
    Cancel,
    Terminate,
    TransactionTimeout,
}

/// Stops the timer of `transaction_timeout` when dropped.
pub struct TransactionTimer {
    _running: oneshot::Sender<()>,
}

/// A session's cancellation token.
pub struct CancelToken {
    request: AtomicU8,
    changed: Notify,
    /// When `statement_timeout` ends the running statement, and the clock to read.
    deadline: Mutex<Option<(Mono, Env)>>,
    /// Spares [`CancelToken::check`] the lock while there is no deadline.
    has_deadline: AtomicBool,
    /// The statement has ended with a deadline, which now limits only [`CancelToken::with_grace`].
    limits_cleanup: AtomicBool,
    /// An exception handler has caught the expiry of the last deadline.
    is_timeout_caught: AtomicBool,
}

impl CancelToken {
    pub fn new() -> Arc<CancelToken> {
        Arc::new(CancelToken {
            request: AtomicU8::new(Request::None as u8),
            changed: Notify::new(),
            deadline: Mutex::new(None),
            has_deadline: AtomicBool::new(false),
            limits_cleanup: AtomicBool::new(false),
            is_timeout_caught: AtomicBool::new(false),
        })
    }

    /// Makes the running statement fail with 57014 at its next await or check. It has no effect between statements.
    pub fn cancel(&self) {
        self.request(Request::Cancel);
    }

    /// The running statement ends and so does the session (57P01), also when no statement is running.
    pub fn terminate(&self) {
        self.request(Request::Terminate);
    }

    /// Ends the session with 25P04 unless the result is dropped within `timeout`.
    pub fn start_transaction_timer(self: &Arc<Self>, timeout: Duration, env: &Env) -> TransactionTimer {
        let (_running, stopped) = oneshot::channel::<()>();
        let (token, expiry) = (self.clone(), env.sleep(timeout));
        env.spawn("transaction_timeout", async move {
            tokio::select! {
                biased;
                _dropped = stopped => {}
                () = expiry => token.request(Request::TransactionTimeout),
            }
        });
        TransactionTimer { _running }
    }

    pub fn set_deadline(&self, deadline: Mono, env: &Env) {
        *self.deadline.lock() = Some((deadline, env.clone()));
        self.has_deadline.store(true, Ordering::Relaxed);
        self.is_timeout_caught.store(false, Ordering::Relaxed);
    }

    pub fn clear_deadline(&self) {
        self.has_deadline.store(false, Ordering::Relaxed);
        self.limits_cleanup.store(false, Ordering::Relaxed);
    }

    /// Call it once the statement's outcome is settled. Its deadline then fails no check, but still limits the cleanup.
    pub fn end_statement(&self) {
        if self.has_deadline.load(Ordering::Relaxed) {
            self.has_deadline.store(false, Ordering::Relaxed);
            self.limits_cleanup.store(true, Ordering::Relaxed);
        }
    }

    /// Runs work that an interruption should not leave half done. Once the statement has been cancelled or has timed out, the
    /// work has [`GRACE_PERIOD`] to finish. After that it is dropped, and the error of the interruption is returned.
    pub async fn with_grace<T>(&self, env: &Env, work: impl Future<Output = T>) -> Result<T, SqlError> {
        tokio::select! {
            biased;
            output = work => Ok(output),
            error = self.grace_period_ended(env) => Err(error),
        }
    }

    async fn grace_period_ended(&self, env: &Env) -> SqlError {
        let applies = self.has_deadline.load(Ordering::Relaxed) || self.limits_cleanup.load(Ordering::Relaxed);
        let deadline = self.deadline.lock().as_ref().map(|(deadline, _)| *deadline).filter(|_| applies);
        let error = match deadline {
            Some(deadline) => env.timeout(deadline.since(env.now()), self.cancelled()).await.unwrap_or_else(timed_out),
            None => self.cancelled().await,
        };
        env.sleep(GRACE_PERIOD).await;
        error
    }

    fn is_past_deadline(&self) -> bool {
        self.has_deadline.load(Ordering::Relaxed)
            && self.deadline.lock().as_ref().is_some_and(|(deadline, env)| env.now() >= *deadline)
    }

    /// Drops a cancel request that arrived before this statement.
    pub fn start_statement(&self) {
        self.clear_deadline();
        self.take_cancel_request();
    }

    /// Lets the statement continue if `caught` is the error of its cancel request or its timeout. As in PostgreSQL, each of
    /// them is raised only once. Returns true if it is.
    pub fn resume_after(&self, caught: &SqlError) -> bool {
        let is_pending = caught.state() == sqlstate::QUERY_CANCELED
            && self.check().is_err_and(|pending| pending.0.message == caught.0.message);
        if is_pending && !self.take_cancel_request() {
            self.clear_deadline();
            self.is_timeout_caught.store(true, Ordering::Relaxed);
        }
        is_pending
    }

    /// Whether the statement has resumed after its timeout.
    pub fn is_timeout_caught(&self) -> bool {
        self.is_timeout_caught.load(Ordering::Relaxed)
    }

    /// Drops a cancel request, and returns whether there was one. A terminated session stays terminated.
    fn take_cancel_request(&self) -> bool {
        self.request
            .compare_exchange(Request::Cancel as u8, Request::None as u8, Ordering::Relaxed, Ordering::Relaxed)
            .is_ok()
    }

    fn request(&self, request: Request) {
        self.request.fetch_max(request as u8, Ordering::Release);
        self.changed.notify_waiters();
    }

    /// Fails if the statement is cancelled or has timed out. For work that never awaits.
    pub fn check(&self) -> Result<(), SqlError> {
        match self.request.load(Ordering::Acquire) {
            0 if self.is_past_deadline() => Err(timed_out()),
            0 => Ok(()),
            1 => Err(SqlError::new(sqlstate::QUERY_CANCELED, "canceling statement due to user request")),
            request => Err(terminated(request)),
        }
    }

    /// Completes with the error once the statement is to end.
    pub async fn cancelled(&self) -> SqlError {
        self.until(|| self.check().err()).await
    }

    /// Completes with the error once the session is to end.
    pub async fn terminated(&self) -> SqlError {
        let request =
            || Some(self.request.load(Ordering::Acquire)).filter(|request| *request >= Request::Terminate as u8);
        self.until(|| request().map(terminated)).await
    }

    async fn until(&self, error: impl Fn() -> Option<SqlError>) -> SqlError {
        loop {
            // Register before checking, so that a request in between is not lost.
            let mut changed = std::pin::pin!(self.changed.notified());
            changed.as_mut().enable();
            if let Some(error) = error() {
                return error;
            }
            changed.await;
        }
    }
}

pub fn timed_out() -> SqlError {
    SqlError::new(sqlstate::QUERY_CANCELED, "canceling statement due to statement timeout")
}

fn terminated(request: u8) -> SqlError {
    let mut error = match request == Request::TransactionTimeout as u8 {
        true => SqlError::new(sqlstate::TRANSACTION_TIMEOUT, "terminating connection due to transaction timeout"),
        false => SqlError::new(sqlstate::ADMIN_SHUTDOWN, "terminating connection due to administrator command"),
    };
    error.0.severity = sqlstate::Severity::Fatal;
    error
}
