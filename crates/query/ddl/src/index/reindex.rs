//! REINDEX: secondary indexes are built again from the rows, under new index ids.
//!
//! The primary index holds the rows themselves. It is rebuilt, with the whole table, only if its sort keys or its key
//! format are outdated.
//!
//! With CONCURRENTLY the statement only selects the indexes, and the caller rebuilds them in transactions of its own.

use std::collections::{BTreeMap, BTreeSet};

use catalog::{IndexDescriptor, IndexState, ObjectId, RelationKind, Table, TableDescriptor};
use keyspace::IndexId;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{ObjectName, Reindex, ReindexKind};
use types::{KeyFormat, Oid};

use crate::Editor;
use crate::context::{ReportedCommand, Subject};
use crate::editor::{lookup, storage};
use crate::relation::index::define;
use crate::relation::{partitions, rewrite};

pub async fn reindex(editor: &mut Editor<'_>, reindex: &Reindex) -> SqlResult<()> {
    crate::options::check_tablespace(reindex.tablespace.as_ref())?;
    let name = &reindex.name;
    let tables: Vec<Table> = match reindex.kind {
        ReindexKind::Index => {
            let Some((table, index)) = editor.lookup().find_index(name)? else {
                return Err(wrong_kind(editor, name, "an index"));
            };
            let mut parts = BTreeSet::from([index]);
            for member in partitions::tree(editor, &table) {
                let is_part =
                    |it: &&IndexDescriptor| it.oid == index || it.parent.is_some_and(|parent| parts.contains(&parent));
                if let Some(part) = member.indexes.iter().find(is_part).map(|part| part.oid) {
                    parts.insert(part);
                    rebuild(editor, &member, Some(part), reindex.concurrently).await?;
                }
            }
            return Ok(());
        }
        ReindexKind::Table => match editor.lookup().find_relation(name) {
            Some(table) if table.is_table() || table.stores_rows() || table.kind == RelationKind::Virtual => {
                partitions::tree(editor, &table)
            }
            _ => return Err(wrong_kind(editor, name, "a table or materialized view")),
        },
        ReindexKind::Schema => editor
            .catalog
            .relations_in(editor.lookup().schema_named(name.name.as_str())?)
            .into_iter()
            .cloned()
            .collect(),
        ReindexKind::Database | ReindexKind::System => {
            if !name.name.text.is_empty()
                && editor.catalog.database(name.name.as_str()).is_none_or(|database| database.oid != editor.database())
            {
                return Err(SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "can only reindex the currently open database",
                ));
            }
            // System catalogs are computed, and have no indexes.
            let relations = editor.catalog.relations(editor.database()).into_iter();
            relations.filter(|_| reindex.kind == ReindexKind::Database).cloned().collect()
        }
    };
    for table in &tables {
        rebuild(editor, table, None, reindex.concurrently).await?;
    }
    Ok(())
}

/// Rebuilds the index `only`, or all indexes of the table. An invalid index becomes valid.
async fn rebuild(editor: &mut Editor<'_>, old: &Table, only: Option<Oid>, concurrently: bool) -> SqlResult<()> {
    let old = &without_marks(editor, old, only);
    let Some(storage) = old.storage().filter(|_| old.stores_rows()) else { return Ok(()) };
    // No other session can write to a temporary table.
    if concurrently && !old.is_temporary() {
        return select(editor, old, only);
    }
    for index in old.named_indexes().filter(|index| only.is_none_or(|only| only == index.oid)) {
        report(editor, old, index.oid);
    }
    let _as_owner = editor.cx.queries.restrict_to(old.owner);
    let mut table = TableDescriptor::clone(old);
    if rebuilds_primary(editor, old, only) {
        rewrite::keep_rows(editor, old);
        storage::replace(editor, &mut table).await?;
        let table = editor.save_table(table);
        return rewrite::copy_rows(editor, old, &table, &BTreeMap::new()).await;
    }
    let mut rebuilt: Vec<IndexId> = Vec::new();
    for (position, index) in old.indexes.iter().enumerate().skip(1) {
        if only.is_none_or(|only| only == index.oid) {
            let id = define::new_id(editor, &mut table, true).await?;
            storage::drop_index(editor, storage, index.id);
            table.indexes[position].id = id;
            table.indexes[position].state = IndexState::Public;
            rebuilt.push(id);
        }
    }
    if rebuilt.is_empty() {
        return Ok(());
    }
    rewrite::keep_rows(editor, old);
    let table = editor.save_table(table);
    for id in rebuilt {
        rewrite::build_index(editor, &table, id).await?;
    }
    Ok(())
}

/// Clears the marks that an UPDATE of `pg_index` has set. They leave an index complete, so this need not wait for the rebuild.
fn without_marks(editor: &mut Editor<'_>, old: &Table, only: Option<Oid>) -> Table {
    let is_marked =
        |it: &IndexDescriptor| (it.marked_invalid || it.marked_unready) && only.is_none_or(|only| only == it.oid);
    if !old.indexes.iter().any(is_marked) {
        return old.clone();
    }
    let mut table = TableDescriptor::clone(old);
    for index in table.indexes.iter_mut().filter(|index| is_marked(index)) {
        (index.marked_invalid, index.marked_unready) = (false, false);
    }
    editor.save_table(table)
}

/// Reports the indexes that REINDEX CONCURRENTLY rebuilds as unfinished. It skips the same ones as PostgreSQL.
fn select(editor: &mut Editor<'_>, table: &Table, only: Option<Oid>) -> SqlResult<()> {
    if rebuilds_primary(editor, table, only) {
        let message = format!("cannot rebuild the primary key of table \"{}\" concurrently", table.name);
        return Err(
            SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_hint("Run REINDEX without CONCURRENTLY.")
        );
    }
    for index in table.named_indexes().filter(|index| only.is_none_or(|only| only == index.oid)) {
        let kind = match (only, index.exclusion.is_empty()) {
            (Some(_), false) => {
                let message = "concurrent index creation for exclusion constraints is not supported";
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
            (None, false) => "exclusion constraint",
            (None, true) if index.state == IndexState::WriteOnly => "invalid",
            (_, true) => {
                editor.effects.unfinished.push(index.oid);
                report(editor, table, index.oid);
                continue;
            }
        };
        let name = format!("{}.{}", editor.catalog.schema_name(table.schema), index.name);
        let message = format!("cannot reindex {kind} index \"{name}\" concurrently, skipping");
        editor.notices().warning(sqlstate::FEATURE_NOT_SUPPORTED, message);
    }
    Ok(())
}

/// Tells event triggers of a rebuilt index.
fn report(editor: &mut Editor<'_>, table: &Table, index: Oid) {
    let subject = Subject::Object(ObjectId::Index { table: table.oid, index });
    editor.effects.report.commands.push(ReportedCommand { tag: "REINDEX".to_owned(), subject });
}

fn rebuilds_primary(editor: &Editor<'_>, table: &Table, only: Option<Oid>) -> bool {
    let gains_format = |primary: &IndexDescriptor| {
        only.is_none_or(|only| only == primary.oid)
            && primary.key_format < KeyFormat::Typed
            && !editor.catalog.index_limits(table, primary).is_empty()
    };
    table.primary().is_some_and(|primary| table.is_outdated(primary) || gains_format(primary))
}

fn wrong_kind(editor: &Editor<'_>, name: &ObjectName, wanted: &str) -> SqlError {
    if editor.lookup().find_relation(name).is_none()
        && !editor.lookup().find_index(name).is_ok_and(|index| index.is_some())
    {
        return lookup::no_relation(name);
    }
    SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" is not {wanted}", name.name))
}
