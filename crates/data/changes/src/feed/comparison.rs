//! Finds the schema changes that alter a feed's set of rows, or their messages, without writing those rows.
//!
//! | the change | the feed sends, in place of the transaction's changes to those rows |
//! | --- | --- |
//! | a partition is detached or dropped | a deletion of each row |
//! | a partition is attached | a creation of each row |
//! | some partitions are truncated | both, because a consumer applies a truncation to the whole topic |
//! | a key or a label of an enum changes, or a name gets other values | the differences between all rows before and after |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::{Catalog, ColumnDescriptor, Descriptor, EnumLabel, Table, TypeDefinition};
use sqlstate::SqlResult;
use types::{Oid, SqlType};

use super::definition::Feed;
use super::projection::Projection;
use super::query::Query;
use super::version::{TableVersion, Version};

/// The tables that must be read whole because of one transaction.
#[derive(Default)]
pub(super) struct Comparisons {
    /// The old projections of the tables whose rows leave the feed.
    pub departures: Vec<Projection>,
    /// The old and the new projections of the tables whose messages change.
    pub pairs: Vec<[Projection; 2]>,
    /// The new projections of the tables whose rows enter the feed.
    pub arrivals: Vec<Projection>,
}

impl Feed {
    /// `now` is the latest catalog.
    pub(super) fn comparisons(&self, before: &Version, after: &Version, now: &Catalog) -> SqlResult<Comparisons> {
        let mut found = Comparisons::default();
        for followed in &self.tables {
            if let Some(old) = followed.under(&before.catalog, &before.names)
                && let Some(new) = followed.under(&after.catalog, &after.names)
            {
                found.add(old, new, now)?;
            }
        }
        Ok(found)
    }
}

impl Comparisons {
    fn add(&mut self, old: TableVersion<'_>, new: TableVersion<'_>, now: &Catalog) -> SqlResult<()> {
        let (moved, alters_messages) = (moved_leaves(old, new), alters_messages(old, new));
        if moved.is_empty() && !alters_messages {
            return Ok(());
        }
        // If the query does not fit the old version, the consumer's values are unknown, and every row differs.
        let olds = old.projections(&Query::new(old, now).unwrap_or_default())?;
        let mut olds: BTreeMap<Oid, Projection> = olds.into_iter().map(|it| (it.table.oid, it)).collect();
        self.departures.extend(moved.iter().filter_map(|oid| olds.remove(oid)));
        for projection in new.projections(&Query::new(new, now)?)? {
            if moved.contains(&projection.table.oid) {
                self.arrivals.push(projection);
            } else if alters_messages {
                self.pairs.extend(olds.remove(&projection.table.oid).map(|earlier| [earlier, projection]));
            }
        }
        Ok(())
    }
}

/// The partitions whose rows leave or enter the table all at once. The stream itself has the rows of a new table, and the
/// truncation of a whole one.
fn moved_leaves(old: TableVersion<'_>, new: TableVersion<'_>) -> BTreeSet<Oid> {
    let [was, is] = [old, new].map(|it| BTreeMap::from_iter(it.leaves().into_iter().map(|leaf| (leaf.oid, leaf))));
    let (kept, departed): (Vec<Oid>, Vec<Oid>) = was.keys().copied().partition(|oid| is.contains_key(oid));
    let arrived = is.keys().filter(|oid| !was.contains_key(oid) && old.catalog.table(**oid).is_some());
    let is_truncated = |oid: &&Oid| was[*oid].truncations != is[*oid].truncations;
    let is_partial = kept.iter().filter(is_truncated).count() < kept.len();
    let truncated = kept.iter().filter(|oid| is_partial && is_truncated(oid));
    departed.iter().chain(arrived).chain(truncated).copied().collect()
}

fn alters_messages(old: TableVersion<'_>, new: TableVersion<'_>) -> bool {
    let is_altered = !Arc::ptr_eq(old.table, new.table);
    is_altered && (changes_key(old, new) || redirects_query(old, new) || changes_whole_rows(old, new))
        || changes_types(old, new)
}

