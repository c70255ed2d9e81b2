//! Checks that a committed write has reached the table to which its name led when it was sent.

use super::timeline::{Operation, Timeline, Transaction};
use crate::history::number;
use crate::script::{Change, Effect};
use crate::violation::{Symptom, Violation};

pub fn check(timeline: &Timeline) -> Option<Violation> {
    let mut operations = timeline.committed().flat_map(|it| (0..it.operations.len()).map(move |index| (it, index)));
    operations.find_map(|(transaction, index)| {
        let write = &transaction.operations[index];
        let Effect::Side(pair) = write.effect else { return None };
        let side = swaps_before(timeline, transaction, index, *pair)? % 2;
        let is_wrong = write.rows.iter().any(|row| number(row, "side") != Some(side));
        is_wrong.then(|| Symptom::WrongTable.at(write.event, format!("the name leads to side {side}")))
    })
}

/// The number of swaps that precede an operation. It is `None` if another session commits one meanwhile.
fn swaps_before(timeline: &Timeline, transaction: &Transaction, index: usize, pair: usize) -> Option<usize> {
    let count = |operations: &[Operation]| {
        operations
            .iter()
            .filter(|it| matches!(it.effect, Effect::Schema(Change::Swap(other)) if *other == pair))
            .count()
    };
    let (time, mut swaps) = (transaction.operations[index].time, count(&transaction.operations[..index]));
    for other in timeline.committed().filter(|other| count(&other.operations) > 0) {
        let (commit, is_own) = (other.commit?, other.session == transaction.session);
        let is_earlier = if is_own { other.ordinal < transaction.ordinal } else { commit.precedes(time) };
        if is_earlier {
            swaps += count(&other.operations);
        } else if !is_own && !time.precedes(commit) {
            return None;
        }
    }
    Some(swaps)
}
