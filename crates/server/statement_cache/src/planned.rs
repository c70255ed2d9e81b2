//! A plan, what the runner needs to know about it, and the conditions under which it can be reused.

use std::hash::{Hash, Hasher};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use catalog::{Catalog, CatalogReads, Requirement, Securable, ServerVersion, TableUses};
use env::FastPath;
use executor::{Formats, RowWrite, SettingUse, SmallQuery};
use functions::Expr;
use planner::bind::{Bound, CatalogColumn, CurrentOf, CursorKey};
use planner::plan::{Field, Node, Plan};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::Statement;
use types::{FunctionId, Oid, SqlType};

use crate::literals::Lifting;
use crate::plan_table::{PlanBudget, SharedTable};
use crate::{Need, Needs, PlanStatistics, Prepared, Shortcut};

pub struct Planned {
    pub plan: Plan,
    pub params: Vec<SqlType>,
    pub slots: usize,
    /// See [`Bound::declarations`].
    pub declarations: Vec<Option<SqlType>>,
    /// The memory that planning left allocated. Zero where the allocator does not measure it.
    pub bytes: usize,
    pub tables: TableUses,
    /// The command tag without its row count.
    pub tag: &'static str,
    /// The RowDescription message for the text format, once it has been sent.
    pub row_description: OnceLock<Box<[u8]>>,
    /// The statement itself is an INSERT, UPDATE, DELETE or MERGE.
    pub changes_rows: bool,
    /// It or one of its CTEs changes rows.
    pub writes: bool,
    /// It locks or writes rows, so it may have to restart.
    pub locks: bool,
    /// It calls a function that may write.
    pub calls_volatile_routine: bool,
    pub setting_use: SettingUse,
    /// See [`Bound::has_dependent_literals`].
    pub has_dependent_literals: bool,
    /// It reads `pg_prepared_statements` or `pg_cursors`.
    pub shows_session: bool,
    pub lifting: Lifting,
    pub statistics: PlanStatistics,
    /// For a cursor's query: the trailing columns that identify its rows in their tables.
    pub cursor_keys: Vec<CursorKey>,
    pub current_of: Vec<CurrentOf>,
    /// See [`Bound::catalog_columns`].
    pub catalog_columns: Vec<CatalogColumn>,
    /// Why the role of the plan's settings may not run it. PREPARE succeeds all the same.
    pub denial: Option<SqlError>,
    /// The routines on which that role needs EXECUTE to run it.
    pub routines: Vec<Oid>,
    /// The privileges that it needs on relations. A read of the past has further conditions.
    pub relations: Vec<Requirement>,
    /// Filled by the first execution.
    pub formats: Arc<Formats>,
    pub write_plans: Arc<executor::write::WritePlans>,
    /// The query id and the plan id of `pg_stat_statements`, once they have been needed.
    pub identity: OnceLock<(i64, u64)>,
    pub row_write: Option<RowWrite>,
    /// Set only if a proxy provides all that it needs.
    pub small_query: Option<SmallQuery>,
    pub needs: Needs,
    /// Set once it is known that no proxy can run the statement, for a reason that the plan does not show.
    pub needs_client: AtomicBool,
    /// The runs of a small query that stay at the gateway, because a proxy has declined it.
    pub runs_at_gateway: AtomicU8,
    /// See [`Planned::count_run`].
    runs: AtomicUsize,
    /// The descriptors and name lookups from which the plan was made.
    reads: CatalogReads,
    settings: Arc<PlanSettings>,
}

/// The settings under which names and constants were resolved.
#[derive(Debug, PartialEq, Eq)]
pub struct PlanSettings {
    pub database: Oid,
    pub user: Oid,
    pub server_version: ServerVersion,
    pub row_security: bool,
    pub restricts_views: bool,
    pub search_path: Vec<String>,
    pub eval: types::Settings,
    pub array_nulls: bool,
    /// `cairn.optimizer`: if it is off, plans run as the binder makes them.
    pub optimizer: bool,
    /// Early pruning is enabled. No other fast path changes plans.
    pub prunes_early: bool,
    /// `enable_seqscan` is off.
    pub avoids_seq_scans: bool,
    /// `enable_indexscan` is off.
    pub avoids_vector_indexes: bool,
    /// `cairn.random_costs`.
    pub random_costs: u32,
    /// The version of the transaction's uncommitted statistics. It keeps other sessions from plans that were made with them.
    pub own_statistics: u64,
}

/// Only the settings that take many values on one node are hashed.
impl Hash for PlanSettings {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.database, self.user, self.own_statistics, &self.search_path).hash(state);
    }
}

