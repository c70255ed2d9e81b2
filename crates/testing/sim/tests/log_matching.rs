//! The check of log matching accepts legal logs, and finds differences and holes.

use std::sync::Arc;

use bytes::Bytes;
use sim::LogMatching;
use storage::{Batch, Durability, Engine, LogChange, LogEntry, MemoryDisk, MemoryEngine, RaftLog};

const RANGE: u64 = 7;

struct Replica {
    disk: MemoryDisk,
    engine: Arc<MemoryEngine>,
    log: RaftLog,
}

impl Replica {
    fn new() -> Replica {
        let disk = MemoryDisk::new();
        let engine = Arc::new(MemoryEngine::open(&disk));
        let log = RaftLog::open(engine.clone(), RANGE).expect("an empty log can be opened");
        Replica { disk, engine, log }
    }

    /// Appends entries with these terms and data, from the index `first` on.
    fn append(&mut self, first: u64, entries: &[(u64, &'static str)]) {
        let entry = |(index, (term, data)): (u64, &(u64, &'static str))| LogEntry {
            index,
            term: *term,
            kind: 0,
            data: Bytes::from_static(data.as_bytes()),
        };
        let entries: Vec<LogEntry> = (first..).zip(entries).map(entry).collect();
        let mut batch = Batch::new();
        self.log.append(&entries, &mut batch);
        self.write(&batch);
    }

    fn cut(&mut self, through: u64) {
        let mut batch = Batch::new();
        self.log.truncate_prefix(through, &mut batch).expect("the log can be read");
        self.write(&batch);
    }

    fn write(&self, batch: &Batch) {
        self.engine.write(batch, Durability::Logged).expect("the disk works");
    }
}

fn look(seen: &LogMatching, replicas: [&Replica; 2]) -> Vec<String> {
    seen.look(&replicas.map(|replica| &replica.disk), &[RANGE])
}

#[test]
fn logs_may_differ_above_what_they_share() {
    let (mut a, mut b, seen) = (Replica::new(), Replica::new(), LogMatching::default());
    a.append(1, &[(1, "a"), (1, "b"), (2, "c")]);
    b.append(1, &[(1, "a"), (1, "b"), (1, "d"), (1, "e")]);
    assert!(look(&seen, [&a, &b]).is_empty());
    b.append(3, &[(2, "c"), (3, "f")]);
    a.append(4, &[(3, "f")]);
    a.cut(2);
    assert!(look(&seen, [&a, &b]).is_empty());
    a.disk.crash(&mut |_| 0);
    assert!(look(&seen, [&a, &b]).is_empty(), "nothing was synced: the log is empty");
}

#[test]
fn a_difference_is_found_in_any_order() {
    for earlier in [false, true] {
        let (mut a, mut b, seen) = (Replica::new(), Replica::new(), LogMatching::default());
        a.append(1, &[(1, "a"), (1, "b"), (2, "c")]);
        b.append(1, &[(1, "a"), (1, "b"), (2, "c")]);
        if earlier {
            assert!(look(&seen, [&a, &b]).is_empty());
        }
        b.append(2, &[(1, "B"), (2, "c")]);
        a.append(4, &[(2, "d")]);
        let wrong = look(&seen, [&a, &b]);
        assert!(wrong.iter().any(|what| what.contains("agree on index 3 and differ on 2")), "{wrong:?}");
    }
}

#[test]
fn a_hole_is_found() {
    let (mut a, b, seen) = (Replica::new(), Replica::new(), LogMatching::default());
    a.append(1, &[(1, "a"), (1, "b"), (1, "c")]);
    assert!(look(&seen, [&a, &b]).is_empty());
    let mut batch = Batch::new();
    batch.change_log(RANGE, LogChange::Append(LogEntry { index: 5, term: 1, kind: 0, data: Bytes::new() }));
    a.write(&batch);
    let wrong = look(&seen, [&a, &b]);
    assert!(wrong.iter().any(|what| what.contains("entry 4 is missing")), "{wrong:?}");
}
