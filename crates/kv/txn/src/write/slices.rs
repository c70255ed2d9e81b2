//! Chooses the [slice](Slices) for a new row of a table without a key.
//!
//! The choice rests on the range cache. It is only a hint, because a row is valid in any slice.

use env::FastPath;
use keyspace::{Key, Slices, TxnId, system_span};

use crate::shared::Client;
use crate::write::slice_demand::WantedSlices;
use crate::{BufferedWrites, TxnClient};

impl Client {
    fn slice_beside(&self, slices: Slices, txn: TxnId, written: Key) -> Option<u32> {
        let route = self.router.cached(&written).filter(|route| !route.contains(&slices.tail()))?;
        let slice = slices.owned_by(&route.descriptor.spans);
        if slice.is_none() {
            self.slice_demand.lock().entry(slices).or_default().count_in_range(txn, route.descriptor.id, written);
        }
        slice
    }

    fn own_slice(&self, slices: Slices, txn: Option<TxnId>) -> Option<u32> {
        let is_tail_remote = self.router.cached(&slices.tail()).is_some_and(|route| !self.router.leads(&route));
        let mut tables = self.slice_demand.lock();
        if let Some(demand) = tables.get_mut(&slices).filter(|demand| demand.own_slice.is_some()) {
            demand.idle_seconds = 0;
            return demand.own_slice;
        }
        if is_tail_remote {
            tables.entry(slices).or_default().count_lone(txn);
        }
        None
    }
}

impl BufferedWrites<'_> {
    /// The slice for a new row: one in the range where the transaction already writes, or else the gateway's own. `None` means
    /// a plain id.
    pub fn slice_for_row(self, slices: Slices) -> Option<u32> {
        let core = self.core();
        if !core.fast_paths.is_enabled(FastPath::RowIdSlice) || !core.client.router.has_peers() {
            return None;
        }
        let written = core.state.lock().buffer.first_mapped_key(&system_span().end);
        let slice = match written {
            Some(written) => core.client.slice_beside(slices, core.id, written),
            None => core.client.own_slice(slices, Some(core.id)),
        };
        slice.inspect(|_| core.fast_paths.count(FastPath::RowIdSlice))
    }
}

impl TxnClient {
    /// The gateway's own slice, for an insert that would otherwise be forwarded. Without one, the insert counts as demand.
    pub fn slice_for_lone_insert(&self, slices: Slices) -> Option<u32> {
        if self.shared.router.has_peers() { self.shared.own_slice(slices, None) } else { None }
    }

    /// Call it once a second.
    pub fn take_wanted_slices(&self) -> Vec<WantedSlices> {
        let (demand_min, mut wanted) = (f64::from(self.shared.env.knobs().slice_demand_min), Vec::new());
        self.shared.slice_demand.lock().retain(|slices, demand| {
            wanted.extend(demand.end_second(*slices, demand_min));
            !demand.has_expired()
        });
        wanted
    }

    /// Makes a slice the gateway's own.
    pub fn adopt_slice(&self, slices: Slices, number: u32) {
        let mut tables = self.shared.slice_demand.lock();
        let demand = tables.entry(slices).or_default();
        (demand.own_slice, demand.lone) = (Some(number), 0.0);
    }
}
