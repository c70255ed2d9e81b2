//! FOR UPDATE and the other locking clauses. They apply to the tables in FROM, including those in subqueries and views.
//!
//! `Node::LockRows` locks rows after all filters and joins, so primary key columns must be passed up to it. A subquery
//! with a LIMIT locks its own rows.

use functions::Expr;

use super::Pending;
use crate::bind::Binder;
use crate::plan::{Apply, ApplyKind, Join, LockTarget, Node, Plan, Scan};
use catalog::{Table, TableUse};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, Distinctness, LockStrength, Locking};

/// The columns of the relation that OF names. `None` means every table below the plan.
type Named<'n> = Option<&'n [usize]>;

/// The items of FROM that locking clauses apply to. They need the UPDATE privilege, and UPDATE policies restrict them.
#[derive(Default)]
pub(in crate::bind) struct Locked {
    all: bool,
    names: Vec<String>,
}

impl Locked {
    pub fn new(clauses: &[Locking], is_inherited: bool) -> Locked {
        let names = clauses.iter().flat_map(|clause| &clause.of).map(|name| name.name.text.clone()).collect();
        Locked { all: is_inherited || clauses.iter().any(|clause| clause.of.is_empty()), names }
    }

    pub fn includes(&self, name: &ast::Name) -> bool {
        self.all || self.names.contains(&name.text)
    }
}

/// Only rows that come from one row of each table can be locked.
pub(super) fn check(select: &ast::Select, locking: &[Locking], grouped: bool, pending: &Pending) -> SqlResult<()> {
    let Some(locking) = locking.first() else { return Ok(()) };
    let refused = [
        (!matches!(select.distinct, Distinctness::All), "DISTINCT clause"),
        (!select.group_by.is_empty(), "GROUP BY clause"),
        (select.having.is_some(), "HAVING clause"),
        (grouped, "aggregate functions"),
        (!pending.windows.is_empty(), "window functions"),
        (!pending.sets.is_empty(), "set-returning functions in the target list"),
    ];
    match refused.into_iter().find(|(is_present, _)| *is_present) {
        Some((_, what)) => Err(not_allowed(locking, what)),
        None => Ok(()),
    }
}

fn not_allowed(locking: &Locking, what: &str) -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("{} is not allowed with {what}", locking.strength.sql()))
}

fn not_applicable(locking: &Locking, what: &str) -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("{} cannot be applied to {what}", locking.strength.sql()))
}

