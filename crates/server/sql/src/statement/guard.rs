//! Abandons a statement's work when the statement is cancelled, times out, or is the victim of an advisory lock deadlock.
//!
//! Work that a rollback does not undo gets a grace period instead, so that the client learns its outcome.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use env::BoxFuture;
use sqlstate::{Severity, SqlError, SqlResult};

use super::{SessionContext, StatementContext};

/// The future of [`StatementContext::guard`]. An `async fn` would hold `work` twice, which doubles the size of a
/// statement's future at each level of nesting.
#[must_use]
pub struct Guarded<'a, F> {
    cx: &'a StatementContext,
    work: F,
    /// Made only once `work` has to wait.
    interruption: Option<BoxFuture<'a, SqlError>>,
}

/// Set while a procedure of the session commits or rolls back, which must not be abandoned (protocol.md, rule 3).
#[derive(Default)]
pub(super) struct EndingTransaction(AtomicBool);

impl EndingTransaction {
    pub fn set(&self, is_ending: bool) {
        self.0.store(is_ending, Ordering::Relaxed);
    }
}

impl SessionContext {
    /// Ends a statement of a routine that is waiting after a cancel request or a timeout, so that the routine's handlers get the
    /// error. It needs no timer, because an enclosing guard polls its work once more before it abandons it.
    pub async fn guard_nested<T, F: Future<Output = SqlResult<T>>>(&self, mut work: Pin<&mut F>) -> SqlResult<T> {
        std::future::poll_fn(|task| {
            // An interruption that arrives during this poll is left to the next one, which begins with the innermost routine.
            let was_interrupted = self.state.cancel.check().is_err();
            let progress = work.as_mut().poll(task);
            // The deadline of a proxy session is not the client's timeout.
            if was_interrupted
                && progress.is_pending()
                && !self.state.is_proxy()
                && !self.cache::<EndingTransaction>().0.load(Ordering::Relaxed)
                && let Err(error) = self.state.cancel.check()
            {
                return Poll::Ready(Err(error));
            }
            progress
        })
        .await
    }
}

impl StatementContext {
    pub fn guard<T, E: Into<SqlError>, F: Future<Output = Result<T, E>>>(&self, work: F) -> Guarded<'_, F> {
        Guarded { cx: self, work, interruption: None }
    }

    /// [`StatementContext::guard`] for the body of a procedure or DO block. An interruption waits for its COMMIT or ROLLBACK.
    pub async fn guard_procedure<T>(&self, mut body: BoxFuture<'_, SqlResult<T>>) -> SqlResult<T> {
        let ending = self.session_cache::<EndingTransaction>();
        let mut interruption = std::pin::pin!(self.interruption());
        let cancellation = || if ending.0.load(Ordering::Relaxed) { Ok(()) } else { self.state().cancel.check() };
        std::future::poll_fn(|task| match interrupt::cancellable(&cancellation, || body.as_mut().poll(task)) {
            Poll::Pending if !ending.0.load(Ordering::Relaxed) => interruption.as_mut().poll(task).map(Err),
            progress => progress,
        })
        .await
    }

    /// See [`executor::CancelToken::with_grace`]. An enclosing guard does not grant the grace period.
    pub async fn with_grace<T>(&self, work: BoxFuture<'_, SqlResult<T>>) -> SqlResult<T> {
        self.state().cancel.with_grace(self.env(), work).await?
    }

    /// Runs work that commits by itself. If it outlasts the grace period, the error says that its outcome is unknown.
    pub async fn settle<T>(&self, work: BoxFuture<'_, SqlResult<T>>) -> SqlResult<T> {
        match self.state().cancel.with_grace(self.env(), work).await {
            Ok(outcome) => outcome,
            Err(error) if error.0.severity == Severity::Fatal => Err(error),
            Err(error) => Err(SqlError::new(sqlstate::STATEMENT_COMPLETION_UNKNOWN, error.0.message)
                .with_detail("The statement may have taken effect.")),
        }
    }

    async fn interruption(&self) -> SqlError {
        let timeout = async {
            match self.deadline {
                Some(deadline) => self.env().sleep(deadline.since(self.env().now())).await,
                None => std::future::pending().await,
            }
            // The timer may have fired after the work's last check. A routine that has only yielded must get to see the
            // deadline itself, because its handler may catch the error.
            txn::yield_now().await;
            if self.state().cancel.is_timeout_caught() {
                std::future::pending::<()>().await;
            }
        };
        let cancelled = async {
            loop {
                let error = self.state().cancel.cancelled().await;
                // A routine's handler may catch this error too.
                txn::yield_now().await;
                if self.state().cancel.check().is_err() {
                    return error;
                }
            }
        };
        tokio::select! {
            biased;
            error = cancelled => error,
            error = self.state().advisory.deadlock() => error,
            () = timeout => executor::timed_out(),
        }
    }
}

impl<T, E: Into<SqlError>, F: Future<Output = Result<T, E>>> Future for Guarded<'_, F> {
    type Output = SqlResult<T>;

    fn poll(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<SqlResult<T>> {
        // SAFETY: `work` is never moved out of a pinned `Guarded`, which implements neither `Drop` nor `Unpin` by hand.
        let (work, cx, interruption) = unsafe {
            let Guarded { cx, work, interruption } = self.get_unchecked_mut();
            (Pin::new_unchecked(work), *cx, interruption)
        };
        match interrupt::cancellable(&|| cx.state().cancel.check(), || work.poll(task)) {
            Poll::Ready(done) => Poll::Ready(done.map_err(Into::into)),
            Poll::Pending => {
                interruption.get_or_insert_with(|| Box::pin(cx.interruption())).as_mut().poll(task).map(Err)
            }
        }
    }
}
