//! Checks written rows against row-security policies, and the rows that ON CONFLICT finds also against views.
//!
//! A batch is checked with one run of each policy, before its keys are checked for uniqueness. Referential actions are
//! exempt, as in PostgreSQL.
//!
//! ON CONFLICT DO UPDATE checks the existing row before it evaluates anything over it. It can therefore raise 42501
//! where PostgreSQL's WHERE clause, which sees the hidden row, would have skipped it.

use planner::plan::Modify;
use planner::plan::write::{CheckedRow, PolicyCheck};
use sqlstate::{SqlError, SqlResult};
use types::Row;

use super::subplans::Subplans;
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

    /// 42501, or 55000 for a view, unless all rows pass. They have the layout of the table that the statement names.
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

fn violation(check: &PolicyCheck, table: &str) -> SqlError {
    let policy = check.policy.as_ref().map(|name| format!(" \"{name}\"")).unwrap_or_default();
    let (row, condition) = match check.row {
        CheckedRow::Inserted | CheckedRow::Updated => ("new", ""),
        CheckedRow::Conflicting => ("new", " (USING expression)"),
        CheckedRow::ConflictingInView => {
            let message = format!("ON CONFLICT DO UPDATE cannot affect a row that is not visible in view{policy}");
            return SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
        }
        CheckedRow::MergeUpdates | CheckedRow::MergeDeletes => ("target", " (USING expression)"),
    };
    SqlError::permission_denied(format!(
        "{row} row violates row-level security policy{policy}{condition} for table \"{table}\""
    ))
}
