//! The input of the binder besides the syntax tree.

use std::sync::Arc;

use catalog::{Catalog, SearchPath, StoredQuery, Table};
use functions::PostponedChecks;
use sqlstate::SqlResult;
use types::{EvalContext, Oid};

use super::variables::Variables;

/// What a statement is bound against. Start from [`Environment::new`].
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct Environment<'a> {
    pub catalog: &'a Catalog,
    pub path: &'a SearchPath,
    /// The statement's source text, for error positions.
    pub source: &'a str,
    pub(super) param_types: &'a [Oid],
    pub(super) allows_system_time: bool,
    pub(super) variables: Option<&'a dyn Variables>,
    pub(super) relations: &'a [NamedRelation],
    pub(super) lifts_literals: bool,
    pub(super) is_cursor: bool,
    pub(super) row_security: bool,
    pub(super) expands_target_views: bool,
    pub(super) inlines_functions: bool,
    pub(super) cancellation: &'a dyn Fn() -> SqlResult<()>,
    pub(super) bindings: Option<&'a Arc<StoredQuery>>,
    pub(super) session: Option<EvalContext<'a>>,
    pub(super) postponed_checks: Option<&'a dyn Fn(PostponedChecks)>,
    /// The arguments of [`Environment::fix_literals_in`].
    pub(super) literal_context: Option<(EvalContext<'a>, bool)>,
    /// The argument of [`Environment::match_indexes_in`].
    pub(super) index_context: Option<EvalContext<'a>>,
}

/// Rows that the caller supplies under a name, such as a trigger's transition table.
///
/// The name hides relations of the catalog, and is hidden by CTEs. The plan reads the relation at position `n` of
/// [`Environment::with_relations`] as `Node::WorkingTable { id: n }`.
#[derive(Clone, Debug)]
pub struct NamedRelation {
    pub name: String,
    /// Each row holds the visible columns of this table, in order.
    pub table: Table,
}

impl<'a> Environment<'a> {
    pub fn new(catalog: &'a Catalog, path: &'a SearchPath, source: &'a str) -> Environment<'a> {
        Environment {
            catalog,
            path,
            source,
            param_types: &[],
            allows_system_time: false,
            variables: None,
            relations: &[],
            lifts_literals: false,
            is_cursor: false,
            row_security: true,
            expands_target_views: true,
            inlines_functions: true,
            cancellation: &|| Ok(()),
            bindings: None,
            session: None,
            postponed_checks: None,
            literal_context: None,
            index_context: None,
        }
    }

    /// Declares the types of `$1`, `$2` …. The binder infers the type of a parameter whose OID is 0 or missing.
    pub fn with_param_types(self, param_types: &'a [Oid]) -> Environment<'a> {
        Environment { param_types, ..self }
    }

    /// Accepts AS OF SYSTEM TIME. The caller must run the statement at that timestamp.
    pub fn allow_system_time(self) -> Environment<'a> {
        Environment { allows_system_time: true, ..self }
    }

    /// Lets names and `$n` refer to the arguments and variables of a routine.
    pub fn with_variables(self, variables: &'a dyn Variables) -> Environment<'a> {
        Environment { variables: Some(variables), ..self }
    }

    pub fn with_relations(self, relations: &'a [NamedRelation]) -> Environment<'a> {
        Environment { relations, ..self }
    }

    /// Resolves names by the bindings of a stored query, not by the search path. The statement must have been parsed from
    /// `query.text`.
    pub fn with_bindings(self, query: &'a Arc<StoredQuery>) -> Environment<'a> {
        Environment { bindings: Some(query), ..self }
    }

    /// Reads every string literal at once, under the settings of a session. This is for definitions: it fixes the meaning
    /// of `'now'`, of a local time, or of the name in a `regclass`.
    pub fn read_literals_in(self, session: EvalContext<'a>) -> Environment<'a> {
        Environment { session: Some(session), ..self }
    }

    /// Also reads a literal that contains a domain whose check calls a routine. The caller must run the checks that `postpone` gets.
    pub fn with_postponed_checks(self, postpone: &'a dyn Fn(PostponedChecks)) -> Environment<'a> {
        Environment { postponed_checks: Some(postpone), ..self }
    }

    /// Reads the literals of [`super::Bound::has_dependent_literals`] at once, in this context and with this value of `array_nulls`.
    pub fn fix_literals_in(self, context: EvalContext<'a>, array_nulls: bool) -> Environment<'a> {
        Environment { literal_context: Some((context, array_nulls)), ..self }
    }

    /// Reads in this context the literals that may have to match those of an index or of GROUP BY. The plan is then valid only
    /// under its settings.
    pub fn match_indexes_in(self, context: EvalContext<'a>) -> Environment<'a> {
        Environment { index_context: Some(context), ..self }
    }

    /// `check` fails once the statement is cancelled or has timed out. The binder calls it for each query and join.
    pub fn with_cancellation(self, check: &'a dyn Fn() -> SqlResult<()>) -> Environment<'a> {
        Environment { cancellation: check, ..self }
    }

    /// The setting `row_security`. If it is off, a statement that policies would restrict fails.
    pub fn with_row_security(self, row_security: bool) -> Environment<'a> {
        Environment { row_security, ..self }
    }

    /// Binds a write to a view as if the view had an INSTEAD OF trigger. This is only for definitions: a dump creates its
    /// routines before its triggers.
    pub fn without_expanding_target_views(self) -> Environment<'a> {
        Environment { expands_target_views: false, ..self }
    }

    /// Keeps the calls of SQL functions, so that the result has nothing of their bodies.
    pub fn without_inlining(self) -> Environment<'a> {
        Environment { inlines_functions: false, ..self }
    }

    /// Makes a query return the keys that WHERE CURRENT OF needs. [`super::Bound::cursor_keys`] lists them.
    pub fn for_cursor(self) -> Environment<'a> {
        Environment { is_cursor: true, ..self }
    }

    /// Turns literals into parameters where one plan serves every value. [`super::Bound::lifted`] lists them.
    pub fn lift_literals(self) -> Environment<'a> {
        Environment { lifts_literals: true, ..self }
    }
}
