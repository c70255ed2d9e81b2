//! Checkpoints, and the scopes to which they unwind.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;

use sqlstate::{SqlError, SqlResult};

use crate::memory;
use crate::thread::{Cancellation, THREAD, Thread};

/// A step is about a nanosecond of work, such as reading one byte.
const STEPS_PER_EXAMINATION: usize = 1 << 16;

/// The steps that one checkpoint counts for. The stack is thus examined every 256 levels of a recursion.
const STEPS_PER_CHECKPOINT: usize = 256;

/// The slowest linear functions need some tens of milliseconds for an input of this size.
const LARGE_INPUT_BYTES: usize = 256 << 10;

/// No cancellation reaches a task that serves a request, such as a scan with a filter. Its caller has long timed out by then.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(60);

/// Code outside every scope is examined for cancellation once it has run this long without yielding.
const UNSCOPED_TIME_MAX: Duration = Duration::from_secs(5);

/// It then has this long to notice the cancellation by itself, which keeps the session.
const GRACE_TIME: Duration = Duration::from_secs(1);

/// A stack of this size counts towards the memory of the process.
pub const DEEP_STACK_BYTES: usize = 4 << 20;

/// Marks one iteration of a loop, or one level of a recursion, whose length the user controls.
#[inline]
pub fn checkpoint() {
    advance(STEPS_PER_CHECKPOINT);
}

/// A checkpoint for about `steps` nanoseconds of work.
#[inline]
pub fn advance(steps: usize) {
    THREAD.with(|thread| match thread.steps_left.get().checked_sub(steps) {
        Some(left) => thread.steps_left.set(left),
        None => examine(thread),
    });
}

#[cold]
fn examine(thread: &Thread) {
    thread.steps_left.set(STEPS_PER_EXAMINATION);
    let Some(worker) = thread.worker.get() else { return };
    let time = worker.on_progress();
    // The time begins again with each poll.
    thread.last_passed.set(thread.last_passed.get().min(time));
    if !thread.may_interrupt() || std::thread::panicking() {
        return;
    }
    // SAFETY: `scope` and `cancellable` remove their pointers before their borrows of the callbacks end.
    let call = |callback: *const Cancellation<'static>| unsafe { (*callback)() };
    let of_statement = || thread.cancellation.get().map_or(Ok(()), call);
    let outcome = match thread.scope.get() {
        Some(_) if time > REQUEST_TIME_MAX && !thread.runs_statement() => Err(too_slow()),
        Some(of_scope) => check().and_then(|()| of_statement()).and_then(|()| call(of_scope)),
        // Outside a scope, these errors end the session. Continuing would crash the process, or never finish.
        None if thread.used_stack_bytes() > thread.stack_bytes.get() / 4 * 3 => Err(too_deep()),
        None if memory::is_runaway(thread) => Err(SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory")),
        None if time > UNSCOPED_TIME_MAX => match of_statement() {
            Err(_) if time <= thread.last_passed.get() + GRACE_TIME => return,
            outcome => outcome,
        },
        None => Ok(()),
    };
    if let Err(error) = outcome {
        resume_unwind(Box::new(error));
    }
    thread.last_passed.set(time);
}

/// Makes the enclosing scope fail with `error`, as a checkpoint would. Outside every scope it does nothing.
pub fn end_scope(error: SqlError) {
    if THREAD.with(|thread| thread.may_interrupt() && thread.scope.get().is_some()) && !std::thread::panicking() {
        resume_unwind(Box::new(error));
    }
}

/// Fails if the running statement uses too much stack or memory. Half of the stack is left to recursions without
/// checkpoints, such as destructors.
pub fn check() -> SqlResult<()> {
    THREAD.with(|thread| {
        let used = if thread.may_interrupt() { thread.used_stack_bytes() } else { 0 };
        if used > thread.stack_bytes.get() / 2 {
            return Err(too_deep());
        }
        memory::admit(thread, 0, if used < DEEP_STACK_BYTES { 0 } else { used })
    })
}

fn too_slow() -> SqlError {
    SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "an expression takes too long to evaluate during a scan")
        .with_hint("Read the table in a subquery with OFFSET 0, and evaluate the expression outside it.")
}

fn too_deep() -> SqlError {
    SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
}

/// The callback of a scope that does not know its statement.
pub fn never_cancelled() -> SqlResult<()> {
    Ok(())
}

