//! The columns of anonymous record types, and the types that have parts.
//!
//! As in PostgreSQL, the modifier of type record is an index into a process-wide registry of column lists. It has no
//! meaning in another process, so the stored form of an expression spells the columns out.

use std::sync::{Arc, LazyLock, PoisonError, RwLock};

use sqlstate::{SqlError, SqlResult};

use super::{SqlType, UserTypeKind};
use crate::table::StaticMap;

/// `(name, type)` of each column.
pub type RecordColumns = Arc<[(Arc<str>, SqlType)]>;

#[derive(Default)]
struct Seen {
    lists: Vec<RecordColumns>,
    numbers: StaticMap<RecordColumns, i32>,
    bytes: usize,
}

/// Plans and values hold the numbers, so the registry never shrinks. It may take this fraction of the heap.
const HEAP_DIVISOR: usize = 8;
/// Lists of less than this size may take as much again, so that ordinary statements go on.
const SMALL_BYTES: usize = 4 << 10;

static SEEN: LazyLock<RwLock<Seen>> = LazyLock::new(RwLock::default);

impl SqlType {
    /// What a row or a range must remember of this type to compare a field or a bound. It is `unknown` if the value alone
    /// determines its order.
    #[inline]
    pub fn as_part(self) -> SqlType {
        match self.base() {
            _ if self.collation.is_linguistic() => self.with_typmod(-1),
            base @ (SqlType::BPCHAR | SqlType::CITEXT | SqlType::CHAR | SqlType::OIDVECTOR) => base,
            _ => SqlType::UNKNOWN,
        }
    }

    /// Whether the values, or their elements, are rows or user-defined ranges, which carry the types of their parts.
    pub fn has_parts(self) -> bool {
        let scalar = self.element().unwrap_or(self);
        scalar.is_row() || matches!(scalar.user_kind(), Some(UserTypeKind::Range | UserTypeKind::Multirange))
    }

    /// A record with these columns.
    pub fn record_of(columns: impl IntoIterator<Item = (Arc<str>, SqlType)>) -> SqlType {
        let columns: RecordColumns = columns.into_iter().collect();
        if let Some(number) = SEEN.read().unwrap_or_else(PoisonError::into_inner).numbers.get(&columns) {
            return SqlType::RECORD.with_typmod(*number);
        }
        let bytes = columns.iter().map(|(name, _)| name.len() + 2 * size_of::<(Arc<str>, SqlType)>()).sum();
        check_capacity(bytes);
        let seen = &mut *SEEN.write().unwrap_or_else(PoisonError::into_inner);
        let number = *seen.numbers.entry(columns.clone()).or_insert(seen.lists.len() as i32);
        if number as usize == seen.lists.len() {
            seen.lists.push(columns);
            seen.bytes += bytes;
        }
        SqlType::RECORD.with_typmod(number)
    }

    /// [`SqlType::record_of`] for the columns of a running query, where no scope of `interrupt` enforces the registry's limit.
    pub fn try_record_of(columns: impl IntoIterator<Item = (Arc<str>, SqlType)>) -> SqlResult<SqlType> {
        interrupt::scope(&interrupt::never_cancelled, || Ok(SqlType::record_of(columns)))
    }

    /// The columns of a record, where they are known: `ROW(1, 2)` has none.
    pub fn record_columns(self) -> Option<RecordColumns> {
        let number = usize::try_from(self.typmod).ok().filter(|_| self.oid == SqlType::RECORD.oid)?;
        SEEN.read().unwrap_or_else(PoisonError::into_inner).lists.get(number).cloned()
    }
}

fn check_capacity(bytes: usize) {
    let limit = interrupt::heap_limit() / HEAP_DIVISOR * if bytes < SMALL_BYTES { 2 } else { 1 };
    let used = SEEN.read().unwrap_or_else(PoisonError::into_inner).bytes;
    if used + bytes > limit {
        interrupt::end_scope(
            SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory")
                .with_detail(format!("The column lists of all anonymous records on this node take {used} bytes."))
                .with_hint("Do not generate new column names for each statement. A restart frees the lists."),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_know_their_columns() {
        let columns = [("id".into(), SqlType::INT4), ("name".into(), SqlType::TEXT)];
        let ty = SqlType::record_of(columns.clone());
        assert_eq!(ty, SqlType::record_of(columns.clone()));
        assert_eq!(ty.record_columns().as_deref(), Some(&columns[..]));
        assert_ne!(ty, SqlType::record_of([("id".into(), SqlType::INT8)]));
        assert_eq!(SqlType::RECORD.record_columns(), None);
    }
}
