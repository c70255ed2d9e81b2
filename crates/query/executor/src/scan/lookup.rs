//! Takes the row of one key through the steps of a scan, as far as they are function calls: read, fetch, decode, filter, lock.
//!
//! The first step that has to wait, or that meets a large value, leaves what has been read to the [`Running`] scan.

use std::collections::VecDeque;

use bytes::Bytes;
use keyspace::Key;
use smallvec::SmallVec;
use sqlstate::SqlResult;
use txn::LockSpec;

use super::reader::missing_row;
use super::request::{Page, Request};
use super::running::Running;
use super::source::Source;
use crate::expressions::Predicate;
use crate::{Batch, Context};

pub(super) enum Lookup {
    /// The row, if it exists and passes the filter.
    Complete(Option<Batch>),
    Interrupted(Progress),
}

pub(super) enum Progress {
    /// The key in the scan's index.
    Unread(Key),
    /// The primary key to which the entry points.
    Unfetched(Key),
    Fetched(Page),
}

pub(super) fn look_up(
    ctx: &Context,
    request: &Request<'_>,
    filter: Option<&mut Predicate>,
    mut key: Key,
) -> SqlResult<Lookup> {
    let (txn, snapshot, reader) = (ctx.txn(), ctx.snapshot(), request.reader);
    if let Some(guess) = reader.guess_rows::<SmallVec<[Key; 1]>>(ctx, [&key]).and_then(|mut keys| keys.pop()) {
        let early_lock = request.lock_of_guess();
        match txn.reads().get_now(snapshot, &guess, early_lock).transpose()? {
            None => {
                ctx.count_reads(request.node, 1, 0);
                return Ok(Lookup::Interrupted(Progress::Unread(key)));
            }
            Some(Some(value)) => {
                ctx.count_reads(request.node, 1, 1);
                return complete(ctx, request, filter, [(guess, value)], early_lock);
            }
            Some(None) => {}
        }
    }
    ctx.shared.last_tenant.note(reader.index(), &key);
    let early_lock = request.lock_spec(false);
    let found = txn.reads().get_now(snapshot, &key, early_lock).transpose()?;
    ctx.count_reads(request.node, 1, u64::from(matches!(found, Some(Some(_)))));
    let mut value = match found {
        None => return Ok(Lookup::Interrupted(Progress::Unread(key))),
        Some(None) => return Ok(Lookup::Complete(None)),
        Some(Some(value)) => value,
    };
    if !reader.is_covering() {
        key = reader.locator()?.row_key(&key, &value)?;
        reader.note_row(ctx, &key);
        reader.treat_entry_as_guess(ctx);
        value = match txn.reads().get_now(snapshot, &key, None) {
            None => return Ok(Lookup::Interrupted(Progress::Unfetched(key))),
            Some(row) => row?.ok_or_else(|| missing_row(&key))?,
        };
    }
    complete(ctx, request, filter, [(key, value)], early_lock)
}

/// Decodes, filters and locks an entry that has all columns. `early_lock` was taken when it was read.
#[inline]
fn complete(
    ctx: &Context,
    request: &Request<'_>,
    filter: Option<&mut Predicate>,
    entries: [(Key, Bytes); 1],
    early_lock: Option<LockSpec>,
) -> SqlResult<Lookup> {
    let (txn, snapshot, reader) = (ctx.txn(), ctx.snapshot(), request.reader);
    let interrupted = || {
        let page = Page { entries: entries.to_vec(), is_pushed: false, is_locked: early_lock.is_some() };
        Ok(Lookup::Interrupted(Progress::Fetched(page)))
    };
    let Some(mut batch) = reader.batch(&entries, false)? else { return interrupted() };
    match filter {
        Some(filter) if filter.is_immediate(batch.len()) => filter.retain_now(ctx, &mut batch)?,
        Some(_) => return interrupted(),
        None => {}
    }
    if let Some((mode, wait)) = request.lock.filter(|_| early_lock.is_none() && !batch.is_empty()) {
        let [(key, value)] = &entries;
        let key = if reader.is_covering() { reader.locator()?.row_key(key, value)? } else { key.clone() };
        match txn.reads().get_now(snapshot, &key, Some(LockSpec { mode, wait, absent_too: false })).transpose()? {
            None => return interrupted(),
            Some(None) => return Ok(Lookup::Complete(None)),
            Some(Some(row)) => ctx.note_stored_row(&row),
        }
    }
    Ok(Lookup::Complete(batch.non_empty()))
}

impl From<Progress> for Running {
    fn from(progress: Progress) -> Running {
        let mut running = Running::new(Source::Points(VecDeque::new()), None);
        match progress {
            Progress::Unread(key) => running.source = Source::Points([key].into()),
            Progress::Unfetched(key) => running.unfetched.push(key),
            Progress::Fetched(page) => running.fetched = Some(page),
        }
        running
    }
}
