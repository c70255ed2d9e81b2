//! MERGE: the source is joined to the target, and a CASE expression picks the WHEN clause for each joined row.

use catalog::{RelationKind, TriggerEvent};
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, MergeMatch};
use types::{Datum, SqlType};

use super::assign::Assignments;
use super::target::{Target, WrittenTarget};
use super::view::{UpdatableView, has_instead_of_trigger};
use crate::bind::columns::{ColumnIds, Positions};
use crate::bind::from::Item;
use crate::bind::phase::{Applied, any_column, apply_subqueries};
use crate::bind::row::is_star;
use crate::bind::scope::{Clause, Scope};
use crate::bind::{Binder, literal, placeholder};
use crate::plan::write::{MergeAction, Operation};
use crate::plan::{JoinKind, Plan};

/// The joined rows, with the target's columns first.
struct Joined {
    plan: Plan,
    target: Side,
    source: Side,
}

struct Side {
    scope: Scope,
    /// A column that is NULL exactly where this side has no row. The source has one only if that can happen.
    witness: Option<Expr>,
}

impl Binder<'_> {
    pub(in crate::bind) fn merge(&mut self, merge: &ast::Merge) -> SqlResult<Plan> {
        check_clauses_are_reachable(&merge.clauses)?;
        if merge.with.as_ref().is_some_and(|with| with.recursive) {
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "WITH RECURSIVE is not supported for MERGE statement"));
        }
        self.in_statement(merge.with.as_ref(), |binder| {
            let mut target = binder.merge_target(merge)?;
            let joined = binder.merge_join(merge, &mut target)?;
            let (mut whens, mut actions) = (Vec::new(), Vec::new());
            for clause in &merge.clauses {
                binder.level().scope = joined.scope(clause.matched);
                let applies = binder.merge_condition(clause, &joined)?;
                let action = binder.merge_action(&clause.action, &target)?;
                let number = action.as_ref().map(|_| literal::integer(actions.len() as i32));
                whens.push((applies, number.unwrap_or_else(|| super::assign::null_of(SqlType::INT4))));
                actions.extend(action);
            }
            let choice = Expr::Case { whens, otherwise: None, ty: SqlType::INT4 };
            binder.level().scope = joined.scope(MergeMatch::Matched);
            let (mut input, chosen) = binder.merge_input(joined.plan, choice, &mut actions)?;
            let name = binder.action_name(&chosen, &actions)?;
            binder.scopes.merge_action = Some((binder.scopes.levels.len(), name));
            let returning =
                binder.returning_of_change(&merge.returning, &target, &mut input, joined.source.scope.visible.len())?;
            binder.scopes.merge_action = None;

            Positions::in_output_of(&input).resolve(actions.iter_mut().flat_map(values_of));
            let input = binder.ids.extend(input, chosen).0;
            let node = binder.modify(&target, input, Operation::Merge(actions), returning.is_present())?;
            Ok(binder.with_returning(node, returning))
        })
    }

    /// `merge_action()`
    pub(in crate::bind) fn current_merge_action(&mut self, at: ast::At) -> SqlResult<Expr> {
        let Some((depth, name)) = self.scopes.merge_action.clone() else {
            let message = "MERGE_ACTION() can only be used in the RETURNING list of a MERGE command";
            return Err(self.error_at(at, sqlstate::SYNTAX_ERROR, message));
        };
        Ok(self.reach(depth, name, at))
    }

    fn action_name(&mut self, chosen: &Expr, actions: &[MergeAction]) -> SqlResult<Expr> {
        let mut whens = Vec::new();
        for (number, action) in actions.iter().enumerate() {
            let name = match action {
                MergeAction::Insert(_) => "INSERT",
                MergeAction::Update(_) => "UPDATE",
                MergeAction::Delete => "DELETE",
            };
            let is_chosen =
                self.catalog_function("int4eq", vec![chosen.clone(), literal::integer(number as i32)], 0)?;
            whens.push((is_chosen, Expr::Const { value: Datum::text(name), ty: SqlType::TEXT }));
        }
        Ok(Expr::Case { whens, otherwise: None, ty: SqlType::TEXT })
    }

    /// A view must have INSTEAD OF triggers for all the actions or for none.
    fn merge_target(&mut self, merge: &ast::Merge) -> SqlResult<Target> {
        let relation = self.resolve_table(&merge.table)?;
        if matches!(relation.kind, RelationKind::MaterializedView { .. }) {
            let message = format!("cannot execute MERGE on relation \"{}\"", relation.name);
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
                .with_detail("This operation is not supported for materialized views."));
        }
        let event = |clause: &ast::MergeClause| match clause.action {
            ast::MergeAction::Insert { .. } => Some(TriggerEvent::Insert),
            ast::MergeAction::Update(_) => Some(TriggerEvent::Update),
            ast::MergeAction::Delete => Some(TriggerEvent::Delete),
            ast::MergeAction::DoNothing => None,
        };
        let events: Vec<TriggerEvent> = merge.clauses.iter().filter_map(event).collect();
        let target = self.write_target(&merge.table, events.first().copied().unwrap_or(TriggerEvent::Delete))?;
        for view in target.views.iter().map(|it| &it.view).chain([&target.table]) {
            if let Some(missing) = events.iter().find(|event| !has_instead_of_trigger(view, **event))
                && events.iter().any(|event| has_instead_of_trigger(view, *event))
            {
                self.updatable_view(view, *missing, &[])?;
                return Err(SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    format!("cannot merge into view \"{}\"", view.name),
                )
                .with_detail(
                    "MERGE is not supported for views with INSTEAD OF triggers for some actions but not all.",
                ));
            }
        }
        if events.contains(&TriggerEvent::Insert) {
            target.views.iter().try_for_each(UpdatableView::check_defaults)?;
        }
        Ok(Target { event: TriggerEvent::Update, ..target })
    }

    fn merge_join(&mut self, merge: &ast::Merge, target: &mut Target) -> SqlResult<Joined> {
        let written = WrittenTarget { name: &merge.table, alias: merge.alias.as_ref(), only: merge.only };
        let mut rows = self.target_rows(target, written, None)?;
        let mut source = self.table_ref(&merge.source, &Scope::default())?;
        if self.refuse_same_names(&rows.scope, &source.scope).is_err() {
            let message = format!("name \"{}\" specified more than once", rows.scope.relations[0].name);
            let detail = "The name is used both as MERGE target table and data source.";
            return Err(SqlError::new(sqlstate::DUPLICATE_ALIAS, message).with_detail(detail));
        }
        let has = |matched| merge.clauses.iter().any(|clause| clause.matched == matched);
        let mut witness = None;
        if has(MergeMatch::NotMatchedBySource) {
            let (plan, present) = self.ids.extend(source.plan.take(), literal::boolean(true));
            (source, witness) = (self.nullable_side(Item { plan, ..source }), Some(present));
        }
        let source_side = Side { scope: source.scope.clone(), witness };
        let target_side = Side { witness: Some(witness_column(&mut rows, &self.ids)), scope: rows.scope.clone() };
        // The source is the outer side, so that the optimiser can look the target up by key.
        let kind = match (has(MergeMatch::NotMatchedByTarget), has(MergeMatch::NotMatchedBySource)) {
            (false, false) => JoinKind::Inner,
            (true, false) => JoinKind::Left,
            (false, true) => JoinKind::Right,
            (true, true) => JoinKind::Full,
        };
        let of_target = rows.plan.output_set();
        let plan = self.joined(source, rows, kind, Some(&merge.condition))?.plan;
        let mut row = plan.row_ids();
        row.sort_by_key(|id| !of_target.contains(*id));
        Ok(Joined { plan: plan.with_row(&row), target: target_side, source: source_side })
    }

    fn merge_condition(&mut self, clause: &ast::MergeClause, joined: &Joined) -> SqlResult<Expr> {
        let matches = joined.test(clause.matched);
        let Some(written) = &clause.condition else { return Ok(matches) };
        let condition = self.in_clause(Clause::MergeWhen, |binder| binder.expr(written))?;
        // As in a filter, the terms after one that is NULL are not evaluated.
        let is_true = |term: Expr| Expr::IsBool { arg: Box::new(term), value: Some(true), negated: false };
        let condition = match self.condition(condition, "WHEN", written.at)? {
            Expr::And(terms) => Expr::And(terms.into_iter().map(is_true).collect()),
            other => other,
        };
        Ok(guarded(matches, condition))
    }

    /// `None` for DO NOTHING.
    fn merge_action(&mut self, action: &ast::MergeAction, target: &Target) -> SqlResult<Option<MergeAction>> {
        Ok(Some(match action {
            ast::MergeAction::DoNothing => return Ok(None),
            ast::MergeAction::Delete => MergeAction::Delete,
            ast::MergeAction::Update(set) => {
                MergeAction::Update(self.in_clause(Clause::Update, |binder| binder.set_list(target, set))?)
            }
            ast::MergeAction::Insert { columns, overriding, values } => {
                let columns = self.insert_columns(target, columns, *overriding)?;
                self.inserts_columns(&columns, values.as_ref().map_or(0, Vec::len));
                MergeAction::Insert(self.in_clause(Clause::Values, |binder| match values {
                    Some(values) if values.iter().any(is_star) => {
                        let bound = binder.row_fields(values)?;
                        binder.assigned_row(&columns, bound, values[0].at)
                    }
                    Some(values) => binder.values_row(&columns, values),
                    None => binder.complete_row(target, Assignments::default()),
                })?)
            }
        }))
    }

    /// The rows that have an action, followed by the results of its subqueries. Also returns the column with the action's index.
    fn merge_input(
        &mut self,
        mut plan: Plan,
        mut choice: Expr,
        actions: &mut [MergeAction],
    ) -> SqlResult<(Plan, Expr)> {
        self.late.supply(&mut plan);
        let subqueries = std::mem::take(&mut self.level().pending.subqueries);
        let mut applied = Applied::new(&self.ids);
        let plan = apply_subqueries(plan, [&mut choice], &subqueries, &mut applied);
        let (plan, chosen) = self.ids.extend(plan, choice);
        let mut plan = plan.filtered([Expr::IsNull { arg: Box::new(chosen.clone()), negated: true }]);
        for (number, action) in actions.iter_mut().enumerate() {
            for value in values_of(action)
                .into_iter()
                .filter(|value| any_column(value, &mut |index| index >= placeholder::FIRST))
            {
                // The subquery runs only for rows that take this action.
                let is_chosen = self.binary("=", chosen.clone(), literal::integer(number as i32), 0)?;
                *value = guarded(is_chosen, value.clone());
                plan = apply_subqueries(plan, [value], &subqueries, &mut applied);
            }
        }
        Ok((plan, chosen))
    }
}

