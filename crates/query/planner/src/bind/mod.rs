//! The binder: resolves names, chooses overloads and makes conversions explicit, which turns a syntax tree into a plan.
//!
//! The rules are PostgreSQL's, and so are the errors (SQLSTATE, wording, position). The resulting plan is correct but
//! naive: a `Scan` reads its whole table, conditions are `Filter`s, and each subquery is an `Apply`. The optimiser makes
//! it fast.
//!
//! The plan is in the logical form: each column has an id that is unique in the statement ([`columns`]). A column that is
//! discovered late therefore disturbs no other ([`late_columns`]), and a statement is bound in one pass.
//!
//! ## How a SELECT is bound
//!
//! ```text
//! FROM ─ WHERE ─ Aggregate ─ HAVING ─ Window ─ select list ─ DISTINCT ─ ORDER BY ─ LIMIT
//! ```
//!
//! The expressions of all clauses are first bound over the columns of FROM. A value that a later phase computes (an
//! aggregate, a window function, a subquery, a set-returning function) is represented by a placeholder column
//! ([`placeholder`]). Each phase then adds its operator to the plan and replaces its placeholders, and any grouped
//! expressions, by the operator's output columns ([`phase`]).
//!
//! A column of an enclosing query becomes a parameter slot, which the `Apply` over that query's rows fills.

mod aggregate;
mod call;
mod choices;
mod circuit;
mod clause;
mod coerce;
mod collation;
mod columns;
mod comparison;
mod cte;
mod cursor;
mod default_collation;
mod definition;
mod domain;
mod environment;
mod equal_values;
mod expression;
mod from;
mod from_function;
mod grouping;
mod implicit_casts;
mod inline;
mod inline_table;
mod join;
mod join_subquery;
mod json;
mod json_casts;
mod json_query;
mod json_table;
mod late_columns;
mod lift;
mod limit;
mod literal;
mod lookup;
mod operator;
mod ordered_set;
mod ordering;
mod pending;
mod phase;
mod placeholder;
mod policy;
mod polymorphic;
mod privileges;
mod procedure;
mod query;
mod range;
mod row;
mod row_trace;
mod scope;
mod search_cycle;
mod select;
mod sets;
mod shape;
mod slots;
mod standalone;
mod state;
mod stored;
mod subquery;
mod subscript;
mod system_values;
mod target;
mod text_casts;
mod upfront;
mod upgrade;
mod user_aggregate;
mod variables;
mod variants;
mod view;
mod window;
mod write;

use catalog::{Catalog, Requirement, Table, TableUse, TableUses};
use sqlstate::{SqlError, SqlResult};
use syntax::{ast, position};
use types::{Collation, SqlType};

use self::columns::ColumnIds;
pub use self::cursor::{CurrentOf, CursorKey};
pub use self::definition::{Definition, bind_definition, coerce_definition, column_default};
pub use self::domain::{declared_output_type, declared_record, declared_type_over, remove_own_casts_over};
pub use self::environment::{Environment, NamedRelation};
pub use self::inline::is_immutable_when_inlined;
use self::late_columns::LateColumns;
pub use self::lift::{Lifted, LiftedLiteral};
pub use self::lookup::{bind_collation, bind_existing_type, bind_type};
pub use self::policy::bind_policy;
pub use self::procedure::{BoundCall, bind_procedure_call};
use self::slots::Slots;
pub use self::standalone::{BoundExpr, bind_alone, bind_conversion, bind_expression};
use self::state::{Expansion, Findings, Literals, Scopes};
pub use self::stored::TextConverter;
pub use self::variables::{FormerRow, Variable, VariableConflict, Variables};
pub use self::view::{bind_stored_definition, bind_stored_query, bind_view};
pub use self::write::{CatalogColumn, ViewUpdatability, load_rows, view_updatability};
use crate::plan::Plan;

/// A bound query or data-modifying statement.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Bound {
    /// In the logical form. It must be optimised or lowered before it runs.
    pub plan: Plan,
    /// The types of `$1`, `$2` …. Empty if the environment has variables.
    pub params: Vec<SqlType>,
    /// The total number of parameter slots: parameters or variables first, then the binder's own.
    pub slots: usize,
    /// The number of slots for parameters or variables.
    pub caller_slots: usize,
    /// The relations that it uses, for locks and the check against concurrent DDL. The partitions that it reads are not
    /// among them, because the optimiser chooses those.
    pub tables: TableUses,
    /// The caller must check these before it runs the plan.
    pub privileges: Vec<Requirement>,
    /// The slots of the variables that it reads, in ascending order.
    pub variables: Vec<usize>,
    /// For each result column, its domain, or a `record` that has the domains of its fields. Empty unless the environment has
    /// variables.
    pub declarations: Vec<Option<SqlType>>,
    /// The literals that became parameters. The caller must fill their slots, on the first execution too.
    pub lifted: Vec<Lifted>,
    /// Whether it calls a volatile user-defined function, which may write.
    pub calls_volatile_routine: bool,
    /// Whether its text has a literal whose meaning may depend on `DateStyle`, `IntervalStyle`, `TimeZone` or `array_nulls`.
    pub has_dependent_literals: bool,
    /// The keys that the query of a cursor returns after its result columns.
    pub cursor_keys: Vec<CursorKey>,
    /// The caller must fill the slots of these clauses.
    pub current_of: Vec<CurrentOf>,
    /// The columns that an UPDATE of a system catalog sets. The plan then writes nothing. For each row it returns the object's OID,
    /// and the old and the new value of each column.
    pub catalog_columns: Vec<CatalogColumn>,
}

