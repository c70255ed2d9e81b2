//! Checks written rows against row-security policies.
//!
//! A batch is checked with one run of each policy, before its keys are checked for uniqueness. Referential actions are
//! exempt, as in PostgreSQL.

use catalog::{SqlError, SqlResult};
use expr::Row;
use planner::plan::Modify;
use planner::plan::write::{CheckedRow, PolicyCheck};

use super::change::Change;
use super::subplans::Subplans;
use super::writer::Writer;
use crate::{Context, PlanRef};

pub(super) struct Policies {
    node: PlanRef<Modify>,
    subplans: Subplans,
}

impl Policies {
    /// `None` if no policy restricts the node.
    pub fn of(node: &PlanRef<Modify>, subplans: &Subplans) -> Option<Policies> {
        (!node.policy_checks.is_empty()).then(|| Policies { node: node.clone(), subplans: subplans.clone() })
    }

    /// 42501 unless all rows pass. They have the layout of the table that the statement names.
    pub async fn check(&self, ctx: &Context, kind: CheckedRow, rows: Vec<Row>) -> SqlResult<()> {
        for (number, check) in self.node.policy_checks.iter().enumerate() {
            if check.row != kind || rows.is_empty() {
                continue;
            }
            let query = self.node.map(|node| &node.policy_checks[number].passing);
            if self.subplans.run(ctx, &query, &rows).await?.len() < rows.len() {
                return Err(violation(check, &self.node.table.name));
            }
        }
        Ok(())
    }
}

impl Writer {
    /// Checks the new rows of `changes`.
    pub async fn check_policies(&self, ctx: &Context, changes: Vec<&Change>) -> SqlResult<()> {
        let Some(policies) = &self.policies else { return Ok(()) };
        let (mut inserted, mut updated) = (Vec::new(), Vec::new());
        for change in changes {
            let rows = if change.old.is_some() || change.is_move { &mut updated } else { &mut inserted };
            rows.extend(change.new.clone().map(|row| change.plan.to_ancestor(&self.root, row)));
        }
        policies.check(ctx, CheckedRow::Inserted, inserted).await?;
        policies.check(ctx, CheckedRow::Updated, updated).await
    }
}

fn violation(check: &PolicyCheck, table: &str) -> SqlError {
    let policy = check.policy.as_ref().map(|name| format!(" \"{name}\"")).unwrap_or_default();
    let (row, condition) = match check.row {
        CheckedRow::Inserted | CheckedRow::Updated => ("new", ""),
        CheckedRow::Conflicting => ("new", " (USING expression)"),
        CheckedRow::MergeUpdates | CheckedRow::MergeDeletes => ("target", " (USING expression)"),
    };
    SqlError::permission_denied(format!(
        "{row} row violates row-level security policy{policy}{condition} for table \"{table}\""
    ))
}
