//! Reading the history of a span between two timestamps, a page at a time.

use bytes::Bytes;
use keyspace::{Key, Span, Timestamp};
use storage::{Family, Iter, Snapshot, after_entries, entries_end};

use crate::Result;
use crate::version::{HEADER_LEN, data_key, decode_head, split_data_key};

/// The bytes that a version counts for besides its key and value.
pub(crate) const VERSION_OVERHEAD: usize = 16;
/// A page ends after visiting this many times its size, so that a span with few changes takes a bounded time per page.
pub(crate) const VISITED_FACTOR: usize = 16;

/// The versions that an export wants.
#[derive(Clone, Copy, Debug)]
pub struct History {
    /// `Some` selects all versions in `(after, at]`, and `None` the rows that are visible at `at`.
    pub after: Option<Timestamp>,
    pub at: Timestamp,
    /// Replaces `at` for the first key of the span, so that a page can resume among the versions of one key.
    pub first_key_at: Timestamp,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct HistoryPage {
    /// Key, commit timestamp and value. `None` is a deletion.
    pub versions: Vec<(Key, Timestamp, Option<Bytes>)>,
    /// The key and the timestamp of the first version that was not visited.
    pub resume: Option<(Key, Timestamp)>,
}

/// Reads about `bytes_max` of versions. Intents are ignored.
pub fn read_history(snapshot: &dyn Snapshot, span: &Span, history: History, bytes_max: usize) -> Result<HistoryPage> {
    let mut page = HistoryPage::default();
    let (mut taken, mut visited) = (0, 0);
    let mut iter = snapshot.iter(Family::Data, &span.start, &entries_end(&span.end));
    iter.seek(&span.start)?;
    while iter.valid() {
        let (key, at) = split_data_key(iter.key())?;
        if key >= &span.end[..] {
            break;
        }
        let newest = if key == &span.start[..] { history.first_key_at } else { history.at };
        if at > newest {
            let wanted = data_key(key, newest);
            iter.seek(&wanted)?;
            continue;
        }
        let key = Key::from(key);
        if !span.contains(&key) {
            skip_key(&mut *iter, &key)?;
            continue;
        }
        if visited > 0 && (taken >= bytes_max || visited / VISITED_FACTOR >= bytes_max) {
            page.resume = Some((key, at));
            break;
        }
        let bytes = key.len() + iter.value().len() + VERSION_OVERHEAD;
        visited += bytes;
        let is_deletion = decode_head(at, iter.value())?.deleted;
        let is_wanted = history.after.map_or(!is_deletion, |after| at > after);
        if is_wanted {
            taken += bytes;
            let value = (!is_deletion).then(|| Bytes::copy_from_slice(&iter.value()[HEADER_LEN..]));
            page.versions.push((key.clone(), at, value));
        }
        if is_wanted && history.after.is_some() {
            iter.next()?;
        } else {
            skip_key(&mut *iter, &key)?;
        }
    }
    Ok(page)
}

/// The first keys of `span` that have a row or a deletion at or below `at`, and the end of the part that they cover.
pub fn written_keys(snapshot: &dyn Snapshot, span: &Span, at: Timestamp, count_max: usize) -> Result<(Vec<Key>, Key)> {
    let mut keys = Vec::new();
    let mut iter = snapshot.iter(Family::Data, &span.start, &entries_end(&span.end));
    iter.seek(&span.start)?;
    while iter.valid() {
        let (key, written_at) = split_data_key(iter.key())?;
        let key = Key::from(key);
        if key >= span.end {
            break;
        }
        if keys.len() == count_max {
            return Ok((keys, key));
        }
        if written_at > at {
            iter.seek(&data_key(&key, at))?;
            continue;
        }
        skip_key(&mut *iter, &key)?;
        if key >= span.start {
            keys.push(key);
        }
    }
    Ok((keys, span.end.clone()))
}

/// Like [`written_keys`] for the last keys, in descending order, and the start of the part that they cover.
pub fn last_written_keys(
    snapshot: &dyn Snapshot,
    span: &Span,
    at: Timestamp,
    count_max: usize,
) -> Result<(Vec<Key>, Key)> {
    let (mut keys, end) = (Vec::new(), entries_end(&span.end));
    let mut iter = snapshot.iter(Family::Data, &span.start, &end);
    iter.seek_for_prev(&end)?;
    while iter.valid() {
        let (key, oldest) = split_data_key(iter.key())?;
        let key = Key::from(key);
        if key < span.start {
            break;
        }
        if keys.len() == count_max {
            return Ok((keys, key.successor()));
        }
        iter.prev()?;
        if iter.valid() && split_data_key(iter.key())?.0 == &key[..] {
            iter.seek_for_prev(&key)?;
        }
        if oldest <= at && key < span.end {
            keys.push(key);
        }
    }
    Ok((keys, span.start.clone()))
}

/// Most keys have one version, so a step is tried before a seek.
pub(crate) fn skip_key(iter: &mut dyn Iter, key: &[u8]) -> Result<()> {
    iter.next()?;
    if iter.valid() && split_data_key(iter.key())?.0 == key {
        iter.seek(&after_entries(key))?;
    }
    Ok(())
}
