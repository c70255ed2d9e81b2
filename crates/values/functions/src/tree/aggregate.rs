//! Bound aggregate calls and sort keys.

use std::sync::Arc;

use types::{AggregateKind, SqlType};

use super::Expr;

#[derive(Clone, Debug)]
pub struct Aggregate {
    pub function: AggregateKind,
    /// For an ordered-set aggregate: the direct arguments, then the expressions of WITHIN GROUP.
    pub args: Vec<Expr>,
    pub distinct: bool,
    pub filter: Option<Expr>,
    /// The order in which the accumulator must receive its rows. For an ordered-set aggregate it is WITHIN GROUP.
    pub order_by: Vec<SortKey>,
    pub ty: SqlType,
    /// Set for a user-defined aggregate. The executor runs it in place of an [`Accumulator`](crate::Accumulator).
    pub user: Option<Arc<UserAggregate>>,
}

/// A user-defined aggregate, instantiated for the argument types of one call.
#[derive(Clone, Debug)]
pub struct UserAggregate {
    pub name: String,
    /// The first state. It refers to no column, but may depend on the session's settings.
    pub initial: Expr,
    /// The next state, over a row of the current state followed by the arguments.
    pub transition: Expr,
    /// For a moving aggregate: the state without its oldest row, over the same columns. NULL means that it cannot be computed.
    pub inverse: Option<Expr>,
    /// A strict transition function skips rows with a NULL argument. If `initial` is NULL, the first argument of the
    /// first remaining row becomes the state.
    pub strict: bool,
    /// The result, over a row of the state alone. Without it the state is the result.
    pub finish: Option<Expr>,
}

/// The type of `expr` carries the collation.
#[derive(Clone, Debug)]
pub struct SortKey {
    pub expr: Expr,
    pub descending: bool,
    pub nulls_first: bool,
}
