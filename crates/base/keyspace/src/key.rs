//! Keys and half-open spans of keys.

use std::borrow::Borrow;
use std::cell::Cell;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;

use bytes::Bytes;

use crate::{IndexId, TRACKED_KEY_BYTES_MAX, TableId, encoding, shared_copy};

/// An order-preserving byte string; cheap to clone.
///
/// Most keys are short and are stored inline. Creating, cloning and comparing them then needs neither an allocation nor a
/// reference count.
#[derive(Clone)]
pub struct Key(Repr);

#[derive(Clone)]
enum Repr {
    /// The bytes after `len` are zero.
    Inline {
        len: u8,
        bytes: [u8; INLINE_MAX],
    },
    Shared(Bytes),
}

/// The longest inline key with which a `Key` is still no larger than a [`Bytes`].
const INLINE_MAX: usize = 23;

impl Key {
    /// The empty key, which is at or below every key.
    pub const MIN: Key = Key(Repr::Inline { len: 0, bytes: [0; INLINE_MAX] });
    /// Above every key (keys begin with a length byte of at most 8).
    pub const MAX: Key = {
        let mut bytes = [0; INLINE_MAX];
        bytes[0] = 0xff;
        Key(Repr::Inline { len: 1, bytes })
    };

    pub fn new(bytes: impl Into<Bytes>) -> Key {
        let bytes = bytes.into();
        Key::inline(&bytes, 0).unwrap_or(Key(Repr::Shared(bytes)))
    }

    /// The key that `encode` writes into an empty buffer. The thread reuses that buffer, so a short key needs no allocation.
    #[inline]
    pub fn build<E>(encode: impl FnOnce(&mut Vec<u8>) -> Result<(), E>) -> Result<Key, E> {
        const KEPT_BYTES_MAX: usize = 1024;
        thread_local! {
            static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
        }
        let mut buffer = BUFFER.take();
        let key = encode(&mut buffer).map(|()| Key::from(&buffer[..]));
        if buffer.capacity() <= KEPT_BYTES_MAX {
            buffer.clear();
            BUFFER.set(buffer);
        }
        key
    }

    /// `start` followed by zeros, if that is short enough.
    #[inline]
    pub(crate) fn inline(start: &[u8], zeros: usize) -> Option<Key> {
        let len = Some(start.len() + zeros).filter(|len| *len <= INLINE_MAX)?;
        let mut bytes = [0; INLINE_MAX];
        bytes[..start.len()].copy_from_slice(start);
        Some(Key(Repr::Inline { len: len as u8, bytes }))
    }

    /// A copy to keep for long. A clone may keep alive a large buffer, of which the key is a slice.
    #[inline]
    pub fn detached(&self) -> Key {
        match &self.0 {
            Repr::Inline { .. } => self.clone(),
            Repr::Shared(bytes) => Key::from(&bytes[..]),
        }
    }

    pub fn to_bytes(&self) -> Bytes {
        self.clone().into()
    }

    /// The first byte string after this one.
    pub fn successor(&self) -> Key {
        Key::inline(self, 1).unwrap_or_else(|| Key::new([&self[..], &[0]].concat()))
    }

    /// The first byte string after everything that starts with this one; `MAX` if there is none.
    pub fn prefix_end(&self) -> Key {
        let Some(last) = self.iter().rposition(|byte| *byte < 0xff) else { return Key::MAX };
        if let Some(Key(Repr::Inline { len, mut bytes })) = Key::inline(&self[..=last], 0) {
            bytes[last] += 1;
            return Key(Repr::Inline { len, bytes });
        }
        let mut bytes = self[..=last].to_vec();
        bytes[last] += 1;
        Key::from(bytes)
    }
}

impl Default for Key {
    fn default() -> Key {
        Key::MIN
    }
}

impl Deref for Key {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.0 {
            Repr::Inline { len, bytes } => &bytes[..usize::from(*len)],
            Repr::Shared(bytes) => bytes,
        }
    }
}

impl AsRef<[u8]> for Key {
    #[inline]
    fn as_ref(&self) -> &[u8] {
        self
    }
}

// A key orders, compares and hashes like its bytes, as `Borrow` requires.
impl Borrow<[u8]> for Key {
    #[inline]
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl PartialEq for Key {
    #[inline]
    fn eq(&self, other: &Key) -> bool {
        match (&self.0, &other.0) {
            (Repr::Inline { len, bytes }, Repr::Inline { len: other_len, bytes: other }) => {
                len == other_len && bytes == other
            }
            _ => **self == **other,
        }
    }
}

impl Eq for Key {}

impl PartialOrd for Key {
    #[inline]
    fn partial_cmp(&self, other: &Key) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Key {
    #[inline]
    fn cmp(&self, other: &Key) -> Ordering {
        let (Repr::Inline { len, bytes }, Repr::Inline { len: other_len, bytes: other }) = (&self.0, &other.0) else {
            return compare_keys(self, other);
        };
        let words_at = |offset| word_at(bytes, offset).cmp(&word_at(other, offset));
        words_at(0).then_with(|| words_at(WORD)).then_with(|| words_at(INLINE_MAX - WORD)).then(len.cmp(other_len))
    }
}

const WORD: usize = size_of::<u64>();

#[inline]
fn word_at(bytes: &[u8], offset: usize) -> u64 {
    u64::from_be_bytes(*bytes[offset..].first_chunk().expect("the word is within the key"))
}

/// Compares like slices. Keys mostly differ within a few words, and comparing those is faster than a call of `memcmp`.
#[inline]
pub fn compare_keys(a: &[u8], b: &[u8]) -> Ordering {
    let Some(last) = a.len().min(b.len()).checked_sub(WORD) else { return a.iter().cmp(b) };
    let mut offset = 0;
    while offset < last && word_at(a, offset) == word_at(b, offset) {
        offset += WORD;
    }
    // The last word may overlap bytes that are already known to be equal.
    let offset = offset.min(last);
    word_at(a, offset).cmp(&word_at(b, offset)).then(a.len().cmp(&b.len()))
}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (**self).hash(state);
    }
}

