//! The bounds of a table's partitions, in the form that routing and pruning search.
//!
//! The bounds of range and list partitions are encoded as sorted spans of keys. That happens once for each version of the
//! table's descriptor. A partition is identified by its position in the table's scheme.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{Catalog, PartitionBound, PartitionScheme, PartitionStrategy, RangeDatum, StoredExpr, Table};
use keyspace::{Key, Span};
use sqlstate::{SqlError, SqlResult};
use types::Datum;

use crate::partition_key::PartitionKey;

/// Every encoded key begins with this, so that the end of the key space can be expressed.
const PREFIX: u8 = 0;

pub(crate) struct PartitionBounds {
    pub strategy: PartitionStrategy,
    pub key: PartitionKey,
    pub default: Option<usize>,
    /// Sorted by their starts.
    spans: Vec<(Span, usize)>,
    /// Hash partitions by modulus and remainder. Each modulus divides the next, so there are few.
    hashes: BTreeMap<u64, BTreeMap<u64, usize>>,
}

/// The key under which the catalog keeps the bounds.
#[derive(PartialEq)]
struct Encoded;

impl PartitionBounds {
    pub fn of(catalog: &Catalog, table: &Table, scheme: &PartitionScheme) -> SqlResult<Arc<PartitionBounds>> {
        let encode = |catalog: &Catalog| PartitionBounds::new(catalog, table, scheme).map(Arc::new);
        Arc::unwrap_or_clone(catalog.derived(table, Encoded, encode))
    }

    fn new(catalog: &Catalog, table: &Table, scheme: &PartitionScheme) -> SqlResult<PartitionBounds> {
        let (key, spans, hashes) = (PartitionKey::of(catalog, table, scheme), Vec::new(), BTreeMap::new());
        let mut bounds = PartitionBounds { strategy: scheme.strategy, key, default: None, spans, hashes };
        for (position, partition) in scheme.partitions.iter().enumerate() {
            bounds.add(position, &partition.bound)?;
        }
        bounds.spans.retain(|(span, _)| span.start != span.end);
        bounds.spans.sort_by(|(a, _), (b, _)| a.start.cmp(&b.start));
        Ok(bounds)
    }

    fn add(&mut self, position: usize, bound: &PartitionBound) -> SqlResult<()> {
        match bound {
            PartitionBound::Default => self.default = Some(position),
            PartitionBound::Hash { modulus, remainder } => {
                self.hashes.entry(u64::from(*modulus)).or_default().insert(u64::from(*remainder), position);
            }
            PartitionBound::List(values) => {
                for value in values {
                    let key = Key::from(self.encode([constant(value)?])?);
                    self.spans.push((Span::prefix(key), position));
                }
            }
            PartitionBound::Range { from, to } => {
                let span = Span { start: self.edge(from)?, end: self.edge(to)? };
                self.spans.push((span, position));
            }
        }
        Ok(())
    }

    fn edge(&self, datums: &[RangeDatum]) -> SqlResult<Key> {
        let finite =
            datums.iter().map_while(|datum| if let RangeDatum::Value(value) = datum { Some(value) } else { None });
        let values = finite.map(constant).collect::<SqlResult<Vec<_>>>()?;
        let is_maximum = datums.get(values.len()) == Some(&RangeDatum::MaxValue);
        let prefix = Key::from(self.encode(values)?);
        Ok(if is_maximum { prefix.prefix_end() } else { prefix })
    }

    /// Encodes the leading parts of a key.
    pub fn encode<'v>(&self, values: impl IntoIterator<Item = &'v Datum>) -> SqlResult<Vec<u8>> {
        let mut encoded = Vec::new();
        self.put(&mut encoded, values).map(|()| encoded)
    }

    fn put<'v>(&self, out: &mut Vec<u8>, values: impl IntoIterator<Item = &'v Datum>) -> SqlResult<()> {
        out.push(PREFIX);
        values.into_iter().enumerate().try_for_each(|(part, value)| self.key.put(out, part, value))
    }

    /// The partition that a key belongs to.
    pub fn find(&self, values: &[Datum]) -> SqlResult<Option<usize>> {
        let found = match self.strategy {
            PartitionStrategy::Hash => {
                let hash = self.key.hash(values)?;
                self.hashes.iter().find_map(|(modulus, remainders)| remainders.get(&(hash % modulus)).copied())
            }
            PartitionStrategy::Range if values.iter().any(Datum::is_null) => None,
            PartitionStrategy::Range | PartitionStrategy::List => {
                let key = Key::build(|out| self.put(out, values))?;
                let first = self.spans_from(&key).first();
                first.filter(|(span, _)| span.start <= key && key < span.end).map(|(_, position)| *position)
            }
        };
        Ok(found.or(self.default))
    }

    /// Adds the range or list partitions that overlap `wanted`. Returns whether they cover it.
    pub fn find_overlapping(&self, wanted: &Span, found: &mut Vec<usize>) -> bool {
        let mut covered_to = &wanted.start;
        let near = self.spans_from(&wanted.start).iter().take_while(|(span, _)| span.start < wanted.end);
        for (span, position) in near.filter(|(span, _)| span.end > wanted.start) {
            found.push(*position);
            if span.start <= *covered_to {
                covered_to = &span.end;
            }
        }
        *covered_to >= wanted.end
    }

    /// The last span that starts at or before `key`, if there is one, and all later ones.
    fn spans_from(&self, key: &Key) -> &[(Span, usize)] {
        &self.spans[self.spans.partition_point(|(span, _)| span.start <= *key).saturating_sub(1)..]
    }
}

fn constant(stored: &StoredExpr) -> SqlResult<&Datum> {
    stored.value().ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "a partition bound is not a constant"))
}
