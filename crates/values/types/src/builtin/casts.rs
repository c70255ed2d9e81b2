//! The built-in rows of `pg_cast` (data/casts.tsv).

use std::sync::LazyLock;

use crate::table::{Fields, StaticMap, read_with_extensions};
use crate::{FunctionId, Oid};

/// `pg_cast.castmethod`, extended to arrays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CastMethod {
    /// The types are binary coercible (varchar to text).
    Relabel,
    /// A built-in conversion function.
    Function,
    /// Through the text form.
    InOut,
    /// Element by element.
    Array,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CastEntry {
    pub oid: Oid,
    pub from: Oid,
    pub to: Oid,
    /// The conversion function, if the method is `Function`.
    pub function: Option<FunctionId>,
    pub context: CastContext,
    pub method: CastMethod,
}

/// The contexts in which a cast applies. Each context also allows the casts of those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CastContext {
    /// In any expression.
    Implicit,
    /// When a value is stored into a column.
    Assignment,
    /// Only as `CAST (…)` or `::`.
    Explicit,
}

impl CastEntry {
    /// Whether PostgreSQL 15 lacks this built-in cast.
    pub fn is_addition(&self) -> bool {
        self.function.is_some_and(super::procs::is_addition)
    }
}

impl CastContext {
    pub fn letter(self) -> char {
        match self {
            CastContext::Implicit => 'i',
            CastContext::Assignment => 'a',
            CastContext::Explicit => 'e',
        }
    }
}

static CASTS: LazyLock<StaticMap<(u32, u32), CastEntry>> = LazyLock::new(|| {
    let entries = read_with_extensions(
        concat!(include_str!("../../data/casts.tsv"), include_str!("../../data/added_casts.tsv")),
        include_str!("../../data/extension_casts.tsv"),
        read,
    )
    .into_iter();
    entries.map(|entry| ((entry.from.0, entry.to.0), entry)).collect()
});

fn read(_: Option<&'static str>, mut row: Fields) -> CastEntry {
    CastEntry {
        oid: row.oid(),
        from: row.oid(),
        to: row.oid(),
        function: Some(FunctionId(row.number())).filter(|id| id.0 != 0),
        context: match row.letter() {
            'i' => CastContext::Implicit,
            'a' => CastContext::Assignment,
            _ => CastContext::Explicit,
        },
        method: match row.letter() {
            'f' => CastMethod::Function,
            'i' => CastMethod::InOut,
            _ => CastMethod::Relabel,
        },
    }
}

/// The rows of `pg_cast` by OID.
pub fn all() -> Vec<&'static CastEntry> {
    let mut entries: Vec<_> = CASTS.values().collect();
    entries.sort_by_key(|entry| entry.oid);
    entries
}

/// The row of `pg_cast`; an entry with equal types applies a type modifier.
pub fn find(from: Oid, to: Oid) -> Option<&'static CastEntry> {
    CASTS.get(&(from.0, to.0))
}
