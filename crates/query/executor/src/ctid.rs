//! Values of the system column `ctid`, which identify rows within one transaction.
//!
//! A row is identified by its primary key, which does not fit into a `tid`. So a transaction numbers the keys as it meets
//! them. The numbering starts at a random point, which lets the transaction tell its own values from those of any other.
//!
//! A hash of the key would outlast the transaction, but a collision would delete the wrong row.

use catalog::Catalog;
use env::sync::Mutex;
use env::{Budget, Env, Reservation};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use keyspace::{Key, table_span};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Oid};

/// The lowest block. Clients that divide a scan into ranges of blocks thus find all rows in their last, open range.
const BLOCK_MIN: i64 = 1 << 30;

/// The number of possible first blocks. It keeps all blocks below 2^31, because some drivers read them as signed.
const FIRST_BLOCKS: u64 = 1 << 29;

/// Offsets start at 1, as in PostgreSQL, and also stay positive as signed numbers.
const ROWS_PER_BLOCK: i64 = i16::MAX as i64;

/// The size of a row's two entries without the bytes of its key.
const ENTRY_BYTES: usize = 2 * size_of::<(Key, usize)>();

/// The `ctid`s that one transaction has assigned.
#[derive(Default)]
pub struct Ctids(Mutex<Numbering>);

#[derive(Default)]
struct Numbering {
    first_block: i64,
    /// The primary key and the table of each row, by number.
    rows: Vec<(Key, Oid)>,
    numbers: HashMap<Key, usize, FixedState>,
    /// Each statement is charged for the rows that it has added.
    held: Vec<Reservation>,
}

impl Ctids {
    /// The `ctid`s of the rows with these keys in the primary index of `table`.
    pub(crate) fn assign<'k>(
        &self,
        table: Oid,
        keys: impl Iterator<Item = &'k Key> + Clone,
        env: &Env,
        memory: &Budget,
    ) -> SqlResult<Vec<Datum>> {
        let mut numbering = self.0.lock();
        if numbering.rows.is_empty() {
            numbering.first_block = BLOCK_MIN + (env.random_u64() % FIRST_BLOCKS) as i64;
        }
        let new = keys.clone().filter(|key| !numbering.numbers.contains_key(*key));
        let new_bytes: usize = new.map(|key| ENTRY_BYTES + key.len()).sum();
        if new_bytes > 0 {
            let mut held = memory.reservation();
            held.grow(new_bytes)?;
            numbering.held.push(held);
        }
        Ok(keys.map(|key| Datum::Int8(numbering.assign(table, key))).collect())
    }

    /// The primary keys that a `tid`, or an array of them, stands for. NULL and the invalid offset 0 stand for none.
    ///
    /// Fails with 55000 for a value that this transaction has not assigned, or whose table has new storage since.
    pub fn resolve(&self, value: &Datum, catalog: &Catalog) -> SqlResult<Vec<Key>> {
        let values = match value {
            Datum::Array(array) => &array.elements[..],
            single => std::slice::from_ref(single),
        };
        let (numbering, mut keys) = (self.0.lock(), Vec::with_capacity(values.len()));
        for value in values {
            let Datum::Int8(tid) = *value else { continue };
            if tid & 0xffff == 0 {
                continue;
            }
            let (key, table) = numbering.row(tid).ok_or_else(|| stale(tid, "This transaction has not read it."))?;
            let storage = catalog.table(*table).and_then(|table| table.storage());
            if !storage.is_some_and(|storage| table_span(storage).contains(key)) {
                return Err(stale(tid, "Its table has been rewritten, truncated or dropped."));
            }
            keys.push(key.clone());
        }
        Ok(keys)
    }
}

impl Numbering {
    fn assign(&mut self, table: Oid, key: &Key) -> i64 {
        let number = self.numbers.get(key).copied().unwrap_or(self.rows.len());
        if number == self.rows.len() {
            // A key may share the buffer of a whole page, which must not stay in memory.
            let key = Key::from(&key[..]);
            self.numbers.insert(key.clone(), number);
            self.rows.push((key, table));
        }
        let (block, offset) = (self.first_block + number as i64 / ROWS_PER_BLOCK, number as i64 % ROWS_PER_BLOCK + 1);
        let tid = block << 16 | offset;
        debug_assert_eq!(self.row(tid).map(|(key, _)| key), Some(key));
        tid
    }

    fn row(&self, tid: i64) -> Option<&(Key, Oid)> {
        let offset = Some(tid & 0xffff).filter(|offset| (1..=ROWS_PER_BLOCK).contains(offset))?;
        self.rows.get(usize::try_from(((tid >> 16) - self.first_block) * ROWS_PER_BLOCK + offset - 1).ok()?)
    }
}

fn stale(tid: i64, detail: &str) -> SqlError {
    SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("ctid ({},{}) is stale", tid >> 16, tid & 0xffff))
        .with_detail(detail)
        .with_hint("Read and use a ctid in one transaction, or identify the row by its primary key.")
}
