//! Packing a lock changes nothing that a transaction can observe.

use keyspace::{Block, Key, NodeId, Span, Timestamp, TxnId};
use proptest::prelude::*;
use rpc::range::LockMode;

use super::{Acquired, Blockers, LockTable, UNPACKED_KEYS_MAX, WaitId};

const MODES: [LockMode; 4] = [LockMode::KeyShare, LockMode::Share, LockMode::NoKeyUpdate, LockMode::Update];
const NODE: NodeId = NodeId(1);

fn key(number: u16) -> Key {
    number.to_be_bytes().to_vec().into()
}

proptest! {
    #[test]
    fn packed_locks_behave_like_single_ones(
        steps in prop::collection::vec((0..12, 1..4u64, 0..24u16, 1..8u16, 1..3usize, 0..4usize), 1..30),
    ) {
        let (mut packed, mut single) = (LockTable::default(), LockTable::default());
        for (step, (operation, txn, first, count, stride, mode)) in (0..).zip(steps) {
            let (txn, mode) = (TxnId(txn), MODES[mode]);
            let keys: Vec<Key> = (first..first + count).step_by(stride).map(key).collect();
            let run = Block::of_monotonic_keys(keys.iter()).unwrap();
            let modes: Vec<_> = keys.iter().map(|key| (key.clone(), mode)).collect();
            match operation {
                0..4 if packed.acquire_run(txn, NODE, &run, mode) => for key in &keys {
                    prop_assert_eq!(single.acquire(txn, NODE, key, mode, None), Acquired::Granted);
                },
                0..7 => {
                    let acquire = |table: &mut LockTable| table.acquire(txn, NODE, &keys[0], mode, Some(WaitId(step)));
                    let is_unused = packed.acquire_unused(txn, NODE, &keys[0], mode);
                    let acquired = if is_unused { Acquired::Granted } else { acquire(&mut packed) };
                    prop_assert_eq!(acquired, acquire(&mut single));
                }
                _ => {
                    let [left, right] = [&mut packed, &mut single].map(|table| {
                        let mut woken = match operation {
                            7 => table.release(txn, None).granted,
                            8 => table.release(txn, Some(&keys)).granted,
                            9 => table.weaken(txn, &modes).granted,
                            10 => table.keep_only(txn, &[Span::new(key(first), key(first + 9))], &modes).granted,
                            _ => {
                                let (right, waits) = table.split_off(&Span::new(keys[0].clone(), key(first + 9)).into());
                                if stride == 1 {
                                    *table = right;
                                }
                                waits
                            }
                        };
                        woken.sort_unstable();
                        woken
                    });
                    prop_assert_eq!(left, right);
                }
            }
            let [left, right] = [&packed, &single].map(|table| {
                let mut holders = table.holders();
                holders.sort_by(|a, b| a.0.cmp(&b.0));
                let other = key(step as u16);
                let conflicts = (table.access(txn, &other, mode), table.conflicting_holders(txn, &other, mode));
                (holders, conflicts, table.held(txn, &other), table.len())
            });
            prop_assert_eq!(left, right);
            prop_assert!(single.packed.by_key().is_empty());
        }
    }
}

#[test]
fn only_the_contended_key_of_a_large_transaction_is_unpacked() {
    let (mut table, scattered) = (LockTable::default(), |number: u16| key(number.wrapping_mul(7919)));
    for mode in [LockMode::NoKeyUpdate, LockMode::Update] {
        for number in 0..20_000 {
            assert_eq!(table.acquire(TxnId(1), NODE, &scattered(number), mode, None), Acquired::Granted);
        }
    }
    let waiting = table.acquire(TxnId(2), NodeId(2), &scattered(9000), LockMode::KeyShare, Some(WaitId(1)));
    assert_eq!(waiting, Acquired::Waiting { blockers: Blockers::holder(TxnId(1)) });
    assert_eq!((table.len(), table.keys.len()), (20_000, UNPACKED_KEYS_MAX + 1));
    assert_eq!(table.owned_by_session(NODE, Timestamp::MAX), [TxnId(1)]);
    assert_eq!(table.release(TxnId(1), None).granted, [WaitId(1)]);
    assert_eq!(table.len(), 1);
}

#[test]
fn a_run_is_not_written_over_the_packed_lock_of_another_transaction() {
    let (mut table, run) =
        (LockTable::default(), |keys: [u16; 2]| Block::of_monotonic_keys(keys.map(key).iter()).unwrap());
    assert!(table.acquire_run(TxnId(1), NODE, &run([2, 4]), LockMode::KeyShare));
    let attempts = [(1, [1, 4]), (2, [1, 4]), (2, [1, 3])];
    assert_eq!(attempts.map(|(txn, keys)| table.may_write_run(TxnId(txn), &run(keys))), [true, false, true]);
}
