//! The slices of a table without a key (docs/internals/decisions/0144-row-id-slices.md).
//!
//! Such a table is stored under hidden row ids of 16 bytes:
//!
//! ```text
//! plain         start timestamp (8)  counter (8)
//! in a slice    0xffff  slice number (3)  start timestamp (8)  counter (3)
//! ```
//!
//! No timestamp begins with `0xffff` before the year 4199. So the timestamp and the counter make an id unique, whatever its slice.
//! Slices are separated from the table's tail in descending order, which leaves no gaps between them.

use crate::{IndexId, Key, Span, SpanSet, TableId, Timestamp, TxnId, index_prefix, index_span};

/// The first bytes of the key column of each row in a slice. `types` puts the first of them before a value that is not NULL.
const MARKER: [u8; 3] = [0x01, 0xff, 0xff];

/// Slices have the numbers from 1 to just below this one. Number 0 stays with the plain ids.
const NUMBERS_END: u32 = (1 << 24) - 1;

/// The slices of the table with this storage id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slices(pub TableId);

impl Slices {
    /// A bound whose plain ids are at the [tail](Slices::tail).
    pub const TAIL: Timestamp = Timestamp(0xffff << 48);

    /// The id of a row in the slice `number`.
    pub fn row_id(number: u32, txn: TxnId, counter: u64) -> [u8; 16] {
        assert!(number < NUMBERS_END && counter < 1 << 24, "the number and the counter have three bytes each");
        (0xffff_u128 << 112 | u128::from(number) << 88 | u128::from(txn.0) << 24 | u128::from(counter)).to_be_bytes()
    }

    /// True if `key` is in a slice of any table. It is also true for one in 65,536 keys that begin with a random UUID.
    pub fn holds(key: &[u8]) -> bool {
        index_prefix(key).is_some_and(|index| key[index.len()..].starts_with(&MARKER))
    }

    /// A key above all plain ids and below all slices. Its range takes the plain ids, and has the unused slices.
    pub fn tail(self) -> Key {
        self.start(0)
    }

    pub fn span(self, number: u32) -> Span {
        Span::new(self.start(number), self.start(number + 1))
    }

    /// A slice whose new rows go to the range that owns `spans`. A split may have left the older rows of that slice elsewhere.
    pub fn owned_by(self, spans: &SpanSet) -> Option<u32> {
        let in_slices =
            spans.spans_from(&self.tail()).iter().map_while(|span| Some((self.number_at(&span.start)?, span)));
        let mut numbered = in_slices.filter(|(number, _)| (1..NUMBERS_END).contains(number));
        numbered.find(|(number, span)| span.end >= self.start(number + 1)).map(|(number, _)| number)
    }

    /// The highest slice that has not been separated from the tail, given the spans of the tail's range.
    pub fn next_unused(self, spans: &SpanSet) -> Option<u32> {
        let end = &spans.span_at(&self.tail())?.end;
        let first_used = if *end >= self.start(NUMBERS_END) { NUMBERS_END } else { self.number_at(end)? };
        first_used.checked_sub(1).filter(|number| *number > 0)
    }

    fn start(self, number: u32) -> Key {
        Key::from([&index_span(self.0, IndexId::PRIMARY).start[..], &MARKER[..], &number.to_be_bytes()[1..]].concat())
    }

    fn number_at(self, key: &[u8]) -> Option<u32> {
        let column = key.strip_prefix(&index_span(self.0, IndexId::PRIMARY).start[..])?;
        let [high, middle, low] = *column.strip_prefix(&MARKER[..])?.first_chunk::<3>()?;
        Some(u32::from_be_bytes([0, high, middle, low]))
    }
}

impl SpanSet {
    /// The first key that is not in a slice, if there is one. Slices of a lower table join a range later, and change neither its
    /// name nor the key of its manual split.
    pub fn main_start(&self) -> &Key {
        self.iter().map(|span| &span.start).find(|start| !Slices::holds(start)).unwrap_or(self.start())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLICES: Slices = Slices(TableId(1000));

    #[test]
    fn slices_leave_the_tail_without_gaps() {
        let (mut tail, mut separated) = (SpanSet::from(Span::all()), SpanSet::default());
        for _ in 0..300 {
            let number = SLICES.next_unused(&tail).unwrap();
            let slice = SpanSet::from(SLICES.span(number));
            assert!(tail.contains_set(&slice) && Slices::holds(slice.start()));
            (tail, separated) = (tail.difference(&slice), separated.union(&slice));
            assert_eq!((SLICES.owned_by(&slice), SLICES.owned_by(&tail)), (Some(number), None));
            assert_eq!(Slices(TableId(999)).owned_by(&slice), None);
        }
        assert_eq!((tail.len(), separated.len()), (2, 1));
        assert_eq!(SLICES.next_unused(&Span::new(Key::MIN, SLICES.span(1).start).into()), None);
    }

    #[test]
    fn the_upper_part_of_a_split_slice_takes_its_new_rows() {
        let Span { start, end } = SLICES.span(7);
        let middle = Key::from([&start[..], &[9][..]].concat());
        assert_eq!(SLICES.owned_by(&Span::new(start, middle.clone()).into()), None);
        assert_eq!(SLICES.owned_by(&Span::new(middle, end).into()), Some(7));
    }
}
