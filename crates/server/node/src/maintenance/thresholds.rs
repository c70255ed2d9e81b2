//! Turns the scopes of protections into spans, and so gives each range its GC threshold (protocol.md, rule 42).
//!
//! Every protection covers every key, except the storage that the catalog shows to be outside its scope. Storage never passes
//! to another table or database, so any version of the catalog gives a safe result. A table that is created or rewritten
//! later has storage that this version does not know, and is covered.

use catalog::Catalog;
use keyspace::{Span, SpanSet, TableId, Timestamp, table_span};
use rpc::retention::Retention;

pub struct Thresholds {
    /// The threshold of all keys outside `higher`.
    pub common: Timestamp,
    /// The spans with higher thresholds, disjoint and in key order.
    higher: Vec<(Span, Timestamp)>,
}

impl Thresholds {
    pub fn uniform(common: Timestamp) -> Thresholds {
        Thresholds { common, higher: Vec::new() }
    }

    pub fn new(retention: &Retention, catalog: &Catalog) -> Thresholds {
        let tables = catalog.relations_by_storage(TableId(0));
        let tables = tables.map(|(storage, it)| (storage, retention.table_threshold(it.database.0, it.oid.0)));
        Thresholds::of_storage(retention.common_threshold(), tables.collect())
    }

    fn of_storage(common: Timestamp, mut tables: Vec<(TableId, Timestamp)>) -> Thresholds {
        tables.retain(|(_, threshold)| *threshold > common);
        tables.sort_unstable();
        Thresholds {
            common,
            higher: tables.into_iter().map(|(storage, threshold)| (storage_span(storage), threshold)).collect(),
        }
    }

    /// The lowest threshold of the keys in `spans`.
    pub fn of(&self, spans: &SpanSet) -> Timestamp {
        spans.iter().map(|span| self.of_span(span)).min().unwrap_or(self.common)
    }

    fn of_span(&self, span: &Span) -> Timestamp {
        let (mut covered, mut lowest) = (&span.start, Timestamp::MAX);
        for (table, threshold) in self.overlapping(span) {
            if table.start > *covered {
                break;
            }
            (covered, lowest) = (&table.end, lowest.min(*threshold));
        }
        if *covered >= span.end { lowest } else { self.common }
    }

    /// The parts of `spans` that would have a higher threshold as ranges of their own.
    pub fn held_back(&self, spans: &SpanSet) -> Vec<(Span, Timestamp)> {
        let (lowest, mut parts) = (self.of(spans), Vec::new());
        for span in spans {
            let higher = self.overlapping(span).iter().filter(|(_, threshold)| *threshold > lowest);
            parts.extend(higher.map(|(table, threshold)| (table.intersection(span), *threshold)));
        }
        parts
    }

    fn overlapping(&self, span: &Span) -> &[(Span, Timestamp)] {
        assert!(!span.is_empty(), "a range has keys");
        let rest = &self.higher[self.higher.partition_point(|(table, _)| table.end <= span.start)..];
        &rest[..rest.partition_point(|(table, _)| table.start < span.end)]
    }
}

/// The keys up to the start of the next storage id, so that adjacent tables share one split key.
pub fn storage_span(storage: TableId) -> Span {
    Span::new(table_span(storage).start, table_span(TableId(storage.0 + 1)).start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_with_protected_or_unknown_storage_has_the_common_threshold() {
        let tables = [(1022, 10), (1023, 50), (1024, 30), (1026, 50)].map(|(id, at)| (TableId(id), Timestamp(at)));
        let thresholds = Thresholds::of_storage(Timestamp(10), tables.to_vec());
        let span = |(first, last)| Span::new(storage_span(TableId(first)).start, storage_span(TableId(last)).end);
        let ranges = [(1023, 1023), (1023, 1024), (1022, 1023), (1024, 1026), (1026, 1027), (1027, 1027)];
        assert_eq!(ranges.map(|range| thresholds.of(&span(range).into()).0), [50, 30, 10, 10, 10, 10]);
        assert_eq!(thresholds.held_back(&span((1023, 1024)).into()), [(span((1023, 1023)), Timestamp(50))]);

        // The keys between the spans of a range do not count.
        let spans: SpanSet = [(1024, 1024), (1026, 1026)].into_iter().map(span).collect();
        assert_eq!(thresholds.of(&spans), Timestamp(30));
        assert_eq!(thresholds.held_back(&spans), [(span((1026, 1026)), Timestamp(50))]);
    }
}