impl Joined {
    /// The names that a WHEN clause sees.
    fn scope(&self, matched: MergeMatch) -> Scope {
        match matched {
            MergeMatch::Matched => self.target.scope.clone().joined(self.source.scope.clone()),
            MergeMatch::NotMatchedBySource => self.target.scope.clone(),
            MergeMatch::NotMatchedByTarget => self.source.scope.clone(),
        }
    }

    /// The condition that a joined row is of this kind.
    fn test(&self, matched: MergeMatch) -> Expr {
        let sides = [(&self.target, MergeMatch::NotMatchedByTarget), (&self.source, MergeMatch::NotMatchedBySource)];
        let mut tests: Vec<Expr> = sides
            .into_iter()
            .filter_map(|(side, absent)| {
                Some(Expr::IsNull { arg: Box::new(side.witness.clone()?), negated: matched != absent })
            })
            .collect();
        if tests.len() == 1 { tests.remove(0) } else { Expr::And(tests) }
    }
}

/// `CASE WHEN condition THEN value END`
fn guarded(condition: Expr, value: Expr) -> Expr {
    Expr::Case { ty: value.ty(), whens: vec![(condition, value)], otherwise: None }
}

fn values_of(action: &mut MergeAction) -> Vec<&mut Expr> {
    match action {
        MergeAction::Insert(values) => values.iter_mut().collect(),
        MergeAction::Update(assignments) => assignments.iter_mut().map(|it| &mut it.value).collect(),
        MergeAction::Delete => Vec::new(),
    }
}

/// A column of the target that is never NULL. It is added if the target has none.
fn witness_column(rows: &mut Item, ids: &ColumnIds) -> Expr {
    if let Some(key) = rows.scope.relations[0].witness.and_then(|id| rows.scope.column_by_id(id)) {
        return key.expr();
    }
    let (plan, witness) = ids.extend(rows.plan.take(), literal::boolean(true));
    rows.plan = plan;
    witness
}

fn check_clauses_are_reachable(clauses: &[ast::MergeClause]) -> SqlResult<()> {
    for matched in [MergeMatch::Matched, MergeMatch::NotMatchedBySource, MergeMatch::NotMatchedByTarget] {
        let clauses = clauses.iter().filter(|clause| clause.matched == matched);
        if clauses.skip_while(|clause| clause.condition.is_some()).nth(1).is_some() {
            let message = "unreachable WHEN clause specified after unconditional WHEN clause";
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
        }
    }
    Ok(())
}
