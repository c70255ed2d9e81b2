//! The catalog changes by which an index is built, rebuilt or dropped beside writers. Each is a transaction of its own.

use catalog::{Catalog, IndexDescriptor, IndexState, ObjectId, Table, TableDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::DropBehavior;
use txn::LockMode;
use types::{KeyFormat, Oid};

use crate::relation::index::define;
use crate::removal::cascade;
use crate::{Editor, names};

#[derive(Clone, Copy, Debug)]
pub enum IndexStep {
    /// Adds a write-only copy of a secondary index, and reports it as unfinished.
    Copy(Oid),
    /// Lets queries use an index that has been backfilled.
    Publish(Oid),
    /// Gives `index` the backfilled entries of `copy`, which keeps the old ones and stays write-only.
    Swap { index: Oid, copy: Oid },
    /// Drops a write-only index that no transaction reads any more.
    Drop(Oid),
    /// Drops a write-only index whose build has failed, without waiting for writers.
    Abandon(Oid),
}

impl IndexStep {
    /// The table locks that the step needs.
    pub fn locks(self, catalog: &Catalog) -> Vec<(Table, LockMode)> {
        let Some((table, index)) = catalog.index(self.index()) else { return Vec::new() };
        let mode = match self {
            IndexStep::Publish(_) | IndexStep::Abandon(_) => return Vec::new(),
            IndexStep::Copy(_) => LockMode::TableShare,
            // Foreign key checks and upserts lock the entries of a unique index, and must agree on which ones.
            IndexStep::Swap { .. } if index.unique => LockMode::Exclusive,
            // A running statement must not find a duplicate among entries that others no longer maintain.
            IndexStep::Drop(_) if index.unique => LockMode::TableShare,
            IndexStep::Swap { .. } | IndexStep::Drop(_) => LockMode::ShareUpdateExclusive,
        };
        vec![(table.clone(), mode)]
    }

    fn index(self) -> Oid {
        use IndexStep::{Abandon, Copy, Drop, Publish, Swap};
        let (Copy(index) | Publish(index) | Swap { index, .. } | Drop(index) | Abandon(index)) = self;
        index
    }

    pub(crate) async fn run(self, editor: &mut Editor<'_>) -> SqlResult<()> {
        let found = editor.catalog.index(self.index());
        let Some((mut table, index)) = found.map(|(table, index)| (TableDescriptor::clone(table), index.clone()))
        else {
            return if matches!(self, IndexStep::Publish(_) | IndexStep::Swap { .. }) {
                Err(was_dropped())
            } else {
                Ok(())
            };
        };
        match self {
            IndexStep::Copy(_) if table.primary() == Some(&index) => return Ok(()),
            IndexStep::Copy(_) => {
                let (id, oid) = (define::new_id(editor, &mut table, true).await?, editor.cx.new_oid().await?);
                let name = names::choose_relation(&editor.catalog, table.schema, &index.name, None, "ccnew", |_| false);
                table.indexes.push(IndexDescriptor { id, oid, name, ..entries_of(&index) });
                editor.effects.unfinished.push(oid);
            }
            IndexStep::Publish(oid) => index_mut(&mut table, oid)?.state = IndexState::Public,
            IndexStep::Swap { copy, .. } => swap(editor, &mut table, &index, copy)?,
            IndexStep::Drop(index) | IndexStep::Abandon(index) => {
                return cascade::drop_all(
                    editor,
                    &[ObjectId::Index { table: table.oid, index }],
                    DropBehavior::Restrict,
                );
            }
        }
        editor.save_table(table);
        Ok(())
    }
}

/// The first step of DROP INDEX CONCURRENTLY: queries stop using the index.
pub fn retire(editor: &mut Editor<'_>, table: Oid, index: Oid) -> SqlResult<()> {
    let object = ObjectId::Index { table, index };
    cascade::check_droppable(editor, &[object])?;
    editor.lock_with_dependents(object);
    let mut table = editor.edit_table(table);
    index_mut(&mut table, index)?.state = IndexState::WriteOnly;
    editor.save_table(table);
    editor.effects.unfinished.push(index);
    Ok(())
}

fn swap(editor: &Editor<'_>, table: &mut TableDescriptor, index: &IndexDescriptor, copy: Oid) -> SqlResult<()> {
    let name = names::choose_relation(&editor.catalog, table.schema, &index.name, None, "ccold", |_| false);
    let is_primary = table.primary() == Some(index);
    let copy = index_mut(table, copy)?;
    // No lock is held between the steps, so ADD CONSTRAINT … USING INDEX may have changed how either is stored.
    if is_primary || copy.constraint.is_some() || entries_of(copy) != entries_of(index) {
        let message = format!("index \"{}\" was altered while it was being rebuilt", index.name);
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    let rebuilt = copy.id;
    (copy.id, copy.name, copy.state) = (index.id, name, IndexState::WriteOnly);
    let index = index_mut(table, index.oid)?;
    (index.id, index.state) = (rebuilt, IndexState::Public);
    Ok(())
}

/// A write-only index without an identity or a constraint, whose entries equal those of `index`.
fn entries_of(index: &IndexDescriptor) -> IndexDescriptor {
    IndexDescriptor {
        id: keyspace::IndexId(0),
        oid: Oid(0),
        name: String::new(),
        state: IndexState::WriteOnly,
        // A deferrable unique index is stored like one that is not unique.
        unique: index.unique && !index.deferrable,
        deferrable: false,
        initially_deferred: false,
        primary: false,
        constraint: None,
        parent: None,
        statistics_targets: Vec::new(),
        clustered: false,
        marked_invalid: false,
        marked_unready: false,
        // The options of a vector index shape its tree.
        options: if index.method.is_vector() { index.options.clone() } else { Vec::new() },
        // Saving the table records these.
        collation_version: None,
        key_format: KeyFormat::Untyped,
        ..index.clone()
    }
}

fn index_mut(table: &mut TableDescriptor, oid: Oid) -> SqlResult<&mut IndexDescriptor> {
    table.indexes.iter_mut().find(|index| index.oid == oid).ok_or_else(was_dropped)
}

fn was_dropped() -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_OBJECT, "the index was dropped while it was being built")
}
