//! A write as the value of an entry in a [`Block`](crate::Block): one byte of flags, then the new value.

const HAS_VALUE: u8 = 1;
const CHANGES_KEY: u8 = 2;
const MUST_BE_ABSENT: u8 = 4;
const IS_LOCKED: u8 = 8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PackedWrite<'a> {
    /// `None` for a deletion.
    pub value: Option<&'a [u8]>,
    /// The row is deleted, or a column of one of its keys changes.
    pub changes_key: bool,
    /// The commit must fail if the key has a live version.
    pub must_be_absent: bool,
    /// The commit must fail if the transaction has lost its lock on the key.
    pub is_locked: bool,
}

impl<'a> PackedWrite<'a> {
    #[inline]
    pub fn encode(self, out: &mut Vec<u8>) {
        let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
        out.push(
            flag(self.value.is_some(), HAS_VALUE)
                | flag(self.changes_key, CHANGES_KEY)
                | flag(self.must_be_absent, MUST_BE_ABSENT)
                | flag(self.is_locked, IS_LOCKED),
        );
        out.extend_from_slice(self.value.unwrap_or_default());
    }

    #[inline]
    pub fn decode(bytes: &'a [u8]) -> PackedWrite<'a> {
        let Some((flags, value)) = bytes.split_first() else { return PackedWrite::default() };
        PackedWrite {
            value: (flags & HAS_VALUE != 0).then_some(value),
            changes_key: flags & CHANGES_KEY != 0,
            must_be_absent: flags & MUST_BE_ABSENT != 0,
            is_locked: flags & IS_LOCKED != 0,
        }
    }

    /// The size of the encoding.
    #[inline]
    pub fn bytes(self) -> usize {
        1 + self.value.map_or(0, <[u8]>::len)
    }
}
