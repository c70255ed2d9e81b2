//! The binder: resolves names, chooses overloads and makes conversions explicit, which turns a syntax tree into a plan.
//!
//! The rules are PostgreSQL's, and so are the errors (SQLSTATE, wording, position). The resulting plan is correct but
//! naive: a `Scan` reads its whole table, conditions are `Filter`s, and each subquery is an `Apply`. The optimiser makes
//! it fast.
//!
//! ## How a SELECT is bound
//!
//! ```text
//! FROM ─ WHERE ─ Aggregate ─ HAVING ─ Window ─ select list ─ DISTINCT ─ ORDER BY ─ LIMIT
//! ```
//!
//! The expressions of all clauses are first bound over the columns of FROM. A value that a later stage computes (an
//! aggregate, a window function, a subquery, a set-returning function) is represented by a placeholder column
//! ([`placeholder`]). Each stage then adds its operator to the plan and replaces its placeholders, and any grouped
//! expressions, by the operator's output columns ([`stage`]).
//!
//! A column of an enclosing query becomes a parameter slot, which the `Apply` over that query's rows fills.

mod aggregate;
mod call;
mod clause;
mod coerce;
mod collation;
mod comparison;
mod cte;
mod ctid;
mod cursor;
mod definition;
mod domain;
mod environment;
mod expression;
mod from;
mod from_function;
mod grouping;
mod implicit_casts;
mod inline;
mod inline_table;
mod join;
mod join_subquery;
mod lift;
mod limit;
mod literal;
mod lookup;
mod operator;
mod ordered_set;
mod pending;
mod placeholder;
mod policy;
mod privileges;
mod procedure;
mod query;
mod range;
mod row;
mod scope;
mod search_cycle;
mod select;
mod sets;
mod slots;
mod stage;
mod standalone;
mod subquery;
mod subscript;
mod target;
#[cfg(test)]
mod tests;
mod upfront;
mod variables;
mod view;
mod window;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::{Catalog, Requirement, StoredQuery, SystemColumn, Table, TableUse};
use sqlstate::{SqlError, SqlResult};
use syntax::{ast, position};
use types::{Oid, SqlType};

pub use self::cursor::{CurrentOf, CursorKey};
pub use self::definition::{Definition, TextConverter, bind_definition, coerce_definition, column_default};
pub use self::domain::declared_output_type;
pub use self::environment::{Environment, NamedRelation};
pub use self::lift::Lifted;
pub use self::lookup::{bind_collation, bind_type};
pub use self::policy::bind_policy;
use self::privileges::Needs;
pub use self::procedure::{BoundCall, bind_procedure_call};
use self::slots::Slots;
pub use self::standalone::{BoundExpr, bind_alone, bind_conversion, bind_expression};
pub use self::variables::{Variable, VariableConflict, Variables};
pub use self::view::{bind_stored_query, bind_view};
pub use self::write::{ViewUpdatability, load_rows, view_updatability};
use crate::plan::Plan;

/// A bound query or data-modifying statement.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Bound {
    pub plan: Plan,
    /// The types of `$1`, `$2` …. Empty if the environment has variables.
    pub params: Vec<SqlType>,
    /// The total number of parameter slots: parameters or variables first, then the binder's own.
    pub slots: usize,
    /// The relations that it uses, for locks and the check against concurrent DDL.
    pub tables: Vec<(Table, TableUse)>,
    /// The tables among `tables` that only foreign key checks use.
    pub only_checked: Vec<Oid>,
    /// The caller must check these before it runs the plan.
    pub privileges: Vec<Requirement>,
    /// The slots of the variables that it reads, in ascending order.
    pub variables: Vec<usize>,
    /// The literals that became parameters. The caller must fill their slots, on the first execution too.
    pub lifted: Vec<Lifted>,
    /// Whether it calls a volatile user-defined function, which may write.
    pub calls_volatile_routine: bool,
    /// The keys that the query of a cursor returns after its result columns.
    pub cursor_keys: Vec<CursorKey>,
    /// The caller must fill the slots of these clauses.
    pub current_of: Vec<CurrentOf>,
}

/// Binds SELECT, VALUES, INSERT, UPDATE, DELETE or MERGE.
pub fn bind(statement: &ast::Statement, environment: Environment<'_>) -> SqlResult<Bound> {
    let system_time = statement.system_time().filter(|_| environment.allows_system_time);
    let (binder, plan) = bind_until_stable(environment, |binder| {
        binder.system_time = system_time.map(|written| written.text.clone());
        binder.statement(statement)
    })?;
    binder.finish(plan)
}

