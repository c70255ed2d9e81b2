//! Range merges: the *left* range subsumes the *right* one, whose lowest key is higher.
//!
//! ```text
//!   coordinator (maintenance/merges) the left range                 the right range
//!   Begin ──────────────────────────────►  records the attempt
//!   Freeze ────────────────────────────────────────────────────────────►  stops serving
//!   Settle, to each of its replicas ───────────────────────────────────►  has durably applied the freeze
//!   a fresh timestamp, then Subsume ────►  on each node, takes over the data of the right range's replica
//! ```
//!
//! Both ranges have their replicas on the same nodes, so no data moves. Each step is a log entry, and the progress
//! ([`Merging`]) is part of the replicated state. The merge requires (protocol.md, rule 29):
//!
//! * **The freeze is durably applied on every replica.** The merge entry must have the same effect on every node, and
//!   the right range's log, which could replay a lagging replica, is erased.
//! * **The right range's leases are over.** The leader that proposes the freeze serves nothing afterwards, and earlier
//!   leaders have lost their leases.
//! * **The right range's keys count as read at a fresh timestamp**, so that nothing is written below a read that the right range served.
//! * **No lock is lost.** A range with locks is frozen only if one node leads both ranges (`log_loop/merge_locks.rs`).
//!
//! If the coordinating node dies, another node ends the attempt. It first cancels it in the *left* log, which rejects
//! `Subsume` from then on, then unfreezes the right range, and last clears the left range's state. So if the right range
//! is frozen by an attempt that the left range does not know, the merge has succeeded. Late requests are rejected,
//! because both epochs have changed.
//!
//! The right range is frozen through its own log, because the left log would otherwise block while a slow replica of
//! the right range catches up. Every node keeps a small record of each subsumed range.

use keyspace::{Epoch, Key, RangeId, Timestamp};
use rpc::range::RangeDescriptor;

use crate::format::codec::{Reader, Result, put_bytes, put_descriptor, put_u64, put_varint};

/// The metadata key that marks a manual split as sticky.
pub const KEPT_APART: &[u8] = b"kept apart";

/// A range's state in a merge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Merging {
    /// It may subsume the range that starts at `right`, whose epoch was `right_epoch`.
    Left { right: Key, right_epoch: Epoch, attempt: u64, canceled: bool },
    /// It is frozen for the range `left`, which starts at `left_start`.
    Right { left: RangeId, left_start: Key, attempt: u64 },
}

/// A log entry of either range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Begin {
        right: Key,
        right_epoch: Epoch,
        attempt: u64,
    },
    Cancel {
        attempt: u64,
    },
    Forget {
        attempt: u64,
    },
    Freeze {
        left: RangeId,
        left_start: Key,
        attempt: u64,
    },
    /// Unfreezes the range. If it is not frozen, the new epoch still invalidates a freeze that is in flight.
    Thaw {
        attempt: u64,
    },
    Subsume {
        right: RangeDescriptor,
        low_water: Timestamp,
        attempt: u64,
    },
}

impl Merging {
    pub fn is_frozen(&self) -> bool {
        matches!(self, Merging::Right { .. })
    }

    /// True if the left range may subsume this range, which that attempt has frozen.
    pub fn allows(&self, frozen: &RangeDescriptor, wanted: u64) -> bool {
        let Merging::Left { right, right_epoch, .. } = self else { return false };
        let epoch = Epoch { span: right_epoch.span + 1, ..*right_epoch };
        self.is_open(wanted) && frozen.spans.start() == right && frozen.epoch == epoch
    }

    /// True if this is the left range's current attempt, and it is not cancelled.
    pub fn is_open(&self, wanted: u64) -> bool {
        matches!(self, Merging::Left { attempt, canceled: false, .. } if *attempt == wanted)
    }

    pub fn is_canceled(&self, wanted: u64) -> bool {
        matches!(self, Merging::Left { attempt, canceled: true, .. } if *attempt == wanted)
    }

    pub fn is_frozen_by(&self, wanted: u64) -> bool {
        matches!(self, Merging::Right { attempt, .. } if *attempt == wanted)
    }

