//! Counts requests by segment, which is the part of one index in one span of a range, and finds the hot keys.
//!
//! The input is the sample that each leader keeps for load-based splitting, so a request costs nothing more.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use keyspace::{Key, SpanSet, encoding};
use ranges::replica::load::{Sample, Window};
use rpc::cluster::TrafficSample;

/// Beyond this many segments, adjacent cold ones within one index are counted together.
const SEGMENTS_TARGET: usize = 48;
/// If more than this many remain, the coldest are dropped.
const SEGMENTS_MAX: usize = 128;
const HOT_KEYS_MAX: usize = 8;
/// A key that was sampled less often in a second is indistinguishable from chance.
const HOT_SAMPLES_MIN: usize = 3;
/// Longer keys are truncated, which bounds the size of a sample.
const KEY_BYTES_MAX: usize = 128;

pub type Counted = Vec<(Key, u64)>;

#[derive(Default)]
pub struct KeyCounts {
    segments: BTreeMap<Key, u64>,
    hot_keys: BTreeMap<Key, u64>,
}

impl KeyCounts {
    /// A scan counts where it starts.
    pub fn add(&mut self, spans: &SpanSet, window: &Window) {
        let requests = |samples: &[&Sample]| samples.iter().map(|sample| sample.keys()).sum::<f64>().round() as u64;
        let mut samples: Vec<&Sample> = window.samples.iter().filter(|sample| sample.cost.keys > 0).collect();
        samples.sort_unstable_by(|a, b| a.span.cmp(&b.span));
        for same in samples.chunk_by(|a, b| segment_start(spans, a) == segment_start(spans, b)) {
            count(&mut self.segments, segment_start(spans, same[0]), requests(same));
        }
        for same in samples.chunk_by(|a, b| a.span == b.span).filter(|same| same.len() >= HOT_SAMPLES_MIN) {
            if let Some(key) = same[0].span.as_point() {
                count(&mut self.hot_keys, key, requests(same));
            }
        }
    }

    pub fn add_sample(&mut self, sample: &TrafficSample) {
        sample.segments.iter().for_each(|(start, requests)| count(&mut self.segments, start, *requests));
        sample.hot_keys.iter().for_each(|(key, requests)| count(&mut self.hot_keys, key, *requests));
    }

    /// The segments in key order, and the hot keys with the hottest first.
    pub fn finish(self) -> (Counted, Counted) {
        let mut segments = hottest(coarsen(self.segments.into_iter().collect()), SEGMENTS_MAX);
        segments.sort_unstable();
        (segments, hottest(self.hot_keys.into_iter().collect(), HOT_KEYS_MAX))
    }
}

/// A sample that has just left the range counts at the start of its index.
fn segment_start<'k>(spans: &'k SpanSet, sample: &'k Sample) -> &'k [u8] {
    let index = index_prefix(&sample.span.start);
    spans.span_at(&sample.span.start).map_or(index, |span| index.max(&span.start[..]))
}

/// The key is copied, because it may share its memory with a large request.
fn count(counts: &mut BTreeMap<Key, u64>, key: &[u8], requests: u64) {
    let key = &key[..key.len().min(KEY_BYTES_MAX)];
    match counts.get_mut(key) {
        Some(sum) => *sum += requests,
        None => drop(counts.insert(Key::from(key), requests)),
    }
}

/// The bytes of `key` that name its table and its index.
pub fn index_prefix(key: &[u8]) -> &[u8] {
    let mut rest = key;
    match encoding::take_uint(&mut rest).and_then(|_| encoding::take_uint(&mut rest)) {
        Some(_) => &key[..key.len() - rest.len()],
        None => key,
    }
}

fn coarsen(mut segments: Counted) -> Counted {
    if segments.len() > SEGMENTS_TARGET {
        let share = segments.iter().map(|(_, requests)| requests).sum::<u64>() / SEGMENTS_TARGET as u64;
        segments.dedup_by(|(start, requests), (earlier, sum)| {
            let is_merged = *sum + *requests <= share && index_prefix(start) == index_prefix(earlier);
            *sum += if is_merged { *requests } else { 0 };
            is_merged
        });
    }
    segments
}

fn hottest(mut counted: Counted, count: usize) -> Counted {
    counted.sort_by_key(|(_, requests)| Reverse(*requests));
    counted.truncate(count);
    counted.shrink_to_fit();
    counted
}

#[cfg(test)]
mod tests {
    use keyspace::{IndexId, NodeId, Span, TableId, index_span};
    use ranges::replica::load::Cost;

    use super::*;

    fn key(table: u64, row: Option<u16>) -> Key {
        let start = index_span(TableId(table), IndexId::PRIMARY).start;
        Key::from(start.iter().copied().chain(row.into_iter().flat_map(u16::to_be_bytes)).collect::<Vec<_>>())
    }

    fn window(requests: u64, keys: impl IntoIterator<Item = Key>) -> Window {
        let keys = Vec::from_iter(keys);
        let (cost, weight) = (Cost { leader: 1, keys: 1, ..Cost::default() }, requests as f64 / keys.len() as f64);
        let sample = |key| Sample { span: Span::point(key), gateway: NodeId(1), cost, commit: None, weight };
        Window { samples: keys.into_iter().map(sample).collect(), ..Window::default() }
    }

    #[test]
    fn a_range_is_divided_by_index_and_its_hot_key_is_found() {
        let (start, hot) = (key(1000, Some(5)), key(1001, Some(7)));
        let samples = (5..15).map(|row| key(1000, Some(row))).chain(vec![hot.clone(); 30]);
        let mut counts = KeyCounts::default();
        counts.add(&Span::new(start.clone(), Key::MAX).into(), &window(400, samples));
        assert_eq!(counts.finish(), (vec![(start, 100), (key(1001, None), 300)], vec![(hot, 300)]));
    }

    #[test]
    fn each_span_of_a_range_has_its_own_load() {
        let row = |row: u16| key(1000, Some(row));
        let spans: SpanSet = [Span::new(row(10), row(20)), Span::new(row(30), row(40))].into_iter().collect();
        let mut counts = KeyCounts::default();
        counts.add(&spans, &window(300, [11, 35, 36].map(row)));
        assert_eq!(counts.finish().0, [(row(10), 100), (row(30), 200)]);
    }

    #[test]
    fn cold_ranges_are_merged_but_a_hot_one_stays_apart() {
        let mut counts = KeyCounts::default();
        for row in 0..10_000 {
            let start = key(1000, Some(row));
            counts.add(
                &Span::new(start.clone(), Key::MAX).into(),
                &window(if row == 4_321 { 5_000 } else { 1 }, [start.clone()]),
            );
        }
        let (segments, _) = counts.finish();
        assert!(segments.len() <= SEGMENTS_TARGET && segments.contains(&(key(1000, Some(4_321)), 5_000)));
        assert_eq!(segments.iter().map(|(_, requests)| requests).sum::<u64>(), 14_999);
    }
}
