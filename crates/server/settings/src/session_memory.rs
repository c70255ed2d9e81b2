//! The budget for what a session keeps beside its running statement: prepared statements, portals, savepoints, channels,
//! custom settings, and notices and notifications that wait to be sent.
//!
//! It is no part of the node's budget, because sessions share prepared statements, which would count once for each.
//! Instead a large session cannot grow while the node is short of memory.

use env::{Budget, Reservation};
use sqlstate::{SqlError, SqlResult};

/// A low `statement_memory` is meant to make statements spill. It must not break a driver's statement cache.
const LIMIT_BYTES_MIN: usize = 16 << 20;

/// A session may keep this much even if the node is short of memory.
const SMALL_BYTES: usize = 1 << 20;

/// An estimate of the structures around each item that is charged.
pub const ITEM_BYTES: usize = 256;

#[derive(Clone)]
pub struct SessionMemory(Budget);

impl SessionMemory {
    pub fn new(statement_memory: usize) -> SessionMemory {
        SessionMemory(Budget::new(statement_memory.max(LIMIT_BYTES_MIN)))
    }

    pub fn limit_bytes(&self) -> usize {
        self.0.limit_bytes()
    }

    pub fn reservation(&self) -> Reservation {
        self.0.reservation()
    }

    /// Charges one item of `bytes`. `what` names it in the error.
    pub fn charge(&self, bytes: usize, what: &str) -> SqlResult<Reservation> {
        let mut held = self.reservation();
        self.grow(&mut held, ITEM_BYTES + bytes, what).map(|()| held)
    }

    pub fn grow(&self, held: &mut Reservation, bytes: usize, what: &str) -> SqlResult<()> {
        if self.0.used_bytes() + bytes > SMALL_BYTES && interrupt::is_memory_scarce() {
            return Err(interrupt::node_out_of_memory());
        }
        held.grow(bytes).map_err(|exceeded| {
            let limit = exceeded.limit_bytes;
            SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory")
                .with_detail(format!("Another {what} does not fit into the session's {limit} bytes."))
                .with_hint("Keep fewer of them, or raise the statement_memory with which the role logs in.")
        })
    }
}