/// Runs `bind`, and repeats it if it discovers a need that had to be known from the start: a system column, a witness
/// column, a parameter whose slot was taken, or a write that SELECT policies do not restrict. These are rare, so the first
/// attempt assumes none.
fn bind_until_stable<'a, T>(
    environment: Environment<'a>,
    bind: impl Fn(&mut Binder<'a>) -> SqlResult<T>,
) -> SqlResult<(Binder<'a>, T)> {
    let mut binder = Binder::new(environment);
    loop {
        let known_unread = binder.unread_targets.len();
        let bound = interrupt::scope(environment.cancellation, || Ok(bind(&mut binder)))?;
        let lacks_witnesses = binder.missed_witness && !binder.adds_witnesses;
        let is_stable = binder.missed.is_empty() && !lacks_witnesses && binder.unread_targets.len() == known_unread;
        if is_stable && !binder.slots.collided() {
            // This error comes first: any other may be caused by a descriptor that this release does not understand.
            binder.tables.iter().try_for_each(|(table, _)| table.check_supported())?;
            return Ok((binder, bound?));
        }
        binder = Binder {
            slots: Slots::new(binder.slots.reserved()),
            system_columns: [binder.system_columns, binder.missed].concat(),
            adds_witnesses: binder.adds_witnesses || binder.missed_witness,
            unread_targets: binder.unread_targets,
            ..Binder::new(environment)
        };
    }
}

/// The state of binding one statement.
struct Binder<'a> {
    environment: Environment<'a>,
    /// The type of each `$n`; `None` until it is inferred.
    params: Vec<Option<SqlType>>,
    slots: Slots,
    /// The enclosing queries, outermost first. The last one is being bound.
    levels: Vec<scope::Level>,
    /// The CTEs in scope, innermost last.
    ctes: Vec<cte::CteInScope>,
    next_cte: usize,
    /// The number of CTEs that have been bound completely.
    finished_ctes: usize,
    /// The number of queries and data-modifying statements around the current position.
    nesting: usize,
    /// The views being expanded, to detect recursion.
    views: Vec<Oid>,
    /// The row-security policies being expanded, likewise.
    policies: Vec<Oid>,
    /// The owner of the view being expanded, for whom privileges and policies are checked. `None` is the current role.
    role: Option<Oid>,
    needs: Needs,
    /// The positions of the targets with row security of which the statement reads no column.
    unread_targets: BTreeSet<ast::At>,
    tables: Vec<(Table, TableUse)>,
    only_checked: Vec<Oid>,
    /// The statement's AS OF SYSTEM TIME clause. Subqueries may only repeat it.
    system_time: Option<String>,
    /// The system columns that every scan produces.
    system_columns: Vec<SystemColumn>,
    /// System columns that the statement names but that are not in `system_columns`.
    missed: Vec<SystemColumn>,
    /// Subqueries on the nullable side of an outer join get a [`scope::Relation::witness`].
    adds_witnesses: bool,
    /// The statement uses the whole row of such a subquery, which has no witness.
    missed_witness: bool,
    /// String literals and their positions, by the address of their text. The entry keeps that address in use.
    literals: BTreeMap<usize, (Arc<str>, ast::At)>,
    /// The stored query whose bindings resolve names, if one is being expanded.
    stored: Option<Arc<StoredQuery>>,
    /// Set while binding a query that is about to be stored.
    recorder: Option<view::Recorder>,
    /// The result will be stored in the catalog, not run.
    is_definition: bool,
    /// The number of SQL functions that are being inlined around this binder.
    inline_depth: usize,
    has_explicit_collation: bool,
    /// The declared types of the variables that the statement reads, by slot.
    variables_read: BTreeMap<usize, SqlType>,
    lifted: Vec<Lifted>,
    /// For each literal, by the position of its token, the number of its copies that are not parameters.
    constant_copies: BTreeMap<ast::At, isize>,
    /// The number of calls that were replaced by the function's body.
    inlined_calls: usize,
    calls_volatile_routine: bool,
    cursor_keys: Vec<CursorKey>,
    current_of: Vec<CurrentOf>,
}

