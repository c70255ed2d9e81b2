//! Reads a list of spans in order. The first pages of many spans share a request.

use std::collections::VecDeque;

use bytes::Bytes;
use env::FastPath;
use keyspace::{Key, Span};
use sqlstate::{SqlError, SqlResult};
use txn::{KeyValue, RowVisitor, ScanSpec};

use crate::speculation::{WIDTH_MAX, run_ahead};
use crate::{BATCH_ROWS, Context, large_values};

/// Reading this many spans ahead costs less than another request.
const WIDTH_MIN: usize = 8;

pub struct SpanScans {
    /// The options of each scan, without the span.
    spec: ScanSpec,
    /// In scan order: the spans that are being read, and the others.
    open: VecDeque<OpenSpan>,
    left: VecDeque<Span>,
    /// The size of each first page, and the number of spans to open next.
    page_rows: usize,
    width: usize,
    enters_read_set: bool,
}

struct OpenSpan {
    scan: txn::Scan,
    page: Vec<KeyValue>,
    /// It is raised when the consumer reaches the span.
    error: Option<SqlError>,
}

impl SpanScans {
    /// `spans` are in key order.
    pub fn new(spec: ScanSpec, mut spans: Vec<Span>) -> SpanScans {
        if spec.reverse {
            spans.reverse();
        }
        SpanScans {
            spec,
            open: VecDeque::new(),
            left: spans.into(),
            page_rows: usize::MAX,
            width: WIDTH_MAX,
            enters_read_set: true,
        }
    }

    /// See [`txn::Scan::outside_read_set`].
    pub fn outside_read_set(self) -> SpanScans {
        SpanScans { enters_read_set: false, ..self }
    }

    /// Begins with small requests, for a consumer that may need only so many entries. No span is locked ahead of it.
    pub fn expect(&mut self, entries: usize) {
        match self.spec.lock {
            Some(_) => self.width = 1,
            None => (self.page_rows, self.width) = (entries, entries.clamp(WIDTH_MIN, WIDTH_MAX)),
        }
    }

    pub fn spec(&self) -> &ScanSpec {
        &self.spec
    }

    /// Adds spans, in scan order, that follow all others.
    pub fn extend(&mut self, spans: Vec<Span>) {
        self.left.extend(spans);
    }

    pub fn has_ended(&self) -> bool {
        self.open.is_empty() && self.left.is_empty()
    }

    /// The next entries; empty at the end. If the future is dropped, the next call returns them.
    pub async fn next(&mut self, ctx: &Context) -> SqlResult<Vec<(Key, Bytes)>> {
        loop {
            let entries = self.take_entries();
            if !entries.is_empty() || self.has_ended() {
                return Ok(entries);
            }
            if self.open.is_empty() {
                self.open_next(ctx);
            }
            if let Some(error) = self.open[0].error.take() {
                return Err(error);
            }
            ctx.step().await?;
            match self.open.len() {
                1 => self.open[0].read().await,
                _ => Box::pin(self.read_ahead(ctx)).await,
            }
        }
    }

    /// See [`txn::Scan::visit_page`]. It returns false while several spans are left, because those share their requests.
    pub fn visit_page(&mut self, ctx: &Context, visit: RowVisitor<'_>) -> SqlResult<bool> {
        if self.open.len() + self.left.len() != 1 {
            return Ok(false);
        }
        if self.open.is_empty() {
            self.open_next(ctx);
        }
        let OpenSpan { scan, page, error } = &mut self.open[0];
        let is_visited = page.is_empty() && error.is_none() && scan.visit_page(visit)?;
        if is_visited && scan.has_ended() {
            self.open.clear();
        }
        Ok(is_visited)
    }

    /// Opens the first spans, and returns their scans for [`txn::Scan::fetch_pages`].
    pub fn open_first(&mut self, ctx: &Context) -> impl Iterator<Item = &mut txn::Scan> + use<'_> {
        debug_assert!(self.open.is_empty(), "nothing has been read");
        self.open_next(ctx);
        self.open.iter_mut().map(|span| &mut span.scan)
    }

    /// The next entries, perhaps none, that need no request.
    pub fn fetched(&mut self) -> SqlResult<Vec<(Key, Bytes)>> {
        for span in self.open.iter_mut().filter(|span| span.page.is_empty()) {
            span.page = span.scan.fetched_page()?;
        }
        Ok(self.take_entries())
    }

    fn take_entries(&mut self) -> Vec<(Key, Bytes)> {
        let mut entries = Vec::new();
        while entries.len() < BATCH_ROWS
            && let Some(first) = self.open.front_mut()
        {
            entries.extend(first.page.drain(..).map(|entry| (entry.key, entry.value)));
            if first.error.is_some() || !first.scan.has_ended() {
                break;
            }
            self.open.pop_front();
        }
        entries
    }

    fn open_next(&mut self, ctx: &Context) {
        let count =
            self.left.len().min(if ctx.fast_paths().is_enabled(FastPath::SharedRequest) { self.width } else { 1 });
        self.open.reserve_exact(count);
        for span in self.left.drain(..count) {
            let scan = ctx.txn().reads().scan(ScanSpec { span, ..self.spec.clone() }).expecting(self.page_rows);
            let scan = if self.enters_read_set { scan } else { scan.outside_read_set() };
            self.open.push_back(OpenSpan { scan, page: Vec::new(), error: None });
        }
        if self.spec.lock.is_none() {
            (self.page_rows, self.width) = (self.page_rows.saturating_mul(4), (self.width * 4).min(WIDTH_MAX));
        }
    }

    /// Reads the spans before the first one that has a page.
    async fn read_ahead(&mut self, ctx: &Context) {
        let count = self.open.iter().take_while(|span| span.page.is_empty() && span.error.is_none()).count();
        if let Err(error) = self.read_in_one_request(count).await {
            self.open[0].error = Some(error);
            return;
        }
        let mut reads = Vec::new();
        for span in self.open.range_mut(..count) {
            if span.page.is_empty() && !span.scan.has_ended() {
                reads.push(span.read());
            }
        }
        run_ahead(ctx, reads).await;
    }

    /// Reads a page of the first `count` spans, if that needs no future for each.
    async fn read_in_one_request(&mut self, count: usize) -> SqlResult<()> {
        let scans: Vec<&mut txn::Scan> = self.open.range_mut(..count).map(|span| &mut span.scan).collect();
        if count > 1 && txn::Scan::share_a_range(&scans) {
            txn::Scan::fetch_pages(scans).await?;
            for span in self.open.range_mut(..count) {
                span.page = span.scan.fetched_page()?;
            }
        }
        Ok(())
    }
}

impl OpenSpan {
    async fn read(&mut self) {
        match large_values::next_page(&mut self.scan).await {
            Ok(page) => self.page = page,
            Err(error) => self.error = Some(error),
        }
    }
}
