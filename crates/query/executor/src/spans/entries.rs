//! Reads the entries of an index, without a filter and without locks.

use std::collections::VecDeque;

use bytes::Bytes;
use keyspace::{Key, Span};
use sqlstate::SqlResult;
use txn::ScanSpec;

use super::Targets;
use crate::{BATCH_ROWS, Context};

pub struct Entries {
    points: VecDeque<Key>,
    spans: VecDeque<Span>,
    open: Option<txn::Scan>,
    /// Each span is read backwards.
    reverse: bool,
}

impl Entries {
    pub fn new(targets: Targets, reverse: bool) -> Entries {
        let (points, spans) = match targets {
            Targets::Points(keys) => (keys, Vec::new()),
            Targets::Spans(spans) => (Vec::new(), spans),
        };
        Entries { points: points.into(), spans: spans.into(), open: None, reverse }
    }

    /// The next entries, perhaps none; `None` at the end.
    pub async fn next(&mut self, ctx: &Context) -> SqlResult<Option<Vec<(Key, Bytes)>>> {
        ctx.yield_if_due().await?;
        if !self.points.is_empty() {
            let keys: Vec<Key> = self.points.drain(..self.points.len().min(BATCH_ROWS)).collect();
            let values = ctx.txn().get(ctx.snapshot(), &keys, None).await?;
            return Ok(Some(keys.into_iter().zip(values).filter_map(|(key, value)| Some((key, value?))).collect()));
        }
        let scan = match &mut self.open {
            Some(scan) => scan,
            none => {
                let Some(span) = self.spans.pop_front() else { return Ok(None) };
                none.insert(ctx.txn().scan(ScanSpec { reverse: self.reverse, ..ScanSpec::new(ctx.snapshot(), span) }))
            }
        };
        let page = scan.next_page().await?;
        if page.is_empty() {
            self.open = None;
        }
        Ok(Some(page.into_iter().map(|entry| (entry.key, entry.value)).collect()))
    }
}
