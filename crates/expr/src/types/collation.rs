//! Collations. A collation is part of a [`SqlType`], so it reaches every comparison, sort key and index key.

use super::{Oid, SqlType};

/// Every collation orders strings by their bytes. They differ in case mapping: "C" and "POSIX" know only ASCII.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Collation(u32);

const DEFAULT_OID: Oid = Oid(100);

/// The built-in rows of `pg_collation`.
const NAMES: [(&str, Collation); 5] = [
    ("default", Collation::DEFAULT),
    ("C", Collation::C),
    ("POSIX", Collation::POSIX),
    ("ucs_basic", Collation::UCS_BASIC),
    ("C.utf8", Collation(12_341)),
];

impl Collation {
    /// The database's collation. Types that are not collatable carry this value too.
    pub const DEFAULT: Collation = Collation(0);
    pub const C: Collation = Collation(950);
    pub const POSIX: Collation = Collation(951);
    const UCS_BASIC: Collation = Collation(12_340);

    /// OID 0, which the catalogs use for "not collatable", gives the default collation.
    pub fn from_oid(oid: Oid) -> Collation {
        if oid == DEFAULT_OID { Collation::DEFAULT } else { Collation(oid.0) }
    }

    pub fn oid(self) -> Oid {
        if self == Collation::DEFAULT { DEFAULT_OID } else { Oid(self.0) }
    }

    pub fn all() -> impl Iterator<Item = Collation> {
        NAMES.iter().map(|(_, collation)| *collation)
    }

    pub fn by_name(name: &str) -> Option<Collation> {
        NAMES.iter().find(|(known, _)| *known == name).map(|(_, collation)| *collation)
    }

    pub fn name(self) -> Option<&'static str> {
        NAMES.iter().find(|(_, known)| *known == self).map(|(name, _)| *name)
    }

    /// Whether only ASCII letters have an upper and a lower case.
    pub fn is_ascii(self) -> bool {
        matches!(self, Collation::C | Collation::POSIX | Collation::UCS_BASIC)
    }
}

impl SqlType {
    pub const fn with_collation(self, collation: Collation) -> SqlType {
        SqlType { collation, ..self }
    }

    pub fn is_collatable(self) -> bool {
        self.entry().is_some_and(|entry| entry.collation != Oid(0))
    }
}
