//! Large values, which are stored compressed outside their rows.
//!
//! ```text
//! /table/1/key                        → references (column, value id, length), the other columns
//! /table/LARGE_VALUES/value id/0      → the first 256 KiB of the value
//! /table/LARGE_VALUES/value id/1      → …
//! ```
//!
//! # Invariants
//!
//! * A value belongs to one row. Its chunks are written and deleted by the command that adds or removes the reference,
//!   under the row's lock. They need no lock of their own, and no place in a read set.
//! * A value never changes. An update of the column writes a new one, under a new id.
//! * Only the primary index has references, and never for a column of its key.
//!
//! # Reading
//!
//! A [`Layout`](types::rows::Layout) refuses to decode a column that is stored outside. `read` puts an *unread* value in
//! its place, and then loads the columns that the caller names. An unread value can be neither printed nor stored, so a
//! caller that names too few fails. A range cannot load a value, which may be on another node, so `pushed` evaluates such
//! pages at the gateway.
//!
//! The values of a scan's [late columns](planner::plan::Scan::late_columns) stay unread through joins, sorts and temporary
//! files, until a LIMIT has chosen its rows.
//!
//! # Writing
//!
//! `write` compares the new row with the old one. A column that is unread or unchanged keeps its reference.

mod chunks;
mod history;
mod pushed;
mod read;
mod write;

pub(crate) use self::chunks::{chunk_count, missing_chunk};
pub use self::history::{inline_at, inline_with};
pub(crate) use self::pushed::{contributing_rows, filter_page, is_undecodable, next_page, reduce_first, unloaded_page};
pub(crate) use self::read::{
    ALL, Wanted, are_all_late, decode, group_len, has_unread, is_late, late_positions, load, load_late, read_row,
    read_rows, try_load, unread_bytes,
};
pub use self::read::{outside_bytes, rows_in_group};
pub(crate) use self::write::{OldRow, ValueWriter};
pub(crate) use crate::unread::is_unread;
