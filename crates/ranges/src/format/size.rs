//! How large ranges are: counted as they grow, and counted again where that can no longer be right.
//!
//! Every replica adds up what it applies ([`Applied::bytes`](crate::format::state::Applied)), all of them alike. Two things it
//! cannot see: how a split divides the sum (each side begins with half of it), and how long the values were that a
//! collection of garbage removes (the log names their keys). Whoever leads knows both, and puts the difference through
//! the log, as a register of the range:
//!
//! ```text
//!   "counted"    version 1 │ span version of the descriptor under which it was counted │ bytes 8 │ versions 8
//!                                                                    what to add, as signed numbers
//! ```
//!
//! A difference is what a snapshot of the engine has, less the sum in the same snapshot; entries in between change both
//! alike. So it is exact whenever it is applied, as long as no other difference is on its way: they are made one at a
//! time, and go with their term. A replica of a version that does not know the register keeps it as any other, and
//! is wrong about its size as it was before.
//!
//! A range whose register is missing, or speaks of an older span, has not been counted since it was last split.

use bytes::Bytes;

use crate::format::codec::{self, Reader, put_u64, put_varint};
use crate::format::state::Applied;

/// The register of a difference.
pub const COUNTED: &[u8] = b"counted";

const VERSION: u8 = 1;

/// What is to be added to a range's size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counted {
    /// The span version of the range's epoch when all of it was last counted; zero if it never was.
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
    fn differences_come_back_and_do_not_go_below_zero() {
        let counted = Counted { span: 7, bytes: -500, versions: 3 };
        assert_eq!(Counted::decode(counted.encode()), Ok(counted));
        assert!(Counted::decode(counted.encode().slice(..5)).is_err());
        let mut applied = Applied { bytes: 400, versions: 1, ..Applied::default() };
        counted.add_to(&mut applied);
        assert_eq!((applied.bytes, applied.versions), (0, 4));
    }
}
