//! Numbers the keys of rows in the order in which they are first met.
//!
//! The keys are kept by number, in a file if they are many. The index from keys to numbers stays in memory, but has only one
//! entry for a run of ascending keys. So a scan in key order needs constant memory.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use env::Reservation;
use keyspace::Key;
use sqlstate::SqlResult;
use types::{Datum, Oid};

use crate::spill::{LastBlock, SpillResources, Spool};

/// The size of an entry of [`Numbering::runs`] without the bytes of its keys.
const RUN_BYTES: usize = size_of::<(Key, Run)>();

#[derive(Default)]
pub struct Numbering {
    /// The key and the table of each row, by number.
    rows: Spool,
    last_block: LastBlock,
    /// By their first key. No key lies between the first and the last of two runs.
    runs: BTreeMap<Key, Run>,
    /// The number that was asked for last. A repeated scan asks for the next one.
    latest: usize,
    /// Each statement is charged for the runs that it has added.
    held: Vec<Reservation>,
}

/// Consecutive numbers whose keys ascend.
struct Run {
    numbers: Range<usize>,
    last_key: Key,
}

impl Numbering {
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The key and the table of a row, if the number has been assigned.
    pub fn row(&mut self, number: usize) -> SqlResult<Option<(Key, Oid)>> {
        if number < self.rows.len() { self.read(number).map(Some) } else { Ok(None) }
    }

    /// The numbers of the rows of `table` that have these keys.
    pub fn numbers<'k>(
        &mut self,
        resources: &dyn SpillResources,
        table: Oid,
        keys: impl Iterator<Item = &'k Key>,
    ) -> SqlResult<Vec<usize>> {
        let (mut numbers, mut new_bytes) = (Vec::with_capacity(keys.size_hint().0), 0);
        for key in keys {
            let runs_before = self.runs.len();
            self.latest = match self.find(key)? {
                Some(number) => number,
                None => self.add(resources, table, key)?,
            };
            debug_assert_eq!(&self.read(self.latest)?.0, key);
            numbers.push(self.latest);
            new_bytes += (self.runs.len() - runs_before) * (RUN_BYTES + 2 * key.len());
        }
        if new_bytes > 0 {
            let mut held = resources.memory().reservation();
            held.grow(new_bytes)?;
            self.held.push(held);
        }
        Ok(numbers)
    }

    /// If the key has no number but lies within a run, that run is split there.
    fn find(&mut self, key: &Key) -> SqlResult<Option<usize>> {
        let Some(run) = run_from(&mut self.runs, key).filter(|run| *key <= run.last_key) else { return Ok(None) };
        let Range { start: mut low, end } = run.numbers;
        let (mut high, mut guess) = (end, Some(self.latest + 1).filter(|next| (low..end).contains(next)));
        while low < high {
            let middle = guess.take().unwrap_or(low.midpoint(high));
            match self.read(middle)?.0.cmp(key) {
                std::cmp::Ordering::Less => low = middle + 1,
                std::cmp::Ordering::Equal => return Ok(Some(middle)),
                std::cmp::Ordering::Greater => high = middle,
            }
        }
        let (below, above) = (self.read(low - 1)?.0, self.read(low)?.0);
        let lower = run_from(&mut self.runs, key).expect("the key lies within a run");
        lower.numbers.end = low;
        let last_key = std::mem::replace(&mut lower.last_key, below);
        self.runs.insert(above, Run { numbers: low..end, last_key });
        Ok(None)
    }

    /// Assigns the next number to a key that lies within no run.
    fn add(&mut self, resources: &dyn SpillResources, table: Oid, key: &Key) -> SqlResult<usize> {
        let number = self.rows.len();
        self.rows.push(resources, [Datum::Bytea(key[..].into()), Datum::Oid(table.0)])?;
        // A key may share the buffer of a whole page, which must not stay in memory.
        let last_key = Key::from(&key[..]);
        match run_from(&mut self.runs, key).filter(|run| run.numbers.end == number) {
            Some(run) => *run = Run { numbers: run.numbers.start..number + 1, last_key },
            None => _ = self.runs.insert(last_key.clone(), Run { numbers: number..number + 1, last_key }),
        }
        Ok(number)
    }

    fn read(&mut self, number: usize) -> SqlResult<(Key, Oid)> {
        match self.rows.row_near(number, &mut self.last_block)? {
            [Datum::Bytea(key), Datum::Oid(table)] => Ok((Key::from(&key[..]), Oid(*table))),
            _ => unreachable!("a row has a key and a table"),
        }
    }
}

/// The last run that begins at or before the key.
fn run_from<'r>(runs: &'r mut BTreeMap<Key, Run>, key: &Key) -> Option<&'r mut Run> {
    runs.range_mut::<Key, _>((Bound::Unbounded, Bound::Included(key))).next_back().map(|(_, run)| run)
}
