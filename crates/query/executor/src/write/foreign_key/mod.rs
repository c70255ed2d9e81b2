//! Foreign keys: checks of referencing rows, and the actions that follow changes of referenced rows.

mod access;
mod action;
mod children;
mod key;
mod parent_keys;
mod parents;
mod period;
mod queue;
pub(super) mod unplanned;
mod user_cast;

pub(crate) use key::cast;
pub(super) use parents::{FEW_ROWS, expected_parents};
pub(super) use queue::ReferentialQueue;
pub use user_cast::needs_user_cast;
