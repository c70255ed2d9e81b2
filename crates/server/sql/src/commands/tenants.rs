//! `CALL cairn.set_tenant_table` and `CALL cairn.reset_tenant_table`. Each submits an ALTER TABLE CONCURRENTLY.

use catalog::Table;
use catalog::quote::{quote_ident, quote_literal, split_name};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{Call, Name, ObjectName, Statement};
use types::{Datum, SqlType};

use super::online_index::in_transaction;
use super::{named_arguments, online_rewrite, prepare};
use crate::statement::{Command, Execution, StatementContext, snapshot, transaction};

pub const SET: &str = "set_tenant_table";
pub const RESET: &str = "reset_tenant_table";

const PARAMETERS: [&str; 3] = ["name", "tenant_column", "buckets"];

pub async fn call(cx: &StatementContext, procedure: &str, call: &Call, command: Command<'_>) -> SqlResult<Execution> {
    let parameters = named_arguments::parameters_of(procedure, if procedure == SET { &PARAMETERS } else { &[] }, call)?;
    transaction::forbid_block(cx, &format!("CALL cairn.{procedure}")).map_err(|error| {
        error.with_hint("ALTER TABLE ... SET TENANTS can run there, and blocks writers until the transaction ends.")
    })?;
    if let Some(text) = in_transaction(cx, Box::pin(statement_of(cx, &parameters, call, command))).await? {
        let Some(Statement::Ddl(statement)) = syntax::parse(&text)?.pop().map(|parsed| parsed.statement) else {
            return Err(SqlError::new(sqlstate::INTERNAL_ERROR, "the statement of a rewrite is not DDL"));
        };
        Box::pin(online_rewrite::submit(cx, &statement, None, &text)).await?;
    }
    Ok(Execution::done("CALL"))
}

/// `None` if there are no tenants to reset.
async fn statement_of(
    cx: &StatementContext,
    parameters: &[&str],
    call: &Call,
    command: Command<'_>,
) -> SqlResult<Option<String>> {
    let snapshot = snapshot::begin_statement(cx).await?;
    let catalog = &snapshot.catalog;
    let alter = |table: &Table| {
        let [schema, name] = [catalog.schema_name(table.schema), &table.name].map(quote_ident);
        format!("ALTER TABLE CONCURRENTLY {schema}.{name}")
    };
    if parameters.is_empty() {
        let members = catalog.relations(cx.state().database.oid).into_iter().filter(|table| table.tenancy.is_some());
        let named = members.min_by_key(|table| !table.is_tenant_table());
        return Ok(named.map(|table| format!("{} SET WITHOUT TENANTS", alter(table))));
    }
    let types: Vec<SqlType> =
        parameters.iter().map(|name| if *name == "buckets" { SqlType::INT8 } else { SqlType::TEXT }).collect();
    let values = prepare::evaluate(cx, &snapshot, &call.args, &types, command).await?;
    let (mut table, mut options) = (None, Vec::new());
    for (parameter, value) in parameters.iter().copied().zip(&values) {
        match value {
            Datum::Text(name) if parameter == "name" => table = Some(cx.find_table(catalog, &table_name(name)?)?),
            Datum::Text(text) => options.push(format!("{parameter} = {}", quote_literal(text))),
            Datum::Int8(number) => options.push(format!("{parameter} = {number}")),
            _ => {}
        }
    }
    let null = || SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "the name of the tenant table must not be null");
    let options = if options.is_empty() { String::new() } else { format!(" ({})", options.join(", ")) };
    Ok(Some(format!("{} SET TENANTS{options}", alter(&table.ok_or_else(null)?))))
}

/// Reads a name as a cast to `regclass` does.
fn table_name(text: &str) -> SqlResult<ObjectName> {
    let mut parts = split_name(text)?.into_iter().map(|part| Name::new(part, 0)).rev();
    match (parts.next(), parts.next(), parts.next()) {
        (Some(name), schema, None) => Ok(ObjectName { schema, ..ObjectName::unqualified(name) }),
        _ => Err(SqlError::new(sqlstate::INVALID_NAME, "invalid name syntax")),
    }
}
