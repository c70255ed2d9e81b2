//! Chooses the [slice](Slices) for a new row of a table without a key, and counts the transactions that find none.
//!
//! The choice rests on the range cache. It is only a hint, because a row is valid in any slice.

use std::collections::BTreeMap;

use env::FastPath;
use keyspace::cluster_version::V9;
use keyspace::{Key, RangeId, Slices, TxnId, system_span};

use crate::shared::Client;
use crate::{Transaction, TxnClient};

/// Each count loses this share of its value in a second.
const DECAY: f64 = 1.0 / 32.0;

/// A table gets slices only after it was written in this many different seconds.
const ACTIVE_SECONDS_MIN: u32 = 3;

/// Once a table is busy, a range gets a slice at this share of [`env::Knobs::slice_demand_min`].
const RANGE_SHARE: f64 = 1.0 / 32.0;

/// A gateway takes a slice for itself at this multiple of that knob. Such a slice spreads the work, but saves none.
const GATEWAY_FACTOR: f64 = 8.0;

/// A gateway releases its own slice after this many seconds without an insert, when its range is about to be merged.
const IDLE_SECONDS_MAX: u32 = 600;

/// The slices that the transactions of this gateway lack for one table.
#[derive(Debug, PartialEq, Eq)]
pub struct WantedSlices {
    pub slices: Slices,
    /// True if the gateway needs one for the transactions that write nothing else.
    pub for_gateway: bool,
    /// A key of each range that needs one, the busiest range first.
    pub for_ranges: Vec<Key>,
}

/// The decaying counts of the transactions that have found no slice of one table.
#[derive(Default)]
pub(crate) struct SliceDemand {
    own_slice: Option<u32>,
    /// The transactions that had written nothing before.
    lone: f64,
    /// The others, by the range in which they had written, with a key of that range.
    by_range: BTreeMap<RangeId, (Key, f64)>,
    /// The rows of one transaction count once.
    last_counted: Option<TxnId>,
    active_seconds: u32,
    idle_seconds: u32,
    /// It stays set when most ranges have got their slices, so that the others get theirs too.
    is_busy: bool,
}

impl SliceDemand {
    fn weight_of(&mut self, txn: Option<TxnId>) -> f64 {
        self.idle_seconds = 0;
        let is_repeated = txn.is_some() && std::mem::replace(&mut self.last_counted, txn) == txn;
        if is_repeated { 0.0 } else { 1.0 }
    }

    fn count_lone(&mut self, txn: Option<TxnId>) {
        let weight = self.weight_of(txn);
        self.lone += weight;
    }

    fn count_in_range(&mut self, txn: TxnId, range: RangeId, key: Key) {
        let weight = self.weight_of(Some(txn));
        let (latest_key, count) = self.by_range.entry(range).or_default();
        *latest_key = key;
        *count += weight;
    }

    /// The ranges in the result are counted again from zero.
    fn end_second(&mut self, slices: Slices, demand_min: f64) -> Option<WantedSlices> {
        self.active_seconds = self.active_seconds.saturating_add(u32::from(self.idle_seconds == 0));
        self.idle_seconds += 1;
        let has_lasted = self.active_seconds >= ACTIVE_SECONDS_MIN;
        self.is_busy |= has_lasted && self.by_range.values().map(|(_, count)| *count).sum::<f64>() >= demand_min;
        let for_gateway = has_lasted && self.lone >= demand_min * GATEWAY_FACTOR;
        let (is_busy, mut wanted) = (self.is_busy, Vec::new());
        self.lone *= 1.0 - DECAY;
        self.by_range.retain(|_, (key, count)| {
            let is_wanted = is_busy && *count >= demand_min * RANGE_SHARE;
            if is_wanted {
                wanted.push((*count, key.clone()));
            }
            *count *= 1.0 - DECAY;
            !is_wanted && *count >= 0.5
        });
        wanted.sort_by(|a, b| b.0.total_cmp(&a.0));
        let for_ranges: Vec<Key> = wanted.into_iter().map(|(_, key)| key).collect();
        (for_gateway || !for_ranges.is_empty()).then_some(WantedSlices { slices, for_gateway, for_ranges })
    }

    fn has_expired(&self) -> bool {
        match self.own_slice {
            Some(_) => self.idle_seconds > IDLE_SECONDS_MAX,
            None => self.idle_seconds > 1 && self.lone < 0.5 && self.by_range.is_empty(),
        }
    }
}

impl Client {
    fn may_use_slices(&self) -> bool {
        self.router.has_peers() && self.router.cluster_version() >= V9
    }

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

impl Transaction {
    /// The slice for a new row: one in the range where the transaction already writes, or else the gateway's own. `None` means
    /// a plain id.
    pub fn slice_for_row(&self, slices: Slices) -> Option<u32> {
        let core = self.core();
        if !core.fast_paths.are_enabled() || !core.client.may_use_slices() {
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
        if self.shared.may_use_slices() { self.shared.own_slice(slices, None) } else { None }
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

#[cfg(test)]
mod tests {
    use keyspace::TableId;

    use super::*;

    /// The second in which a slice is first wanted, if `rate` transactions write in one range in each of the first `seconds`.
    fn first_wanted(rate: u64, seconds: u64) -> Option<u64> {
        let mut demand = SliceDemand::default();
        (0..600).find(|second| {
            for txn in (0..rate).filter(|_| *second < seconds).map(|number| TxnId(second * rate + number)) {
                (0..10).for_each(|_row| demand.count_in_range(txn, RangeId(2), Key::MIN));
            }
            demand.end_second(Slices(TableId(1000)), 128.0).is_some()
        })
    }

    #[test]
    fn only_a_lasting_load_gets_a_slice() {
        assert_eq!(first_wanted(100, 600), Some(2));
        assert!(first_wanted(10, 600).is_some());
        assert_eq!([first_wanted(2, 600), first_wanted(1000, 2)], [None, None]);
    }
}