/// Runs `work`, which any of its checkpoints may end. Within another scope it only calls `work`, so that code which
/// tries alternatives cannot mistake an interruption for the failure of one.
#[inline]
pub fn scope<T>(cancellation: &dyn Fn() -> SqlResult<()>, work: impl FnOnce() -> SqlResult<T>) -> SqlResult<T> {
    if THREAD.with(|thread| thread.scope.get().is_some()) {
        return work();
    }
    THREAD.with(|thread| thread.scope.set(Some(erased(cancellation))));
    let outcome = catch_unwind(AssertUnwindSafe(work));
    THREAD.with(|thread| {
        thread.scope.set(None);
        memory::end_reservation(thread);
    });
    outcome.unwrap_or_else(|payload| Err(interruption(payload)))
}

/// Makes `cancellation` apply to all scopes within `work`, including those that do not know their statement.
/// An enclosing cancellation still applies, because a statement or a job may run another session within its own task.
#[inline]
pub fn cancellable<T>(cancellation: &dyn Fn() -> SqlResult<()>, work: impl FnOnce() -> T) -> T {
    struct Restore(Option<*const Cancellation<'static>>);
    impl Drop for Restore {
        #[inline]
        fn drop(&mut self) {
            THREAD.with(|thread| thread.cancellation.set(self.0));
        }
    }
    let enclosing = THREAD.with(|thread| thread.cancellation.get());
    // SAFETY: the enclosing call borrows its callback until after this one has returned.
    let both = || cancellation().and_then(|()| enclosing.map_or(Ok(()), |callback| unsafe { (*callback)() }));
    let _restore = Restore(enclosing);
    THREAD.with(|thread| thread.cancellation.set(Some(erased(&both))));
    work()
}

#[inline]
fn erased(callback: &Cancellation<'_>) -> *const Cancellation<'static> {
    // SAFETY: only the lifetime changes, and the result is a raw pointer.
    unsafe { std::mem::transmute::<&Cancellation<'_>, &Cancellation<'static>>(callback) }
}

/// A real panic continues to unwind.
#[cold]
fn interruption(payload: Box<dyn Any + Send>) -> SqlError {
    *payload.downcast::<SqlError>().unwrap_or_else(|panic| resume_unwind(panic))
}

/// A [`scope`] for work on `input_bytes` of data. If the input is large, the work runs off the runtime's worker from
/// its start, and only if the process has memory for two copies. So work of linear cost needs no checkpoints of its
/// own.
#[inline]
pub fn process<T>(
    input_bytes: usize,
    cancellation: &dyn Fn() -> SqlResult<()>,
    work: impl FnOnce() -> SqlResult<T>,
) -> SqlResult<T> {
    scope(cancellation, || {
        advance(input_bytes);
        let result = if input_bytes < LARGE_INPUT_BYTES { work() } else { process_large(input_bytes, work) };
        // If the work has made an examination due, the next checkpoint might be outside every scope.
        advance(1);
        result
    })
}

#[cold]
fn process_large<T>(input_bytes: usize, work: impl FnOnce() -> SqlResult<T>) -> SqlResult<T> {
    let Some(worker) = THREAD.with(|thread| thread.worker.get()) else { return work() };
    THREAD.with(|thread| memory::admit(thread, 0, input_bytes.saturating_mul(2)))?;
    let (mut work, mut result) = (Some(work), None);
    worker.run_blocking(&mut || result = work.take().map(|work| work()));
    result.expect("the worker runs the work once")
}

/// Runs `work`, which has no checkpoints, on a thread of its own, and passes checkpoints while it waits. It is for the code of
/// other crates. After an interruption the thread still runs to its end, so the caller must have bounded the work.
pub fn abandonable<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> SqlResult<T> {
    const POLL_INTERVAL: Duration = Duration::from_millis(2);
    if THREAD.with(|thread| thread.worker.get().is_none()) {
        return Ok(work());
    }
    let (sender, receiver) = std::sync::mpsc::channel();
    let spawned = std::thread::Builder::new().name("computation".to_owned()).spawn(move || sender.send(work()).is_ok());
    let thread = spawned.map_err(|error| SqlError::new(sqlstate::INSUFFICIENT_RESOURCES, error.to_string()))?;
    loop {
        match receiver.recv_timeout(POLL_INTERVAL) {
            Ok(result) => return Ok(result),
            Err(RecvTimeoutError::Timeout) => THREAD.with(examine),
            Err(RecvTimeoutError::Disconnected) => {
                resume_unwind(thread.join().expect_err("only a panic sends nothing"))
            }
        }
    }
}

/// Runs `work` to its end, whatever its checkpoints find.
pub fn uninterrupted<T>(work: impl FnOnce() -> T) -> T {
    struct Restore(bool);
    impl Drop for Restore {
        fn drop(&mut self) {
            THREAD.with(|thread| thread.is_uninterrupted.set(self.0));
        }
    }
    let _restore = Restore(THREAD.with(|thread| thread.is_uninterrupted.replace(true)));
    work()
}
