//! Assignments that change a variable's value in place.
//!
//! `a := a || x` would copy and measure all of `a`, so a loop that builds an array, a document or a string would be quadratic.
//! An [`Update`] recognises such an expression, and applies it to a [`Variable`] at the cost of the new part only.
//!
//! Three rules make this unobservable:
//!
//! * All operands are evaluated before the variable changes, and nothing fails afterwards. An exception handler therefore sees
//!   the old value.
//! * A value that anything else refers to is copied first.
//! * Unusual cases, such as NULL or a result near a limit, are left to the ordinary functions, which report the errors.

mod update;
mod variable;

pub use update::Update;
pub use variable::{Part, Variable};
