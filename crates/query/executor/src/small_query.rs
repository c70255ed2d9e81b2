//! Queries that make several reads of few rows, so that it pays to run them at the node that leads those rows
//! (docs/internals/decisions/0090-forwarded-writes.md).
//!
//! Everything here is a guess about where the rows are. The query reads the right ones wherever it runs.

use std::sync::Arc;

use catalog::Catalog;
use keyspace::{Key, Span};
use planner::plan::index::Shards;
use planner::plan::{Node, Plan, Scan};
use types::Datum;

use crate::key_part::KeyPart;
use crate::row_format::{Formats, TableFormat};

/// The estimated rows of the result, and of each scan without a limit.
const ROWS_MAX: f64 = 200.0;
const ROWS_READ_MAX: f64 = 1_000.0;
const SCANS_MAX: usize = 8;

pub struct SmallQuery {
    /// The first one has a key part.
    reads: Vec<IndexRead>,
}

struct IndexRead {
    format: Arc<TableFormat>,
    /// A position in [`TableFormat::indexes`].
    index: usize,
    /// Empty if the keys follow from other rows.
    parts: Vec<KeyPart>,
    /// See [`KeyRange::home`](planner::plan::KeyRange::home).
    home: Option<KeyPart>,
}

impl SmallQuery {
    /// `None` unless the plan only reads, by key, and with more than one request.
    pub fn of(plan: &Plan, catalog: &Catalog, formats: &Formats) -> Option<SmallQuery> {
        // A lookup comes before its input in this order.
        let mut scans: Vec<(bool, &Scan)> =
            plan.nodes().filter_map(|node| Some((!matches!(node, Node::Scan(_)), node.scan()?))).collect();
        scans.sort_by_key(|(is_lookup, _)| *is_lookup);
        let is_one_request =
            matches!(scans[..], [(_, scan)] if scan.table.primary().is_some_and(|primary| primary.id == scan.index));
        // The stored form of a row lacks its type.
        let is_sendable = !plan.fields.is_empty() && plan.fields.iter().all(|field| !field.ty.has_parts());
        if is_one_request || scans.len() > SCANS_MAX || plan.rows > ROWS_MAX || !is_sendable {
            return None;
        }
        let mut reads = Vec::new();
        for (is_lookup, scan) in scans {
            let matches = KeyPart::matches_of(scan).filter(|matches| !matches.is_empty())?;
            let is_small = is_lookup || scan.rows_read <= ROWS_READ_MAX || scan.limit_hint.is_some();
            if !is_small || matches!(scan.shards(), Shards::All(_)) || !scan.table.stores_rows() || scan.lock.is_some()
            {
                return None;
            }
            let format = formats.get(&scan.table, catalog).ok()?;
            let index = format.indexes.iter().position(|index| index.id == scan.index && !index.is_hash_sharded())?;
            // This fails for a system column, of which `ctid` has a meaning only in its session.
            let is_covering = format.access(index, &scan.columns).ok()?.is_covering;
            let parts = KeyPart::leading(matches, &format.indexes[index]);
            reads.push(IndexRead { format: format.clone(), index, parts, home: KeyPart::home_of(scan) });
            reads.extend((!is_covering).then(|| IndexRead { format, index: 0, parts: Vec::new(), home: None }));
        }
        (reads.len() > 1 && !reads[0].parts.is_empty()).then_some(SmallQuery { reads })
    }

    /// A key near the rows of each read. Keys that follow from other rows are taken to begin like those of the first read, as in
    /// a colocation group.
    pub fn likely_keys(&self, params: &[Datum]) -> Option<Vec<Span>> {
        let mut keys: Vec<Span> = Vec::with_capacity(self.reads.len());
        let mut last_bucket = None;
        for IndexRead { format, index, parts, home } in &self.reads {
            let index = &format.indexes[*index];
            let values = Vec::from_iter(parts.iter().map(|part| part.value(params)));
            let key = match keys.first() {
                _ if index.has_buckets() => {
                    let named = home.as_ref().and_then(|home| index.bucket_of(&home.value(params)));
                    let of_first_part = values.first().and_then(|value| index.bucket_of(value));
                    last_bucket = named.or(index.bucket_of_key(&values)).or(last_bucket).or(of_first_part);
                    index.prefix_in(last_bucket?, &values).ok()?
                }
                Some(first) if parts.is_empty() => {
                    let IndexRead { format, index: first_index, .. } = &self.reads[0];
                    [index.prefix(), format.indexes[*first_index].order_of(&first.start)].concat()
                }
                _ => index.prefixes_of(&values).ok()?.pop()?,
            };
            keys.push(Span::point(Key::from(key)));
        }
        Some(keys)
    }
}
