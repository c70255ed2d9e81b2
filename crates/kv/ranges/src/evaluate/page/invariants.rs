//! Spot-checks the leader's caches against the engine, if [`env::Knobs::checks_invariants`] is set.

use columnar::{Block, BlockBuilder, ColumnSource};
use keyspace::Span;
use mvcc::{Direction, Limits, Row, Visit};
use rpc::KvResult;

use super::{Failure, Page, evaluation_error};
use crate::reader::column_cache::SpanBlock;
use crate::replica::leadership::Ticket;

/// One use of a cache in this many is compared.
const USES_PER_CHECK: u64 = 16;

impl Page<'_> {
    /// Checks that the parts of `span` which a scan jumps over have no row. A visible intent replaces the stored row:
    /// its resolution reaches the storage caches, from which empty spans are learned, before it reaches the engine.
    pub(super) fn check_empty_spans(&self, span: &Span) -> KvResult<()> {
        let Some(ticket) = self.sample() else { return Ok(()) };
        self.empty.check_invariants();
        for part in self.empty.empty_parts(span, self.read.at) {
            let is_empty = self.scan_engine(&part, |row| {
                Ok(if self.intents.visible.contains_key(row.key) { Visit::Drop } else { Visit::StopBefore })
            })?;
            assert!(is_empty || !self.is_valid(&ticket), "{part:?} is cached as empty, but has a row");
        }
        Ok(())
    }

    /// Checks that a cached block has the keys of its span, and their values in the `wanted` columns.
    pub(super) fn check_cached_block(&self, cached: &SpanBlock, wanted: &[ColumnSource]) -> KvResult<()> {
        let Some(ticket) = self.sample() else { return Ok(()) };
        let (shared, span) = (self.request.shared, &cached.span);
        shared.reader.columns.check_invariants();
        let layout = ColumnSource::layout_of(wanted);
        let mut builder = BlockBuilder::new(&layout);
        let has_keys = self.scan_engine(span, |row| {
            if cached.keys.as_ref().is_some_and(|keys| keys.search(row.key) != (builder.rows(), true)) {
                return Ok(Visit::StopBefore);
            }
            builder.push(row.key, row.value).map_err(|error| Failure(evaluation_error(error.into())))?;
            Ok(Visit::Drop)
        })?;
        let expected = Block {
            len: cached.rows,
            columns: wanted.iter().filter_map(|source| cached.column(source).cloned()).collect(),
        };
        let is_equal = has_keys && builder.finish().is_ok_and(|stored| stored.has_rows_of(&expected));
        assert!(is_equal || !self.is_valid(&ticket), "the cached columns of {span:?} differ from its rows");
        Ok(())
    }

    /// The current ticket, if a comparison is due.
    fn sample(&self) -> Option<Ticket> {
        let env = &self.request.shared.env;
        // The rows of a layer may be translated, or be copied in below the reader.
        if !env.knobs().checks_invariants || self.read.layer.is_some() || env.random_below(USES_PER_CHECK) != 0 {
            return None;
        }
        self.request.replica.leadership.ticket()
    }

    /// False if the rows may have changed under the read, whose result is then discarded.
    fn is_valid(&self, ticket: &Ticket) -> bool {
        let replica = &self.request.replica;
        replica.check_gc_threshold(self.read.at).is_ok() && replica.leadership.holds(ticket)
    }

    /// Scans without any cache. Returns true if it has reached the end of the span.
    fn scan_engine(&self, span: &Span, visit: impl FnMut(Row<'_>) -> Result<Visit, Failure>) -> KvResult<bool> {
        let snapshot = self.request.shared.engine.snapshot();
        let rest = mvcc::scan(&*snapshot, span, self.read.at, Direction::Forward, Limits::default(), visit);
        Ok(rest.map_err(|failure| failure.0)?.is_none())
    }
}
