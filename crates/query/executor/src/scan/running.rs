//! Turns the entries of a scan's source into rows, or into entries that have all columns of the scan.

use bytes::Bytes;
use env::FastPath;
use keyspace::Key;
use sqlstate::SqlResult;
use types::references::has_references;

use super::pending::PendingRows;
use super::reader::Reader;
use super::request::{Page, Request};
use super::source::Source;
use crate::intake::Intake;
use crate::{BATCH_ROWS, Batch, Context};

/// The most rows for which space is reserved on the strength of an estimate.
const RESERVED_ROWS_MAX: usize = 128;

pub(super) struct Running {
    pub source: Source,
    /// See [`Request::limit`].
    pub limit: Option<u64>,
    /// What has been read and not returned: entries with all columns, or else the primary keys of rows.
    pub fetched: Option<Page>,
    pub unfetched: Vec<Key>,
    /// How many of those keys are fetched next, once that is decided.
    due: Option<usize>,
    pub intake: Intake,
    pub pending: Option<Box<PendingRows>>,
    /// An entry could not be decoded in place. Others are likely to have large values too.
    has_refused_entry: bool,
    /// A row was not where it was guessed to be, or there is no guess.
    has_missed: bool,
}

/// Consecutive rows of a scan, at least one.
pub(super) enum Found {
    /// They are neither filtered nor locked.
    Rows(Batch),
    Entries(Page),
}

impl Running {
    pub fn new(source: Source, limit: Option<u64>) -> Running {
        let (fetched, unfetched, intake, pending) = Default::default();
        Running {
            source,
            limit,
            fetched,
            unfetched,
            due: None,
            intake,
            pending,
            has_refused_entry: false,
            has_missed: false,
        }
    }

    /// Whether the end is known without a further request.
    pub fn has_ended(&self) -> bool {
        self.fetched.is_none() && self.unfetched.is_empty() && self.pending.is_none() && self.source.has_ended()
    }

    /// `None` at the end.
    pub async fn next(&mut self, ctx: &Context, request: &Request<'_>) -> SqlResult<Option<Found>> {
        loop {
            ctx.yield_if_due().await?;
            if self.fetched.is_none() && self.unfetched.is_empty() && !self.has_missed && request.reader.may_guess() {
                self.fetched = Box::pin(self.read_by_guess(ctx, request)).await?;
            }
            if self.fetched.is_none() && self.unfetched.is_empty() {
                match self.read_in_place(ctx, request)? {
                    Some(rows) if !rows.is_empty() => return Ok(Some(Found::Rows(rows))),
                    Some(_) => {}
                    None => {
                        let Some(page) = self.source.next(ctx, request).await? else { return Ok(None) };
                        ctx.count_reads(request.node, 0, page.entries.len() as u64);
                        self.accept(request.reader, page)?;
                        request.reader.treat_entry_as_guess(ctx);
                    }
                }
            }
            if let Some(page) = self.fetched.take() {
                return Ok(Some(Found::Entries(page)));
            }
            if let Some(rows) = self.fetch_in_place(ctx, request) {
                return Ok(Some(Found::Rows(rows)));
            }
            if !self.unfetched.is_empty() {
                let entries = request.reader.fetch(ctx, self.take_due_keys(request)).await?;
                return Ok(Some(Found::Entries(Page { entries, is_pushed: false, is_locked: false })));
            }
        }
    }

    /// Reads the rows of the next single keys where they are guessed to be. It returns those before the first miss.
    async fn read_by_guess(&mut self, ctx: &Context, request: &Request<'_>) -> SqlResult<Option<Page>> {
        let Source::Points(keys) = &mut self.source else { return Ok(None) };
        let guess = request.reader.guess_rows::<Vec<Key>>(ctx, keys.iter().take(BATCH_ROWS));
        let (row_keys, lock) = (guess.unwrap_or_default(), request.lock_of_guess());
        self.has_missed = row_keys.is_empty();
        if self.has_missed {
            return Ok(None);
        }
        let values = ctx.txn().reads().get(ctx.snapshot(), &row_keys, lock).await?;
        self.has_missed = values.iter().any(Option::is_none);
        let entries: Vec<_> = row_keys.into_iter().zip(values).map_while(|(key, value)| Some((key, value?))).collect();
        keys.drain(..entries.len());
        ctx.count_reads(request.node, 0, entries.len() as u64);
        Ok((!entries.is_empty()).then_some(Page { entries, is_pushed: false, is_locked: lock.is_some() }))
    }

    /// The first [`Found::Rows`] of a scan, if they need no wait.
    pub fn first_rows(&mut self, ctx: &Context, request: &Request<'_>) -> SqlResult<Option<Batch>> {
        debug_assert!(self.fetched.is_none() && self.unfetched.is_empty(), "nothing has been read");
        Ok(self.read_in_place(ctx, request)?.and_then(Batch::non_empty).or_else(|| self.fetch_in_place(ctx, request)))
    }