impl Binder<'_> {
    /// The tables that the clause locks. Their key columns are added to the output of `from` where they are missing.
    pub(super) fn locked_tables(&mut self, from: &mut Plan, locking: &Locking) -> SqlResult<Vec<LockTarget>> {
        if locking.of.is_empty() {
            return self.locked_below(from, None, locking);
        }
        let mut targets = Vec::new();
        for name in &locking.of {
            let columns = self.columns_to_lock(name, locking)?;
            targets.extend(self.locked_below(from, Some(&columns), locking)?);
        }
        Ok(targets)
    }

    /// The columns of a relation that OF names.
    fn columns_to_lock(&mut self, name: &ast::ObjectName, locking: &Locking) -> SqlResult<Vec<usize>> {
        let clause = locking.strength.sql();
        if name.schema.is_some() {
            let message = format!("{clause} must specify unqualified relation names");
            return Err(self.error_at(name.at(), sqlstate::SYNTAX_ERROR, message));
        }
        let relation = self.level().scope.relations.iter().find(|relation| relation.name == name.name.text);
        let columns = relation.map(|relation| relation.columns.iter().map(|column| column.id).collect::<Vec<_>>());
        columns.ok_or_else(|| {
            let message = format!("relation \"{}\" in {clause} clause not found in FROM clause", name.name);
            self.error_at(name.at(), sqlstate::UNDEFINED_TABLE, message)
        })
    }

    fn locked_below(&mut self, plan: &mut Plan, named: Named<'_>, locking: &Locking) -> SqlResult<Vec<LockTarget>> {
        stacker::maybe_grow(64 << 10, 1 << 20, || self.locked_here(plan, named, locking))
    }

    fn locked_here(&mut self, plan: &mut Plan, named: Named<'_>, locking: &Locking) -> SqlResult<Vec<LockTarget>> {
        let is_join = matches!(plan.node, Node::Join(_) | Node::Apply(_));
        let named = match named {
            Some(named) if !returns_any(plan, named) => return Ok(Vec::new()),
            // The relation is further down, or it is a join.
            Some(named) if is_join || plan.row_ids().iter().any(|id| !named.contains(id)) => Some(named),
            Some(_) => {
                check_named(&plan.node, locking)?;
                None
            }
            None => None,
        };
        match &mut plan.node {
            Node::Scan(scan) if scan.table.query().is_some() && !self.is_definition => {
                let message = format!("cannot lock rows in materialized view \"{}\"", scan.table.name);
                Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message))
            }
            Node::Scan(scan) => {
                let key = key_of_scan(scan)?.into_iter().map(|position| plan.ids[position]).collect();
                Ok(vec![self.lock_target(&scan.table, key, locking)])
            }
            Node::VirtualScan { table, .. } => {
                let what = format!("{} of \"{}\", which is not a table,", locking.strength.sql(), table.name);
                Err(SqlError::not_supported(what))
            }
            Node::Filter { input, .. }
            | Node::Barrier { input }
            | Node::Sample { input, .. }
            | Node::Sort { input, .. }
            | Node::LockRows { input, .. }
            | Node::With { body: input, .. } => self.locked_below(input, named, locking),
            Node::Project { input, exprs } => {
                let named = named.map(|named| named_below(named, &plan.ids, exprs));
                let targets = self.locked_below(input, named.as_deref(), locking)?;
                targets.iter().flat_map(|target| &target.key).for_each(|id| plan.pass_on(*id));
                Ok(targets)
            }
            Node::Join(Join { left, right, .. })
            | Node::Apply(Apply { outer: left, inner: right, kind: ApplyKind::Lateral { .. }, .. }) => {
                if named.is_some_and(|named| returns_any(left, named) && returns_any(right, named)) {
                    return Err(not_applicable(locking, "a join"));
                }
                let mut targets = self.locked_below(left, named, locking)?;
                targets.extend(self.locked_below(right, named, locking)?);
                Ok(targets)
            }
            // The tables of a subquery in a condition are not locked.
            Node::Apply(Apply { outer, .. }) => self.locked_below(outer, named, locking),
            Node::Limit { input, .. } => {
                let row = input.row_ids();
                let targets = self.locked_below(input, None, locking)?;
                if !targets.is_empty() {
                    let node = Node::LockRows { input: Box::new(input.take()), targets, limit: None };
                    **input = Plan::passing(node).with_row(&row);
                }
                Ok(Vec::new())
            }
            Node::Distinct { .. } => Err(not_allowed(locking, "DISTINCT clause")),
            Node::Aggregate { keys, .. } if keys.is_empty() => Err(not_allowed(locking, "aggregate functions")),
            Node::Aggregate { .. } => Err(not_allowed(locking, "GROUP BY clause")),
            Node::Window { .. } => Err(not_allowed(locking, "window functions")),
            Node::ProjectSet { .. } => Err(not_allowed(locking, "set-returning functions in the target list")),
            Node::SetOperation { .. } => Err(not_allowed(locking, "UNION/INTERSECT/EXCEPT")),
            // VALUES, functions and WITH queries have no rows to lock.
            _ => Ok(Vec::new()),
        }
    }

    /// `key` is the primary key, or the whole row of a partitioned table, from which the executor finds the partition.
    fn lock_target(&mut self, table: &Table, key: Vec<usize>, locking: &Locking) -> LockTarget {
        let mode = match locking.strength {
            LockStrength::KeyShare => keyspace::LockMode::KeyShare,
            LockStrength::Share => keyspace::LockMode::Share,
            LockStrength::NoKeyUpdate => keyspace::LockMode::NoKeyUpdate,
            LockStrength::Update => keyspace::LockMode::Update,
        };
        self.uses(table, TableUse::Lock);
        self.findings.tables.add_target(table, TableUse::Lock);
        let wait = match locking.wait {
            ast::LockWait::Block => keyspace::LockWait::Block { timeout: None },
            ast::LockWait::NoWait => keyspace::LockWait::NoWait,
            ast::LockWait::SkipLocked => keyspace::LockWait::SkipLocked,
        };
        LockTarget { table: table.clone(), key, mode, wait }
    }
}

/// The positions of a [`LockTarget::key`] in the output of a scan.
fn key_of_scan(scan: &Scan) -> SqlResult<Vec<usize>> {
    if !scan.table.stores_rows() {
        return Ok((0..scan.table.row_columns().count()).collect());
    }
    let parts = scan.table.primary().into_iter().flat_map(|primary| &primary.columns);
    let key = parts.map(|part| scan.columns.iter().position(|column| *column == part.column)).collect::<Option<_>>();
    key.ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "a table's key is not among its columns"))
}

/// OF may name a table, a view or a subquery.
fn check_named(node: &Node, locking: &Locking) -> SqlResult<()> {
    match node {
        Node::FunctionScan { .. } => Err(not_applicable(locking, "a function")),
        Node::CteScan { .. } | Node::WorkingTable { .. } => Err(not_applicable(locking, "a WITH query")),
        _ => Ok(()),
    }
}

/// Maps `named` from a projection's output to its input.
fn named_below(named: &[usize], ids: &[usize], exprs: &[Expr]) -> Vec<usize> {
    let source = |(id, expr): (&usize, &Expr)| match expr {
        Expr::Column { index, .. } if named.contains(id) => Some(*index),
        _ => None,
    };
    ids.iter().zip(exprs).filter_map(source).collect()
}

fn returns_any(plan: &Plan, ids: &[usize]) -> bool {
    plan.outputs().iter().any(|column| ids.contains(&column.id))
}