impl From<Vec<u8>> for Key {
    fn from(bytes: Vec<u8>) -> Key {
        Key::inline(&bytes, 0).unwrap_or_else(|| Key(Repr::Shared(bytes.into())))
    }
}

impl From<Key> for Bytes {
    fn from(key: Key) -> Bytes {
        match key.0 {
            Repr::Inline { .. } => Bytes::copy_from_slice(&key),
            Repr::Shared(bytes) => bytes,
        }
    }
}

impl From<&[u8]> for Key {
    #[inline]
    fn from(bytes: &[u8]) -> Key {
        Key::inline(bytes, 0).unwrap_or_else(|| Key(Repr::Shared(shared_copy(bytes))))
    }
}

impl From<&str> for Key {
    fn from(text: &str) -> Key {
        Key::from(text.as_bytes())
    }
}

/// `/table/index/…` where the bytes have the layout of a key, else the printable bytes.
impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Key::MIN {
            return f.write_str("Min");
        }
        if *self == Key::MAX {
            return f.write_str("Max");
        }
        let mut rest = &self[..];
        if let Some(table) = encoding::take_uint(&mut rest) {
            write!(f, "/{table}")?;
            if let Some(index) = encoding::take_uint(&mut rest) {
                write!(f, "/{index}")?;
            }
            if !rest.is_empty() {
                f.write_str("/")?;
            }
        }
        write!(f, "{}", rest.escape_ascii())
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The keys from `start` (inclusive) to `end` (exclusive).
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Span {
    pub start: Key,
    pub end: Key,
}

impl Span {
    pub fn new(start: Key, end: Key) -> Span {
        Span { start, end }
    }

    pub fn point(key: Key) -> Span {
        let end = key.successor();
        Span { start: key, end }
    }

    pub fn all() -> Span {
        Span { start: Key::MIN, end: Key::MAX }
    }

    pub fn prefix(prefix: Key) -> Span {
        let end = prefix.prefix_end();
        Span { start: prefix, end }
    }

    /// The one key of a span that was made by [`Span::point`].
    pub fn as_point(&self) -> Option<&Key> {
        let is_point =
            self.end.len() == self.start.len() + 1 && self.end.last() == Some(&0) && self.end.starts_with(&self.start);
        is_point.then_some(&self.start)
    }

    pub fn is_empty(&self) -> bool {
        self.start >= self.end
    }

    #[inline]
    pub fn contains(&self, key: &[u8]) -> bool {
        compare_keys(&self.start, key).is_le() && compare_keys(key, &self.end).is_lt()
    }

    pub fn contains_span(&self, other: &Span) -> bool {
        self.start <= other.start && other.end <= self.end
    }

    pub fn overlaps(&self, other: &Span) -> bool {
        self.start < other.end && other.start < self.end
    }

    /// A span that contains this one, and whose bounds have at most [`TRACKED_KEY_BYTES_MAX`] bytes.
    pub fn with_short_bounds(mut self) -> Span {
        if self.start.len() > TRACKED_KEY_BYTES_MAX {
            self.start = Key::from(&self.start[..TRACKED_KEY_BYTES_MAX]);
        }
        if self.end.len() > TRACKED_KEY_BYTES_MAX {
            self.end = Key::from(&self.end[..TRACKED_KEY_BYTES_MAX]).prefix_end();
        }
        self
    }

    /// The keys in both spans; may be empty.
    pub fn intersection(&self, other: &Span) -> Span {
        Span { start: self.start.clone().max(other.start.clone()), end: self.end.clone().min(other.end.clone()) }
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{}, {})", self.start, self.end)
    }
}

impl fmt::Debug for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The keys of a table up to the start of the next storage id, so that adjacent tables share one split key.
pub fn storage_span(storage: TableId) -> Span {
    Span::new(table_span(storage).start, table_span(TableId(storage.0 + 1)).start)
}

/// All keys of a table.
pub fn table_span(table: TableId) -> Span {
    let mut prefix = Vec::with_capacity(9);
    encoding::put_uint(&mut prefix, table.0);
    Span::prefix(prefix.into())
}