impl<'a> Binder<'a> {
    fn new(environment: Environment<'a>) -> Binder<'a> {
        let declared = environment.param_types.iter();
        let params: Vec<_> = declared.map(|oid| (oid.0 != 0).then_some(SqlType::from(*oid))).collect();
        Binder {
            environment,
            slots: Slots::new(environment.variables.map_or(params.len(), |variables| variables.slots())),
            params,
            levels: Vec::new(),
            ctes: Vec::new(),
            next_cte: environment.relations.len(),
            finished_ctes: 0,
            nesting: 0,
            views: Vec::new(),
            policies: Vec::new(),
            role: None,
            needs: Needs::default(),
            unread_targets: BTreeSet::new(),
            tables: Vec::new(),
            only_checked: Vec::new(),
            system_time: None,
            system_columns: Vec::new(),
            missed: Vec::new(),
            adds_witnesses: false,
            missed_witness: false,
            literals: BTreeMap::new(),
            stored: environment.bindings.cloned(),
            recorder: None,
            is_definition: false,
            inline_depth: 0,
            has_explicit_collation: false,
            variables_read: BTreeMap::new(),
            lifted: Vec::new(),
            constant_copies: BTreeMap::new(),
            inlined_calls: 0,
            calls_volatile_routine: false,
            cursor_keys: Vec::new(),
            current_of: Vec::new(),
        }
    }

    fn statement(&mut self, statement: &ast::Statement) -> SqlResult<Plan> {
        match statement {
            ast::Statement::Query(query) => self.query(query),
            ast::Statement::Insert(insert) => self.insert(insert),
            ast::Statement::Update(update) => self.update(update),
            ast::Statement::Delete(delete) => self.delete(delete),
            ast::Statement::Merge(merge) => self.merge(merge),
            ast::Statement::NotSupported { what } => Err(SqlError::not_supported(what)),
            _ => Err(SqlError::new(sqlstate::INTERNAL_ERROR, "a statement without a plan was given to the binder")),
        }
    }

    fn finish(mut self, plan: Plan) -> SqlResult<Bound> {
        plan.check_depth()?;
        self.mark_constant_copies();
        Ok(Bound {
            plan,
            params: self.param_types()?,
            slots: self.slots.count(),
            tables: self.tables,
            only_checked: self.only_checked,
            privileges: self.needs.requirements(),
            variables: self.variables_read.into_keys().collect(),
            lifted: self.lifted,
            calls_volatile_routine: self.calls_volatile_routine,
            cursor_keys: self.cursor_keys,
            current_of: self.current_of,
        })
    }

    fn param_types(&self) -> SqlResult<Vec<SqlType>> {
        let known = |(index, ty): (usize, &Option<SqlType>)| {
            ty.filter(|ty| *ty != SqlType::UNKNOWN).ok_or_else(|| {
                let message = format!("could not determine data type of parameter ${}", index + 1);
                SqlError::new(sqlstate::INDETERMINATE_DATATYPE, message)
            })
        };
        self.params.iter().enumerate().map(known).collect()
    }

    fn catalog(&self) -> &'a Catalog {
        self.environment.catalog
    }

    /// An error that points at a position in the source.
    fn error_at(&self, at: ast::At, state: &'static str, message: impl Into<String>) -> SqlError {
        SqlError::new(state, message).at(Some(position(self.environment.source, at)))
    }

    /// A function that gives an error a position in the source.
    fn placed<E: Into<SqlError>>(&self, at: ast::At) -> impl Fn(E) -> SqlError + use<'a, E> {
        let source = self.environment.source;
        move |error| error.into().at(Some(position(source, at)))
    }

    fn uses(&mut self, table: &Table, how: TableUse) {
        self.only_checked.retain(|oid| *oid != table.oid);
        // A read of a partitioned table is listed by itself, because only a read is affected by a new partition.
        let merges_with =
            |known| table.partition_scheme().is_none() || (known == TableUse::Read) == (how == TableUse::Read);
        match self.tables.iter_mut().find(|(known, known_how)| known.oid == table.oid && merges_with(*known_how)) {
            Some((_, known)) => *known = how.max(*known),
            None => self.tables.push((table.clone(), how)),
        }
    }

    /// Allocates the id of a CTE or of a working table.
    fn new_cte(&mut self) -> usize {
        self.next_cte += 1;
        self.next_cte - 1
    }

    fn new_slot(&mut self) -> usize {
        self.slots.allocate()
    }
}
