//! # Built-in functions and expressions
//!
//! * [`Expr`] is a bound expression; [`Expr::eval`] computes it over a row.
//! * [`all`], [`by_id`] and [`by_name`] find the built-in functions. [`call`] runs a scalar one, [`set_returning`] one that
//!   returns rows, and an [`Accumulator`] an aggregate.
//! * [`ExprDefinitions`] adds the objects of the catalog, and [`resolve`] chooses among overloads.
//! * [`in_place`] changes the variables of routines without copying their values.
//! * [`library`] links the functions of an extension that has its own crate.
//! * [`inverted`] computes the entries and the queries of inverted indexes.
//!
//! The same code runs on the gateway and, through the crate `columnar`, on the node that holds a range.
//! docs/internals/types.md explains how to add a function, an operator or a type.

mod accumulate;
pub mod coverage;
mod definitions;
pub mod distance;
mod eval;
mod folding;
mod formatting;
pub mod in_place;
pub mod inverted;
pub mod library;
mod modules;
mod moments;
mod native;
mod primitive;
pub mod resolve;
mod scalar;
mod seeded_random;
pub mod set_returning;
pub mod sql_json;
mod tree;
mod unaccent;

pub use accumulate::Accumulator;
pub use definitions::{AggregateDefinition, ExprDefinitions, Function, Operator, UserFunction};
pub use modules::text_search::{Dictionary, LexemeCounts, Rewriter, document_vector, token_type};
pub use native::{Call, ScalarFn};
pub use scalar::{
    Native, apply_typmod, call, check_collation, indeterminate_collation, native, nest_arrays, satisfies_typmod,
    uses_ctype, write_json,
};
pub use seeded_random::SeededRandom;
pub use tree::{
    Aggregate, Domain, DomainCheck, Expr, FieldUse, PostponedChecks, Quantifier, Routine, SliceBounds, SortKey,
    UserAggregate, codec, populates_row,
};
pub use types::procs::{ArgMode, FunctionEntry, FunctionKind, Volatility, all, by_id, by_name};
