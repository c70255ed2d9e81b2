//! GROUP BY: grouping keys and sets, and the rewriting of expressions that are evaluated after grouping.

use std::collections::BTreeSet;

use functions::{Aggregate, Expr, Volatility};
use types::{AggregateKind, SqlType};

use super::collation::without_collate;
use super::columns::ColumnIds;
use super::equal_values::EqualValues;
use super::pending::{Pending, same_value, window_exprs};
use super::phase::{any_column, children};
use super::placeholder::Placeholder;
use super::scope::{Clause, Level};
use super::target::BoundTarget;
use super::{Binder, literal};
use crate::plan::WindowCall;
use catalog::{IndexState, ObjectId};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, ExprKind, GroupItem};

/// PostgreSQL's limit.
const SETS_MAX: usize = 4096;

/// The grouping of one SELECT.
#[derive(Default)]
pub(super) struct Grouping {
    /// Expressions over the input of the aggregation.
    pub keys: Vec<Expr>,
    /// The id of each key in the output of the aggregation.
    pub key_ids: Vec<usize>,
    /// The grouping sets, as positions in `keys`. `None` is a plain GROUP BY.
    pub sets: Option<Vec<Vec<usize>>>,
    /// The select list entry that each key refers to. Equal entries that are referenced separately are separate keys.
    targets: Vec<Option<usize>>,
    /// The placeholders of the subqueries and set-returning calls whose arguments have been regrouped.
    regrouped: BTreeSet<usize>,
}

impl Grouping {
    /// The output column of the aggregation for a select list entry that GROUP BY refers to.
    pub fn column_of_target(&self, target: usize) -> Option<Expr> {
        self.targets.iter().position(|known| *known == Some(target)).map(|key| self.column(key))
    }

    fn column(&self, key: usize) -> Expr {
        Expr::Column { index: self.key_ids[key], ty: self.keys[key].ty() }
    }

    fn find(&self, expr: &Expr, pending: &Pending) -> Option<usize> {
        self.keys.iter().position(|key| same_value(key, expr, &pending.subqueries))
    }

    /// Replaces an expression that is not grouped by a key with the same value. Returns false if there is none.
    fn substitute_equal_key(&mut self, expr: &mut Expr, equal_values: &EqualValues, ids: &ColumnIds) -> bool {
        let Some(key) = self.keys.iter().position(|key| equal_values.matches(key, expr)) else { return false };
        // Where the key is 1.0, an equal column may be 1.00, so it becomes a key too.
        *expr = match matches!(expr, Expr::Column { .. }) && !expr.ty().capabilities().exact {
            true => self.add_dependent(expr.clone(), Some(key), ids),
            false => Expr::Column { index: self.key_ids[key], ty: expr.ty() },
        };
        true
    }

    fn push(&mut self, expr: Expr, target: Option<usize>, ids: &ColumnIds) -> usize {
        self.key_ids.push(ids.allocate());
        self.keys.push(expr);
        self.targets.push(target);
        self.keys.len() - 1
    }

    /// Adds a functionally dependent key to the sets that contain the key `beside`, or to all sets. Returns its column.
    fn add_dependent(&mut self, expr: Expr, beside: Option<usize>, ids: &ColumnIds) -> Expr {
        let key = self.push(expr, None, ids);
        for set in self.sets.iter_mut().flatten().filter(|set| beside.is_none_or(|beside| set.contains(&beside))) {
            set.push(key);
        }
        self.column(key)
    }

    /// The keys that all sets have.
    fn common_keys(&self) -> Vec<&Expr> {
        let is_common = |key: &usize| self.sets.iter().flatten().all(|set| set.contains(key));
        (0..self.keys.len()).filter(is_common).map(|key| &self.keys[key]).collect()
    }
}