impl Planned {
    /// `catalog` has recorded the lookups of the binder and the optimiser. `need_of_builtin` classifies a built-in function.
    pub fn new(
        prepared: &Prepared,
        bound: Bound,
        catalog: &Catalog,
        settings: Arc<PlanSettings>,
        statistics: PlanStatistics,
        denial: Option<SqlError>,
        need_of_builtin: fn(FunctionId) -> Option<Need>,
    ) -> Planned {
        let is_on_relation = |required: &&Requirement| matches!(required.object, Securable::Relation(_));
        let relations = bound.privileges.iter().filter(is_on_relation).cloned().collect();
        let routines = bound.privileges.iter().filter_map(|required| match (&required.object, required.role) {
            (Securable::Routine(oid), None) => Some(*oid),
            _ => None,
        });
        let routines: Vec<Oid> = routines.collect();
        let Bound { plan, params, slots, tables, lifted, calls_volatile_routine, cursor_keys, current_of, .. } = bound;
        let writes = plan.nodes().any(Node::is_write);
        let shows_session = plan.nodes().any(shows_session);
        let is_historic = prepared.statement.as_ref().is_some_and(|statement| statement.system_time().is_some());
        let mut needs = Needs::of(&plan, &tables, need_of_builtin);
        needs.add((is_historic || !bound.catalog_columns.is_empty()).then_some(Need::GeneralPath));
        needs.add(calls_volatile_routine.then_some(Need::Session));
        let formats = Arc::<Formats>::default();
        let is_portable_query =
            needs.allow(Shortcut::Forwarding) && !needs.contains(Need::Locks) && cursor_keys.is_empty();
        Planned {
            declarations: bound.declarations,
            catalog_columns: bound.catalog_columns,
            has_dependent_literals: bound.has_dependent_literals,
            row_write: RowWrite::of(&plan, catalog, &formats),
            small_query: is_portable_query.then(|| SmallQuery::of(&plan, catalog, &formats)).flatten(),
            needs,
            runs_at_gateway: AtomicU8::new(0),
            needs_client: AtomicBool::new(false),
            bytes: 0,
            tag: tag(prepared.statement.as_ref()),
            row_description: OnceLock::new(),
            changes_rows: !matches!(prepared.statement, Some(Statement::Query(_))),
            writes,
            locks: needs.contains(Need::Locks),
            calls_volatile_routine,
            shows_session,
            setting_use: SettingUse::of(&plan),
            lifting: Lifting::new(prepared, lifted),
            statistics,
            cursor_keys,
            current_of,
            denial,
            relations,
            routines,
            formats,
            write_plans: Arc::default(),
            identity: OnceLock::new(),
            runs: AtomicUsize::new(0),
            reads: catalog.reads(),
            settings,
            plan,
            params,
            slots,
            tables,
        }
    }

    pub fn check_privileges(&self) -> SqlResult<()> {
        self.denial.clone().map_or(Ok(()), Err)
    }

    pub fn is_valid(&self, catalog: &Catalog, settings: &Arc<PlanSettings>) -> bool {
        (Arc::ptr_eq(&self.settings, settings) || self.settings == *settings) && self.is_current(catalog)
    }

    /// [`Planned::is_valid`] under its own settings.
    pub(crate) fn is_current(&self, catalog: &Catalog) -> bool {
        self.reads.is_valid(catalog) && self.statistics.is_current()
    }

    /// False after the changes for which PostgreSQL analyses a statement again: of its objects, or of the search path.
    pub(crate) fn has_same_names(&self, catalog: &Catalog, settings: &PlanSettings) -> bool {
        self.settings.search_path == settings.search_path && self.reads.is_valid(catalog)
    }

    /// The settings under which it was made, if they may give a literal another meaning than these do.
    pub fn other_literal_settings(&self, eval: &types::Settings, array_nulls: bool) -> Option<&Arc<PlanSettings>> {
        (self.settings.eval != *eval || self.settings.array_nulls != array_nulls).then_some(&self.settings)
    }

    pub(crate) fn settings(&self) -> &Arc<PlanSettings> {
        &self.settings
    }

    /// Keeps the plan in `table`. Its variants will be charged to the same budget.
    pub(crate) fn keep_in<K>(self: &Arc<Self>, table: &SharedTable<K, Planned>, key: K, budget: &Arc<PlanBudget>)
    where
        K: Clone + Hash + Eq + Send + Sync + 'static,
    {
        self.statistics.set_budget(budget);
        budget.keep(table, key, self.clone(), self.bytes);
    }

    /// Returns the number of runs with this one. The count stops where it no longer matters, so that the sessions which share a
    /// plan do not keep writing to it.
    pub fn count_run(&self) -> usize {
        let runs = self.runs.load(Relaxed) + 1;
        if runs < FastPath::CompiledStatement.threshold() {
            self.runs.store(runs, Relaxed);
        }
        runs
    }

    /// The result columns; `None` for a statement that returns no rows.
    pub fn fields(&self) -> Option<&[Field]> {
        let width = self.cursor_keys.first().map_or(self.plan.fields.len(), |key| key.columns.start);
        (!self.changes_rows || width > 0 && self.catalog_columns.is_empty()).then(|| &self.plan.fields[..width])
    }

    /// The expression of `SELECT expression`, if it reads no table.
    pub fn expression(&self) -> Option<&Expr> {
        let is_one_empty_row =
            |plan: &Plan| matches!(&plan.node, Node::Values { rows } if matches!(&rows[..], [row] if row.is_empty()));
        let exprs = match &self.plan.node {
            Node::Values { rows } if rows.len() == 1 => &rows[0],
            Node::Project { input, exprs } if is_one_empty_row(input) => exprs,
            _ => return None,
        };
        match &exprs[..] {
            [expr] => Some(expr),
            _ => None,
        }
    }

    /// The kind of a statement that locks or writes, for messages.
    pub fn verb(&self) -> &'static str {
        let write =
            self.plan.nodes().find_map(|node| if let Node::Modify(modify) = node { Some(modify) } else { None });
        write.map_or("SELECT FOR UPDATE", |modify| modify.verb())
    }
}

fn tag(statement: Option<&Statement>) -> &'static str {
    match statement {
        Some(Statement::Insert(_)) => "INSERT 0",
        Some(Statement::Update(_)) => "UPDATE",
        Some(Statement::Delete(_)) => "DELETE",
        Some(Statement::Merge(_)) => "MERGE",
        _ => "SELECT",
    }
}

fn shows_session(node: &Node) -> bool {
    matches!(node, Node::VirtualScan { table, .. } if matches!(&*table.name, "pg_prepared_statements" | "pg_cursors"))
}
