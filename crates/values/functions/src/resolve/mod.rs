//! Overload resolution and implicit conversions, by the rules of the chapter "Type Conversion" of PostgreSQL's manual.
//!
//! A [`Resolver`] prefers an exact match. Otherwise it keeps the candidates to which all arguments can be coerced, then
//! those with the most exact matches, then those with the most preferred types, and then considers what untyped
//! literals could be (`func_select_candidate`). Polymorphic types are replaced last.

mod coercion;
mod common;
mod function;
mod operator;
mod polymorphic;
mod select;

pub use coercion::Coercion;
pub use common::common_typmod;
pub use function::{ArgSource, CallShape, FunctionMatch};
pub use operator::OperatorMatch;
pub use polymorphic::is_polymorphic;

use types::{Oid, SqlType, TypeCategory};

use crate::ExprDefinitions;

const UNKNOWN: Oid = SqlType::UNKNOWN.oid;

/// Resolves calls, operators and casts against a set of definitions. Any type that it takes or returns can be a domain.
#[derive(Clone, Copy)]
pub struct Resolver<'a> {
    definitions: &'a dyn ExprDefinitions,
}

impl<'a> Resolver<'a> {
    pub fn new(definitions: &'a dyn ExprDefinitions) -> Resolver<'a> {
        Resolver { definitions }
    }

    fn base_type(&self, oid: Oid) -> Oid {
        self.definitions.erase_domain(oid.into()).oid
    }

    fn category(&self, oid: Oid) -> TypeCategory {
        SqlType::from(self.base_type(oid)).category()
    }
}

fn is_preferred(category: TypeCategory, oid: Oid) -> bool {
    types::by_oid(oid).is_some_and(|entry| entry.preferred && entry.category == category)
}
