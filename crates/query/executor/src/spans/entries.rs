//! Reads the entries of an index, without a filter and without locks.

use bytes::Bytes;
use keyspace::{Key, Span};
use sqlstate::SqlResult;
use txn::ScanSpec;

use super::{SpanScans, Targets};
use crate::{BATCH_ROWS, Context};

pub struct Entries {
    /// The keys from `position` on have not been read.
    points: Vec<Key>,
    position: usize,
    /// The spans move to `scans` with the first read.
    spans: Vec<Span>,
    scans: Option<SpanScans>,
    reverse: bool,
    expected: usize,
}

impl Entries {
    pub fn new(targets: Targets, reverse: bool) -> Entries {
        let (mut points, spans) = match targets {
            Targets::Points(keys) => (keys, Vec::new()),
            Targets::Spans(spans) => (Vec::new(), spans),
        };
        if reverse {
            points.reverse();
        }
        Entries { points, position: 0, spans, scans: None, reverse, expected: usize::MAX }
    }

    /// The spans to read, until the first read begins.
    pub fn unread_spans(&self) -> &[Span] {
        &self.spans
    }

    /// See [`SpanScans::expect`].
    pub fn expecting(self, entries: usize) -> Entries {
        Entries { expected: entries.max(1), ..self }
    }

    /// Whether the end is known without a further request.
    pub fn has_ended(&self) -> bool {
        self.position == self.points.len()
            && self.spans.is_empty()
            && self.scans.as_ref().is_none_or(SpanScans::has_ended)
    }

    /// The next entries, perhaps none; `None` at the end. If the future is dropped, the next call returns them.
    pub async fn next(&mut self, ctx: &Context) -> SqlResult<Option<Vec<(Key, Bytes)>>> {
        if self.has_ended() {
            return Ok(None);
        }
        ctx.yield_if_due().await?;
        if self.position < self.points.len() {
            let count = self.expected.max(4 * self.position).min(BATCH_ROWS);
            let keys = &self.points[self.position..self.points.len().min(self.position + count)];
            let values = ctx.txn().reads().get(ctx.snapshot(), keys, None).await?;
            self.position += keys.len();
            return Ok(Some(keys.iter().zip(values).filter_map(|(key, value)| Some((key.clone(), value?))).collect()));
        }
        self.scans(ctx).next(ctx).await.map(Some)
    }

    /// Begins to read the spans, unless that has happened. See [`SpanScans::open_first`].
    pub fn open_first<'e>(&'e mut self, ctx: &Context, scans: &mut Vec<&'e mut txn::Scan>) {
        if !self.spans.is_empty() {
            scans.extend(self.scans(ctx).open_first(ctx));
        }
    }

    /// The next entries, perhaps none, that need no request.
    pub fn fetched(&mut self) -> SqlResult<Vec<(Key, Bytes)>> {
        self.scans.as_mut().map_or(Ok(Vec::new()), SpanScans::fetched)
    }

    fn scans(&mut self, ctx: &Context) -> &mut SpanScans {
        self.scans.get_or_insert_with(|| {
            let spec = ScanSpec { reverse: self.reverse, ..ScanSpec::new(ctx.snapshot(), Span::default()) };
            let mut scans = SpanScans::new(spec, std::mem::take(&mut self.spans));
            scans.expect(self.expected);
            scans
        })
    }
}
