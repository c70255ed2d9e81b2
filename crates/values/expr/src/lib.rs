//! # SQL types, values and expressions
//!
//! * [`Datum`] is one value, [`SqlType`] its type, [`Row`] a row.
//! * [`types`], [`functions`], [`operators`], [`casts`] and [`aggregates`] are the built-in objects. [`Definitions`] adds
//!   those of the catalog, and [`resolve`] chooses among overloads.
//! * [`Expr`] is a bound expression; [`Expr::eval`] computes it over a row.
//! * [`columnar`] holds rows in columns, over which a range runs a [`fragment`] of a plan.
//! * [`keys`], [`stored`], [`rows`] and [`inverted`] encode values for tables and indexes.
//!
//! The same code runs on the gateway and, as a push-down [`program`], on the node that holds a range.
//! docs/internals/types.md explains how to add a function, an operator or a type.

mod accumulate;
mod binary;
mod builtin;
mod cancel;
mod capabilities;
pub mod columnar;
mod compare;
mod composite_layout;
mod context;
pub mod coverage;
mod custom;
mod datetime;
mod datum;
mod definitions;
pub mod encoding;
pub mod enum_keys;
mod error;
mod eval;
mod folding;
mod formatting;
pub mod fragment;
pub mod functions;
pub mod hash;
mod identifier;
pub mod inverted;
mod io;
mod json;
pub mod key_index;
pub mod keys;
mod letter_case;
mod modules;
mod moments;
mod native;
mod numeric;
pub mod program;
mod quoted;
mod regular;
pub mod resolve;
pub mod rows;
pub mod set_returning;
pub mod stored;
mod table;
mod tree;
pub mod types;
mod unaccent;
mod word;

pub use accumulate::Accumulator;
pub use builtin::aggregates::AggregateKind;
pub use builtin::casts::CastMethod;
pub use builtin::procs::{FunctionId, Volatility};
pub use builtin::{aggregates, casts, extensions, operators, text_search};
pub use capabilities::{Capabilities, KeyForm};
pub use compare::{compare, same_group};
pub use composite_layout::CompositeLayout;
pub use context::{ByteaOutput, Environment, EvalContext, NoEnvironment, Settings, WithDefinitions};
pub use custom::CustomValue;
pub use datetime::arithmetic::timestamptz_plus_interval;
pub use datetime::{
    DateFormat, DateOrder, DateStyle, IntervalStyle, TimeZone, UNIX_EPOCH_SECONDS, abbreviations, zone_names,
};
pub use datum::{ArrayValue, Datum, EnumValue, Interval, Row};
pub use definitions::{
    AggregateDefinition, Attribute, BuiltIn, Definitions, EnumLabel, Function, Operator, TypeShape, UserFunction,
    UserType,
};
pub use error::{EvalError, EvalResult, SqlState};
pub use identifier::quote_identifier;
pub use json::Jsonb;
pub use modules::text_search::{LexemeCounts, Rewriter};
pub use numeric::Numeric;
pub use tree::{Aggregate, Domain, DomainCheck, Expr, Quantifier, Routine, SliceBounds, SortKey, UserAggregate};
pub use types::{Collation, Oid, SqlType, TypeCategory};
