//! The storage ids of branches. Their encoding has a distinct length, so the first byte of a key shows whether it may
//! be inherited.

use crate::encoding::take_uint;
use crate::{IndexId, TableId, Timestamp};

/// The commit timestamp and the writer of an inherited row. Every reader sees it, and no interval of changes contains it.
pub const INHERITED: Timestamp = Timestamp(1);

const FIRST_STORAGE: u64 = 1 << 56;
const FIRST_BYTE: u8 = 8;

impl TableId {
    /// The id under which a newly allocated storage may have a base.
    #[must_use]
    pub fn for_branch(self) -> TableId {
        assert!(!self.may_have_base(), "the id is an allocated one");
        TableId(FIRST_STORAGE + self.0)
    }

    pub fn may_have_base(self) -> bool {
        self.0 >= FIRST_STORAGE
    }
}

/// The storage of a key, if that [may have a base](TableId::may_have_base).
#[inline]
pub fn storage_of(mut key: &[u8]) -> Option<TableId> {
    if key.first() == Some(&FIRST_BYTE) { take_uint(&mut key).map(TableId) } else { None }
}

/// The index of a key in any storage.
pub fn index_of(mut key: &[u8]) -> Option<IndexId> {
    take_uint(&mut key)?;
    take_uint(&mut key).map(IndexId)
}
