//! The syntax tree of a function, which its prepared statements and the call stack share.

use planner::bind::VariableConflict;
use syntax::plpgsql::ast::Function;

pub(super) struct Source {
    pub function: Function,
    /// The name and argument types, for CONTEXT lines.
    pub signature: String,
    pub conflict: VariableConflict,
}
