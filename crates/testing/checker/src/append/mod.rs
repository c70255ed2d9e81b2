//! # The list-append checker
//!
//! Each key is a list, which is empty at first. Transactions read lists and append to them, and no value is appended to
//! a key twice. So a read of `[3 1 7]` shows which transactions have appended, and in which order. All reads together
//! give the order of each key's versions, and from that follow the dependencies between transactions:
//!
//! ```text
//!   ww   A's append is the element before B's append
//!   wr   B's read ends with A's append
//!   rw   A read the list as it was just before B's append        (an anti-dependency)
//!   process, realtime    A was acknowledged before B began
//! ```
//!
//! A cycle of these edges is an anomaly, and the kinds of its edges classify it. The classes are Adya's phenomena,
//! detected as in Kingsbury and Alvaro's paper on Elle (2020). The table gives the weakest level that forbids each:
//!
//! | name | cycle | forbidden by |
//! | --- | --- | --- |
//! | `G0` | ww only | read uncommitted |
//! | `G1c` | ww and wr | read committed |
//! | `G-single` | exactly one rw | snapshot isolation |
//! | `G-nonadjacent` | several rw, no two in a row | snapshot isolation |
//! | `G2-item` | several rw | serializability |
//! | `…-process` | also process edges | strong session serializability |
//! | `…-realtime` | also real-time edges | strict serializability |
//!
//! For each strongly connected component, the weakest of these is reported with a short cycle. The anomalies that need
//! no cycle (`internal`, `G1a`, `lost-update`, …) are in `direct.rs`.
//!
//! The cost is linear in the events and the elements read. The real-time edges multiply it by the number of concurrent
//! transactions.

mod cycles;
mod direct;
mod edges;
mod explain;
mod generate;
mod txn;
mod versions;

pub use self::txn::{Step, Txn};
use crate::checked::Checked;
use crate::{Call, Verdict};

pub use generate::{Generator, Sizes};

impl Checked for Txn {
    fn check_calls(calls: &[Call<'_, Txn>], verdict: &mut Verdict) {
        match versions::Versions::of(calls) {
            Err(why) => verdict.unknown = Some(why),
            Ok(versions) => {
                direct::check(&versions, verdict);
                cycles::check(&versions, verdict);
            }
        }
    }
}

#[cfg(test)]
mod tests;
