//! CREATE TABLE … AS EXECUTE.

use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};
use syntax::ast::{CreateTableAs, Ddl, PreparedQuery, SourceQuery, Statement};

use super::prepare;
use super::schema_change::{self, Change};
use crate::statement::{Command, Prepared, StatementContext, history, planning};

/// Runs CREATE TABLE AS with the prepared query and its parameters. Returns the command tag.
pub async fn run(
    cx: &StatementContext,
    create: &CreateTableAs<PreparedQuery>,
    command: Command<'_>,
) -> SqlResult<String> {
    let PreparedQuery { name, args } = &create.query;
    let named = prepare::find(cx, name.as_str(), args)?;
    let Some(Statement::Query(query)) = &named.prepared.statement else {
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, "prepared statement is not a SELECT"));
    };
    let snapshot = history::begin_prepared(cx, &named.prepared).await?;
    let params = &prepare::evaluate(cx, &snapshot, args, named.param_types(), command).await?;
    let source = named.prepared.source.clone();
    let query = SourceQuery { query: (**query).clone(), text: source.to_string() };
    let statement = Ddl::CreateTableAs(create.clone().with_query(query));
    let types = named.param_types().iter().map(|ty| ty.oid).collect();
    let mut prepared = Prepared::new(source, Statement::Ddl(Box::new(statement.clone())), types);
    prepared.query_literal_settings = planning::literal_settings(cx, &named.prepared, &snapshot.catalog);
    let prepared = &Arc::new(prepared);
    let command = Command { prepared, params };
    Ok(schema_change::run(cx, Change::Statement(&statement), Some(command), None).await?.tag)
}
