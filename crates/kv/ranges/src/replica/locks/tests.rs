//! Scripted tests of the lock table. The commands:
//!
//! * `lock TXN KEY MODE [nowait]` prints `granted`, `waits #N for …` or `busy`. A wait that closes a cycle prints the
//!   cycle and is cancelled, unless a wait can bypass its queue.
//! * `release TXN [KEY…]`, `weaken TXN KEY MODE` and `cancel #N` print the granted waits and the blockers of the
//!   others.
//! * `table` prints the held locks, to show that nothing is left over.

use env::PinnedMemory;
use std::error::Error;
use std::fmt::Write as _;

use super::waits_for::{Resolution, WaitsFor};
use super::*;

#[derive(Default)]
struct Fixture {
    table: LockTable,
    graph: WaitsFor,
    next: u64,
}

impl Fixture {
    fn publish(&mut self, changes: Changes, out: &mut String) {
        for id in changes.granted {
            self.graph.remove(id);
            writeln!(out, "#{} granted", id.0).unwrap();
        }
        for id in changes.withdrawn {
            self.graph.remove(id);
            writeln!(out, "#{} withdrawn", id.0).unwrap();
        }
        for (id, blockers) in changes.blocked {
            writeln!(out, "#{} waits for {}", id.0, list(&blockers.edges)).unwrap();
            assert_eq!(self.graph.update(id, blockers), Resolution::default(), "a cycle without a new wait");
        }
    }
}

fn list(txns: &[TxnId]) -> String {
    txns.iter().map(|txn| format!("T{}", txn.0)).collect::<Vec<_>>().join(" ")
}

fn txn(word: &str) -> Result<TxnId, Box<dyn Error>> {
    Ok(TxnId(word.trim_start_matches('T').parse()?))
}

fn mode(word: &str) -> Result<LockMode, Box<dyn Error>> {
    Ok(match word {
        "keyshare" => LockMode::KeyShare,
        "share" => LockMode::Share,
        "nokeyupdate" => LockMode::NoKeyUpdate,
        "update" => LockMode::Update,
        "accessshare" => LockMode::AccessShare,
        "rowexclusive" => LockMode::RowExclusive,
        "tableshare" => LockMode::TableShare,
        other => return Err(format!("no mode {other}").into()),
    })
}

impl goldenscript::Runner for Fixture {
    type Command = goldenscript::Command;

    fn run(&mut self, command: &Self::Command, _: &goldenscript::Context) -> Result<String, Box<dyn Error>> {
        let mut args = command.consume_args();
        let mut out = String::new();
        match command.name.as_str() {
            "lock" => {
                let who = txn(args.next_pos().ok_or("TXN")?)?;
                let key = Key::from(args.next_pos().ok_or("KEY")?);
                let mode = mode(args.next_pos().ok_or("MODE")?)?;
                let nowait = args.next_pos() == Some("nowait");
                self.next += u64::from(!nowait);
                let id = WaitId(self.next);
                match self.table.acquire(who, NodeId(1), &key, mode, (!nowait).then_some(id)) {
                    Acquired::Granted => writeln!(out, "granted")?,
                    Acquired::GrantedBeforeOthers => {
                        writeln!(out, "granted before others")?;
                        let changes = self.table.overtaken(&key);
                        self.publish(changes, &mut out);
                    }
                    Acquired::Busy { holder } => writeln!(out, "busy: {}", list(&[holder]))?,
                    Acquired::Waiting { blockers } => {
                        writeln!(out, "waits #{} for {}", id.0, list(&blockers.edges))?;
                        let resolution = self.graph.set(id, who, RangeId(1), Some((key, mode)), blockers);
                        if let Some(cycle) = resolution.deadlock {
                            writeln!(out, "deadlock: {}", list(&cycle))?;
                            self.graph.remove(id);
                            let changes = self.table.cancel(id);
                            self.publish(changes, &mut out);
                        }
                        for id in resolution.bypassing {
                            writeln!(out, "#{} bypasses its queue", id.0)?;
                            let changes = self.table.bypass(id);
                            self.publish(changes, &mut out);
                        }
                    }
                }
            }
            "release" => {
                let who = txn(args.next_pos().ok_or("TXN")?)?;
                let keys: Vec<Key> = std::iter::from_fn(|| args.next_pos().map(Key::from)).collect();
                let changes = self.table.release(who, (!keys.is_empty()).then_some(&keys[..]));
                self.publish(changes, &mut out);
            }
            "weaken" => {
                let who = txn(args.next_pos().ok_or("TXN")?)?;
                let key = Key::from(args.next_pos().ok_or("KEY")?);
                let mode = mode(args.next_pos().ok_or("MODE")?)?;
                let changes = self.table.weaken(who, &[(key, mode)]);
                self.publish(changes, &mut out);
            }
            "cancel" => {
                let id = WaitId(args.next_pos().ok_or("#N")?.trim_start_matches('#').parse()?);
                self.graph.remove(id);
                let changes = self.table.cancel(id);
                self.publish(changes, &mut out);
            }
            "split" => {
                let at = Key::from(args.next_pos().ok_or("KEY")?);
                let (right, waits) = self.table.split_off(&Span::new(at, Key::MAX).into());
                let waits: Vec<String> = waits.iter().map(|id| format!("#{}", id.0)).collect();
                writeln!(
                    out,
                    "left {} keys, right {} keys, ask again: {}",
                    self.table.len(),
                    right.len(),
                    waits.join(" ")
                )?;
            }
            "keys" => writeln!(out, "{}", self.table.len())?,
            other => return Err(format!("no command {other}").into()),
        }
        args.reject_next()?;
        Ok(out)
    }
}

