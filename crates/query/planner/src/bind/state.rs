//! The parts of the binder's state.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{StoredQuery, TableUses};
use syntax::ast;
use types::{Oid, SqlType};

use super::cte::CteInScope;
use super::equal_values::EqualValues;
use super::privileges::Needs;
use super::scope::Level;
use super::{CatalogColumn, CurrentOf, CursorKey, Lifted};

/// The queries, CTEs and other objects that are in scope at the current position.
#[derive(Default)]
pub(super) struct Scopes {
    /// The enclosing queries, outermost first. The last one is being bound.
    pub levels: Vec<Level>,
    /// The CTEs in scope, innermost last.
    pub ctes: Vec<CteInScope>,
    /// The number of CTEs that have been bound completely.
    pub finished_ctes: usize,
    /// The number of queries and data-modifying statements around the current position.
    pub nesting: usize,
    /// Within the RETURNING list of MERGE: its level, and the value of `merge_action()` there.
    pub merge_action: Option<(usize, functions::Expr)>,
    /// Slots and columns that stand for an operand, innermost last, each with the declaration of that operand.
    pub stand_ins: Vec<(functions::Expr, Option<SqlType>)>,
}

/// The stored definitions whose text is being bound.
#[derive(Default)]
pub(super) struct Expansion {
    /// The views being expanded, to detect recursion.
    pub views: Vec<Oid>,
    /// The row-security policies being expanded, to detect recursion.
    pub policies: Vec<Oid>,
    /// The owner of the view being expanded, for whom privileges and policies are checked. `None` is the current role.
    pub role: Option<Oid>,
    /// The stored query whose bindings resolve names.
    pub stored: Option<Arc<StoredQuery>>,
    /// The number of SQL functions that are being inlined around this binder.
    pub inline_depth: usize,
}

#[derive(Default)]
pub(super) struct Literals {
    /// String literals and their positions, by the address of their text. The entry keeps that address in use.
    pub positions: BTreeMap<usize, (Arc<str>, ast::At)>,
    pub lifted: Vec<Lifted>,
    /// For each literal, by the position of its token, the number of its copies that are not parameters.
    pub constant_copies: BTreeMap<ast::At, isize>,
}

/// The privileges, tables and features that the statement uses, as far as it is bound.
#[derive(Default)]
pub(super) struct Findings {
    pub needs: Needs,
    pub tables: TableUses,
    /// The declared types of the variables that the statement reads, by slot.
    pub variables_read: BTreeMap<usize, SqlType>,
    pub cursor_keys: Vec<CursorKey>,
    pub current_of: Vec<CurrentOf>,
    pub catalog_columns: Vec<CatalogColumn>,
    /// The number of calls that were replaced by the function's body.
    pub inlined_calls: usize,
    pub calls_volatile_routine: bool,
    pub has_dependent_literals: bool,
    pub has_explicit_collation: bool,
    /// A cast or a construct such as CASE has dropped or passed on a type modifier. The terms of a recursive query may then differ in it.
    pub has_changed_modifier: Cell<bool>,
    /// The terms of a recursive query have differed in a modifier. The columns of recursive queries then have none.
    pub has_differing_terms: bool,
    /// The terms of a recursive query have differed in a domain. The columns of recursive queries then have their base types.
    pub has_differing_domains: bool,
    pub equal_values: EqualValues,
}