    pub fn put(&self, out: &mut Vec<u8>) {
        match self {
            Merging::Left { right, right_epoch, attempt, canceled } => {
                out.push(1);
                put_bytes(out, right);
                put_epoch(out, *right_epoch);
                put_u64(out, *attempt);
                out.push(u8::from(*canceled));
            }
            Merging::Right { left, left_start, attempt } => {
                out.push(2);
                put_varint(out, left.0);
                put_bytes(out, left_start);
                put_u64(out, *attempt);
            }
        }
    }

    pub fn read(reader: &mut Reader) -> Result<Merging> {
        Ok(match reader.u8()? {
            1 => Merging::Left {
                right: reader.key()?,
                right_epoch: read_epoch(reader)?,
                attempt: reader.u64()?,
                canceled: reader.bool()?,
            },
            2 => Merging::Right { left: RangeId(reader.varint()?), left_start: reader.key()?, attempt: reader.u64()? },
            _ => return Err(reader.malformed("has a merge of an unknown kind")),
        })
    }
}

impl Step {
    /// The merge state after this entry, or `None` if the entry has no effect. `Subsume` is handled by the caller.
    pub fn applied_to(&self, now: Option<&Merging>) -> Option<Option<Merging>> {
        match (self, now) {
            (Step::Begin { right, right_epoch, attempt }, None) => Some(Some(Merging::Left {
                right: right.clone(),
                right_epoch: *right_epoch,
                attempt: *attempt,
                canceled: false,
            })),
            (Step::Cancel { attempt }, Some(Merging::Left { right, right_epoch, attempt: known, .. }))
                if known == attempt =>
            {
                let (right, right_epoch) = (right.clone(), *right_epoch);
                Some(Some(Merging::Left { right, right_epoch, attempt: *attempt, canceled: true }))
            }
            (Step::Forget { attempt }, Some(Merging::Left { attempt: known, canceled: true, .. }))
                if known == attempt =>
            {
                Some(None)
            }
            (Step::Freeze { left, left_start, attempt }, None) => {
                Some(Some(Merging::Right { left: *left, left_start: left_start.clone(), attempt: *attempt }))
            }
            (Step::Thaw { attempt }, Some(Merging::Right { attempt: known, .. })) if known == attempt => Some(None),
            (Step::Thaw { .. }, now @ (None | Some(Merging::Left { .. }))) => Some(now.cloned()),
            _ => None,
        }
    }

    pub fn put(&self, out: &mut Vec<u8>) {
        match self {
            Step::Begin { right, right_epoch, attempt } => {
                out.push(1);
                put_u64(out, *attempt);
                put_bytes(out, right);
                put_epoch(out, *right_epoch);
            }
            Step::Cancel { attempt } => {
                out.push(2);
                put_u64(out, *attempt);
            }
            Step::Forget { attempt } => {
                out.push(3);
                put_u64(out, *attempt);
            }
            Step::Freeze { left, left_start, attempt } => {
                out.push(4);
                put_u64(out, *attempt);
                put_varint(out, left.0);
                put_bytes(out, left_start);
            }
            Step::Thaw { attempt } => {
                out.push(5);
                put_u64(out, *attempt);
            }
            Step::Subsume { right, low_water, attempt } => {
                out.push(6);
                put_u64(out, *attempt);
                put_u64(out, low_water.0);
                put_descriptor(out, right);
            }
        }
    }

    pub fn read(reader: &mut Reader) -> Result<Step> {
        let (kind, attempt) = (reader.u8()?, reader.u64()?);
        Ok(match kind {
            1 => Step::Begin { right: reader.key()?, right_epoch: read_epoch(reader)?, attempt },
            2 => Step::Cancel { attempt },
            3 => Step::Forget { attempt },
            4 => Step::Freeze { left: RangeId(reader.varint()?), left_start: reader.key()?, attempt },
            5 => Step::Thaw { attempt },
            6 => Step::Subsume { low_water: Timestamp(reader.u64()?), right: reader.descriptor()?, attempt },
            _ => return Err(reader.malformed("has a step of a merge that is not known")),
        })
    }
}

/// True if the ranges have their voters on the same nodes, and their learners too.
pub fn are_colocated(left: &RangeDescriptor, right: &RangeDescriptor) -> bool {
    left.replicas.len() == right.replicas.len()
        && left
            .replicas
            .iter()
            .all(|one| right.replicas.iter().any(|other| (one.node, one.role) == (other.node, other.role)))
}

