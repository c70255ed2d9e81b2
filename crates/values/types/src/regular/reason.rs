//! Why a pattern is refused.

/// The nesting of groups, which the compiler and the matcher follow by recursion.
pub(super) const DEPTH_MAX: usize = 250;

/// Why a pattern is invalid, in PostgreSQL's words.
pub(super) type Reason = &'static str;

pub(super) const TOO_COMPLEX: Reason = "regular expression is too complex";
