//! What a function is declared to return.

use syntax::plpgsql::ast::VariableId;
use types::SqlType;

/// What a call must return.
pub struct ResultSpec {
    pub kind: ResultKind,
    /// The type of the result, or of each row of a set. It is not polymorphic.
    pub ty: SqlType,
    /// The variables that are output parameters.
    pub outputs: Vec<VariableId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResultKind {
    Value,
    Set,
    /// Returns its output parameters as a row.
    Procedure,
    Trigger,
}
