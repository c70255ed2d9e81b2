//! Values of varying size in one buffer.

use std::ops::Range;

use types::stored::Malformed;

use crate::codec::{Fixed, checked, put_number, take_number};

/// Values in their [`stored`](types::stored) encoding, one after the other.
#[derive(Default)]
pub(crate) struct Encoded {
    bytes: Vec<u8>,
    ends: Vec<u32>,
    /// No value has more bytes than this.
    longest: usize,
}

impl PartialEq for Encoded {
    fn eq(&self, other: &Encoded) -> bool {
        self.bytes == other.bytes && self.ends == other.ends
    }
}

impl Encoded {
    pub fn with_capacity(rows: usize, bytes: usize) -> Encoded {
        Encoded { bytes: Vec::with_capacity(bytes), ends: Vec::with_capacity(rows), longest: 0 }
    }

    #[inline]
    fn start(&self, row: usize) -> u32 {
        row.checked_sub(1).map_or(0, |previous| self.ends[previous])
    }

    #[inline]
    pub fn get(&self, row: usize) -> &[u8] {
        &self.bytes[self.start(row) as usize..self.ends[row] as usize]
    }

    pub fn len(&self) -> usize {
        self.ends.len()
    }

    pub fn longest(&self) -> usize {
        self.longest
    }

    /// The size in memory.
    pub fn bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&self.ends[..])
    }

    pub fn shrink_to_fit(&mut self) {
        self.bytes.shrink_to_fit();
        self.ends.shrink_to_fit();
    }

    #[inline]
    pub fn push(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len();
        write(&mut self.bytes);
        self.longest = self.longest.max(self.bytes.len() - start);
        self.ends.push(self.end());
    }

    pub fn extend(&mut self, other: &Encoded, rows: Range<usize>) {
        let (from, to) = (other.start(rows.start), self.end());
        self.bytes.extend_from_slice(&other.bytes[from as usize..other.start(rows.end) as usize]);
        self.longest = self.longest.max(other.longest);
        let end = self.end();
        self.ends.extend(other.ends[rows].iter().map(|own| own - from + to));
        debug_assert_eq!(self.start(self.len()), end);
    }

    pub fn put_all(&self, out: &mut Vec<u8>) {
        u8::put_all(out, &self.bytes);
        u32::put_all(out, &self.ends);
        put_number(out, self.longest);
    }

    pub fn take_all(input: &mut &[u8]) -> Result<Encoded, Malformed> {
        let all = Encoded { bytes: u8::take_all(input)?, ends: u32::take_all(input)?, longest: take_number(input)? };
        checked(all, |all| all.ends.is_sorted() && all.start(all.len()) as usize == all.bytes.len())
    }

    #[inline]
    fn end(&self) -> u32 {
        u32::try_from(self.bytes.len()).expect("a column is smaller than 4 GiB")
    }
}
