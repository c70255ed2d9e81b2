//! Names of locales, as CREATE DATABASE and the `lc_*` settings take them, and the versions of their sort keys.

use keyspace::cluster_version::V10;
use types::{Collation, KeyFormat, OrderVersion};

use crate::descriptor::{IndexColumn, IndexDescriptor, TableDescriptor};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Locale {
    /// `C` or `POSIX`.
    C,
    /// `C.UTF-8`, Cairn's own: text sorts by code point, and case follows Unicode.
    CUtf8,
    /// A language and territory, such as `en_US.UTF-8`.
    Regional,
}

impl Locale {
    /// Returns `None` if `name` does not have the form of a locale's name. The empty name is the server's default.
    pub fn parse(name: &str) -> Option<Locale> {
        if matches!(name, "C" | "POSIX") {
            return Some(Locale::C);
        }
        if name.is_empty() || ["C.UTF-8", "C.utf8"].iter().any(|known| known.eq_ignore_ascii_case(name)) {
            return Some(Locale::CUtf8);
        }
        // `en_US.UTF-8` on Unix, `en-US` and `English_United States.1252` on Windows.
        let (language, territory) = name.split_once(['_', '-'])?;
        let is_regional = language.len() >= 2
            && language.chars().all(|c| c.is_ascii_alphabetic())
            && territory.starts_with(|c: char| c.is_ascii_uppercase());
        is_regional.then_some(Locale::Regional)
    }
}

/// The version that a new database gets at this cluster version.
pub fn newest_order_version(cluster_version: u32) -> OrderVersion {
    if cluster_version >= V10 { OrderVersion::V2 } else { OrderVersion::V1 }
}

impl TableDescriptor {
    /// The version of the sort keys that this build puts into an index; `None` if its key cannot have a linguistic collation.
    pub fn current_collation_version(&self, index: &IndexDescriptor) -> Option<&'static str> {
        let collation = |part: &IndexColumn| {
            part.collation.map_or_else(|| self.key_type(part, index.expression(part)).collation, Collation::from_oid)
        };
        let has_parts = |part: &IndexColumn| self.key_type(part, index.expression(part)).has_parts();
        if index.key_format == KeyFormat::Typed && index.columns.iter().any(has_parts) {
            return Some(Collation::VERSION);
        }
        index.columns.iter().find_map(|part| collation(part).version())
    }

    /// True if a release with other sort keys built the index, so that lookups in it can miss rows.
    pub fn is_outdated(&self, index: &IndexDescriptor) -> bool {
        index.collation_version.as_deref() != self.current_collation_version(index)
    }
}
