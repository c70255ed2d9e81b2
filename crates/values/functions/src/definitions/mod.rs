//! The one interface through which functions, operators, casts and the constraints of domains are looked up.

mod defaults;
mod function;
mod refresh;

use std::sync::Arc;

pub use function::{AggregateDefinition, Function, Operator, UserFunction};

use types::casts::{self, CastEntry};
use types::{BuiltIn, Definitions, FunctionId, Oid, SqlType, operators, procs};

use crate::Domain;

/// All that a bound expression can refer to. [`BuiltIn`] and the catalog implement it.
pub trait ExprDefinitions: Definitions {
    /// The overloads of a name in one schema, or in all schemas of the search path in their order.
    fn functions(&self, schema: Option<&str>, name: &str) -> Vec<Function>;

    fn function(&self, id: FunctionId) -> Option<Function>;

    /// The prefix and binary operators of a name, in the same order as [`ExprDefinitions::functions`].
    fn operators(&self, schema: Option<&str>, name: &str) -> Vec<Operator>;

    /// A row of `pg_cast`.
    fn cast(&self, from: Oid, to: Oid) -> Option<CastEntry>;

    /// As [`Definitions::domain`], with the constraints as expressions.
    fn bound_domain(&self, ty: SqlType) -> Option<Arc<Domain>>;
}

impl ExprDefinitions for BuiltIn {
    fn functions(&self, _: Option<&str>, name: &str) -> Vec<Function> {
        procs::by_name(name).iter().map(Function::BuiltIn).collect()
    }

    fn function(&self, id: FunctionId) -> Option<Function> {
        procs::by_id(id).map(Function::BuiltIn)
    }

    fn operators(&self, _: Option<&str>, name: &str) -> Vec<Operator> {
        operators::by_name(name).iter().map(Operator::from).collect()
    }

    fn cast(&self, from: Oid, to: Oid) -> Option<CastEntry> {
        casts::find(from, to).copied()
    }

    fn bound_domain(&self, _: SqlType) -> Option<Arc<Domain>> {
        None
    }
}
