//! MERGE: the source is joined to the target, and a CASE expression picks the WHEN clause for each joined row.

use catalog::{RelationKind, TriggerEvent};
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use syntax::ast;
use types::SqlType;

use super::assign::Assignments;
use super::returning::Returning;
use super::target::{Target, WrittenTarget};
use crate::bind::columns::{ColumnIds, Positions};
use crate::bind::from::Item;
use crate::bind::row::is_star;
use crate::bind::scope::{Clause, Scope};
use crate::bind::stage::{Applied, any_column, apply_subqueries};
use crate::bind::{Binder, literal, placeholder};
use crate::plan::write::{MergeAction, Operation};
use crate::plan::{JoinKind, Plan};

/// The joined rows, with the target's columns first.
struct Joined {
    plan: Plan,
    /// The names that WHEN MATCHED clauses see.
    matched_scope: Scope,
    /// The names that WHEN NOT MATCHED clauses see: only the source.
    unmatched_scope: Scope,
    /// A column that is NULL exactly where the source row has no match.
    witness: Expr,
}

impl Binder<'_> {
    pub(in crate::bind) fn merge(&mut self, merge: &ast::Merge) -> SqlResult<Plan> {
        check_clauses_are_reachable(&merge.clauses)?;
        if merge.with.as_ref().is_some_and(|with| with.recursive) {
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "WITH RECURSIVE is not supported for MERGE statement"));
        }
        self.in_statement(merge.with.as_ref(), |binder| {
            let mut target = binder.merge_target(&merge.table)?;
            let joined = binder.merge_join(merge, &mut target)?;
            let (mut whens, mut actions) = (Vec::new(), Vec::new());
            for clause in &merge.clauses {
                let scope = if clause.matched { &joined.matched_scope } else { &joined.unmatched_scope };
                binder.level().scope = scope.clone();
                let applies = binder.merge_condition(clause, &joined.witness)?;
                let action = binder.merge_action(&clause.action, &target)?;
                let number = action.as_ref().map(|_| literal::integer(actions.len() as i32));
                whens.push((applies, number.unwrap_or_else(|| super::assign::null_of(SqlType::INT4))));
                actions.extend(action);
            }
            let choice = Expr::Case { whens, otherwise: None, ty: SqlType::INT4 };
            let input = binder.merge_input(joined.plan, choice, &mut actions)?;
            let node = binder.modify(&target, input, Operation::Merge(actions))?;
            Ok(binder.with_returning(node, Returning::default()))
        })
    }

    fn merge_target(&mut self, name: &ast::ObjectName) -> SqlResult<Target> {
        let relation = self.resolve_table(name)?;
        let kind = match relation.kind {
            RelationKind::View { .. } => "views",
            RelationKind::MaterializedView { .. } => "materialized views",
            _ => return self.write_target(name, TriggerEvent::Update),
        };
        let message = format!("cannot execute MERGE on relation \"{}\"", relation.name);
        Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
            .with_detail(format!("This operation is not supported for {kind}.")))
    }

    fn merge_join(&mut self, merge: &ast::Merge, target: &mut Target) -> SqlResult<Joined> {
        let written = WrittenTarget { name: &merge.table, alias: merge.alias.as_ref(), only: merge.only };
        let mut rows = self.target_rows(target, written, None)?;
        let source = self.table_ref(&merge.source, &Scope::default())?;
        if self.refuse_same_names(&rows.scope, &source.scope).is_err() {
            let message = format!("name \"{}\" specified more than once", rows.scope.relations[0].name);
            let detail = "The name is used both as MERGE target table and data source.";
            return Err(SqlError::new(sqlstate::DUPLICATE_ALIAS, message).with_detail(detail));
        }
        let witness = witness_column(&mut rows, &self.ids);
        let matched_scope = rows.scope.clone().joined(source.scope.clone());
        let unmatched_scope = source.scope.clone();
        // The source is the outer side, so that the optimiser can look the target up by key.
        let kind = if merge.clauses.iter().all(|clause| clause.matched) { JoinKind::Inner } else { JoinKind::Left };
        let of_target = rows.plan.output_set();
        let plan = self.joined(source, rows, kind, Some(&merge.condition))?.plan;
        let mut row = plan.row_ids();
        row.sort_by_key(|id| !of_target.contains(*id));
        Ok(Joined { plan: plan.with_row(&row), matched_scope, unmatched_scope, witness })
    }

    fn merge_condition(&mut self, clause: &ast::MergeClause, witness: &Expr) -> SqlResult<Expr> {
        let matches = Expr::IsNull { arg: Box::new(witness.clone()), negated: clause.matched };
        let Some(written) = &clause.condition else { return Ok(matches) };
        let condition = self.in_clause(Clause::MergeWhen, |binder| binder.expr(written))?;
        Ok(guarded(matches, self.condition(condition, "WHEN", written.at)?))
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

    /// The rows that have an action, followed by the results of its subqueries and the action's index. The actions then
    /// refer to positions in these rows.
    fn merge_input(&mut self, mut plan: Plan, mut choice: Expr, actions: &mut [MergeAction]) -> SqlResult<Plan> {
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
        Positions::in_output_of(&plan).resolve(actions.iter_mut().flat_map(values_of));
        Ok(self.ids.extend(plan, chosen).0)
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
    for matched in [true, false] {
        let clauses = clauses.iter().filter(|clause| clause.matched == matched);
        if clauses.skip_while(|clause| clause.condition.is_some()).nth(1).is_some() {
            let message = "unreachable WHEN clause specified after unconditional WHEN clause";
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
        }
    }
    Ok(())
}