#[test]
fn stories() {
    for entry in std::fs::read_dir("testscripts/lock_table").unwrap() {
        goldenscript::run(&mut Fixture::default(), entry.unwrap().path()).unwrap();
    }
}

/// A cancelled wait leaves nothing behind, and neither does a grant whose waiter is gone.
#[tokio::test]
async fn a_dropped_wait_leaves_its_queue() {
    let deadlocks = Arc::new(Deadlocks::default());
    let locks = Locks::new(Env::os(), RangeId(1), deadlocks.clone(), PinnedMemory::default().charge());
    let key = Key::from("k");
    let block = LockWait::Block { timeout: None };
    let lock = |txn| locks.acquire(TxnId(txn), NodeId(1), &key, LockMode::Update, block);
    assert!(!lock(1).await.unwrap());
    {
        let mut second = std::pin::pin!(lock(2));
        assert!(futures::poll!(second.as_mut()).is_pending());
        assert_eq!(deadlocks.edges().len(), 1);
    }
    assert_eq!(deadlocks.edges().len(), 0);
    locks.end(TxnId(1));
    assert!(!lock(3).await.unwrap(), "no holder is left");
    assert_eq!(lock(1).await, Err(KvError::TxnAborted), "a late request of a transaction that ended");
}

#[tokio::test]
async fn a_timeout_differs_from_a_broken_wait() {
    let deadlocks = Arc::new(Deadlocks::default());
    let locks = Locks::new(Env::os(), RangeId(1), deadlocks.clone(), PinnedMemory::default().charge());
    let key = Key::from("k");
    locks.acquire(TxnId(1), NodeId(1), &key, LockMode::Update, LockWait::NoWait).await.unwrap();
    let brief = LockWait::Block { timeout: Some(std::time::Duration::from_millis(1)) };
    let late = locks.acquire(TxnId(2), NodeId(1), &key, LockMode::Share, brief).await;
    assert_eq!(late, Err(KvError::LockNotAvailable { key: key.clone(), holder: TxnId(1), timed_out: true }));

    let mut second =
        std::pin::pin!(locks.acquire(TxnId(2), NodeId(1), &key, LockMode::Share, LockWait::Block { timeout: None }));
    assert!(futures::poll!(second.as_mut()).is_pending());
    locks.end(TxnId(2));
    assert_eq!(second.await, Err(KvError::TxnAborted), "it ended while it waited");

    let mut third =
        std::pin::pin!(locks.acquire(TxnId(3), NodeId(1), &key, LockMode::Share, LockWait::Block { timeout: None }));
    assert!(futures::poll!(third.as_mut()).is_pending());
    let edge = deadlocks.edges().remove(0);
    assert!(!deadlocks.break_wait(TxnId(2), edge.wait, Vec::new()), "another transaction's wait");
    assert!(deadlocks.break_wait(TxnId(3), edge.wait, vec![TxnId(3), TxnId(1)]));
    assert_eq!(third.await, Err(KvError::Deadlock { cycle: vec![TxnId(3), TxnId(1)] }));
}