fn put_epoch(out: &mut Vec<u8>, epoch: Epoch) {
    put_varint(out, epoch.config);
    put_varint(out, epoch.span);
}

fn read_epoch(reader: &mut Reader) -> Result<Epoch> {
    Ok(Epoch { config: reader.varint()?, span: reader.varint()? })
}

#[cfg(test)]
mod tests {
    use keyspace::Span;

    use super::*;

    fn steps(attempt: u64) -> Vec<Step> {
        let epoch = Epoch { config: 3, span: 300 };
        let right = RangeDescriptor {
            id: RangeId(9),
            epoch,
            spans: Span::new("m".into(), "z".into()).into(),
            replicas: vec![],
        };
        vec![
            Step::Begin { right: "m".into(), right_epoch: epoch, attempt },
            Step::Cancel { attempt },
            Step::Forget { attempt },
            Step::Freeze { left: RangeId(400), left_start: "a".into(), attempt },
            Step::Thaw { attempt },
            Step::Subsume { right, low_water: Timestamp(77), attempt },
        ]
    }

    #[test]
    fn steps_and_states_round_trip() {
        for step in steps(u64::MAX) {
            let mut out = Vec::new();
            step.put(&mut out);
            let mut reader = Reader::new("a step", out.into());
            assert_eq!(Step::read(&mut reader), Ok(step.clone()));
            assert!(reader.is_empty());
            if let Some(Some(state)) = step.applied_to(None) {
                let mut out = Vec::new();
                state.put(&mut out);
                let mut reader = Reader::new("a state", out.into());
                assert_eq!(Merging::read(&mut reader), Ok(state));
                assert!(reader.is_empty());
            }
        }
    }

    #[test]
    fn the_left_range_forgets_an_attempt_only_after_it_was_canceled() {
        let steps_of_one = steps(1);
        let [begin, cancel, forget, .., Step::Subsume { right, .. }] = &steps_of_one[..] else {
            unreachable!("there are six")
        };
        let open = begin.applied_to(None).unwrap();
        assert!(open.as_ref().is_some_and(|state| state.is_open(1) && !state.is_open(2)));
        let frozen = RangeDescriptor { epoch: Epoch { config: 3, span: 301 }, ..right.clone() };
        let allows = |right: &RangeDescriptor, attempt| open.as_ref().is_some_and(|state| state.allows(right, attempt));
        assert!(allows(&frozen, 1) && !allows(&frozen, 2));
        assert!(!allows(right, 1), "it is not frozen");
        assert_eq!(forget.applied_to(open.as_ref()), None, "it may still succeed");
        assert_eq!(steps(2)[0].applied_to(open.as_ref()), None, "one after the other");
        assert_eq!(steps(2)[1].applied_to(open.as_ref()), None, "not this one");
        let canceled = cancel.applied_to(open.as_ref()).unwrap();
        assert!(!canceled.as_ref().unwrap().is_open(1) && !canceled.as_ref().unwrap().allows(&frozen, 1));
        assert_eq!(cancel.applied_to(canceled.as_ref()), Some(canceled.clone()));
        assert_eq!(forget.applied_to(canceled.as_ref()), Some(None));
        assert_eq!(cancel.applied_to(None), None);
    }

    #[test]
    fn a_range_is_on_one_side_of_one_merge() {
        let freeze = &steps(1)[3];
        let frozen = freeze.applied_to(None).unwrap();
        assert!(frozen.as_ref().is_some_and(|state| state.is_frozen_by(1)));
        assert_eq!(steps(1)[0].applied_to(frozen.as_ref()), None);
        assert_eq!(steps(2)[4].applied_to(frozen.as_ref()), None, "it is frozen by another attempt");
        assert_eq!(steps(1)[4].applied_to(frozen.as_ref()), Some(None));
        let left = steps(2)[0].applied_to(None).unwrap();
        assert_eq!(freeze.applied_to(left.as_ref()), None);
        assert_eq!(steps(1)[4].applied_to(left.as_ref()), Some(left.clone()), "only its epoch changes");
    }
}
