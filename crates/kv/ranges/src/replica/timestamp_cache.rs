//! The timestamp cache of one range: the highest timestamp at which each key was read. A write must not commit at or
//! below another transaction's read of its key.
//!
//! * **Raise before reading.** A reader raises the cache, checks for in-flight writes, and then takes its snapshot. A
//!   writer registers as in flight and then checks the cache (protocol.md, rule 12). There is no latch.
//! * **Ties.** Only the reading transaction may write at exactly the read's timestamp. The reader's id is kept with the
//!   timestamp, also on eviction (rule 13).
//! * **Bounded size.** Entries are kept in two generations. When the young one is full, the old one is evicted and its
//!   highest timestamp becomes the low-water mark for all keys. Eviction never lowers a result. Spans with long bounds
//!   are widened.
//! * **Reads in the future** are pinned. In the low-water mark, one would push every writer until the timestamps reach it.
//! * **A new leader** does not know earlier reads, and starts with a fresh timestamp as its low-water mark (rule 15).
//!
//! Points are the hot path: one short lock, and no allocation. They are kept by the hash of their key, since a collision
//! only pushes a writer needlessly. The keys of spans are copied, because the caller's may be slices of a large receive buffer.

use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::ops::Bound;
use std::sync::atomic::{Ordering, fence};

use env::sync::Mutex;
use foldhash::fast::FixedState;
use hashbrown::HashTable;
use keyspace::{Block, Key, Span, Timestamp, TxnId};

const SHARDS: usize = 16;

/// The timestamp of a read, and its transaction if there was only one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Read {
    pub at: Timestamp,
    pub reader: Option<TxnId>,
}

impl Read {
    /// The later of two reads. Two readers at the same timestamp leave no owner.
    fn merge(self, other: Read) -> Read {
        match self.at.cmp(&other.at) {
            std::cmp::Ordering::Less => other,
            std::cmp::Ordering::Greater => self,
            std::cmp::Ordering::Equal if self.reader == other.reader => self,
            std::cmp::Ordering::Equal => Read { at: self.at, reader: None },
        }
    }

    /// True if this read forbids `writer` to commit at `at`.
    fn forbids(self, at: Timestamp, writer: TxnId) -> bool {
        self.at > at || (self.at == at && self.reader != Some(writer))
    }
}

#[derive(Debug)]
pub struct TimestampCache {
    points: [Mutex<Shard>; SHARDS],
    spans: Mutex<Generations<Segments>>,
    hasher: FixedState,
}

#[derive(Debug)]
struct Shard {
    evictable: Generations<Points>,
    pinned: Points,
}

impl TimestampCache {
    /// Holds about `entries` points and spans exactly.
    pub fn new(entries: usize) -> TimestampCache {
        let per_shard = (entries / SHARDS / 2).max(1);
        let shard = |_| Mutex::new(Shard { evictable: Generations::new(per_shard), pinned: Points::default() });
        TimestampCache {
            points: std::array::from_fn(shard),
            spans: Mutex::new(Generations::new((entries / 2).max(1))),
            hasher: FixedState::default(),
        }
    }

    /// Records a read of `key`. It ends with the fence that orders it before the check for in-flight writes.
    pub fn raise_point(&self, key: &Key, read: Read) {
        let hash = self.hasher.hash_one(key);
        self.shard(hash).lock().evictable.raise(|points| points.raise(hash, read), read);
        fence(Ordering::SeqCst);
    }

    /// Like [`TimestampCache::raise_point`] for a timestamp that has not been issued yet. The entry is never evicted, so this
    /// is for a fixed set of keys. It replaces the key's pinned read, which may be lowered as far as the last issued timestamp.
    pub fn pin(&self, key: &Key, at: Timestamp) {
        let hash = self.hasher.hash_one(key);
        self.shard(hash).lock().pinned.set(hash, Read { at, reader: None });
        fence(Ordering::SeqCst);
    }

    /// Records a read of `span`.
    pub fn raise(&self, span: &Span, read: Read) {
        match span.as_point() {
            Some(key) => self.raise_point(key, read),
            None if span.is_empty() => {}
            None => {
                let span = span.clone().with_short_bounds();
                let span = Span::new(Key::from(&span.start[..]), Key::from(&span.end[..]));
                self.spans.lock().raise(|segments| segments.raise(&span, read), read);
                fence(Ordering::SeqCst);
            }
        }
    }

