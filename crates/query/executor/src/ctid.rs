//! Values of the system column `ctid`, which identify rows within one transaction.
//!
//! A row is identified by its primary key, which does not fit into a `tid`. So a transaction numbers the keys as it meets
//! them. The numbering starts at a random point, which lets the transaction tell its own values from those of any other.
//!
//! A hash of the key would outlast the transaction, but a collision would delete the wrong row.
//!
//! The numbers say nothing about the age of rows. So `ctid`s are ordered by their hidden row ids, and a table with a primary key
//! has no order.

mod numbering;

use std::cmp::Ordering;

use catalog::Catalog;
use env::sync::Mutex;
use keyspace::{Key, table_span};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, EvalContext, Oid, SqlType};

use self::numbering::Numbering;
use crate::Context;
use crate::write::insertion_order;

/// The lowest block. It lies beyond the blocks that a client computes from the size of a table.
const BLOCK_MIN: i64 = 1 << 30;

/// The number of possible first blocks. It keeps all blocks below 2^31, because some drivers read them as signed.
const FIRST_BLOCKS: u64 = 1 << 29;

/// Offsets start at 1, as in PostgreSQL, and also stay positive as signed numbers.
const ROWS_PER_BLOCK: i64 = i16::MAX as i64;

/// `(0,1)`, where a table begins in PostgreSQL.
const FIRST_ROW: i64 = 1;

/// A `tid` beyond all rows.
const END: i64 = (i32::MAX as i64) << 16;

/// The `ctid`s that a session's present transaction has assigned.
#[derive(Default)]
pub struct Ctids(Mutex<Assigned>);

#[derive(Default)]
struct Assigned {
    first_block: i64,
    numbering: Numbering,
    /// See [`Ctids::export`].
    is_exporting: bool,
}

/// See [`Ctids::export`].
pub struct Export<'c>(&'c Ctids);

impl Ctids {
    /// The `ctid`s of the rows with these keys in the primary index of `table`.
    pub(crate) fn assign<'k>(
        &self,
        ctx: &Context,
        table: Oid,
        keys: impl Iterator<Item = &'k Key>,
    ) -> SqlResult<Vec<Datum>> {
        let mut assigned = self.0.lock();
        if assigned.numbering.is_empty() {
            assigned.first_block = BLOCK_MIN + (ctx.shared.env.random_u64() % FIRST_BLOCKS) as i64;
        }
        let numbers = assigned.numbering.numbers(ctx, table, keys)?;
        Ok(numbers.into_iter().map(|number| Datum::Int8(assigned.tid(number as i64))).collect())
    }

    /// The primary keys that a `tid`, its text, or an array of them stands for. NULL and the invalid offset 0 stand for none.
    ///
    /// Fails with 55000 for a value that this transaction has not assigned, or whose table has new storage since.
    pub fn resolve(&self, value: &Datum, catalog: &Catalog) -> SqlResult<Vec<Key>> {
        let (mut assigned, mut keys) = (self.0.lock(), Vec::new());
        for tid in tids(value)?.into_iter().filter(|tid| tid & 0xffff != 0) {
            let (key, table) = assigned.row(tid)?;
            let storage = catalog.table(table).and_then(|table| table.storage());
            if !storage.is_some_and(|storage| table_span(storage).contains(&key)) {
                return Err(stale(tid, "Its table has been rewritten, truncated or dropped."));
            }
            keys.push(key);
        }
        Ok(keys)
    }

    /// A number that ascends in the order in which the rows of a table were inserted. Fails with 0A000 if it has a primary key.
    pub fn position(&self, tid: i64, catalog: &Catalog) -> SqlResult<u128> {
        let row = self.0.lock().row(tid)?;
        position_of(&row, catalog)
    }

    /// Compares two `ctid`s by their [positions](Ctids::position), or one with a bound.
    ///
    /// There are no blocks, so a bound that a client has computed from the size of a table cannot select a part of it. It fails
    /// with 0A000 unless it lies outside all rows.
    pub fn compare(&self, lesser: i64, greater: i64, catalog: &Catalog) -> SqlResult<Ordering> {
        let mut assigned = self.0.lock();
        if !names_row(lesser) || !names_row(greater) || lesser == greater {
            return Ok(assigned.bound(lesser, FIRST_ROW)?.cmp(&assigned.bound(greater, 0)?));
        }
        let (lesser, greater) = (assigned.row(lesser)?, assigned.row(greater)?);
        Ok(position_of(&lesser, catalog)?.cmp(&position_of(&greater, catalog)?))
    }

    /// Forgets the `ctid`s of a transaction that has ended.
    pub fn clear(&self) {
        let assigned = &mut *self.0.lock();
        if assigned.first_block != 0 {
            (assigned.first_block, assigned.numbering) = Default::default();
        }
    }

    /// Until the result is dropped, bounds behave as if all rows were at the start of block 0. Clients such as DuckDB export a table with one
    /// COPY for each range of blocks, and then get every row from the first.
    pub fn export(&self) -> Export<'_> {
        self.0.lock().is_exporting = true;
        Export(self)
    }
}

