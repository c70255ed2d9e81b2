//! Firing triggers.

mod call;

pub use call::{TransitionTable, TriggerCall};