/// True for a parameter, and for an expression that PostgreSQL folds before it looks for the grouping keys in it.
fn is_constant(expr: &Expr) -> bool {
    matches!(without_collate(expr), Expr::Param { .. })
        || !expr.any(&mut |part| matches!(part, Expr::Column { .. } | Expr::Param { .. }))
            && expr.volatility() == Volatility::Immutable
}

fn has_constant_field(row: &ast::Expr) -> bool {
    let ExprKind::Row(fields) = &row.kind else { return false };
    fields.iter().any(|field| {
        matches!(field.kind, ExprKind::Number(_) | ExprKind::Text(_) | ExprKind::Bool(_) | ExprKind::Null)
            || has_constant_field(field)
    })
}

impl Binder<'_> {
    pub(super) fn group_by(&mut self, select: &ast::Select, targets: &mut [BoundTarget]) -> SqlResult<Grouping> {
        let has_sets = !select.group_by.iter().all(|item| matches!(item, GroupItem::Expr(_)));
        let mut grouping = Grouping { sets: has_sets.then(Vec::new), ..Grouping::default() };
        let mut products: Vec<Vec<Vec<usize>>> = Vec::new();
        for item in &select.group_by {
            products.push(self.group_item(item, targets, &mut grouping)?);
        }
        if !has_sets {
            return Ok(grouping);
        }
        if products.iter().map(Vec::len).fold(1, usize::saturating_mul) > SETS_MAX {
            return Err(SqlError::new(
                sqlstate::STATEMENT_TOO_COMPLEX,
                format!("too many grouping sets present (maximum {SETS_MAX})"),
            ));
        }
        let mut sets = cross(&products);
        if select.group_distinct {
            let mut seen = BTreeSet::new();
            sets.retain(|set| seen.insert(set.iter().copied().collect::<BTreeSet<usize>>()));
        }
        grouping.sets = Some(sets);
        Ok(grouping)
    }

    fn group_item(
        &mut self,
        item: &GroupItem,
        targets: &mut [BoundTarget],
        grouping: &mut Grouping,
    ) -> SqlResult<Vec<Vec<usize>>> {
        let mut keys = |binder: &mut Self, list: &[ast::Expr], grouping: &mut Grouping| -> SqlResult<Vec<Vec<usize>>> {
            list.iter().map(|written| binder.group_keys(written, targets, grouping)).collect()
        };
        Ok(match item {
            GroupItem::Expr(written) => vec![self.group_keys(written, targets, grouping)?],
            GroupItem::Empty => vec![Vec::new()],
            GroupItem::Rollup(list, _) => {
                let parts = keys(self, list, grouping)?;
                (0..=parts.len()).rev().map(|len| parts[..len].concat()).collect()
            }
            GroupItem::Cube(list, at) => {
                let parts = keys(self, list, grouping)?;
                if parts.len() > 12 {
                    return Err(self.error_at(*at, sqlstate::TOO_MANY_COLUMNS, "CUBE is limited to 12 elements"));
                }
                let chosen = |bits: usize| {
                    parts
                        .iter()
                        .enumerate()
                        .filter(move |(at, _)| bits >> at & 1 == 1)
                        .flat_map(|(_, part)| part.clone())
                        .collect()
                };
                (0..1_usize << parts.len()).rev().map(chosen).collect()
            }
            GroupItem::Sets(list, _) => {
                let mut sets = Vec::new();
                for inner in list {
                    sets.extend(self.group_item(inner, targets, grouping)?);
                }
                sets
            }
        })
    }

    /// Binds one grouping expression. A parenthesized list gives several keys.
    fn group_keys(
        &mut self,
        written: &ast::Expr,
        targets: &mut [BoundTarget],
        grouping: &mut Grouping,
    ) -> SqlResult<Vec<usize>> {
        // `ROW(…)` is one key: it is NULL as a whole in the sets that leave it out, and its constants are not positions.
        // Where that makes no difference, its fields are keys.
        if let ExprKind::Row(fields) = &written.kind
            && !(self.has_row_keyword(written) && (grouping.sets.is_some() || has_constant_field(written)))
            && !fields.iter().any(super::row::is_star)
        {
            let keys = fields.iter().map(|field| self.group_keys(field, targets, grouping));
            return Ok(keys.collect::<SqlResult<Vec<_>>>()?.concat());
        }
        let (bound, target) = self.clause_item(written, targets, Clause::GroupBy)?;
        self.require_equality(bound.ty(), written.at)?;
        if self.holds_aggregate(&bound) {
            return Err(self.error_at(
                written.at,
                sqlstate::GROUPING_ERROR,
                "aggregate functions are not allowed in GROUP BY",
            ));
        }
        if holds_window(&bound, &self.level().pending) {
            return Err(self.error_at(
                written.at,
                sqlstate::WINDOWING_ERROR,
                "window functions are not allowed in GROUP BY",
            ));
        }
        let known = match target {
            Some(_) => grouping.targets.iter().position(|known| *known == target),
            None => grouping.find(&bound, &self.level().pending),
        };
        Ok(vec![known.unwrap_or_else(|| grouping.push(bound, target, &self.ids))])
    }

    fn has_row_keyword(&self, row: &ast::Expr) -> bool {
        match &self.expansion.stored {
            Some(stored) => stored.has_row_keyword(row.at),
            None => self.environment.source.get(row.at as usize..).is_some_and(|text| text.starts_with(['r', 'R'])),
        }
    }

    /// Binds `GROUPING(…)` to a placeholder.
    pub(super) fn grouping(&mut self, args: &[ast::Expr], at: ast::At) -> SqlResult<Expr> {
        if args.len() > 31 {
            return Err(self.error_at(at, sqlstate::TOO_MANY_ARGUMENTS, "GROUPING must have fewer than 32 arguments"));
        }
        let known_slots = self.known_slots();
        let start = args.first().map_or(at, ast::Expr::start);
        let mut args = self.exprs(args)?;
        let depth = self.move_to_own_level(args.iter_mut().collect(), &known_slots, at)?;
        let Level { clause, pending, .. } = &mut self.scopes.levels[depth];
        if !clause.is_over_groups() {
            let message = format!("grouping operations are not allowed in {}", clause.name());
            return Err(self.error_at(at, sqlstate::GROUPING_ERROR, message));
        }
        pending.groupings.push((args, start));
        let placeholder = Placeholder::Grouping(pending.groupings.len() - 1);
        Ok(self.reach(depth, placeholder.expr(SqlType::INT4), at))
    }

    /// The value of `GROUPING(args)`: a bit for each argument, set in the groups of the sets that leave it out. A
    /// constant key beside the argument's key is NULL in exactly those groups.
    fn grouping_bits(&mut self, number: usize, grouping: &mut Grouping, pending: &Pending) -> SqlResult<Expr> {
        let (args, at) = &pending.groupings[number];
        let mut bits = literal::integer(0);
        for (shift, arg) in args.iter().rev().enumerate() {
            let Some(key) = grouping.find(arg, pending) else {
                let message = "arguments to GROUPING must be grouping expressions of the associated query level";
                return Err(self.error_at(*at, sqlstate::GROUPING_ERROR, message));
            };
            if grouping.sets.is_some() {
                let present = grouping.add_dependent(literal::boolean(true), Some(key), &self.ids);
                let whens =
                    vec![(Expr::IsNull { arg: Box::new(present), negated: false }, literal::integer(1 << shift))];
                let bit = Expr::Case { whens, otherwise: Some(Box::new(literal::integer(0))), ty: SqlType::INT4 };
                bits = self.binary("|", bits, bit, *at)?;
            }
        }
        Ok(bits)
    }

    /// Like [`Binder::regroup`], for the expressions of a window call. One that the window sorts or partitions by is the
    /// grouping key that it equals, even if that is constant.
    pub(super) fn regroup_window(
        &mut self,
        call: &mut WindowCall,
        grouping: &mut Grouping,
        pending: &mut Pending,
    ) -> SqlResult<()> {
        let keys: Vec<Option<usize>> = window_keys(call).map(|expr| grouping.find(expr, pending)).collect();
        window_exprs(call).into_iter().try_for_each(|expr| self.regroup(expr, grouping, pending, 0))?;
        for (expr, key) in window_keys(call).zip(keys) {
            if let Some(key) = key {
                *expr = Expr::Column { index: grouping.key_ids[key], ty: expr.ty() };
            }
        }
        Ok(())
    }

    /// Rewrites an expression over the aggregation's input to one over its output, including the arguments of its
    /// subqueries and set-returning calls. `start` is the position of its text, or 0.
    pub(super) fn regroup(
        &mut self,
        expr: &mut Expr,
        grouping: &mut Grouping,
        pending: &mut Pending,
        start: ast::At,
    ) -> SqlResult<()> {
        // A constant keeps its value in sets that leave out an equal key.
        if let Some(key) = grouping.find(expr, pending).filter(|_| !is_constant(expr)) {
            *expr = Expr::Column { index: grouping.key_ids[key], ty: expr.ty() };
            return Ok(());
        }
        let Expr::Column { index, .. } = *expr else {
            let outcome = children(expr).into_iter().try_for_each(|it| self.regroup(it, grouping, pending, start));
            let is_mended =
                outcome.is_err() && grouping.substitute_equal_key(expr, &self.findings.equal_values, &self.ids);
            return if is_mended { Ok(()) } else { outcome };
        };
        match Placeholder::of(index) {
            // Aggregates get their columns once the number of keys is final.
            Some(Placeholder::Aggregate(_) | Placeholder::Window(_)) => {}
            Some(Placeholder::Subquery(_) | Placeholder::Set(_)) if !grouping.regrouped.insert(index) => {}
            Some(Placeholder::Subquery(number)) => {
                let mut args: Vec<Expr> = pending.subqueries[number].outer_exprs().map(|arg| arg.clone()).collect();
                args.iter_mut().try_for_each(|arg| self.regroup(arg, grouping, pending, start))?;
                pending.subqueries[number].outer_exprs().zip(args).for_each(|(old, new)| *old = new);
            }
            Some(Placeholder::Set(number)) => {
                let mut args = std::mem::take(&mut pending.sets[number].args);
                args.iter_mut().try_for_each(|arg| self.regroup(arg, grouping, pending, start))?;
                pending.sets[number].args = args;
            }
            Some(Placeholder::Grouping(number)) => *expr = self.grouping_bits(number, grouping, pending)?,
            None if self.depends_on_keys(index, &grouping.common_keys()) => {
                *expr = match self.is_of_parent(index) {
                    true => of_first_row(expr.clone(), pending),
                    false => grouping.add_dependent(expr.clone(), None, &self.ids),
                };
            }
            None if grouping.substitute_equal_key(expr, &self.findings.equal_values, &self.ids) => {}
            None => return Err(self.ungrouped(index, start)),
        }
        Ok(())
    }

    /// Whether the column's table may have inheritance children, whose rows can repeat its primary key.
    fn is_of_parent(&mut self, column: usize) -> bool {
        let catalog = self.catalog();
        let mut relations = self.level().scope.relations.iter();
        let relation = relations.find(|relation| relation.columns.iter().any(|other| other.id == column));
        relation.and_then(|relation| catalog.table(relation.table?)).is_some_and(|table| table.had_children)
    }

    /// Whether the column is functionally dependent on the keys, because they include its table's primary key.
    fn depends_on_keys(&mut self, column: usize, keys: &[&Expr]) -> bool {
        let catalog = self.catalog();
        let normalised_keys: Vec<Expr> = keys.iter().map(|key| self.findings.equal_values.normalised(key)).collect();
        let scope = &self.level().scope;
        let Some(relation) =
            scope.relations.iter().find(|relation| relation.columns.iter().any(|other| other.id == column))
        else {
            return false;
        };
        let Some(table) = relation.table.and_then(|oid| catalog.table(oid)) else { return false };
        let Some(primary) =
            table.indexes.iter().find(|index| index.primary && !index.deferrable && index.state == IndexState::Public)
        else {
            return false;
        };
        let is_grouped = primary.columns.iter().all(|part| {
            let attnum = table.column(part.column).map(|column| column.attnum);
            let id = relation
                .columns
                .iter()
                .find(|other| other.origin.map(|(_, attnum)| attnum) == attnum)
                .map(|other| other.id);
            let is_column = |key: &Expr| matches!(key, Expr::Column { index, .. } if Some(*index) == id);
            keys.iter().any(|key| is_column(key)) || normalised_keys.iter().any(is_column)
        });
        if is_grouped {
            self.depend_on(primary.constraint.map(|constraint| ObjectId::Constraint { table: table.oid, constraint }));
        }
        is_grouped
    }

    /// The error for an ungrouped column. It points at the first reference in the expression that begins at `start`.
    fn ungrouped(&mut self, column: usize, start: ast::At) -> SqlError {
        let Level { scope, references, .. } = self.level();
        let positions: Vec<ast::At> =
            references.iter().filter(|(index, _)| *index == column).map(|(_, at)| *at).collect();
        let first = positions.iter().filter(|at| **at >= start).min();
        let at = first.or(positions.iter().max()).copied().unwrap_or(start);
        let named = scope.relations.iter().find_map(|relation| {
            let column = relation.columns.iter().find(|other| other.id == column)?;
            Some(if relation.anonymous { column.name.clone() } else { format!("{}.{}", relation.name, column.name) })
        });
        let name = named.unwrap_or_else(|| "?column?".to_owned());
        self.error_at(
            at,
            sqlstate::GROUPING_ERROR,
            format!("column \"{name}\" must appear in the GROUP BY clause or be used in an aggregate function"),
        )
    }
}

