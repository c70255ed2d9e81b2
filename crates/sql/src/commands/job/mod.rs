//! BACKUP, RESTORE and the control of jobs.

use catalog::{SqlError, SqlResult};
use planner::plan::Field;
use syntax::ast::JobStatement;

use crate::statement::{Command, Execution, StatementContext};

pub async fn run(_cx: &StatementContext, _statement: &JobStatement, _command: Command<'_>) -> SqlResult<Execution> {
    Err(SqlError::not_supported("this statement"))
}

/// The result columns, if the statement returns rows.
pub fn fields(_statement: &JobStatement) -> Option<Vec<Field>> {
    None
}
