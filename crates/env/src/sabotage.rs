//! Deliberate breakages: `if env::sabotage("acknowledge_before_quorum") { … }` marks a place where one guard
//! of the protocol can be taken away, so that the simulator can show that it finds the loss. See
//! docs/internals/sabotage.md for the list.
//!
//! Without the feature `sabotage`, which no release build has, the question is a constant `false` and the
//! compiler removes the branch.

/// Is this guard taken away? Only ever true in simulations built with the feature `sabotage`.
#[cfg(not(feature = "sabotage"))]
#[inline(always)]
#[must_use]
pub const fn sabotage(_name: &str) -> bool {
    false
}

#[cfg(feature = "sabotage")]
pub use switched::{sabotage, set_sabotage};

#[cfg(feature = "sabotage")]
mod switched {
    use std::cell::Cell;
    use std::sync::LazyLock;

    thread_local! {
        // A simulation runs on one thread, and several may run beside each other. Tests that simulate nothing are told by the
        // environment (scripts/sabotage).
        static ACTIVE: Cell<Option<&'static str>> = Cell::new(FROM_OUTSIDE.as_deref());
    }

    static FROM_OUTSIDE: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("CAIRN_SABOTAGE").ok());

    #[must_use]
    pub fn sabotage(name: &str) -> bool {
        ACTIVE.get() == Some(name) && {
            crate::probe!("sabotage_reached");
            true
        }
    }

    /// Takes one guard away on this thread, or none.
    pub fn set_sabotage(name: Option<&'static str>) {
        ACTIVE.set(name);
    }
}