    /// The read that forbids `writer` to commit `key` at `at`, if there is one. The write must be registered as in
    /// flight. It begins with the fence that orders the two.
    pub fn obstacle(&self, key: &Key, at: Timestamp, writer: TxnId) -> Option<Timestamp> {
        if env::sabotage("write_under_reads") {
            return None;
        }
        fence(Ordering::SeqCst);
        let hash = self.hasher.hash_one(key);
        let point = {
            let shard = self.shard(hash).lock();
            let pinned =
                Some(shard.pinned.get(hash)).filter(|read| read.at > Timestamp::ZERO && read.forbids(at, writer));
            shard.evictable.obstacle(at, writer, |points| points.get(hash)).max(pinned.map(|read| read.at))
        };
        point.max(self.spans.lock().obstacle(at, writer, |segments| segments.get(key)))
    }

    /// True if all reads were below `at`. Like [`TimestampCache::obstacle`], it is for a registered writer and begins with a
    /// fence.
    pub fn is_below(&self, at: Timestamp) -> bool {
        fence(Ordering::SeqCst);
        let is_below =
            |shard: &Shard| shard.evictable.is_below(at) && shard.pinned.0.iter().all(|(_, read)| read.at < at);
        self.points.iter().all(|shard| is_below(&shard.lock())) && self.spans.lock().is_below(at)
    }

    /// True if a key of `run` has an [`obstacle`](TimestampCache::obstacle). Only the keys that may have one are looked up.
    pub fn obstructs_run(&self, run: &Block, at: Timestamp, writer: TxnId) -> bool {
        fence(Ordering::SeqCst);
        let in_spans = self.spans.lock().obstacle(at, writer, |segments| segments.latest_in(&run.span())).is_some();
        let in_shard = self.points.each_ref().map(|shard| {
            let shard = shard.lock();
            !shard.pinned.0.is_empty() || shard.evictable.latest().forbids(at, writer)
        });
        let is_suspect = |key: &[u8]| in_spans || in_shard[shard_of(self.hasher.hash_one(key))];
        (in_spans || in_shard.contains(&true))
            && run.entries().iter().any(|(key, _)| is_suspect(key) && self.obstacle(&key.into(), at, writer).is_some())
    }

    /// Forbids all writes at or below `at`. It ends with a fence.
    pub fn raise_low_water(&self, at: Timestamp) {
        let read = Read { at, reader: None };
        for shard in &self.points {
            shard.lock().evictable.raise_low_water(read);
        }
        self.spans.lock().raise_low_water(read);
        fence(Ordering::SeqCst);
    }

    /// Frees all entries that are not pinned. Their timestamps move into the low-water marks, so no result gets lower.
    pub fn collapse(&self) {
        for shard in &self.points {
            shard.lock().evictable.collapse();
        }
        self.spans.lock().collapse();
    }

    fn shard(&self, hash: u64) -> &Mutex<Shard> {
        &self.points[shard_of(hash)]
    }
}

/// The table within a shard goes by other bits of the hash.
fn shard_of(hash: u64) -> usize {
    (hash >> 32) as usize % SHARDS
}

/// One generation of exact entries.
trait Entries: Default {
    fn len(&self) -> usize;
    fn clear(&mut self);
}

/// A young and an old set of entries over a low-water mark that holds for all keys.
#[derive(Debug)]
struct Generations<E> {
    young: E,
    old: E,
    young_max: Read,
    old_max: Read,
    low_water: Read,
    entries_max: usize,
}

impl<E: Entries> Generations<E> {
    fn new(entries_max: usize) -> Generations<E> {
        let none = Read::default();
        Generations {
            young: E::default(),
            old: E::default(),
            young_max: none,
            old_max: none,
            low_water: none,
            entries_max,
        }
    }

    fn raise(&mut self, insert: impl FnOnce(&mut E), read: Read) {
        // The pending read is in no generation yet, so this eviction does not affect it.
        insert(&mut self.young);
        self.young_max = self.young_max.merge(read);
        if self.young.len() >= self.entries_max {
            env::probe!("timestamp_cache_evicted");
            if !env::sabotage("forget_evicted_reads") {
                self.low_water = self.low_water.merge(self.old_max);
            }
            std::mem::swap(&mut self.old, &mut self.young);
            self.young.clear();
            self.old_max = std::mem::take(&mut self.young_max);
        }
    }

    fn raise_low_water(&mut self, read: Read) {
        self.low_water = self.low_water.merge(read);
    }

    fn latest(&self) -> Read {
        self.low_water.merge(self.old_max).merge(self.young_max)
    }

    fn collapse(&mut self) {
        *self = Generations { low_water: self.latest(), ..Generations::new(self.entries_max) };
    }

