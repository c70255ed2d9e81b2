//! The size of a range, which is maintained incrementally and corrected when it drifts.
//!
//! Every replica sums what it applies ([`Applied::bytes`](crate::format::state::Applied)). It cannot know how a split
//! divides the sum, so each side starts with half. Nor does it know the length of garbage-collected values, since the
//! log has only their keys. The leader computes both corrections and replicates them as a metadata key:
//!
//! ```text
//!   "counted"    version 1 │ span version of the descriptor under which it was counted │ bytes 8 │ versions 8
//!                                                                    what to add, as signed numbers
//! ```
//!
//! A correction is the measured size of an engine snapshot minus the sum in the same snapshot. Later entries change
//! both equally, so it stays exact as long as only one correction is in flight. A replica of a release without
//! corrections stores the key and ignores it.
//!
//! If the key is missing or names an older span, the range has not been measured since its last split.

use bytes::Bytes;

use crate::format::codec::{self, Reader, put_u64, put_varint};
use crate::format::state::Applied;

/// The metadata key of a correction.
pub const COUNTED: &[u8] = b"counted";

const VERSION: u8 = 1;

/// A correction of a range's size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counted {
    /// The span version of the epoch at which the range was last measured, or zero.
    pub span: u64,
    pub bytes: i64,
    pub versions: i64,
}

impl Counted {
    pub fn encode(&self) -> Bytes {
        let mut out = vec![VERSION];
        put_varint(&mut out, self.span);
        put_u64(&mut out, self.bytes.cast_unsigned());
        put_u64(&mut out, self.versions.cast_unsigned());
        out.into()
    }

    pub fn decode(bytes: Bytes) -> codec::Result<Counted> {
        let mut reader = Reader::new("a count", bytes);
        reader.version(VERSION)?;
        let counted = Counted {
            span: reader.varint()?,
            bytes: reader.u64()?.cast_signed(),
            versions: reader.u64()?.cast_signed(),
        };
        reader.end()?;
        Ok(counted)
    }

    pub fn add_to(&self, applied: &mut Applied) {
        applied.bytes = applied.bytes.saturating_add_signed(self.bytes);
        applied.versions = applied.versions.saturating_add_signed(self.versions);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corrections_round_trip_and_saturate_at_zero() {
        let counted = Counted { span: 7, bytes: -500, versions: 3 };
        assert_eq!(Counted::decode(counted.encode()), Ok(counted));
        assert!(Counted::decode(counted.encode().slice(..5)).is_err());
        let mut applied = Applied { bytes: 400, versions: 1, ..Applied::default() };
        counted.add_to(&mut applied);
        assert_eq!((applied.bytes, applied.versions), (0, 4));
    }
}
