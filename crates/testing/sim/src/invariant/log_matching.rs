//! If two logs of a range have an entry with the same index and term, they are equal up to it. This is checked
//! incrementally, on the disks.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use env::sync::Mutex;
use storage::memory::LogChanges;
use storage::{LogChange, LogEntry, MemoryDisk};

use super::own_term::check_own_term;
use crate::World;
use crate::cluster::SimCluster;

#[derive(Default)]
pub struct LogMatching {
    seen: Mutex<Seen>,
}

#[derive(Default)]
struct Seen {
    disks: Vec<Logs>,
    /// By range and pair of disks: the index up to which their logs agree, or only one has entries.
    same: BTreeMap<(u64, usize, usize), u64>,
}

/// All logs of one disk.
#[derive(Default)]
struct Logs {
    /// By range and index.
    entries: BTreeMap<(u64, u64), LogEntry>,
    /// For each range, the index after which its log begins.
    begins: BTreeMap<u64, u64>,
    /// By range: the lowest index that has changed since the last comparison.
    changed: BTreeMap<u64, u64>,
}

impl LogMatching {
    pub fn check(&self, world: &World, cluster: &SimCluster, ranges: &[u64]) {
        let disks: Vec<&MemoryDisk> = (0..cluster.len()).map(|node| cluster.disk(node)).collect();
        for what in self.look(&disks, ranges) {
            world.violation("log_matching", what);
        }
    }

    /// Returns the violations in what the disks have logged since the last call.
    pub fn look(&self, disks: &[&MemoryDisk], ranges: &[u64]) -> Vec<String> {
        self.seen.lock().look(disks, ranges)
    }
}

impl Seen {
    fn look(&mut self, disks: &[&MemoryDisk], ranges: &[u64]) -> Vec<String> {
        self.disks.resize_with(disks.len(), Logs::default);
        let mut wrong = Vec::new();
        for (node, (logs, disk)) in self.disks.iter_mut().zip(disks).enumerate() {
            if let Err(error) = disk.look().map(|changes| logs.follow(changes)) {
                wrong.push(format!("node {}: {error}", node + 1));
            }
        }
        wrong.extend(ranges.iter().filter_map(|range| Some(format!("range {range}: {}", self.compare(*range).err()?))));
        wrong
    }

    fn compare(&mut self, range: u64) -> Result<(), String> {
        let changed: Vec<Option<u64>> = self.disks.iter_mut().map(|logs| logs.changed.remove(&range)).collect();
        for (node, from) in changed.iter().enumerate() {
            if let Some(from) = from {
                let log = &self.disks[node];
                let checked = log.check_order(range, *from).and_then(|()| check_own_term(log.entries(range, *from)));
                checked.map_err(|what| format!("node {}: {what}", node + 1))?;
            }
        }
        for node in 0..changed.len() {
            for other in node + 1..changed.len() {
                let Some(lowest) = changed[node].into_iter().chain(changed[other]).min() else { continue };
                let same = self.same.entry((range, node, other)).or_default();
                *same = (*same).min(lowest.saturating_sub(1));
                let agreed = compare(&self.disks[node], &self.disks[other], range, *same)
                    .map_err(|what| format!("nodes {} and {} {what}", node + 1, other + 1))?;
                *same = agreed.max(*same);
            }
        }
        Ok(())
    }
}

impl Logs {
    fn follow(&mut self, changes: LogChanges) {
        let changes = match changes {
            LogChanges::Written(changes) => changes,
            LogChanges::Everything(changes) => {
                let known = self.entries.keys().map(|(range, _)| *range);
                let changed = known.chain(self.changed.keys().copied()).map(|range| (range, 0)).collect();
                *self = Logs { changed, ..Logs::default() };
                changes
            }
        };
        changes.into_iter().for_each(|(range, change)| self.change(range, change));
    }

    fn change(&mut self, range: u64, change: LogChange) {
        let removed = match &change {
            LogChange::HardState(_) => return,
            LogChange::Append(entry) => entry.index..=u64::MAX,
            LogChange::Truncate { index, .. } => 0..=*index,
            LogChange::Reset { .. } | LogChange::Erase => 0..=u64::MAX,
        };
        self.entries.extract_if((range, *removed.start())..=(range, *removed.end()), |_, _| true).for_each(drop);
        note(&mut self.changed, range, *removed.start());
        match change {
            LogChange::Append(entry) => _ = self.entries.insert((range, entry.index), entry),
            LogChange::Truncate { index, .. } | LogChange::Reset { index, .. } => _ = self.begins.insert(range, index),
            LogChange::Erase | LogChange::HardState(_) => _ = self.begins.remove(&range),
        }
    }

    fn entries(&self, range: u64, index: u64) -> impl DoubleEndedIterator<Item = &LogEntry> {
        self.entries.range((range, index)..=(range, u64::MAX)).map(|(_, entry)| entry)
    }

    /// Checks that the log has no hole, from its last unchanged entry on.
    fn check_order(&self, range: u64, changed: u64) -> Result<(), String> {
        let begin = self.begins.get(&range).copied().unwrap_or(0);
        if let Some(first) = self.entries(range, 0).next()
            && first.index != begin + 1
        {
            return Err(format!("the log begins after {begin}, and its first entry is {}", first.index));
        }
        let from = changed.saturating_sub(1).max(begin + 1);
        match (from..).zip(self.entries(range, from)).find(|(index, entry)| *index != entry.index) {
            Some((index, _)) => Err(format!("the log has a hole: entry {index} is missing")),
            None => Ok(()),
        }
    }
}

fn note(changed: &mut BTreeMap<u64, u64>, range: u64, index: u64) {
    let lowest = changed.entry(range).or_insert(index);
    *lowest = index.min(*lowest);
}

/// Checks that two logs are equal up to the last index at which their terms agree, and returns that index. The entries
/// up to `same` were checked before.
fn compare(log: &Logs, other: &Logs, range: u64, same: u64) -> Result<u64, String> {
    let both = Both::new(log.entries(range, same + 1), other.entries(range, same + 1));
    let pairs: Vec<(&LogEntry, &LogEntry)> = both.collect();
    let Some(agreed) = pairs.iter().rposition(|(here, there)| here.term == there.term) else { return Ok(0) };
    match pairs[..=agreed].iter().find(|(here, there)| here != there) {
        Some((here, there)) => Err(format!(
            "agree on index {} and differ on {} (terms {} and {})",
            pairs[agreed].0.index, here.index, here.term, there.term
        )),
        None => Ok(pairs[agreed].0.index),
    }
}

/// Pairs the entries of two logs by their index.
struct Both<A: Iterator, B: Iterator> {
    here: std::iter::Peekable<A>,
    there: std::iter::Peekable<B>,
}

impl<'l, A: Iterator<Item = &'l LogEntry>, B: Iterator<Item = &'l LogEntry>> Both<A, B> {
    fn new(here: A, there: B) -> Both<A, B> {
        Both { here: here.peekable(), there: there.peekable() }
    }
}

impl<'l, A: Iterator<Item = &'l LogEntry>, B: Iterator<Item = &'l LogEntry>> Iterator for Both<A, B> {
    type Item = (&'l LogEntry, &'l LogEntry);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.here.peek()?.index.cmp(&self.there.peek()?.index) {
                Ordering::Less => self.here.next(),
                Ordering::Greater => self.there.next(),
                Ordering::Equal => return Some((self.here.next()?, self.there.next()?)),
            };
        }
    }
}