    fn is_below(&self, at: Timestamp) -> bool {
        [self.young_max, self.old_max, self.low_water].iter().all(|read| read.at < at)
    }

    /// The timestamp of the read that forbids `writer` to commit at `at`. A generation of older reads is not searched.
    fn obstacle(&self, at: Timestamp, writer: TxnId, get: impl Fn(&E) -> Read) -> Option<Timestamp> {
        let mut highest = self.low_water;
        if self.young_max.forbids(at, writer) {
            highest = highest.merge(get(&self.young));
        }
        if self.old_max.forbids(at, writer) {
            highest = highest.merge(get(&self.old));
        }
        highest.forbids(at, writer).then_some(highest.at)
    }
}

#[derive(Debug, Default)]
struct Points(HashTable<(u64, Read)>);

impl Points {
    fn raise(&mut self, hash: u64, read: Read) {
        let entry = self.0.entry(hash, |(known, _)| *known == hash, |(known, _)| *known);
        entry.and_modify(|(_, known)| *known = known.merge(read)).or_insert((hash, read));
    }

    fn set(&mut self, hash: u64, read: Read) {
        self.0.entry(hash, |(known, _)| *known == hash, |(known, _)| *known).insert((hash, read));
    }

    fn get(&self, hash: u64) -> Read {
        if self.0.is_empty() {
            return Read::default();
        }
        self.0.find(hash, |(known, _)| *known == hash).map_or(Read::default(), |(_, read)| *read)
    }
}

impl Entries for Points {
    fn len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}

/// Disjoint segments, by their start key.
#[derive(Debug, Default)]
struct Segments(BTreeMap<Key, Segment>);

#[derive(Clone, Debug)]
struct Segment {
    end: Key,
    read: Read,
}

impl Segments {
    fn get(&self, key: &Key) -> Read {
        let before = self.0.range::<[u8], _>((Bound::Unbounded, Bound::Included(&**key))).next_back();
        before.filter(|(_, segment)| *key < segment.end).map_or(Read::default(), |(_, segment)| segment.read)
    }

    fn latest_in(&self, span: &Span) -> Read {
        let inside = self.0.range::<Key, _>(&span.start..&span.end).map(|(_, segment)| segment.read);
        inside.fold(self.get(&span.start), Read::merge)
    }

    fn raise(&mut self, span: &Span, read: Read) {
        // Most spans are new or repeat a segment, which one search finds out.
        match self.0.range_mut::<Key, _>(..&span.end).next_back() {
            Some((start, last)) if *start == span.start && last.end == span.end => last.read = last.read.merge(read),
            Some((_, last)) if last.end > span.start => self.raise_overlapping(span, read),
            _ => drop(self.0.insert(span.start.clone(), Segment { end: span.end.clone(), read })),
        }
    }

    /// The usual case: no read of the span is as late as this one. Otherwise it returns false and changes nothing.
    fn replace_earlier(&mut self, span: &Span, read: Read) -> bool {
        let mut overlapping = Vec::with_capacity(8);
        let before_end = self.0.range_mut::<Key, _>(..&span.end).rev();
        overlapping.extend(before_end.take_while(|(_, segment)| segment.end > span.start));
        if overlapping.iter().any(|(_, segment)| segment.read.merge(read) != read) {
            return false;
        }
        let after = overlapping.first().filter(|(_, last)| last.end > span.end).map(|(_, last)| Segment::clone(last));
        if let Some((_, first)) = overlapping.pop_if(|(start, _)| **start < span.start) {
            first.end = span.start.clone();
        }
        if !overlapping.is_empty() {
            self.0.extract_if(span.start.clone()..span.end.clone(), |_, _| true).for_each(drop);
        }
        self.0.insert(span.start.clone(), Segment { end: span.end.clone(), read });
        self.0.extend(after.map(|segment| (span.end.clone(), segment)));
        true
    }

    fn raise_overlapping(&mut self, span: &Span, read: Read) {
        if self.replace_earlier(span, read) {
            return;
        }
        self.cut(&span.start);
        self.cut(&span.end);
        // Now every segment is either inside the span or outside it.
        let mut gaps = Vec::new();
        let mut covered = span.start.clone();
        let inside = self.0.range_mut::<Key, _>((Bound::Included(&span.start), Bound::Excluded(&span.end)));
        for (start, segment) in inside {
            if covered < *start {
                gaps.push((covered, start.clone()));
            }
            segment.read = segment.read.merge(read);
            covered = segment.end.clone();
        }
        if covered < span.end {
            gaps.push((covered, span.end.clone()));
        }
        for (start, end) in gaps {
            self.0.insert(start, Segment { end, read });
        }
        self.join(span);
    }

