//! What `ctid` says: which row is which, as long as a statement runs.
//!
//! A row lies under its key, which does not fit into a `tid`. So the rows that a statement looks at get numbers as they
//! are met.

use std::collections::BTreeMap;

use env::Reservation;
use expr::Datum;
use keyspace::Key;
use parking_lot::Mutex;

use super::Context;
use catalog::SqlResult;

/// Of one statement.
#[derive(Default)]
pub struct RowPlaces(Mutex<Option<Places>>);

struct Places {
    next: u64,
    known: BTreeMap<Key, u64>,
    held: Reservation,
}

/// The bits that a `tid` has.
const PLACE: u64 = (1 << 48) - 1;

/// What an entry takes beside its key.
const ENTRY_BYTES: usize = 64;

impl Context {
    /// The `ctid` of the row with this key in the primary index.
    pub fn place_of(&self, key: &Key) -> SqlResult<Datum> {
        let mut places = self.shared.places.0.lock();
        // They begin anywhere: what another statement was told should name no row here.
        let places = places.get_or_insert_with(|| Places {
            next: self.shared.env.random_u64(),
            known: BTreeMap::new(),
            held: self.reservation(),
        });
        let place = match places.known.get(key) {
            Some(place) => *place,
            None => {
                places.held.grow(ENTRY_BYTES + key.len())?;
                places.next = places.next.wrapping_add(1) & PLACE;
                places.known.insert(key.clone(), places.next);
                places.next
            }
        };
        Ok(Datum::Int8(place as i64))
    }
}
