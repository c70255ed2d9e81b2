//! CREATE INDEX.
//!
//! The index is built within the transaction. With CONCURRENTLY it is only defined here, as write-only, and the caller
//! backfills it in transactions of its own.

use catalog::{IndexState, TableDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::CreateIndex;

use crate::editor::{creation, lookup};
use crate::relation::index::define;
use crate::relation::index::spec::IndexSpec;
use crate::relation::{partitions, rewrite};
use crate::{Editor, table};

pub async fn create(editor: &mut Editor<'_>, create: &CreateIndex) -> SqlResult<()> {
    let old = editor.lookup().user_relation(&create.table)?;
    if !old.is_table() && !old.stores_rows() {
        return Err(lookup::wrong_relation_kind(format!("cannot create index on relation \"{}\"", old.name), &old));
    }
    if create.concurrently && !old.stores_rows() {
        let message = format!("cannot create index on partitioned table \"{}\" concurrently", old.name);
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    if let Some(name) = &create.name
        && creation::skips_existing(editor, old.schema, name.as_str(), create.if_not_exists)?
    {
        return Ok(());
    }
    // No other session can write to a temporary table.
    let is_online = create.concurrently && !old.is_temporary();
    // Reading the table would conflict with the writers that CONCURRENTLY lets run.
    if !is_online {
        rewrite::keep_rows(editor, &old);
    }
    let has_rows = is_online || !rewrite::is_empty(editor, &old).await?;
    let mut table = TableDescriptor::clone(&old);
    let index = define::add(editor, &mut table, &IndexSpec::of_statement(create), has_rows).await?;
    if is_online || (create.only && partitions::has_partitions(&old)) {
        index.state = IndexState::WriteOnly;
    }
    let id = index.id;
    editor.effects.unfinished.extend(is_online.then_some(index.oid));
    let table = editor.save_table(table);
    if has_rows && !is_online {
        rewrite::build_index(editor, &table, id).await?;
    }
    if create.only { Ok(()) } else { table::alter::propagate(editor, table.oid).await }
}