/// Binds SELECT, VALUES, INSERT, UPDATE, DELETE or MERGE.
pub fn bind(statement: &ast::Statement, environment: Environment<'_>) -> SqlResult<Bound> {
    let system_time = statement.system_time().filter(|_| environment.allows_system_time);
    let mut binder =
        Binder { system_time: system_time.map(|written| written.text.clone()), ..Binder::new(environment) };
    let plan = binder.run(|binder| binder.statement(statement))?;
    binder.finish(plan)
}

/// The state of binding one statement.
struct Binder<'a> {
    environment: Environment<'a>,
    /// The collation of the database.
    default_collation: Collation,
    /// The type of each `$n`; `None` until it is inferred.
    params: Vec<Option<SqlType>>,
    slots: Slots,
    ids: ColumnIds,
    next_cte: usize,
    late: LateColumns,
    scopes: Scopes,
    expansion: Expansion,
    literals: Literals,
    findings: Findings,
    /// The statement's AS OF SYSTEM TIME clause. Subqueries may only repeat it.
    system_time: Option<String>,
    /// Set while binding a query that is about to be stored.
    recorder: Option<view::Recorder>,
    /// The result will be stored in the catalog, not run.
    is_definition: bool,
    /// User-defined casts to `json` are left to the code that evaluates the result.
    defers_json_casts: bool,
}

impl<'a> Binder<'a> {
    fn new(environment: Environment<'a>) -> Binder<'a> {
        let declared = environment.param_types.iter();
        let params: Vec<_> = declared.map(|oid| (oid.0 != 0).then_some(SqlType::from(*oid))).collect();
        Binder {
            environment,
            default_collation: environment.catalog.default_collation(environment.path.database),
            slots: Slots::new(environment.variables.map_or(params.len(), |variables| variables.slots())),
            params,
            ids: ColumnIds::default(),
            next_cte: environment.relations.len(),
            late: LateColumns::default(),
            scopes: Scopes::default(),
            expansion: Expansion { stored: environment.bindings.cloned(), ..Expansion::default() },
            literals: Literals::default(),
            findings: Findings::default(),
            system_time: None,
            recorder: None,
            is_definition: false,
            defers_json_casts: false,
        }
    }

    /// Runs `bind` so that it can be cancelled.
    fn run<T>(&mut self, bind: impl FnOnce(&mut Self) -> SqlResult<T>) -> SqlResult<T> {
        let cancellation = self.environment.cancellation;
        let bound = interrupt::scope(cancellation, || Ok(bind(self)))?;
        // This error comes first: any other may be caused by a descriptor that this release does not understand.
        self.findings.tables.own().iter().try_for_each(|(table, _)| table.check_supported())?;
        bound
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

    fn finish(mut self, mut plan: Plan) -> SqlResult<Bound> {
        plan.check_depth()?;
        let columns = if self.environment.variables.is_some() { &plan.result_node().ids[..] } else { &[] };
        let declarations = columns.iter().map(|id| self.output_domain(&plan, *id)).collect();
        // A definition is checked when a statement uses it.
        if !self.is_definition {
            self.run(|binder| system_values::restrict_uses(&mut plan, &binder.ids))?;
        }
        shape::normalise(&mut plan);
        self.read_indexed_literals(&mut plan);
        self.mark_constant_copies();
        self.slots.settle_plan(&mut plan);
        if self.default_collation != Collation::DEFAULT {
            self.run(|binder| {
                default_collation::resolve_collations(&mut plan, binder.default_collation);
                Ok(())
            })?;
        }
        let of_cursors = self.findings.current_of.iter_mut().flat_map(|clause| &mut clause.slots);
        for slot in self.literals.lifted.iter_mut().map(|lifted| &mut lifted.slot).chain(of_cursors) {
            *slot = self.slots.settled(*slot);
        }
        Ok(Bound {
            plan,
            params: self.param_types()?,
            slots: self.slots.settled(self.slots.count()),
            caller_slots: self.slots.of_caller(),
            tables: self.findings.tables,
            privileges: self.findings.needs.requirements(),
            variables: self.findings.variables_read.into_keys().collect(),
            declarations,
            lifted: self.literals.lifted,
            calls_volatile_routine: self.findings.calls_volatile_routine,
            has_dependent_literals: self.findings.has_dependent_literals,
            cursor_keys: self.findings.cursor_keys,
            current_of: self.findings.current_of,
            catalog_columns: self.findings.catalog_columns,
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
        if table.is_hierarchy() {
            for member in self.catalog().partition_tree(table) {
                self.findings.tables.add(member, how);
            }
        } else {
            self.findings.tables.add(table, how);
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
