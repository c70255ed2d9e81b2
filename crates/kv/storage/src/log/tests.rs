//! The segmented log against a model, under crashes and damage.

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::*;
use crate::Family;
use crate::memory::files::MemoryDirectory;

const OPTIONS: LogOptions = LogOptions { segment_bytes: 600, padding_bytes: 300 };

type Model = BTreeMap<u64, (LogState, Vec<LogEntry>)>;

fn loss(directory: &MemoryDirectory) -> Option<String> {
    Recovered::read(Box::new(directory.clone())).unwrap().loss(Position::default())
}

fn open(directory: &MemoryDirectory) -> SegmentedLog {
    open_with(directory, None)
}

fn open_with(directory: &MemoryDirectory, keyring: Option<Arc<Keyring>>) -> SegmentedLog {
    keyring.iter().for_each(|keyring| keyring.add_key(|_| Ok(())).unwrap());
    let recovered = Recovered::read_with(Box::new(directory.clone()), keyring).unwrap();
    assert_eq!(recovered.loss(Position::default()), None);
    SegmentedLog::open(recovered, OPTIONS, Position::default(), |_, _| Ok(())).unwrap()
}

fn contents(log: &SegmentedLog) -> Model {
    let of = |range| {
        let state = log.state(range).unwrap();
        let entries = log.entries(range, state.begin.0 + 1..state.last + 1, u64::MAX).unwrap();
        (range, (state, entries))
    };
    log.ranges().into_iter().map(of).collect()
}

fn write(log: &SegmentedLog, changes: impl IntoIterator<Item = (u64, LogChange)>) {
    let mut batch = Batch::new();
    changes.into_iter().for_each(|(range, change)| batch.change_log(range, change));
    log.write(&batch, |_| panic!("the batch changes only logs")).unwrap();
}

fn entry(index: u64, bytes: usize) -> LogChange {
    LogChange::Append(LogEntry { index, term: 1, kind: 0, data: vec![index as u8; bytes].into() })
}

fn segments(directory: &MemoryDirectory) -> Vec<u32> {
    files::list_segments(directory).unwrap()
}

/// Chooses a random valid change, and applies it to the model. Range 1 is busy, so the others pin old segments.
fn change(model: &mut Model, random: &mut StdRng) -> (u64, LogChange) {
    let range = if random.random_bool(0.8) { 1 } else { random.random_range(2..5) };
    let (state, entries) = model.entry(range).or_default();
    let (term, data) = (random.random(), Bytes::from(vec![random.random::<u8>(); random.random_range(0..40)]));
    let change = match random.random_range(0..100) {
        0 => {
            model.remove(&range);
            LogChange::Erase
        }
        1 => {
            state.last += random.random_range(0..5);
            state.begin = (state.last, term);
            entries.clear();
            LogChange::Reset { index: state.last, term }
        }
        2..20 => {
            state.begin = (random.random_range(state.begin.0..=state.last), term);
            entries.retain(|entry| entry.index > state.begin.0);
            LogChange::Truncate { index: state.begin.0, term }
        }
        20..30 => LogChange::HardState(state.hard_state.insert(data).clone()),
        kind => {
            let index = if kind < 35 { random.random_range(state.begin.0..=state.last) + 1 } else { state.last + 1 };
            entries.retain(|entry| entry.index < index);
            entries.push(LogEntry { index, term, kind: 0, data });
            state.last = index;
            LogChange::Append(entries[entries.len() - 1].clone())
        }
    };
    (range, change)
}

#[test]
fn a_crash_leaves_a_prefix_of_the_batches_that_includes_the_synced_ones() {
    for seed in 0..30 {
        let keyring = (seed >= 20).then(|| Arc::new(Keyring::default()));
        let random = &mut StdRng::seed_from_u64(seed);
        let (mut directory, mut model) = (MemoryDirectory::default(), Model::new());
        let (mut log, mut allowed) = (open_with(&directory, keyring.clone()), vec![model.clone()]);
        for step in 0..500 {
            match random.random_range(0..20) {
                0 => {
                    log.sync().unwrap();
                    allowed = vec![model.clone()];
                }
                1 => log.purge().unwrap(),
                2 => assert_eq!(contents(&log), model, "seed {seed}, step {step}"),
                3 => {
                    log.write_out().unwrap();
                    directory = directory.after_crash(&mut |bound| random.random_range(0..bound));
                    log = open_with(&directory, keyring.clone());
                    model = contents(&log);
                    assert!(allowed.contains(&model), "seed {seed}, step {step}");
                    allowed = vec![model.clone()];
                }
                _ => {
                    write(&log, (0..random.random_range(1..4)).map(|_| change(&mut model, random)));
                    allowed.push(model.clone());
                }
            }
        }
        assert!(segments(&directory)[0] > 1, "seed {seed} purged nothing");
    }
}

