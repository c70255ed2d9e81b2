//! Counts the transactions that find no [slice](Slices) of a table without a key, and decides when the table needs one.

use std::collections::BTreeMap;

use keyspace::{Key, RangeId, Slices, TxnId};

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
    pub own_slice: Option<u32>,
    /// The transactions that had written nothing before.
    pub lone: f64,
    /// The others, by the range in which they had written, with a key of that range.
    by_range: BTreeMap<RangeId, (Key, f64)>,
    /// The rows of one transaction count once.
    last_counted: Option<TxnId>,
    active_seconds: u32,
    pub idle_seconds: u32,
    /// It stays set when most ranges have got their slices, so that the others get theirs too.
    is_busy: bool,
}

impl SliceDemand {
    fn weight_of(&mut self, txn: Option<TxnId>) -> f64 {
        self.idle_seconds = 0;
        let is_repeated = txn.is_some() && std::mem::replace(&mut self.last_counted, txn) == txn;
        if is_repeated { 0.0 } else { 1.0 }
    }

    pub fn count_lone(&mut self, txn: Option<TxnId>) {
        let weight = self.weight_of(txn);
        self.lone += weight;
    }

    pub fn count_in_range(&mut self, txn: TxnId, range: RangeId, key: Key) {
        let weight = self.weight_of(Some(txn));
        let (latest_key, count) = self.by_range.entry(range).or_default();
        *latest_key = key;
        *count += weight;
    }

    /// The ranges in the result are counted again from zero.
    pub fn end_second(&mut self, slices: Slices, demand_min: f64) -> Option<WantedSlices> {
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

    pub fn has_expired(&self) -> bool {
        match self.own_slice {
            Some(_) => self.idle_seconds > IDLE_SECONDS_MAX,
            None => self.idle_seconds > 1 && self.lone < 0.5 && self.by_range.is_empty(),
        }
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