/// A request that was in flight when its node died is rejected, also by ranges that were created later.
#[tokio::test]
async fn an_ended_session_takes_no_lock() {
    let deadlocks = Arc::new(Deadlocks::default());
    let locks = Locks::new(Env::os(), RangeId(1), deadlocks.clone(), PinnedMemory::default().charge());
    let key = Key::from("k");
    let block = LockWait::Block { timeout: None };
    let lock = |txn, node| locks.acquire(TxnId(txn), NodeId(node), &key, LockMode::Update, block);
    assert!(!lock(5, 2).await.unwrap());
    let mut waiting = std::pin::pin!(lock(6, 1));
    assert!(futures::poll!(waiting.as_mut()).is_pending());
    locks.end_session(NodeId(1), Timestamp(10));
    assert_eq!(waiting.await, Err(KvError::TxnAborted), "it waited when its session ended");
    locks.end(TxnId(5));
    assert_eq!(lock(7, 1).await, Err(KvError::TxnAborted), "its request came late");
    let later = Locks::new(Env::os(), RangeId(2), deadlocks.clone(), PinnedMemory::default().charge());
    assert_eq!(later.acquire_now(TxnId(7), NodeId(1), &key, LockMode::Update), Err(KvError::TxnAborted));
    assert!(!lock(7, 2).await.unwrap(), "another node's session goes on");
    locks.end(TxnId(7));
    assert!(!lock(11, 1).await.unwrap(), "the node's next life");
}

fn id_at(locks: &Locks, txn: u64, key: &str) -> LockTableId {
    locks.table_ids(TxnId(txn)).at(&key.into())
}

fn split_at(left: &Locks, at: &Key, right: &Locks) {
    left.split_into(&Span::new(Key::MIN, at.clone()).into(), &Span::new(at.clone(), Key::MAX).into(), right);
}

#[tokio::test]
async fn a_holder_keeps_the_ids_of_both_sides_through_a_merge_and_a_transfer() {
    let [left, right, next] =
        [(); 3].map(|()| Locks::new(Env::os(), RangeId(1), Arc::default(), PinnedMemory::default().charge()));
    let span = |start: &str, end: &str| Span::new(start.into(), end.into());
    for (locks, txn, key) in [(&left, 7, "a"), (&right, 7, "m"), (&left, 8, "b")] {
        locks.acquire_now(TxnId(txn), NodeId(1), &key.into(), LockMode::Update).unwrap();
    }
    let before = [id_at(&left, 7, "a"), id_at(&right, 7, "m")];
    left.merge(&span("a", "m").into(), &span("m", "z").into(), Some(&right));
    assert!(next.adopt(left.encode(0, 0)).unwrap());
    assert!(next.holds(TxnId(7), b"m", LockMode::Update));
    assert_eq!([id_at(&next, 7, "a"), id_at(&next, 7, "m")], before);
    assert!(!before.contains(&id_at(&next, 8, "m")), "it may have lost a lock there under either id");
    let limited = [false, true].map(|reverse| next.table_ids(TxnId(7)).limit_span(span("c", "x"), reverse));
    assert_eq!(limited, [span("c", "m"), span("m", "x")]);
    let common = next.common_table_id(TxnId(7), &["c".into(), "x".into()]);
    assert_eq!(["a", "c", "x"].map(|key| id_at(&next, 7, key)), [before[0], common, common]);
}

#[tokio::test]
async fn a_table_is_adopted_whole_or_not_at_all() {
    let [old, new] =
        [(); 2].map(|()| Locks::new(Env::os(), RangeId(1), Arc::default(), PinnedMemory::default().charge()));
    for key in ["a", "b", "c"] {
        old.acquire_now(TxnId(7), NodeId(1), &key.into(), LockMode::Update).unwrap();
    }
    let parts = old.encode(0, 0);
    // The old leader crashed while logging the table, or the new one restarted in the middle of it.
    for some in [&parts[..2], &parts[1..]] {
        assert!(!new.adopt(some.to_vec()).unwrap());
        assert!(new.is_empty() && id_at(&new, 7, "a") != id_at(&old, 7, "a"));
    }
    assert!(new.adopt(parts).unwrap());
    assert_eq!((new.len(), id_at(&new, 7, "a")), (3, id_at(&old, 7, "a")));
}