/// All keys of one index of a table. `start` is the prefix of each of them.
pub fn index_span(table: TableId, index: IndexId) -> Span {
    let mut prefix = Vec::with_capacity(12);
    encoding::put_uint(&mut prefix, table.0);
    encoding::put_uint(&mut prefix, index.0);
    Span::prefix(prefix.into())
}

/// The `/table/index` with which a key begins.
pub fn index_prefix(key: &[u8]) -> Option<&[u8]> {
    let mut rest = key;
    encoding::take_uint(&mut rest).and_then(|_table| encoding::take_uint(&mut rest))?;
    Some(&key[..key.len() - rest.len()])
}

/// The split key between two adjacent rows: the start of a table or index that begins between them, or else the second
/// row's key.
pub fn row_boundary(before: &[u8], at: &[u8]) -> Key {
    let mut rest = at;
    for _table_then_index in 0..2 {
        if encoding::take_uint(&mut rest).is_none() {
            break;
        }
        let prefix = &at[..at.len() - rest.len()];
        if !before.starts_with(prefix) {
            return Key::from(prefix);
        }
    }
    Key::from(at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inline_and_shared_keys_behave_like_their_bytes() {
        assert_eq!(size_of::<Key>(), size_of::<Bytes>());
        let mut key = Key::from("k");
        for len in 2..2 * INLINE_MAX {
            let next = key.successor();
            let bytes = [&b"k"[..], &vec![0; len - 1]].concat();
            assert!(key < next && next < Key::MAX && next[..] == bytes && next.to_bytes() == bytes);
            assert_eq!([Key::new(bytes.clone()), Key::from(&bytes[..])], [Key::from(bytes), next.clone()]);
            assert_eq!(next.detached(), next);
            key = next;
        }
    }

    #[test]
    fn keys_of_all_lengths_compare_like_slices() {
        let with_byte = |len: usize, at: usize, byte: u8| (0..len).map(|it| if it == at { byte } else { 0 }).collect();
        let lengths = (0..INLINE_MAX + 2 * WORD).flat_map(|len| (0..=len).map(move |at| (len, at)));
        let all = lengths.flat_map(|(len, at)| [1, 0xff].map(|byte| -> Vec<u8> { with_byte(len, at, byte) }));
        let keys: Vec<Key> = all.map(Key::from).chain([Key::MIN, Key::MAX]).collect();
        for (a, b) in keys.iter().flat_map(|a| keys.iter().map(move |b| (a, b))) {
            let order = a[..].cmp(&b[..]);
            assert_eq!((a.cmp(b), compare_keys(a, b), a == b), (order, order, order.is_eq()), "{a} and {b}");
        }
    }

    #[test]
    fn a_built_key_has_nothing_of_earlier_ones() {
        let build = |bytes: &[u8], outcome: Result<(), ()>| {
            Key::build(|out| {
                out.extend_from_slice(bytes);
                outcome
            })
        };
        for len in [3, 2000, 30, 0] {
            assert_eq!(build(b"failed", Err(())), Err(()));
            assert_eq!(build(&vec![7; len], Ok(())), Ok(Key::from(vec![7; len])));
        }
    }

    #[test]
    fn points_and_prefixes() {
        let key = Key::from("ab");
        assert!(Span::point(key.clone()).contains(b"ab"));
        assert!(!Span::point(key.clone()).contains(b"ab\0"));
        assert_eq!(Span::point(key.clone()).as_point(), Some(&key));
        assert_eq!(Span::prefix(key.clone()).as_point(), None);
        assert_eq!(Key::from(&[1, 0xff][..]).prefix_end(), Key::from(&[2][..]));
        assert_eq!(Key::from(&[0xff, 0xff][..]).prefix_end(), Key::MAX);
        for len in [INLINE_MAX - 1, INLINE_MAX] {
            let key = |tail: &[u8]| Key::from([&[7_u8; INLINE_MAX][..len], tail].concat());
            assert_eq!(key(&[1, 0xff]).prefix_end(), key(&[2]));
        }
    }

    #[test]
    fn split_keys_are_between_tables_indexes_and_rows() {
        let row = |table, index, rest: &[u8]| [&index_span(TableId(table), IndexId(index)).start[..], rest].concat();
        let cut = |before: &[u8], at: &[u8]| row_boundary(before, at).to_string();
        assert_eq!(cut(&row(1000, 1, b"a"), &row(1000, 1, b"b")), "/1000/1/b");
        assert_eq!(cut(&row(1000, 1, b"z"), &row(1000, 2, b"b")), "/1000/2");
        assert_eq!(cut(&row(1000, 1, b"z"), &row(1001, 1, b"b")), "/1001");
        assert_eq!(cut(b"k1", b"k2"), "k2", "keys of another layout are cut as they are");
    }

    #[test]
    fn tables_do_not_overlap() {
        for (a, b) in [(1, 2), (255, 256), (999, 1000), (65_535, 65_536)] {
            let (a, b) = (table_span(TableId(a)), table_span(TableId(b)));
            assert!(!a.overlaps(&b) && a.end <= b.start, "{a} {b}");
        }
    }
}