    /// Splits the segment that contains `key` at that key.
    fn cut(&mut self, key: &Key) {
        let Some((_, segment)) = self.0.range_mut::<Key, _>(..key).next_back() else {
            return;
        };
        if *key < segment.end {
            let right = Segment { end: std::mem::replace(&mut segment.end, key.clone()), read: segment.read };
            self.0.insert(key.clone(), right);
        }
    }

    /// Joins equal adjacent segments within `span`, so that repeated scans do not grow the map.
    fn join(&mut self, span: &Span) {
        let starts: Vec<Key> = self
            .0
            .range::<Key, _>((Bound::Included(&span.start), Bound::Excluded(&span.end)))
            .map(|(start, _)| start.clone())
            .collect();
        for pair in starts.windows(2).rev() {
            let (left, right) = (&pair[0], &pair[1]);
            let right_segment = self.0[right].clone();
            let left_segment = self.0.get_mut(left).expect("a start that was just listed");
            if left_segment.end == *right && left_segment.read == right_segment.read {
                left_segment.end = right_segment.end;
                self.0.remove(right);
            }
        }
    }
}

impl Entries for Segments {
    fn len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    //! The commands: `read SPAN at=N [by=T]`, `write KEY at=N by=T` (prints `ok` or the conflicting timestamp) and
    //! `lowwater N`. A span is `a` for a point, or `a-c` for `[a, c)`.

    use std::error::Error;

    use super::*;

    struct Fixture(TimestampCache);

    impl goldenscript::Runner for Fixture {
        type Command = goldenscript::Command;