#[test]
fn an_idle_range_does_not_pin_old_segments() {
    let directory = MemoryDirectory::default();
    let log = open(&directory);
    write(&log, [(2, entry(1, 10)), (2, LogChange::HardState("vote".into()))]);
    for index in 1..=100 {
        write(&log, [(1, entry(index, 100))]);
    }
    log.sync().unwrap();
    log.purge().unwrap();
    assert_eq!(segments(&directory)[0], 1, "live entries are not worth copying");
    write(&log, [(1, LogChange::Truncate { index: 100, term: 1 })]);
    let (before, undeleted) = (contents(&log), directory.fork());
    log.purge().unwrap();
    assert!(segments(&directory).len() <= 2, "{:?}", segments(&directory));
    assert_eq!(contents(&open(&directory.fork())), before);

    // A crash may interrupt the deletions.
    for segment in (1..segments(&directory)[0]).rev().map(segment_name) {
        let bytes = undeleted.open(&segment).unwrap().read_all().unwrap();
        directory.open(&segment).unwrap().write_at(0, &bytes).unwrap();
        assert_eq!(contents(&open(&directory.fork())), before);
    }
}

#[test]
fn a_write_to_the_column_families_is_kept_until_they_are_flushed() {
    let directory = MemoryDirectory::default();
    let log = open(&directory);
    let (mut batch, mut position) = (Batch::new(), Position::default());
    batch.put(Family::Local, "key", "value");
    batch.delete(Family::Txns, "key");
    batch.delete_range(Family::Data, "a", "b");
    log.write(&batch, |at| {
        position = at;
        Ok(())
    })
    .unwrap();
    let replayed = |applied| {
        let recovered = Recovered::read(Box::new(directory.after_crash(&mut |_| 0))).unwrap();
        let mut batches = Vec::new();
        SegmentedLog::open(recovered, OPTIONS, applied, |batch, _| {
            batches.push(batch.clone());
            Ok(())
        })
        .unwrap();
        batches
    };
    assert_eq!((replayed(Position::default()), replayed(position)), (vec![batch.clone()], vec![]));
    (0..100).for_each(|_| write(&log, [(1, entry(1, 100))]));
    log.sync().unwrap();
    log.purge().unwrap();
    assert_eq!(replayed(Position::default()), [batch]);
    log.flush(|| Ok(())).unwrap();
    log.purge().unwrap();
    assert!(segments(&directory)[0] > 1);
}

#[test]
fn any_damage_to_synced_records_is_a_loss() {
    let directory = MemoryDirectory::default();
    let log = open(&directory);
    (1..=12).for_each(|index| write(&log, [(1, entry(index, 100))]));
    log.sync().unwrap();
    assert_eq!(segments(&directory), [1, 2, 3]);
    for (segment, len) in [(1, OPTIONS.segment_bytes), (3, log.end().offset)] {
        let name = segment_name(segment);
        let whole = directory.open(&name).unwrap().read_all().unwrap();
        for at in 0..len {
            let (flipped, short) = (directory.fork(), directory.fork());
            flipped.open(&name).unwrap().write_at(at, &[whole[at as usize] ^ 4]).unwrap();
            short.open(&name).unwrap().truncate(at).unwrap();
            for damaged in [flipped, short] {
                assert!(loss(&damaged).is_some_and(|why| why.contains(&name)), "{name}, byte {at}");
            }
        }
    }
    for name in [1, 2, 3].map(segment_name) {
        let without = directory.fork();
        without.remove(&name).unwrap();
        assert!(loss(&without).is_some_and(|why| why.contains(&name)), "{name}");
    }
    directory.open(&segment_name(1)).unwrap().write_at(50, b"x").unwrap();
    assert!(matches!(log.entries(1, 1..2, 0), Err(Error::Corrupt(_))), "damage after the start is found too");
}
