//! Reading the versions between two timestamps, each with the value that it replaced.

use bytes::Bytes;
use keyspace::{Key, Span, Timestamp};
use storage::{Family, Iter, Snapshot, entries_end};

use crate::Result;
use crate::export::{VERSION_OVERHEAD, VISITED_FACTOR, skip_key};
use crate::version::{HEADER_LEN, data_key, decode_head, split_data_key};

/// The commit timestamps in `(after, at]`.
#[derive(Clone, Copy, Debug)]
pub struct Interval {
    pub after: Timestamp,
    pub at: Timestamp,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct ChangePage {
    /// Key, commit timestamp, old value and new value.
    pub changes: Vec<(Key, Timestamp, Option<Bytes>, Option<Bytes>)>,
    /// The key and the timestamp of the first version that was not visited.
    pub resume: Option<(Key, Timestamp)>,
}

/// Reads about `bytes_max` of changes in sorted, disjoint spans. `from` is a key whose versions above a timestamp are
/// skipped. Intents are ignored.
pub fn read_changes(
    snapshot: &dyn Snapshot,
    spans: &[Span],
    interval: Interval,
    from: (&Key, Timestamp),
    bytes_max: usize,
) -> Result<ChangePage> {
    let Some((first, last)) = spans.first().zip(spans.last()) else { return Ok(ChangePage::default()) };
    let mut iter = snapshot.iter(Family::Data, &first.start, &entries_end(&last.end));
    let mut reader = Reader { interval, from, bytes_max, taken: 0, visited: 0, page: ChangePage::default() };
    for span in spans {
        reader.read_span(&mut *iter, span)?;
        if reader.page.resume.is_some() {
            break;
        }
    }
    Ok(reader.page)
}

struct Reader<'a> {
    interval: Interval,
    from: (&'a Key, Timestamp),
    bytes_max: usize,
    taken: usize,
    visited: usize,
    page: ChangePage,
}

impl Reader<'_> {
    fn read_span(&mut self, iter: &mut dyn Iter, span: &Span) -> Result<()> {
        iter.seek(&span.start)?;
        while iter.valid() {
            let (key, at) = split_data_key(iter.key())?;
            if key >= &span.end[..] {
                break;
            }
            let newest = if key == &self.from.0[..] { self.from.1 } else { self.interval.at };
            if at > newest {
                let wanted = data_key(key, newest);
                iter.seek(&wanted)?;
                continue;
            }
            let key = Key::from(key);
            if key < span.start {
                skip_key(iter, &key)?;
                continue;
            }
            if self.visited > 0 && (self.taken >= self.bytes_max || self.visited / VISITED_FACTOR >= self.bytes_max) {
                self.page.resume = Some((key, at));
                break;
            }
            self.visited += key.len() + iter.value().len() + VERSION_OVERHEAD;
            if at > self.interval.after { self.take(iter, key, at) } else { skip_key(iter, &key) }?;
        }
        Ok(())
    }

    /// Adds the version at the iterator to the page. It advances to the next older version, which holds the old value.
    fn take(&mut self, iter: &mut dyn Iter, key: Key, at: Timestamp) -> Result<()> {
        let (new, mut old) = (value_of(iter, at)?, None);
        iter.next()?;
        if iter.valid() {
            let (next_key, next_at) = split_data_key(iter.key())?;
            if next_key == &key[..] {
                old = value_of(iter, next_at)?;
            }
        }
        // A transaction that inserts a row and deletes it again leaves a deletion without an old value, which is no
        // change. A branch keeps it, because only the gateway knows whether it deleted an inherited row.
        if old.is_some() || new.is_some() || keyspace::branch::storage_of(&key).is_some() {
            self.taken += key.len() + old.iter().chain(&new).map(Bytes::len).sum::<usize>() + VERSION_OVERHEAD;
            self.page.changes.push((key, at, old, new));
        }
        Ok(())
    }
}

fn value_of(iter: &dyn Iter, at: Timestamp) -> Result<Option<Bytes>> {
    let is_deletion = decode_head(at, iter.value())?.deleted;
    Ok((!is_deletion).then(|| Bytes::copy_from_slice(&iter.value()[HEADER_LEN..])))
}
