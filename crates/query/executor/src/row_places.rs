//! Values of the system column `ctid`, which identify rows within one statement.
//!
//! A row is identified by its primary key, which does not fit into a `tid`. So rows are numbered as the statement reads
//! them.

use std::collections::BTreeMap;

use env::{Budget, Env, Reservation};
use keyspace::Key;
use parking_lot::Mutex;
use sqlstate::SqlResult;
use types::Datum;

/// The row numbers of one statement.
#[derive(Default)]
pub struct RowPlaces(Mutex<Option<Numbers>>);

struct Numbers {
    next: u64,
    known: BTreeMap<Key, u64>,
    held: Reservation,
}

/// The bits of a `tid`.
const TID_MASK: u64 = (1 << 48) - 1;

/// The size of a map entry without its key.
const ENTRY_BYTES: usize = 64;

impl RowPlaces {
    /// The `ctid` of the row with this key in the primary index.
    pub(crate) fn ctid_of(&self, key: &Key, env: &Env, memory: &Budget) -> SqlResult<Datum> {
        let mut numbers = self.0.lock();
        // Numbering starts at random, so that a `ctid` from another statement is unlikely to match.
        let numbers = numbers.get_or_insert_with(|| Numbers {
            next: env.random_u64(),
            known: BTreeMap::new(),
            held: memory.reservation(),
        });
        let number = match numbers.known.get(key) {
            Some(number) => *number,
            None => {
                numbers.held.grow(ENTRY_BYTES + key.len())?;
                numbers.next = numbers.next.wrapping_add(1) & TID_MASK;
                numbers.known.insert(key.clone(), numbers.next);
                numbers.next
            }
        };
        Ok(Datum::Int8(number as i64))
    }
}
