//! Statements that are parsed, and plans that are made for them.

use std::sync::{Arc, OnceLock};

use expr::{Oid, SqlType};
use keyspace::Timestamp;
use parking_lot::Mutex;

use catalog::{Table, TableUse};
use planner::bind::Bound;
use planner::plan::{Field, Node, Plan};
use syntax::ast::{At, Ddl, Statement, Utility};

/// A statement of the client's, by the extended protocol, by PREPARE, or one of a simple message.
pub(crate) struct Prepared {
    /// The whole text that positions count in.
    pub source: Arc<str>,
    /// `None`: an empty statement.
    pub statement: Option<Statement>,
    /// Parameter types that the client gave; 0 leaves one to us.
    pub declared: Vec<Oid>,
    /// By PREPARE (`pg_prepared_statements.from_sql`).
    pub from_sql: bool,
    /// The first parameter that it names: a simple query has none.
    pub parameter: Option<(u32, At)>,
    /// Microseconds since 2000.
    pub prepared_at: i64,
    /// The newest last. Sessions share a statement, and those with another role, database or search path need their own plan.
    plans: Mutex<Vec<Arc<Planned>>>,
}

/// Plans kept for one statement.
const PLANS_MAX: usize = 4;

/// A plan and what must hold for it to be used again.
pub(crate) struct Planned {
    pub validity: Validity,
    pub plan: Plan,
    pub params: Vec<SqlType>,
    pub slots: usize,
    pub tables: Vec<(Table, TableUse)>,
    pub writes: bool,
    /// It may be run again before it ends: it locks rows, or it writes.
    pub locks: bool,
    /// It reads what the session knows of itself.
    pub shows_session: bool,
    /// Made by its first execution.
    pub formats: Arc<executor::Formats>,
    /// Looked for by its first execution.
    point: OnceLock<Option<executor::PointRead>>,
}

/// The plan is right for a catalog and for the settings that names and constants were resolved under.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Validity {
    /// `None`: made in a transaction that has changed the catalog; never used again.
    pub catalog: Option<Timestamp>,
    pub database: Oid,
    pub settings: Arc<PlanSettings>,
}

/// Interned by the session, so that comparing two is nearly always comparing pointers.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PlanSettings {
    pub user: String,
    pub search_path: Vec<String>,
    pub eval: expr::Settings,
    /// `cairn.optimizer`: if off, plans run as the binder makes them.
    pub optimizer: bool,
}

impl Validity {
    pub fn holds(&self, now: &Validity) -> bool {
        self.catalog.is_some()
            && self.catalog == now.catalog
            && self.database == now.database
            && (Arc::ptr_eq(&self.settings, &now.settings) || self.settings == now.settings)
    }
}

impl Prepared {
    pub fn new(source: Arc<str>, statement: Option<Statement>, declared: Vec<Oid>, prepared_at: i64) -> Prepared {
        Prepared { source, statement, declared, from_sql: false, parameter: None, prepared_at, plans: Mutex::default() }
    }

    /// A statement that stands in this one, with the same text and parameters.
    pub fn part(&self, statement: Statement) -> Prepared {
        Prepared::new(self.source.clone(), Some(statement), self.declared.clone(), self.prepared_at)
    }

    pub fn plan_for(&self, now: &Validity) -> Option<Arc<Planned>> {
        self.plans.lock().iter().rev().find(|planned| planned.validity.holds(now)).cloned()
    }

    pub fn keep_plan(&self, planned: Arc<Planned>) {
        if planned.validity.catalog.is_none() {
            return;
        }
        let mut plans = self.plans.lock();
        plans.retain(|kept| kept.validity.catalog >= planned.validity.catalog);
        if plans.len() == PLANS_MAX {
            plans.remove(0);
        }
        plans.push(planned);
    }

    pub fn forget_plan(&self) {
        self.plans.lock().clear();
    }

    /// True if its newest plan is a point read. The plan under the current catalog very likely is one too.
    pub fn is_point_read(&self) -> bool {
        self.plans.lock().last().is_some_and(|planned| planned.point(self).is_some())
    }

