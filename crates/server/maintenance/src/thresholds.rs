//! Turns the scopes of protections into spans, and so gives each range its GC threshold (protocol.md, rule 42).
//!
//! Every protection covers every key, except the storage that the catalog shows to be outside its scope. Storage never passes
//! to another table or database, so any version of the catalog gives a safe result. A table that is created or rewritten
//! later has storage that this version does not know, and is covered.

use std::sync::Arc;

use catalog::Catalog;
use keyspace::encoding::take_uint;
use keyspace::{Span, SpanSet, TableId, Timestamp, storage_span};
use rpc::retention::Retention;

pub struct Thresholds {
    /// The threshold of all keys outside the tables that have a higher one.
    pub common: Timestamp,
    /// `None` if no table has one. A table is looked up only when a range asks for its keys.
    scopes: Option<(Retention, Arc<Catalog>)>,
}

impl Thresholds {
    pub fn uniform(common: Timestamp) -> Thresholds {
        Thresholds { common, scopes: None }
    }

    pub fn new(retention: &Retention, catalog: Arc<Catalog>) -> Thresholds {
        Thresholds { common: retention.common_threshold(), scopes: Some((retention.clone(), catalog)) }
    }

    /// The lowest threshold of the keys in `spans`.
    pub fn of(&self, spans: &SpanSet) -> Timestamp {
        spans.iter().map(|span| self.of_span(span)).min().unwrap_or(self.common)
    }

    fn of_span(&self, span: &Span) -> Timestamp {
        let (mut covered, mut lowest) = (span.start.clone(), Timestamp::MAX);
        for (table, threshold) in self.tables_in(span) {
            if table.start > covered || threshold == self.common {
                break;
            }
            (covered, lowest) = (table.end, lowest.min(threshold));
        }
        if covered >= span.end { lowest } else { self.common }
    }

    /// The parts of `spans` that would have a higher threshold as ranges of their own.
    pub fn held_back(&self, spans: &SpanSet) -> Vec<(Span, Timestamp)> {
        let (lowest, mut parts) = (self.of(spans), Vec::new());
        for span in spans {
            let higher = self.tables_in(span).filter(|(_, threshold)| *threshold > lowest);
            parts.extend(higher.map(|(table, threshold)| (table.intersection(span), threshold)));
        }
        parts
    }

    /// The highest threshold of the keys in `spans`. The search ends at the first table that no scope has.
    pub fn highest(&self, spans: &SpanSet) -> Timestamp {
        let Some((retention, _)) = &self.scopes else { return self.common };
        // No scope has the database 0.
        let (unprotected, mut highest) = (retention.table_threshold(0, 0), self.common);
        for (_, threshold) in spans.iter().flat_map(|span| self.tables_in(span)) {
            highest = highest.max(threshold);
            if highest >= unprotected {
                break;
            }
        }
        highest
    }

    /// The storage that overlaps `span`, in key order, with its thresholds.
    fn tables_in(&self, span: &Span) -> impl Iterator<Item = (Span, Timestamp)> {
        assert!(!span.is_empty(), "a range has keys");
        let first = TableId(take_uint(&mut &span.start[..]).unwrap_or_default());
        let tables = self.scopes.iter().flat_map(move |(retention, catalog)| {
            let tables = catalog.relations_by_storage(first);
            tables.map(|(storage, it)| (storage_span(storage), retention.table_threshold(it.database.0, it.oid.0)))
        });
        tables.skip_while(|(table, _)| table.end <= span.start).take_while(|(table, _)| table.start < span.end)
    }
}

#[cfg(test)]
mod tests {
    use catalog::testing;
    use rpc::retention::{Hold, Scope};
    use types::Oid;

    use super::*;

    #[test]
    fn a_range_with_protected_or_unknown_storage_has_the_common_threshold() {
        let tables = [1022, 1023, 1024, 1026].map(|id| testing::table(Oid(id), Oid(2200), &format!("t{id}"), &[]));
        let hold = |table, at| Hold { at, scope: Some(Scope { database: 5, tables: vec![table] }), ..Hold::default() };
        let retention =
            Retention { threshold: 50, holds: vec![hold(1022, 11), hold(1024, 31)], ..Retention::default() };
        let thresholds = Thresholds::new(&retention, Arc::new(testing::catalog(Oid(5), &[], tables.to_vec())));
        let span = |(first, last)| Span::new(storage_span(TableId(first)).start, storage_span(TableId(last)).end);
        let ranges = [(1023, 1023), (1023, 1024), (1022, 1023), (1024, 1026), (1026, 1027), (1027, 1027)];
        assert_eq!(ranges.map(|range| thresholds.of(&span(range).into()).0), [50, 30, 10, 10, 10, 10]);
        assert_eq!(ranges.map(|range| thresholds.highest(&span(range).into()).0), [50, 50, 50, 50, 50, 10]);
        assert_eq!(thresholds.highest(&span((1024, 1025)).into()), Timestamp(30));
        assert_eq!(thresholds.held_back(&span((1023, 1024)).into()), [(span((1023, 1023)), Timestamp(50))]);

        // The keys between the spans of a range do not count.
        let spans: SpanSet = [(1024, 1024), (1026, 1026)].into_iter().map(span).collect();
        assert_eq!(thresholds.of(&spans), Timestamp(30));
        assert_eq!(thresholds.held_back(&spans), [(span((1026, 1026)), Timestamp(50))]);
    }
}
