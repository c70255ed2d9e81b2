//! What a function is declared to return.

use syntax::plpgsql::ast::VariableId;
use types::SqlType;

/// What a call must return.
pub struct ResultSpec {
    pub kind: ResultKind,
    /// The type of the result, or of each row of a set, with polymorphic types resolved.
    pub ty: SqlType,
    /// Whether `ty` was inferred from the arguments. If it is a `record`, the function may then return any row.
    pub is_polymorphic: bool,
    /// The variables that are output parameters.
    pub outputs: Vec<VariableId>,
}

impl ResultSpec {
    /// The result of a block or a trigger, which has no parameters.
    pub fn without_parameters(kind: ResultKind, ty: SqlType) -> ResultSpec {
        ResultSpec { kind, ty, is_polymorphic: false, outputs: Vec::new() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResultKind {
    Value,
    Set,
    /// Returns its output parameters as a row.
    Procedure,
    Trigger,
}