/// True if a key column gets another type, or another name in the messages.
fn changes_key(old: TableVersion<'_>, new: TableVersion<'_>) -> bool {
    let is_changed = |was: &ColumnDescriptor| {
        let is = new.table.column(was.id).filter(|it| !it.dropped);
        is.is_some_and(|is| !keeps_json(was.ty, is.ty) || old.key_name(&was.name) != new.key_name(&is.name))
    };
    old.key_columns().into_iter().any(is_changed)
}

/// True if the messages have all columns, and one of them has values that the consumer lacks under that name. A dropped column
/// does not count, nor does an added one that is NULL, unless the consumer may still have the values of an earlier one.
fn changes_whole_rows(old: TableVersion<'_>, new: TableVersion<'_>) -> bool {
    let has_initial_value = |name: &str| {
        new.leaves().into_iter().any(|leaf| leaf.column_named(name).is_some_and(|column| column.missing.is_some()))
    };
    // A rewrite stores the initial values in the rows.
    let is_rewritten = || old.leaves().iter().map(|it| it.storage()).ne(new.leaves().iter().map(|it| it.storage()));
    let is_changed = |is: &ColumnDescriptor| match old.table.column_named(&is.name) {
        Some(was) => was.id != is.id || !keeps_json(was.ty, is.ty),
        None => {
            let is_renamed = old.table.column(is.id).is_some();
            is_renamed || old.had_name(&is.name) || has_initial_value(&is.name) || is_rewritten()
        }
    };
    let followed = new.followed;
    let has_whole_rows = followed.columns.is_empty() || followed.row_types.contains_key(&followed.oid);
    has_whole_rows && new.table.visible_columns().any(is_changed)
}

/// True if an enum in the rows has a renamed label, or if a composite type that a key may contain has other fields.
fn changes_types(old: TableVersion<'_>, new: TableVersion<'_>) -> bool {
    let is_renamed =
        |was: &EnumLabel, labels: &[EnumLabel]| labels.iter().all(|is| (&is.key, &is.name) != (&was.key, &was.name));
    let fields = |relation: &Table| Vec::from_iter(relation.visible_columns().map(|it| (it.id, it.name.clone())));
    old.catalog.types_stored_in(old.table).into_iter().any(|(kind, oid)| {
        match [old, new].map(|version| version.catalog.get(kind, oid).map(|(_, descriptor)| descriptor)) {
            [Some(Descriptor::Type(was)), Some(Descriptor::Type(is))] if !Arc::ptr_eq(&was, &is) => {
                let (TypeDefinition::Enum(was), TypeDefinition::Enum(is)) = (&was.kind, &is.kind) else { return false };
                was.iter().any(|label| is_renamed(label, is))
            }
            [Some(Descriptor::Relation(was)), Some(Descriptor::Relation(is))] => {
                fields(&was) != fields(&is) && old.key_columns().iter().any(|column| column.ty.user_id().is_some())
            }
            _ => false,
        }
    })
}

/// True if the new type has every value of the old one, with the same JSON.
fn keeps_json(old: SqlType, new: SqlType) -> bool {
    use SqlType as T;
    match (old.base(), new.base()) {
        (T::INT2, T::INT4 | T::INT8) | (T::INT4, T::INT8) => true,
        (T::TEXT | T::VARCHAR, T::TEXT | T::VARCHAR) => new.typmod < 0 || (0..=new.typmod).contains(&old.typmod),
        _ => (old.oid, old.typmod) == (new.oid, new.typmod),
    }
}

/// True if a name in the query stands for other values. A column that only leaves the select list does not count.
fn redirects_query(old: TableVersion<'_>, new: TableVersion<'_>) -> bool {
    new.followed.names.keys().any(|&id| match (old.column(id), new.column(id)) {
        (Some(was), Some(is)) => was.id != is.id || is.is_virtual && was.generated != is.generated,
        (Some(_), None) => Query::fitted(new, None).is_err(),
        (None, is) => is.is_some(),
    })
}