#[tokio::test]
async fn a_repeated_request_leaves_few_waits_and_keeps_its_position() {
    let locks = Locks::new(Env::os(), RangeId(1), Arc::default(), PinnedMemory::default().charge());
    let key = Key::from("k");
    let request =
        |txn| Box::pin(locks.acquire(TxnId(txn), NodeId(1), &key, LockMode::Update, LockWait::Block { timeout: None }));
    let mut task = std::task::Context::from_waker(std::task::Waker::noop());
    let mut waits = Vec::new();
    for txn in [1, 2, 3].into_iter().chain([2; 20]) {
        waits.push(request(txn));
        for _ in 0..2 {
            waits.retain_mut(|wait| wait.as_mut().poll(&mut task).is_pending());
        }
    }
    assert_eq!(waits.len(), 4, "three of the second transaction, and one of the third");
    locks.end(TxnId(1));
    assert!(waits.last_mut().unwrap().as_mut().poll(&mut task).is_ready());
    assert!(locks.holds(TxnId(2), &key, LockMode::Update));
}

#[tokio::test]
async fn memory_is_charged_while_a_table_has_the_locks() {
    let nodes = [(); 3].map(|()| PinnedMemory::default());
    let [left, right, next] = nodes.each_ref().map(|it| Locks::new(Env::os(), RangeId(1), Arc::default(), it.charge()));
    let megabytes = || nodes.each_ref().map(|memory| (memory.used_bytes() + 500_000) / 1_000_000);
    let keys: Vec<Key> = (0..3000).map(|number| format!("{number:01000}").into_bytes().into()).collect();
    let run = Block::of_monotonic_keys(keys.iter()).unwrap();
    assert!(left.acquire_run(TxnId(7), NodeId(1), &run, LockMode::Update).unwrap());
    assert_eq!(megabytes(), [3, 0, 0]);
    split_at(&left, &keys[1000], &right);
    assert_eq!(megabytes(), [1, 2, 0]);
    assert!(next.adopt(right.encode(1 << 20, 0)).unwrap());
    right.clear();
    left.end(TxnId(7));
    assert_eq!(megabytes(), [0, 0, 2]);
}

#[tokio::test]
async fn an_intention_follows_its_index_through_splits_and_transfers() {
    let [left, right, beyond, next] =
        [(); 4].map(|()| Locks::new(Env::os(), RangeId(1), Arc::default(), PinnedMemory::default().charge()));
    let index = keyspace::index_span(keyspace::TableId(2000), keyspace::IndexId::PRIMARY);
    let row = index.start.successor();
    let of = |txn| WriteIntention { index: index.start.clone(), txn: TxnId(txn), node: NodeId(1), deletes: false };
    assert_eq!(left.intend(of(7)), Ok(true));
    split_at(&left, &index.end, &beyond);
    split_at(&left, &row, &right);
    assert!(next.adopt(right.encode(0, 0)).unwrap());
    assert_eq!([&left, &next, &beyond].map(Locks::intentions), [vec![of(7)], vec![of(7)], vec![]]);
    assert_eq!(left.intend(of(8)), Ok(false));

    let rows = [row];
    next.make_explicit(&of(7), &rows);
    assert!(!next.are_free_for(TxnId(8), &rows));
    next.end(TxnId(7));
    next.make_explicit(&of(7), &rows);
    assert!(next.is_empty(), "a late response of the gateway leaves no lock");
    left.end_transactions_of(NodeId(1));
    assert!(left.is_empty());
}

#[tokio::test]
async fn only_the_implicit_lock_of_a_deletion_excludes_key_share_after_a_transfer() {
    for deletes in [false, true] {
        let [old, new] =
            [(); 2].map(|()| Locks::new(Env::os(), RangeId(1), Arc::default(), PinnedMemory::default().charge()));
        let index = keyspace::index_span(keyspace::TableId(2000), keyspace::IndexId::PRIMARY).start;
        let (row, intention) = (index.successor(), WriteIntention { index, txn: TxnId(7), node: NodeId(1), deletes });
        assert_eq!(old.intend(intention.clone()), Ok(true));
        assert!(new.adopt(old.encode(0, 0)).unwrap());
        new.make_explicit(&intention, std::slice::from_ref(&row));
        assert!(!new.conflicting_holders(TxnId(8), &row, LockMode::NoKeyUpdate).is_empty());
        assert_eq!(new.conflicting_holders(TxnId(8), &row, LockMode::KeyShare).len(), usize::from(deletes));
    }
}
