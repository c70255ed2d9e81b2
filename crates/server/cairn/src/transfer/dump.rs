//! Loads a dump of MySQL or SQLite.

use std::sync::Arc;

use import::{Dump, RowShape, Step};
use tokio_postgres::Client;

use super::load::Loader;
use super::table;
use crate::connect;
use crate::verb::Failure;

/// Runs within the import's transaction. Returns the notes for the user.
pub async fn load(client: &Client, mut dump: Dump, loader: &mut Loader<'_>) -> Result<Vec<String>, Failure> {
    let describe = |error| connect::describe(&error);
    client
        .batch_execute("SET LOCAL TIME ZONE 'UTC'; SET LOCAL client_min_messages = warning")
        .await
        .map_err(describe)?;
    for table in &mut dump.tables {
        if let Some(columns) = table::columns(client, &table.sql_name()).await.map_err(describe)? {
            table.use_existing(columns);
        }
    }
    for statement in dump.create_statements().map_err(|error| loader.unreadable(error))? {
        let failed = |error| loader.unreadable(format_args!("{}: {statement}", describe(error).0));
        client.batch_execute(&statement).await.map_err(failed)?;
    }
    let (mut rows, mut current) = (dump.rows().map_err(|error| loader.unreadable(error))?, None::<Arc<RowShape>>);
    while let Some((shape, row)) = rows.next_row().map_err(|error| loader.unreadable(error))? {
        if current.as_ref().is_none_or(|current| !Arc::ptr_eq(current, &shape)) {
            loader.switch_to(table::copy_statement(&shape.table, shape.columns())).await?;
            current = Some(shape);
        }
        loader.add(row).await?;
    }
    loader.flush().await?;
    let mut notes = dump.notes();
    for step in dump.steps() {
        notes.extend(attempt(client, &step).await?.map(|why| format!("left out {}: {why}", step.subject)));
    }
    Ok(notes)
}

/// Returns why the step was left out, if it was. Old data often violates constraints that its system did not check.
async fn attempt(client: &Client, step: &Step) -> Result<Option<String>, Failure> {
    let Some(sql) = &step.sql else { return Ok(Some("it has no translation".to_owned())) };
    let Err(error) = client.batch_execute(&format!("SAVEPOINT step; {sql}; RELEASE step")).await else {
        return Ok(None);
    };
    let is_about_step = |code: &str| ["0A", "22", "23", "42"].iter().any(|class| code.starts_with(class));
    let refusal = error.as_db_error().filter(|error| is_about_step(error.code().code()));
    let refusal = refusal.ok_or_else(|| connect::describe(&error))?;
    client.batch_execute("ROLLBACK TO step; RELEASE step").await.map_err(|error| connect::describe(&error))?;
    Ok(Some(super::load::problem_of(refusal)))
}
