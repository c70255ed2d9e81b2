//! Mutation testing of the protocol. `if env::sabotage("acknowledge_before_quorum") { … }` marks a safety check that
//! can be disabled, so that the simulator can show that it detects the resulting bug. docs/internals/sabotage.md lists
//! them.
//!
//! Without the feature `sabotage`, which no release build has, the call is a constant `false` and the compiler removes
//! the branch.

/// True if this mutation is active, which needs the feature `sabotage`.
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
        // Each simulation has its own thread. Other tests get the mutation from the environment (scripts/sabotage).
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

    /// Sets the active mutation of this thread.
    pub fn set_sabotage(name: Option<&'static str>) {
        ACTIVE.set(name);
    }
}