/// `(any_value(ROW(column))).f1`. The row keeps the aggregate from skipping a NULL.
fn of_first_row(column: Expr, pending: &mut Pending) -> Expr {
    const ANY_VALUE: AggregateKind = AggregateKind(6291);
    let ty = column.ty();
    let call = Aggregate {
        function: ANY_VALUE,
        args: vec![Expr::Row { fields: vec![column], ty: SqlType::RECORD }],
        distinct: false,
        filter: None,
        order_by: Vec::new(),
        ty: SqlType::RECORD,
        user: None,
    };
    let row = Placeholder::Aggregate(pending.add_aggregate(call, Clause::SelectList)).expr(SqlType::RECORD);
    Expr::Field { arg: Box::new(row), index: 0, ty }
}

fn window_keys(call: &mut WindowCall) -> impl Iterator<Item = &mut Expr> {
    call.partition_by.iter_mut().chain(call.order_by.iter_mut().map(|key| &mut key.expr))
}

fn holds_window(expr: &Expr, pending: &Pending) -> bool {
    any_column(expr, &mut |index| match Placeholder::of(index) {
        Some(Placeholder::Window(_)) => true,
        Some(Placeholder::Subquery(number)) => {
            pending.subqueries[number].operands().iter().any(|arg| holds_window(arg, pending))
        }
        Some(Placeholder::Set(number)) => pending.sets[number].args.iter().any(|arg| holds_window(arg, pending)),
        _ => false,
    })
}

/// Every combination of one set from each item.
fn cross(items: &[Vec<Vec<usize>>]) -> Vec<Vec<usize>> {
    items.iter().fold(vec![Vec::new()], |sets, item| {
        let pairs = sets.iter().flat_map(|set| item.iter().map(move |part| (set, part)));
        pairs
            .map(|(set, part)| {
                let mut both = set.clone();
                both.extend(part.iter().filter(|key| !set.contains(key)));
                both
            })
            .collect()
    })
}