    /// Does it go through the planner?
    pub fn is_planned(&self) -> bool {
        matches!(
            self.statement,
            Some(Statement::Query(_) | Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_))
        )
    }

    /// Does all that it does come to nothing when its transaction is given up, so that it may run again in the next?
    /// `COMMIT AND CHAIN` does not: the block that follows is the same for the message, and what came before it is done.
    pub fn repeats(&self) -> bool {
        match &self.statement {
            Some(Statement::Utility(utility)) => matches!(
                **utility,
                Utility::Begin { .. }
                    | Utility::Commit { chain: false }
                    | Utility::Savepoint(_)
                    | Utility::Release(_)
                    | Utility::RollbackTo(_)
                    | Utility::SetTransaction { .. }
                    | Utility::SetConstraints { .. }
                    | Utility::LockTable { .. }
            ),
            Some(Statement::Ddl(_)) => true,
            _ => self.is_planned(),
        }
    }

    /// What ends or mends a failed block runs in it; nothing else does.
    pub fn ends_transaction(&self) -> bool {
        let Some(Statement::Utility(utility)) = &self.statement else { return false };
        matches!(
            **utility,
            Utility::Commit { .. } | Utility::Rollback { .. } | Utility::RollbackTo(_) | Utility::PrepareTransaction(_)
        )
    }
}

impl Planned {
    pub fn new(validity: Validity, bound: Bound) -> Planned {
        let Bound { plan, params, slots, tables } = bound;
        let writes = writes(&plan);
        let locks = writes || locks(&plan);
        let shows_session = shows_session(&plan);
        Planned {
            validity,
            plan,
            params,
            slots,
            tables,
            writes,
            locks,
            shows_session,
            formats: Arc::default(),
            point: OnceLock::new(),
        }
    }

    /// If it reads one row by its primary key, now, and does nothing else. `prepared` is what it was made for.
    pub fn point(&self, prepared: &Prepared) -> Option<&executor::PointRead> {
        let look = || {
            let is_of_now = prepared.statement.as_ref().is_some_and(|statement| statement.system_time().is_none());
            let is_plain = is_of_now && self.slots <= self.params.len() && !self.shows_session;
            if is_plain { executor::PointRead::of(&self.plan, &self.formats) } else { None }
        };
        self.point.get_or_init(look).as_ref()
    }

    /// The columns of its answer; none for a statement that gives no rows.
    pub fn fields(&self) -> Option<&[Field]> {
        returns_rows(&self.plan).then_some(&self.plan.fields)
    }
}

/// What the planner gets of a statement: all of it, or the query of DECLARE or of CREATE TABLE AS.
pub(crate) fn planned_part(statement: &Statement) -> Option<Statement> {
    let query = match statement {
        Statement::Query(_) | Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) => {
            return Some(statement.clone());
        }
        Statement::Ddl(ddl) => match &**ddl {
            Ddl::CreateTableAs(create) => &create.query.query,
            _ => return None,
        },
        Statement::Utility(utility) => match &**utility {
            Utility::DeclareCursor(declare) => &declare.query,
            _ => return None,
        },
        _ => return None,
    };
    Some(Statement::Query(Box::new(query.clone())))
}

fn returns_rows(plan: &Plan) -> bool {
    match &plan.node {
        Node::Insert(insert) => !insert.returning.is_empty(),
        Node::Update(update) => !update.returning.is_empty(),
        Node::Delete(delete) => !delete.returning.is_empty(),
        Node::With { body, .. } => returns_rows(body),
        _ => true,
    }
}

fn writes(plan: &Plan) -> bool {
    matches!(plan.node, Node::Insert(_) | Node::Update(_) | Node::Delete(_))
        || plan.node.inputs().into_iter().any(writes)
}

fn shows_session(plan: &Plan) -> bool {
    let here = match &plan.node {
        Node::VirtualScan { table, .. } => matches!(&*table.name, "pg_prepared_statements" | "pg_cursors"),
        _ => false,
    };
    here || plan.node.inputs().into_iter().any(shows_session)
}

fn locks(plan: &Plan) -> bool {
    let here = match &plan.node {
        Node::LockRows { .. } => true,
        Node::Scan(scan) => scan.lock.is_some(),
        Node::LookupJoin { scan, .. } => scan.lock.is_some(),
        _ => false,
    };
    here || plan.node.inputs().into_iter().any(locks)
}