        fn run(&mut self, command: &Self::Command, _: &goldenscript::Context) -> Result<String, Box<dyn Error>> {
            let mut args = command.consume_args();
            let number =
                |name: &str, args: &mut goldenscript::ArgumentConsumer<'_>| -> Result<Option<u64>, Box<dyn Error>> {
                    Ok(args.take_key(name).map(str::parse).transpose()?)
                };
            let at = Timestamp(number("at", &mut args)?.unwrap_or(0));
            let by = number("by", &mut args)?.map(TxnId);
            let target = args.next_pos().ok_or("SPAN, KEY or N")?;
            args.reject_next()?;
            let response = match command.name.as_str() {
                "read" => {
                    let span = match target.split_once('-') {
                        Some((start, end)) => Span::new(start.into(), end.into()),
                        None => Span::point(target.into()),
                    };
                    self.0.raise(&span, Read { at, reader: by });
                    String::new()
                }
                "write" => match self.0.obstacle(&target.into(), at, by.ok_or("by=T")?) {
                    None => "ok".into(),
                    Some(above) => format!("needs a number above {}", above.0),
                },
                "lowwater" => {
                    self.0.raise_low_water(Timestamp(target.parse()?));
                    String::new()
                }
                "shrink" => {
                    self.0 = TimestampCache::new(target.parse()?);
                    String::new()
                }
                other => return Err(format!("no command {other}").into()),
            };
            Ok(response)
        }
    }

    #[test]
    fn stories() {
        for entry in std::fs::read_dir("testscripts/read_cache").unwrap() {
            goldenscript::run(&mut Fixture(TimestampCache::new(1024)), entry.unwrap().path()).unwrap();
        }
    }

    #[test]
    fn a_collapsed_cache_is_empty_and_forbids_no_less() {
        let (cache, writer) = (TimestampCache::new(1024), TxnId(1));
        cache.raise_point(&"a".into(), Read { at: Timestamp(20), reader: None });
        cache.raise(&Span::new("m".into(), "p".into()), Read { at: Timestamp(10), reader: None });
        cache.collapse();
        assert!(cache.points.iter().all(|shard| shard.lock().evictable.young.0.capacity() == 0));
        assert_eq!(cache.spans.lock().young.len(), 0);
        assert_eq!(cache.obstacle(&"a".into(), Timestamp(20), writer), Some(Timestamp(20)));
        assert!(cache.obstacle(&"n".into(), Timestamp(10), writer) >= Some(Timestamp(10)));
        assert_eq!(cache.obstacle(&"a".into(), Timestamp(21), writer), None);
    }

    #[test]
    fn a_run_is_obstructed_only_by_a_read_of_one_of_its_keys() {
        let run = Block::of_monotonic_keys(["b", "d", "f"].map(Key::from).iter()).unwrap();
        let (at, writer, point) = (Timestamp(10), TxnId(1), |key: &str| Span::point(key.into()));
        let between = |start: &str, end: &str| Span::new(start.into(), end.into());
        let spans =
            [point("c"), point("d"), between("a", "c"), between("c", "d"), between("f", "g"), between("g", "h")];
        for span in &spans {
            for (read_at, reader) in [(9, None), (10, Some(writer)), (10, None), (11, Some(writer))] {
                let (cache, read) = (TimestampCache::new(1024), Read { at: Timestamp(read_at), reader });
                cache.raise(span, read);
                let expected = read.forbids(at, writer) && run.keys().any(|key| span.contains(&key));
                assert_eq!(cache.obstructs_run(&run, at, writer), expected, "{span} {read:?}");
            }
        }
    }

    #[test]
    fn a_read_in_the_future_pushes_only_writers_of_its_key() {
        let (cache, writer) = (TimestampCache::new(16), TxnId(1));
        let keys = || (0..200).map(|number| Key::from(format!("{number}").as_str()));
        cache.pin(&"version".into(), Timestamp(1000));
        keys().for_each(|key| cache.raise_point(&key, Read { at: Timestamp(10), reader: None }));
        cache.collapse();
        assert!(keys().all(|key| cache.obstacle(&key, Timestamp(11), writer).is_none()));
        assert_eq!(cache.obstacle(&"version".into(), Timestamp(1000), writer), Some(Timestamp(1000)));
        assert_eq!([1000, 1001].map(|at| cache.is_below(Timestamp(at))), [false, true]);
        cache.pin(&"version".into(), Timestamp(20));
        assert_eq!(
            [20, 21].map(|at| cache.obstacle(&"version".into(), Timestamp(at), writer)),
            [Some(Timestamp(20)), None]
        );
    }

    #[test]
    fn the_cache_does_not_keep_a_receive_buffer_alive() {
        let buffer = bytes::Bytes::from((0..100).collect::<Vec<u8>>());
        let (cache, read) = (TimestampCache::new(1024), Read { at: Timestamp(1), reader: None });
        cache.raise_point(&Key::new(buffer.slice(..50)), read);
        cache.raise(&Span::new(Key::new(buffer.slice(..50)), Key::new(buffer.slice(50..))), read);
        assert!(buffer.is_unique());
    }

    #[test]
    fn a_span_with_long_bounds_is_widened() {
        let (cache, long) = (TimestampCache::new(1024), |byte: u8| Key::from(vec![byte; 1 << 20]));
        cache.raise(&Span::new(long(2), long(4).successor()), Read { at: Timestamp(10), reader: None });
        let is_pushed = |byte: u8| cache.obstacle(&long(byte), Timestamp(10), TxnId(1)).is_some();
        assert_eq!([1, 2, 4, 5].map(is_pushed), [false, true, true, false]);
        let spans = cache.spans.lock();
        let (start, segment) = spans.young.0.first_key_value().unwrap();
        assert_eq!([start.len(), segment.end.len()], [keyspace::TRACKED_KEY_BYTES_MAX; 2]);
    }

    /// Compares with a list of all reads. The cache may forbid more after an eviction, but never less.
    #[test]
    fn never_forbids_less_than_a_list_of_all_reads() {
        use rand::{Rng, SeedableRng};
        for (entries, exact) in [(100_000, true), (64, false)] {
            let mut rng = rand::rngs::SmallRng::seed_from_u64(7);
            let cache = TimestampCache::new(entries);
            let mut list: Vec<(Span, Read)> = Vec::new();
            let key = |n: u32| Key::from(format!("{n:03}").as_str());
            for step in 0..4_000u64 {
                let reader = rng.random_bool(0.8).then(|| TxnId(rng.random_range(0..5)));
                let read = Read { at: Timestamp(step / 2 + rng.random_range(0..20)), reader };
                let start = rng.random_range(0..200);
                let span = if rng.random_bool(0.5) {
                    Span::point(key(start))
                } else {
                    Span::new(key(start), key(start + rng.random_range(1..30)))
                };
                cache.raise(&span, read);
                list.push((span, read));
                let (target, writer) = (key(rng.random_range(0..230)), TxnId(rng.random_range(0..5)));
                let at = Timestamp(rng.random_range(0..step / 2 + 25));
                let reads = list.iter().filter(|(span, _)| span.contains(&target)).map(|(_, read)| *read);
                let highest = reads.fold(Read::default(), Read::merge);
                let expected = highest.forbids(at, writer).then_some(highest.at);
                let told = cache.obstacle(&target, at, writer);
                assert!(told >= expected, "step {step}: {told:?} < {expected:?}");
                assert!(!exact || told == expected, "step {step}: {told:?} != {expected:?}");
            }
        }
    }
}