    /// Drops up to `request.demand` entries of a scan without a filter or a lock. Returns how many it has dropped.
    pub async fn skip(&mut self, ctx: &Context, request: &Request<'_>) -> SqlResult<usize> {
        let mut left = request.demand;
        while left > 0 {
            ctx.yield_if_due().await?;
            let (mut count, mut entries) = (0, Vec::new());
            let is_read = self.source.visit_page(ctx, &mut |key, value| {
                count += 1;
                if count > left {
                    entries.push((Key::from(key), Bytes::copy_from_slice(value)));
                }
                true
            })?;
            let page = if is_read {
                Page { entries, is_pushed: false, is_locked: false }
            } else {
                let Some(mut page) = self.source.next(ctx, request).await? else { break };
                count = page.entries.len();
                page.entries.drain(..left.min(count));
                page
            };
            ctx.count_reads(request.node, 0, count as u64);
            left -= left.min(count);
            if !page.entries.is_empty() {
                self.accept(request.reader, page)?;
            }
        }
        Ok(request.demand - left)
    }

    fn accept(&mut self, reader: &Reader, page: Page) -> SqlResult<()> {
        debug_assert!(self.fetched.is_none() && self.unfetched.is_empty(), "the last page has been returned");
        match reader.is_covering() {
            true => self.fetched = Some(page),
            false => self.unfetched = reader.primary_keys(&page.entries)?,
        }
        Ok(())
    }

    /// Each key costs a read, so a page is fetched in parts that follow the demand.
    fn count_due_keys(&mut self, request: &Request<'_>) -> usize {
        *self.due.get_or_insert_with(|| {
            let mut count = self.unfetched.len();
            if request.lock.is_none() {
                count = count.min(self.intake.next_size(request.demand, 1.0).max(1));
                self.intake.count_taken(count);
            }
            count
        })
    }

    fn take_due_keys(&mut self, request: &Request<'_>) -> Vec<Key> {
        let count = self.count_due_keys(request);
        self.due = None;
        if count == self.unfetched.len() {
            std::mem::take(&mut self.unfetched)
        } else {
            self.unfetched.drain(..count).collect()
        }
    }

    /// Decodes the rows of the next keys where a replica on this node stores them. `None` if there are no keys, or if the rows must
    /// be requested, which also reports a missing or malformed one.
    fn fetch_in_place(&mut self, ctx: &Context, request: &Request<'_>) -> Option<Batch> {
        if self.unfetched.is_empty() || self.has_refused_entry || request.lock.is_some() {
            return None;
        }
        let (decoder, count) = (request.reader.decoder()?, self.count_due_keys(request));
        let (keys, mut values) = (&self.unfetched[..count], Vec::new());
        request.reader.note_row(ctx, &keys[0]);
        let (mut rows, mut is_refused) = (0, false);
        let is_read = ctx.txn().reads().visit_rows(ctx.snapshot(), keys, &mut |position, value| {
            if rows == 0 {
                values.reserve_exact(count * request.node.columns.len());
            }
            rows += 1;
            is_refused = has_references(value) || decoder.append(&keys[position], value, &mut values).is_err();
            !is_refused
        });
        self.has_refused_entry = is_refused;
        if !is_read || rows < count {
            return None;
        }
        self.unfetched.drain(..count);
        self.due = None;
        Some(Batch::from_values(values, count))
    }

    /// Decodes the next page where a replica on this node stores it. Returns its rows, or none if it only has their keys. `None` if
    /// the page must be requested, which also reports a malformed entry.
    fn read_in_place(&mut self, ctx: &Context, request: &Request<'_>) -> SqlResult<Option<Batch>> {
        if self.has_refused_entry || !ctx.fast_paths().is_enabled(FastPath::LocalCall) {
            return Ok(None);
        }
        let (reader, mut count, mut is_refused) = (request.reader, 0, false);
        let estimate = (request.node.rows_read as usize).saturating_mul(2).clamp(1, RESERVED_ROWS_MAX);
        let reserved = request.rows_wanted().map_or(estimate, |wanted| wanted.min(estimate));
        let (mut values, mut keys) = (Vec::new(), Vec::new());
        let is_read = if !reader.is_covering() {
            let mut locator = reader.locator()?;
            self.source.visit_page(ctx, &mut |entry, value| {
                if count == 0 {
                    keys.reserve(reserved);
                }
                count += 1;
                is_refused = locator.locate(entry, value).map(|key| keys.push(key)).is_none();
                !is_refused
            })?
        } else if let Some(decoder) = reader.decoder().filter(|_| request.lock.is_none()) {
            self.source.visit_page(ctx, &mut |key, value| {
                if count == 0 {
                    values.reserve(reserved * request.node.columns.len());
                }
                count += 1;
                is_refused = has_references(value) || decoder.append(key, value, &mut values).is_err();
                !is_refused
            })?
        } else {
            false
        };
        self.has_refused_entry = is_refused;
        if !is_read {
            return Ok(None);
        }
        ctx.count_reads(request.node, 0, count as u64);
        self.unfetched = keys;
        Ok(Some(if reader.is_covering() && count > 0 { Batch::from_values(values, count) } else { Batch::default() }))
    }
}
