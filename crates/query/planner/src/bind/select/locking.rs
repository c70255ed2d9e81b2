//! FOR UPDATE and the other locking clauses. They apply to the tables in FROM, including those in subqueries and views.
//!
//! `Node::LockRows` locks rows after all filters and joins, so primary key columns must be passed up to it. A subquery
//! with a LIMIT locks its own rows.

use functions::Expr;

use super::{Pending, pass_on};
use crate::bind::Binder;
use crate::plan::expression::map_columns;
use crate::plan::{Append, Apply, ApplyKind, Join, LockTarget, Node, Plan, Scan};
use catalog::{Table, TableUse};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, Distinctness, LockStrength, Locking};

/// Which columns of a plan belong to the relation that OF names. `None` means every table below the plan.
type Named = Option<Vec<bool>>;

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
    /// The tables that the clause locks, with the positions of their keys in the row of FROM. Key columns may be
    /// appended to that row.
    pub(super) fn locked_tables(&mut self, from: &mut Plan, locking: &Locking) -> SqlResult<Vec<LockTarget>> {
        if locking.of.is_empty() {
            return self.locked_below(from, None, locking);
        }
        let mut targets = Vec::new();
        for name in &locking.of {
            let columns = self.columns_to_lock(name, locking)?;
            let named = (0..from.width()).map(|column| columns.contains(&column)).collect();
            targets.extend(self.locked_below(from, Some(named), locking)?);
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
        let columns = relation.map(|relation| relation.columns.iter().map(|column| column.index).collect::<Vec<_>>());
        columns.ok_or_else(|| {
            let message = format!("relation \"{}\" in {clause} clause not found in FROM clause", name.name);
            self.error_at(name.at(), sqlstate::UNDEFINED_TABLE, message)
        })
    }

    fn locked_below(&mut self, plan: &mut Plan, named: Named, locking: &Locking) -> SqlResult<Vec<LockTarget>> {
        stacker::maybe_grow(64 << 10, 1 << 20, || self.locked_here(plan, named, locking))
    }

    fn locked_here(&mut self, plan: &mut Plan, named: Named, locking: &Locking) -> SqlResult<Vec<LockTarget>> {
        let named = match named {
            Some(named) if !named.contains(&true) => return Ok(Vec::new()),
            // The relation is further down, or it is a join.
            Some(named) if named.contains(&false) || matches!(plan.node, Node::Join(_) | Node::Apply(_)) => Some(named),
            Some(_) => {
                check_named(&plan.node, locking)?;
                None
            }
            None => None,
        };
        match &mut plan.node {
            Node::Scan(scan) => Ok(vec![self.lock_target(&scan.table, key_of_scan(scan)?, locking)]),
            Node::Append(Append { partitioning: Some(partitioning), .. }) => {
                let row = (0..partitioning.table.row_columns().count()).collect();
                Ok(vec![self.lock_target(&partitioning.table, row, locking)])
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
            | Node::With { body: input, .. } => {
                let width = input.width();
                let targets = self.locked_below(input, named, locking)?;
                plan.fields.extend_from_slice(&input.fields[width..]);
                Ok(targets)
            }
            Node::Project { input, exprs } => {
                let named = named.map(|named| named_below(&named, exprs, input.width()));
                let mut targets = self.locked_below(input, named, locking)?;
                for column in targets.iter_mut().flat_map(|target| &mut target.key) {
                    *column = pass_on(*column, input, exprs, &mut plan.fields);
                }
                Ok(targets)
            }
            Node::Join(Join { left, right, condition, .. })
            | Node::Apply(Apply { outer: left, inner: right, kind: ApplyKind::Lateral { condition, .. }, .. }) => {
                let (before, width) = (left.width(), right.width());
                let (of_left, of_right) = match named {
                    None => (None, None),
                    Some(mut named) => {
                        let of_right = named.split_off(before);
                        if named.contains(&true) && of_right.contains(&true) {
                            return Err(not_applicable(locking, "a join"));
                        }
                        (Some(named), Some(of_right))
                    }
                };
                let mut targets = self.locked_below(left, of_left, locking)?;
                let mut more = self.locked_below(right, of_right, locking)?;
                let after = left.width();
                more.iter_mut().flat_map(|target| &mut target.key).for_each(|column| *column += after);
                targets.append(&mut more);
                if let Some(condition) = condition {
                    let shift = after - before;
                    map_columns(condition, &mut |column| if column < before { column } else { column + shift });
                }
                plan.fields = left.fields.iter().chain(&right.fields).cloned().collect();
                put_back(plan, before..after, width, &mut targets);
                Ok(targets)
            }
            // The tables of a subquery in a condition are not locked. Its result is the last column.
            Node::Apply(Apply { outer, .. }) => {
                let before = outer.width();
                let named = named.map(|named| named[..before].to_vec());
                let mut targets = self.locked_below(outer, named, locking)?;
                let after = outer.width();
                plan.fields.splice(before..before, outer.fields[before..].iter().cloned());
                put_back(plan, before..after, 1, &mut targets);
                Ok(targets)
            }
            Node::Limit { input, .. } => {
                let width = input.width();
                let targets = self.locked_below(input, None, locking)?;
                if !targets.is_empty() {
                    let rows = std::mem::replace(&mut **input, Plan::one_row());
                    let fields = rows.fields.clone();
                    let node = Node::LockRows { input: Box::new(rows), targets, limit: None };
                    **input = Plan::new(node, fields).keep(width);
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
        for partition in self.catalog().partition_tree(table) {
            self.uses(partition, TableUse::Lock);
        }
        let wait = match locking.wait {
            ast::LockWait::Block => keyspace::LockWait::Block { timeout: None },
            ast::LockWait::NoWait => keyspace::LockWait::NoWait,
            ast::LockWait::SkipLocked => keyspace::LockWait::SkipLocked,
        };
        LockTarget { table: table.clone(), key, mode, wait }
    }
}

/// The positions of the primary key in the output of a scan.
fn key_of_scan(scan: &Scan) -> SqlResult<Vec<usize>> {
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
fn named_below(named: &[bool], exprs: &[Expr], width: usize) -> Vec<bool> {
    let mut below = vec![false; width];
    for (expr, is_named) in exprs.iter().zip(named) {
        if let Expr::Column { index, .. } = expr {
            below[*index] |= *is_named;
        }
    }
    below
}

/// Moves the columns `new`, which were appended to the left side of a row, behind the `width` columns of the right
/// side.
fn put_back(plan: &mut Plan, new: std::ops::Range<usize>, width: usize, targets: &mut [LockTarget]) {
    if new.is_empty() {
        return;
    }
    let behind = new.end + width;
    let order = (0..new.start).chain(new.end..behind).chain(new.clone()).chain(behind..plan.width());
    let order: Vec<usize> = order.collect();
    for column in targets.iter_mut().flat_map(|target| &mut target.key) {
        *column = order.iter().position(|old| old == column).expect("the order is a permutation");
    }
    let exprs = order.iter().map(|index| Expr::Column { index: *index, ty: plan.fields[*index].ty }).collect();
    *plan = std::mem::replace(plan, Plan::one_row()).project(exprs);
}