impl Drop for Export<'_> {
    fn drop(&mut self) {
        self.0.0.lock().is_exporting = false;
    }
}

impl Assigned {
    fn tid(&self, number: i64) -> i64 {
        (self.first_block + number / ROWS_PER_BLOCK) << 16 | (number % ROWS_PER_BLOCK + 1)
    }

    /// The value to compare in place of `tid`. As a bound it precedes all rows if it is at most `start`.
    fn bound(&self, tid: i64, start: i64) -> SqlResult<i64> {
        match tid {
            _ if tid >> 16 >= BLOCK_MIN || tid <= start => Ok(tid),
            _ if self.is_exporting => Ok(if tid <= FIRST_ROW { 0 } else { END }),
            _ => Err(SqlError::not_supported("reading a range of blocks by ctid")
                .with_detail("Rows are stored in the order of their primary key, not in blocks.")
                .with_hint("Divide the table into ranges of its primary key, or read it in one piece.")),
        }
    }

    /// The primary key and the table of a row.
    fn row(&mut self, tid: i64) -> SqlResult<(Key, Oid)> {
        let offset = tid & 0xffff;
        let row = match usize::try_from(((tid >> 16) - self.first_block) * ROWS_PER_BLOCK + offset - 1) {
            Ok(number) if (1..=ROWS_PER_BLOCK).contains(&offset) => self.numbering.row(number)?,
            _ => None,
        };
        row.ok_or_else(|| stale(tid, "This transaction has not read it."))
    }
}

/// Whether a `tid` is among those that transactions assign.
fn names_row(tid: i64) -> bool {
    (BLOCK_MIN << 16..END).contains(&tid)
}

fn position_of((key, table): &(Key, Oid), catalog: &Catalog) -> SqlResult<u128> {
    let position = catalog.table(*table).and_then(|table| insertion_order(table, key));
    position.ok_or_else(|| {
        SqlError::not_supported("ordering by ctid in a table with a primary key")
            .with_detail("Such a table does not record the order in which its rows were inserted.")
            .with_hint("Use the primary key instead.")
    })
}

/// The value, or the elements of an array, without NULLs.
fn tids(value: &Datum) -> SqlResult<Vec<i64>> {
    let values = match value {
        Datum::Array(array) => &array.elements[..],
        single => std::slice::from_ref(single),
    };
    let tid = |value: &Datum| match value {
        Datum::Int8(tid) => Ok(*tid),
        Datum::Text(text) if let Ok(Datum::Int8(tid)) = Datum::parse(text, SqlType::TID, &EvalContext::detached()) => {
            Ok(tid)
        }
        _ => Err(SqlError::not_supported("comparing the text of a ctid with other text")),
    };
    values.iter().filter(|value| !value.is_null()).map(tid).collect()
}

fn stale(tid: i64, detail: &str) -> SqlError {
    SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("ctid ({},{}) is stale", tid >> 16, tid & 0xffff))
        .with_detail(detail)
        .with_hint("Read and use a ctid in one transaction, or identify the row by its primary key.")
}
