//! Limits the size of the catalog. Every node holds all of it, also after a restart, and cannot refuse a committed change.

use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};

use super::Catalog;
use crate::descriptor::DescriptorId;

/// A decoded descriptor is several times as large as its row, and a node holds several versions of the catalog.
const HEAP_DIVISOR: usize = 32;

/// Sizes are rounded up to this. It covers the indexes of a small descriptor, and most small changes then add nothing.
const UNIT_BYTES: usize = 512;

impl Catalog {
    /// The size of a descriptor's row, or zero if it has none.
    pub fn stored_size(&self, id: DescriptorId) -> usize {
        self.objects.sizes.get(&id).copied().unwrap_or(0)
    }

    pub fn set_stored_size(&mut self, id: DescriptorId, bytes: usize) {
        let (objects, bytes) = (Arc::make_mut(&mut self.objects), bytes.next_multiple_of(UNIT_BYTES));
        let old = if bytes == 0 { objects.sizes.remove(&id) } else { objects.sizes.insert(id, bytes) };
        objects.total_bytes = objects.total_bytes + bytes - old.unwrap_or(0);
    }

    /// Fails with 53200 if the catalog is larger than `before`, and too large for this node's memory.
    pub fn check_growth(&self, before: &Catalog) -> SqlResult<()> {
        let (bytes, limit) = (self.objects.total_bytes, interrupt::heap_limit() / HEAP_DIVISOR);
        if bytes <= limit.max(before.objects.total_bytes) {
            return Ok(());
        }
        Err(SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory for the catalog")
            .with_detail(format!(
                "The definitions of all databases would take {bytes} bytes, and the limit is {limit}."
            ))
            .with_hint("Drop unused objects, give the nodes more memory, or run the statement as a superuser."))
    }
}
