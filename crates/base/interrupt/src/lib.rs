//! # Interrupting a computation
//!
//! Parsing, planning and the functions of SQL are synchronous, and a short statement can make them use any amount of time,
//! memory or stack. A limit for each construct always misses one. So the few operations that all of them repeat, such as
//! copying an expression or making a string, call [`checkpoint`]. It is PostgreSQL's `CHECK_FOR_INTERRUPTS` and
//! `check_stack_depth` in one.
//!
//! A checkpoint decrements a thread-local counter. When that runs out, or the thread has allocated 64 KiB, it examines:
//!
//! | what | measured by | result |
//! | --- | --- | --- |
//! | the stack | the address of a local variable | 54001 |
//! | the memory of the statement and the process | [`MeteredAllocator`] | 53200 |
//! | cancellation and `statement_timeout` | the callback of the [`scope`] | 57014 |
//! | the time since the task last yielded | the [`Worker`] | another thread takes over the other tasks |
//!
//! `Clone`, `Ord` and `Display` cannot return an error. A checkpoint therefore unwinds to the outermost [`scope`], which
//! returns the error, as rust-analyzer cancels its queries. Asynchronous code calls [`check`] instead. Outside a scope
//! a checkpoint unwinds only as a last resort, and then ends the session as a panic would.
//!
//! **Code in a scope must leave no shared state half changed at a checkpoint.** Where it would, as in the initialiser of a
//! `LazyLock`, use [`uninterrupted`].
//!
//! All of this is inactive on a thread that has not called [`supervise_thread`], so simulations stay deterministic.

mod checkpoint;
mod memory;
#[cfg(test)]
mod tests;
mod thread;

pub use checkpoint::{
    DEEP_STACK_BYTES, abandonable, advance, cancellable, check, checkpoint, end_scope, never_cancelled, process, scope,
    uninterrupted,
};
pub use memory::{
    Account, MeteredAllocator, VALUE_BYTES_MAX, begin_statement, end_thread, heap_bytes, heap_limit, is_memory_scarce,
    measure, node_out_of_memory, reserve, reserve_encoded, set_heap_limit,
};
pub use thread::{Worker, supervise_thread, take_stack_peak};
