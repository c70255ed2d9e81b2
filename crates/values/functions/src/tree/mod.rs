//! Bound expressions: every name is resolved, every overload chosen and every conversion explicit.
//!
//! No expression has a domain type. The binder replaces a domain by its base type and an [`Expr::CheckDomain`]. The
//! collation of an expression is part of its type.

mod aggregate;
mod clone;
pub mod codec;
mod domain;
mod equality;
mod field_use;
mod properties;
mod remap;
mod walk;

use std::sync::Arc;

pub use aggregate::{Aggregate, SortKey, UserAggregate};
pub use domain::{Domain, DomainCheck, PostponedChecks, populates_row};
pub use field_use::FieldUse;

use types::{CastMethod, Datum, FunctionId, Oid, SqlType, Volatility};

/// The bounds of a slice in each dimension; an omitted bound is the array's own.
pub type SliceBounds = Vec<(Option<Expr>, Option<Expr>)>;

#[derive(Debug)]
pub enum Expr {
    Const {
        value: Datum,
        ty: SqlType,
    },
    /// A column of the input row.
    Column {
        index: usize,
        ty: SqlType,
    },
    /// A value that is supplied at execution: `$n` of a prepared statement, or a slot that an enclosing query fills for
    /// each of its rows. The planner numbers slots after the statement's own parameters.
    Param {
        index: usize,
        ty: SqlType,
    },
    /// A built-in function or operator.
    Call {
        function: FunctionId,
        args: Vec<Expr>,
        ty: SqlType,
    },
    /// A user-defined function, with named and default arguments in declaration order. Only the executor's
    /// asynchronous evaluator can run it.
    Routine {
        routine: Arc<Routine>,
        args: Vec<Expr>,
        ty: SqlType,
    },
    Cast {
        arg: Box<Expr>,
        method: CastMethod,
        ty: SqlType,
        explicit: bool,
    },
    /// `arg COLLATE name`. `ty` is the type of `arg` with that collation.
    Collate {
        arg: Box<Expr>,
        ty: SqlType,
    },
    /// The value of `arg`, if it satisfies the constraints of a domain. With `each_element`, the target type is an
    /// array of the domain, and the constraints apply to its elements.
    CheckDomain {
        arg: Box<Expr>,
        domain: Arc<Domain>,
        each_element: bool,
    },
    And(Vec<Expr>),
    Or(Vec<Expr>),
    Not(Box<Expr>),
    /// For a row it tests the fields, so a row with some NULL fields is neither NULL nor NOT NULL. [`Expr::null_test`] tests
    /// the value itself.
    IsNull {
        arg: Box<Expr>,
        negated: bool,
    },
    /// `IS [NOT] TRUE | FALSE | UNKNOWN`; `value: None` is UNKNOWN.
    IsBool {
        arg: Box<Expr>,
        value: Option<bool>,
        negated: bool,
    },
    IsDistinct {
        left: Box<Expr>,
        right: Box<Expr>,
        equals: FunctionId,
        negated: bool,
    },
    /// A searched CASE. The binder rewrites a simple CASE to it.
    Case {
        whens: Vec<(Expr, Expr)>,
        otherwise: Option<Box<Expr>>,
        ty: SqlType,
    },
    /// Evaluates `value` once, then `body` with that value in the parameter slot `slot`. It keeps a volatile operand
    /// that `body` uses several times from being evaluated several times.
    Let {
        slot: usize,
        value: Box<Expr>,
        body: Box<Expr>,
        /// `value` is an array, and the slot holds each of its elements in turn. The results form an array of the same shape.
        each_element: bool,
    },
    Coalesce {
        args: Vec<Expr>,
        ty: SqlType,
    },
    NullIf {
        left: Box<Expr>,
        right: Box<Expr>,
        equals: FunctionId,
        ty: SqlType,
    },
    /// `GREATEST` or `LEAST`.
    Extreme {
        args: Vec<Expr>,
        greatest: bool,
        ty: SqlType,
    },
    /// `left op ANY|ALL (array)`.
    AnyAll {
        left: Box<Expr>,
        array: Box<Expr>,
        operator: FunctionId,
        quantifier: Quantifier,
    },
    /// `left IN (list)` with the equality function `equals`. The list is scanned for each row.
    InList {
        left: Box<Expr>,
        list: Vec<Expr>,
        equals: FunctionId,
        negated: bool,
    },
    Array {
        elements: Vec<Expr>,
        ty: SqlType,
    },
    /// A value of type `record` or of a composite type.
    Row {
        fields: Vec<Expr>,
        ty: SqlType,
    },
    /// A field of a row value. `index` counts from 0 and skips dropped attributes.
    Field {
        arg: Box<Expr>,
        index: usize,
        ty: SqlType,
    },
    /// `array[i][j]`; also subscripts of jsonb and hstore.
    Subscript {
        array: Box<Expr>,
        indexes: Vec<Expr>,
        ty: SqlType,
    },
    /// `array[lower:upper]`.
    Slice {
        array: Box<Expr>,
        bounds: SliceBounds,
        ty: SqlType,
    },
    /// `container` after the assignment `container[indexes] = value`. It is an array, jsonb or hstore, and may be NULL.
    SetElement {
        container: Box<Expr>,
        indexes: Vec<Expr>,
        value: Box<Expr>,
    },
    /// `array` after the assignment `array[lower:upper] = value`.
    SetSlice {
        array: Box<Expr>,
        bounds: SliceBounds,
        value: Box<Expr>,
    },
    /// `row` after the assignment `row.field = value`. A NULL row becomes one of `width` NULL fields first.
    SetField {
        row: Box<Expr>,
        index: usize,
        width: usize,
        value: Box<Expr>,
    },
}

impl Expr {
    /// Tests the value itself for NULL, without looking into a row.
    pub fn null_test(value: Expr, negated: bool) -> Expr {
        /// `record_eq(record, record)` in `pg_proc`.
        const RECORD_EQ: FunctionId = FunctionId(2981);
        let (ty, value) = (value.ty(), Box::new(value));
        if !ty.is_row() {
            return Expr::IsNull { arg: value, negated };
        }
        let null = Box::new(Expr::Const { value: Datum::Null, ty });
        Expr::IsDistinct { left: value, right: null, equals: RECORD_EQ, negated: !negated }
    }
}

/// What planning and evaluation need to know of a user-defined function.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Routine {
    pub oid: Oid,
    pub name: String,
    pub volatility: Volatility,
    /// The result is NULL, without a call, if any argument is NULL.
    pub strict: bool,
    /// In a call of an aggregate's support function, the aggregate's owner. That role needs EXECUTE instead of the current
    /// one. It is never stored.
    pub aggregate_owner: Option<Oid>,
    /// In the expression of a definition, one bit for each argument that the call leaves to the function's default.
    /// See [`Expr::fill_defaults`].
    pub omitted: u128,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantifier {
    Any,
    All,
    /// `= ANY` over an array whose elements are in the order of [`compare`](types::compare), which agrees with the
    /// operator. It is evaluated by binary search.
    AnyOfSorted,
}
