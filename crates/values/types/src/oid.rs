//! Object identifiers.

use std::ops::Range;

/// Drivers take a type with a low OID for one of PostgreSQL's own, so the types of built-in extensions have these. They
/// are above the OIDs of catalog objects, and below those of collations and user-defined types.
const EXTENSION_TYPES: Range<u32> = 390_000_000..390_001_000;

/// The numbers under which the first of them are stored: citext, hstore, vector and their arrays.
const STORED_TYPES: Range<u32> = 9800..9806;
const STORED_OFFSET: u32 = EXTENSION_TYPES.start - STORED_TYPES.start;

/// An object identifier. Built-in objects have OIDs below 16384, except the types of extensions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Oid(pub u32);

impl Oid {
    pub fn is_extension_type(self) -> bool {
        EXTENSION_TYPES.contains(&self.0)
    }

    /// The number that stands for the OID in rows, descriptors and messages between nodes.
    #[inline]
    pub fn stored(self) -> u32 {
        let lowered = self.0.wrapping_sub(STORED_OFFSET);
        if STORED_TYPES.contains(&lowered) { lowered } else { self.0 }
    }

    #[inline]
    pub fn from_stored(number: u32) -> Oid {
        Oid(if STORED_TYPES.contains(&number) { number + STORED_OFFSET } else { number })
    }
}

impl std::fmt::Display for Oid {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}
