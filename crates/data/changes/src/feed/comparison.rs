//! Finds the schema changes that alter the messages of rows without writing those rows.
//!
//! They give a key column another type, or a name in the query another column. The feed then compares all rows before and after
//! the transaction by the keys of their messages, and sends the differences in place of the transaction's changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{Catalog, ColumnDescriptor};
use sqlstate::SqlResult;
use types::{Oid, SqlType};

use super::definition::Feed;
use super::projection::Projection;
use super::query::Query;
use super::version::{TableVersion, Version};

impl Feed {
    /// The old and the new projection of each table whose rows must be compared. `now` is the latest catalog.
    pub(super) fn comparisons(
        &self,
        before: &Version,
        after: &Version,
        now: &Catalog,
    ) -> SqlResult<Vec<[Projection; 2]>> {
        let mut pairs = Vec::new();
        for followed in &self.tables {
            let Some(old) = followed.under(&before.catalog, &before.names) else { continue };
            let Some(new) = followed.under(&after.catalog, &after.names) else { continue };
            if Arc::ptr_eq(old.table, new.table) || !(retypes_key(old, new) || redirects_query(old, new)) {
                continue;
            }
            // If the query does not fit the old version, the consumer's values are unknown, and every row differs.
            let olds = old.projections(&Query::new(old, now).unwrap_or_default())?;
            let mut olds: BTreeMap<Oid, Projection> = olds.into_iter().map(|it| (it.table.oid, it)).collect();
            for projection in new.projections(&Query::new(new, now)?)? {
                pairs.extend(olds.remove(&projection.table.oid).map(|earlier| [earlier, projection]));
            }
        }
        Ok(pairs)
    }
}

fn retypes_key(old: TableVersion<'_>, new: TableVersion<'_>) -> bool {
    let is_retyped = |was: &ColumnDescriptor| new.table.column(was.id).is_some_and(|is| !keeps_json(was.ty, is.ty));
    old.key_columns().into_iter().any(is_retyped)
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
