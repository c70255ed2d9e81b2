//! A small LRU cache of the commit timestamps of transactions whose intents were recently met on this node.
//!
//! A commit is final (rule 2), so a reader that meets another intent of the transaction need not query its record.

use std::collections::VecDeque;

use env::sync::Mutex;
use keyspace::{Timestamp, TxnId};

const CAPACITY: usize = 256;

#[derive(Debug, Default)]
pub struct Committed {
    /// The most recently used entry is last.
    known: Mutex<VecDeque<(TxnId, Timestamp)>>,
}

impl Committed {
    pub fn at(&self, txn: TxnId) -> Option<Timestamp> {
        touch(&mut self.known.lock(), txn)
    }

    pub fn learn(&self, txn: TxnId, at: Timestamp) {
        let mut known = self.known.lock();
        if touch(&mut known, txn).is_some() {
            return;
        }
        if known.len() == CAPACITY {
            known.pop_front();
        }
        known.push_back((txn, at));
    }
}

fn touch(known: &mut VecDeque<(TxnId, Timestamp)>, txn: TxnId) -> Option<Timestamp> {
    let position = known.iter().rposition(|(other, _)| *other == txn)?;
    let entry = known.remove(position)?;
    known.push_back(entry);
    Some(entry.1)
}
