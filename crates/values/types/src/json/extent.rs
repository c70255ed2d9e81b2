//! The size and depth of a document. Each array and object knows its own, so the limits are checked without a traversal.

/// What every value counts towards the size limit besides its content.
const VALUE_BYTES: usize = 8;
/// The memory of a value or key besides what it counts towards the limit.
const SLOT_BYTES: usize = 24;
const CONTAINER_BYTES: usize = 80;

/// A part that is shared counts each time that it occurs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// The size to which the limit on values applies.
    pub bytes: usize,
    /// The further memory of the tree.
    pub overhead_bytes: usize,
    /// At most this many arrays and objects enclose a value. Removing a member does not lower it.
    pub depth: usize,
}

impl Extent {
    /// An empty array or object.
    pub(super) const CONTAINER: Extent = Extent { bytes: VALUE_BYTES, overhead_bytes: CONTAINER_BYTES, depth: 0 };

    pub(super) fn scalar(heap_bytes: usize) -> Extent {
        Extent { bytes: VALUE_BYTES + heap_bytes, overhead_bytes: 0, depth: 0 }
    }

    pub(super) fn string(length: usize) -> Extent {
        Extent::scalar(length + 16)
    }

    pub(super) fn with_key(self, length: usize) -> Extent {
        Extent { bytes: self.bytes + length, overhead_bytes: self.overhead_bytes + SLOT_BYTES, ..self }
    }

    pub(super) fn include(&mut self, member: Extent) {
        self.bytes += member.bytes;
        self.overhead_bytes += member.overhead_bytes + SLOT_BYTES;
        self.depth = self.depth.max(member.depth + 1);
    }

    pub(super) fn exclude(&mut self, member: Extent) {
        self.bytes -= member.bytes;
        self.overhead_bytes -= member.overhead_bytes + SLOT_BYTES;
    }
}
