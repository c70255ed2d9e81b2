//! The options of a cursor, its position, and the rows that it remembers.

use std::sync::Arc;

use env::sync::Mutex;
use executor::HeldRows;
use planner::plan::Field;
use sqlstate::SqlError;
use txn::Snapshot;
use types::Row;

use super::changed_keys::ChangedKeys;

#[derive(Clone, Copy, Default)]
pub struct CursorOptions {
    pub hold: bool,
    /// `None` allows scrolling unless the query locks rows.
    pub scroll: Option<bool>,
    pub binary: bool,
}

pub struct Cursor {
    pub options: CursorOptions,
    pub declared_at: i64,
    pub fields: Vec<Field>,
    /// All rows read so far, if the cursor can scroll. Here they have the keys for WHERE CURRENT OF after `fields`.
    pub(super) seen: Option<HeldRows>,
    /// The row that the cursor is on, if it cannot scroll.
    pub(in crate::statement) current: Option<Row>,
    /// 0 is before the first row, n is on the nth.
    pub(in crate::statement) position: u64,
    /// Whether a cursor that cannot scroll has moved past its last row.
    pub(in crate::statement) is_past_end: bool,
    pub(super) changed_keys: Arc<Mutex<ChangedKeys>>,
    /// The snapshot of a query that has been declared as a cursor.
    pub(super) snapshot: Option<Snapshot>,
}

impl Cursor {
    /// A cursor before its first row, which cannot scroll.
    pub(super) fn new(
        options: CursorOptions,
        declared_at: i64,
        fields: Vec<Field>,
        changed_keys: Arc<Mutex<ChangedKeys>>,
    ) -> Cursor {
        Cursor {
            options,
            declared_at,
            fields,
            seen: None,
            current: None,
            position: 0,
            is_past_end: false,
            changed_keys,
            snapshot: None,
        }
    }

    pub fn is_scrollable(&self) -> bool {
        self.seen.is_some()
    }

    /// The row that the cursor is on, with its keys.
    pub(super) fn current_row(&self) -> Option<&Row> {
        match &self.seen {
            Some(seen) => seen.rows().get(self.position.checked_sub(1)? as usize),
            None => self.current.as_ref(),
        }
    }

    /// True if the position `ahead` rows further on is after the last row.
    pub(super) fn at_end(&self, ahead: u64) -> bool {
        self.seen.as_ref().map_or(self.is_past_end, |seen| self.position + ahead > seen.len() as u64)
    }
}

pub(super) fn no_such_cursor(name: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_CURSOR_NAME, format!("cursor \"{name}\" does not exist"))
}
