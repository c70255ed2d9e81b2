//! `pg_indexam_has_property`, `pg_index_has_property` and `pg_index_column_has_property`, with PostgreSQL's results for each
//! access method.

use catalog::IndexMethod::{BTree, Brin, Gin, Gist, Hash, SpGist};
use catalog::{Catalog, IndexMethod};
use types::Oid;

/// `None` if the object or the property does not exist.
pub(super) fn of_method(method: Oid, property: &str) -> Option<bool> {
    let method = IndexMethod::from_oid(method)?;
    Some(match property.to_ascii_lowercase().as_str() {
        "can_order" | "can_unique" => method == BTree,
        "can_multi_col" => matches!(method, BTree | Gin | Gist | Brin),
        "can_exclude" => matches!(method, BTree | Hash | Gist | SpGist),
        "can_include" => matches!(method, BTree | Gist | SpGist),
        _ => return None,
    })
}

pub(super) fn of_index(catalog: &Catalog, index: Oid, property: &str) -> Option<bool> {
    let method = catalog.index(index)?.1.method;
    Some(match property.to_ascii_lowercase().as_str() {
        "clusterable" => matches!(method, BTree | Gist),
        "index_scan" => !matches!(method, Gin | Brin),
        "bitmap_scan" => !method.is_vector(),
        "backward_scan" => matches!(method, BTree | Hash),
        _ => return None,
    })
}

/// `column` counts from 1.
pub(super) fn of_column(catalog: &Catalog, index: Oid, column: i64, property: &str) -> Option<bool> {
    let (_, index) = catalog.index(index)?;
    let position = usize::try_from(column - 1).ok().filter(|at| *at < index.columns.len() + index.include.len())?;
    let (part, is_ordered) = (index.columns.get(position), index.method == BTree);
    Some(match property.to_ascii_lowercase().as_str() {
        "asc" => is_ordered & !part?.descending,
        "desc" => is_ordered & part?.descending,
        "nulls_first" => is_ordered & part?.nulls_first,
        "nulls_last" => is_ordered & !part?.nulls_first,
        "orderable" => is_ordered && part.is_some(),
        "distance_orderable" => false,
        "returnable" => is_ordered,
        "search_array" => part.map(|_| is_ordered)?,
        "search_nulls" => part.map(|_| !matches!(index.method, Hash | Gin) && !index.method.is_vector())?,
        _ => return None,
    })
}
