//! Each limit ends a computation that has none of its own. The large buffers are never touched, so they cost nothing.

use std::alloc::System;
use std::cell::Cell;
use std::hint::black_box;
use std::time::Duration;

use sqlstate::{SqlError, SqlResult};

use crate::*;

#[global_allocator]
static ALLOCATOR: MeteredAllocator<System> = MeteredAllocator(System);

thread_local! {
    /// For how long the test pretends to have computed without yielding.
    static POLL_SECONDS: Cell<u64> = const { Cell::new(0) };
}

struct InPlace;

impl Worker for InPlace {
    fn on_progress(&self) -> Duration {
        Duration::from_secs(POLL_SECONDS.get())
    }

    fn run_blocking(&self, work: &mut dyn FnMut()) {
        work();
    }
}

fn supervised(test: fn()) {
    const STACK_BYTES: usize = 4 << 20;
    let run = move || {
        supervise_thread(STACK_BYTES, &InPlace);
        test();
    };
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(run).unwrap().join().unwrap();
}

fn cancelled() -> SqlResult<()> {
    Err(SqlError::new(sqlstate::QUERY_CANCELED, "cancelled"))
}

fn recurse(levels: u64) -> SqlResult<u64> {
    checkpoint();
    if levels == 0 { Ok(0) } else { black_box(recurse(levels - 1)) }
}

fn buffer(mebibytes: usize) -> SqlResult<Vec<u8>> {
    let buffer = black_box(Vec::with_capacity(mebibytes << 20));
    checkpoint();
    Ok(buffer)
}

#[test]
fn a_recursion_ends_before_the_stack_does() {
    supervised(|| {
        assert_eq!(scope(&never_cancelled, || recurse(u64::MAX)).unwrap_err().state(), "54001");
        let outside = std::panic::catch_unwind(|| recurse(u64::MAX)).unwrap_err();
        assert_eq!(outside.downcast::<SqlError>().unwrap().state(), "54001");
    });
}

#[test]
fn only_the_outermost_scope_of_a_supervised_thread_is_cancelled() {
    assert_eq!(scope(&cancelled, || recurse(1000)), Ok(0));
    supervised(|| {
        let ignores_errors = || Ok(scope(&never_cancelled, || recurse(1000)).ok());
        assert_eq!(scope(&cancelled, ignores_errors).unwrap_err().state(), "57014");
        assert_eq!(scope(&cancelled, || uninterrupted(|| recurse(1000))), Ok(0));
        assert_eq!(cancellable(&cancelled, ignores_errors), Ok(None));
        assert_eq!(cancellable(&cancelled, || cancellable(&never_cancelled, ignores_errors)), Ok(None));
        assert_eq!(cancellable(&cancelled, || recurse(1000)), Ok(0));
    });
}

#[test]
fn code_outside_scopes_gets_time_to_notice_a_cancellation() {
    fn ends_session_at(seconds: u64) -> bool {
        POLL_SECONDS.set(seconds);
        std::panic::catch_unwind(|| cancellable(&cancelled, || recurse(1000))).is_err()
    }
    supervised(|| {
        POLL_SECONDS.set(20);
        assert_eq!(cancellable(&never_cancelled, || recurse(1000)), Ok(0));
        // The last three belong to another poll.
        assert_eq!([21, 22, 0, 5, 7].map(ends_session_at), [false, true, false, false, true]);
    });
}

#[test]
fn a_statement_is_charged_across_polls_for_what_it_computes_and_keeps() {
    supervised(|| {
        let (mut task, mut other) = (Account::default(), Account::default());
        let compute = || scope(&never_cancelled, || buffer(100));
        task.charge(|| begin_statement(0));
        let _cache = task.charge(|| buffer(300)).unwrap();
        let kept = [task.charge(compute).unwrap(), task.charge(compute).unwrap()];
        assert!(other.charge(compute).is_ok());
        assert_eq!(task.charge(compute).unwrap_err().state(), "53200");
        assert_eq!(task.charge(|| reserve(100 << 20)).unwrap_err().state(), "53200");
        task.charge(|| drop(kept));
        assert!(task.charge(compute).is_ok());
    });
}

#[test]
fn an_ending_thread_takes_no_count_with_it() {
    supervised(|| {
        let cache = black_box(vec![0_u8; 1000]);
        end_thread();
        drop(cache);
        assert_eq!(crate::thread::THREAD.with(|thread| thread.unflushed_bytes.get()), 0);
    });
}

#[test]
fn work_without_checkpoints_is_examined_within_its_scope() {
    supervised(|| {
        checkpoint();
        let allocate = || Ok(black_box(Vec::<u8>::with_capacity(1 << 20)));
        assert_eq!(process(1, &cancelled, allocate).unwrap_err().state(), "57014");
    });
}
