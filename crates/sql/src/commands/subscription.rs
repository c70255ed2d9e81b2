//! The part of CREATE, ALTER and DROP SUBSCRIPTION that talks to the publisher.

use catalog::SqlResult;
use syntax::ast::Ddl;

use super::schema_change::{self, Change};
use crate::statement::{Command, StatementContext};

pub fn handles(_statement: &Ddl) -> bool {
    false
}

/// Returns the command tag.
pub async fn run(cx: &StatementContext, statement: &Ddl, command: Command<'_>) -> SqlResult<String> {
    Ok(schema_change::run(cx, Change::Statement(statement), Some(command), None).await?.tag)
}
