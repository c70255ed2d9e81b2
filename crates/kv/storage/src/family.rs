//! The column families, and the form of the keys of versions.

/// The length of the suffix of each key in [`Family::Data`], which distinguishes the versions of one key.
pub const SUFFIX_LEN: usize = 8;

/// A column family: a separate ordered key space in the engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Family {
    /// Key and inverted commit timestamp ([`SUFFIX_LEN`] bytes) → committed version.
    Data = 1,
    /// Key → provisional write.
    Intents = 2,
    /// Anchor key and transaction id → transaction record.
    Txns = 3,
    /// State of replicas and of the node.
    Local = 4,
}

impl Family {
    pub const ALL: [Family; 4] = [Family::Data, Family::Intents, Family::Txns, Family::Local];

    pub fn from_u8(number: u8) -> Option<Family> {
        Family::ALL.into_iter().find(|family| *family as u8 == number)
    }
}
