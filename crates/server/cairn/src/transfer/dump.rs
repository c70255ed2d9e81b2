//! Loads a dump of MySQL or SQLite.

use std::sync::Arc;

use import::{Dump, Loss, Note, RowShape, Step};
use sqlstate::ErrorKind;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use super::load::Loader;
use super::table::{self, Table};
use crate::connect;
use crate::verb::Failure;

/// Runs within the import's transaction. Returns the notes for the user, and the tables that existed before.
pub async fn load(
    client: &Client,
    mut dump: Dump,
    loader: &mut Loader<'_>,
    accepted: &[Loss],
) -> Result<(Vec<String>, Vec<Table>), Failure> {
    let describe = |error| connect::describe(&error);
    client
        .batch_execute("SET LOCAL TIME ZONE 'UTC'; SET LOCAL DateStyle = ISO; SET LOCAL client_min_messages = warning")
        .await
        .map_err(describe)?;
    let mut existing = Vec::new();
    for table in &mut dump.tables {
        if let Some(found) = table::find(client, &table.sql_name()).await.map_err(describe)? {
            table.use_existing(found.columns.clone());
            existing.push(found);
        }
        for (column, probe) in table.generation_probes() {
            if attempt(client, &format!("{probe}; ROLLBACK TO step")).await?.is_some() {
                table.do_not_generate(column);
            }
        }
    }
    for statement in dump.create_statements().map_err(|error| loader.unreadable(error))? {
        let failed = |error| loader.unreadable(format_args!("{}: {statement}", describe(error).0));
        client.batch_execute(&statement).await.map_err(failed)?;
    }
    let mut notes = dump.notes();
    let (steps, untranslated): (Vec<Step>, Vec<Step>) = dump.steps().into_iter().partition(|step| step.sql.is_some());
    run_steps(client, [dump.defaults(), untranslated].concat(), &mut notes).await?;
    // Most losses are known now, so the user need not wait for the rows to learn of them.
    Note::review(&notes, accepted).map_err(|error| loader.unreadable(error))?;
    let (mut rows, mut current) = (dump.rows().map_err(|error| loader.unreadable(error))?, None::<Arc<RowShape>>);
    while let Some((shape, row)) = rows.next_row().map_err(|error| loader.unreadable(error))? {
        if current.as_ref().is_none_or(|current| !Arc::ptr_eq(current, &shape)) {
            loader.switch_to(&shape.table, shape.columns()).await?;
            current = Some(shape);
        }
        loader.add(row).await?;
    }
    loader.flush().await?;
    run_steps(client, steps, &mut notes).await?;
    Ok((Note::review(&notes, accepted).map_err(|error| loader.unreadable(error))?, existing))
}

/// A step that fails is left out, and gets a note. Old data often violates constraints that its system did not check.
async fn run_steps(client: &Client, steps: Vec<Step>, notes: &mut Vec<Note>) -> Result<(), Failure> {
    for Step { subject, sql, is_required, loss } in steps {
        let refusal = match sql {
            Some(sql) => match attempt(client, &sql).await? {
                Some((code, why)) if is_required && code == SqlState::UNIQUE_VIOLATION => {
                    return Err(Failure(format!(
                        "the import cannot apply REPLACE or IGNORE to the rows that violate {subject}: {why}"
                    )));
                }
                refusal => refusal.map(|(_, why)| why),
            },
            None => Some("it has no translation".to_owned()),
        };
        notes.extend(refusal.map(|why| Note { text: format!("left out {subject}: {why}"), loss }));
    }
    Ok(())
}

/// Runs statements under the savepoint `step`. Returns why the server has refused them, if it has.
async fn attempt(client: &Client, sql: &str) -> Result<Option<(SqlState, String)>, Failure> {
    let Err(error) = client.batch_execute(&format!("SAVEPOINT step; {sql}; RELEASE step")).await else {
        return Ok(None);
    };
    let refusal = error.as_db_error().filter(|error| ErrorKind::of(error.code().code()).refuses_statement());
    let refusal = refusal.ok_or_else(|| connect::describe(&error))?;
    client.batch_execute("ROLLBACK TO step; RELEASE step").await.map_err(|error| connect::describe(&error))?;
    Ok(Some((refusal.code().clone(), super::load::problem_of(refusal))))
}
