//! The range cache, which maps each known span to the route of its range.
//!
//! Of two descriptors that contain a key, the one with the higher `epoch.span` is the later one. So a descriptor is cached only
//! for the keys that no later one is known to hold, and it evicts the earlier ones that it overlaps.

use std::sync::Arc;

use keyspace::{Key, NodeId, RangeId, SmallMap, Span, SpanSet, compare_keys};
use rpc::range::RangeDescriptor;

use super::Route;

/// Entries do not overlap. A route that has any entry has one for its lowest key.
#[derive(Default)]
pub(super) struct RangeCache {
    by_start: SmallMap<Key, Entry>,
}

struct Entry {
    end: Key,
    route: Arc<Route>,
}

impl RangeCache {
    pub fn at(&self, key: &[u8]) -> Option<&Arc<Route>> {
        let entry = self.by_start.at_or_below(key)?;
        compare_keys(key, &entry.end).is_lt().then_some(&entry.route)
    }

    /// The route of the keys just below `end`.
    pub fn before(&self, end: &Key) -> Option<&Arc<Route>> {
        let (_, entry) = self.by_start.range::<Key, _>(..end).next_back()?;
        (entry.end >= *end).then_some(&entry.route)
    }

    pub fn of_range(&self, range: RangeId) -> Option<&Arc<Route>> {
        self.by_start.iter().map(|(_, entry)| &entry.route).find(|route| route.descriptor.id == range)
    }

    pub fn learn(&mut self, descriptor: RangeDescriptor, leader: Option<NodeId>) {
        if let Some(known) = self.at(descriptor.spans.start()).filter(|known| known.descriptor.id == descriptor.id) {
            if known.descriptor == descriptor && leader.is_some() {
                known.set_leader(leader);
            }
            if known.descriptor == descriptor || known.descriptor.epoch > descriptor.epoch {
                return;
            }
        }
        let is_later = |route: &Arc<Route>| {
            route.descriptor.id != descriptor.id && route.descriptor.epoch.span > descriptor.epoch.span
        };
        let (later, earlier): (Vec<_>, Vec<_>) = self.overlapping(&descriptor.spans).into_iter().partition(is_later);
        let held = later.iter().fold(descriptor.spans.clone(), |held, route| held.difference(route.spans()));
        // A range loses its lowest key only when it is subsumed.
        if !held.contains(descriptor.spans.start()) {
            return;
        }
        // Both sides of a split start with the same leader.
        let leader = leader.or_else(|| earlier.iter().chain(&later).find_map(|route| route.leader()));
        let leader = leader.filter(|node| descriptor.replicas.iter().any(|replica| replica.node == *node));
        earlier.iter().for_each(|route| self.remove(route));
        let route = Arc::new(Route::new(descriptor, leader));
        for span in &held {
            debug_assert!(self.routes_in(span).next().is_none(), "the entries of the range cache overlap in {span}");
            let entry = || Entry { end: span.end.clone(), route: route.clone() };
            self.by_start.get_or_insert_with(span.start.clone(), entry);
        }
    }

    pub fn remove(&mut self, route: &Arc<Route>) {
        let entries = route.spans().iter().flat_map(|span| self.by_start.range::<Key, _>(&span.start..&span.end));
        let own = entries.filter(|(_, entry)| Arc::ptr_eq(&entry.route, route));
        let starts: Vec<Key> = own.map(|(start, _)| start.clone()).collect();
        for start in starts {
            self.by_start.remove(&start);
        }
    }

    /// The routes that have an entry in `spans`, each once.
    fn overlapping(&self, spans: &SpanSet) -> Vec<Arc<Route>> {
        let mut routes: Vec<Arc<Route>> = spans.iter().flat_map(|span| self.routes_in(span)).cloned().collect();
        routes.sort_by(|a, b| a.identity().cmp(&b.identity()));
        routes.dedup_by(|a, b| Arc::ptr_eq(a, b));
        routes
    }

    fn routes_in<'a>(&'a self, span: &'a Span) -> impl Iterator<Item = &'a Arc<Route>> {
        let within = self.by_start.range::<Key, _>(&span.start..&span.end).map(|(_, entry)| &entry.route);
        self.at(&span.start).into_iter().chain(within)
    }
}

#[cfg(test)]
mod tests {
    use keyspace::Epoch;

    use super::*;

    /// Each letter stands for the keys that begin with it.
    fn learn(cache: &mut RangeCache, id: u64, epoch: u64, letters: &str) {
        let spans = letters.bytes().map(|letter| Span::prefix(Key::from(&[letter][..]))).collect();
        let epoch = Epoch { config: 1, span: epoch };
        cache.learn(RangeDescriptor { id: RangeId(id), epoch, spans, replicas: Vec::new() }, None);
    }

    /// The ranges of the letters from a to e, with 0 for an unknown one.
    fn ids(cache: &RangeCache) -> [u64; 5] {
        b"abcde".map(|letter| {
            let (key, id) = (Key::from(&[letter][..]), |route: &Arc<Route>| route.descriptor.id.0);
            assert_eq!(cache.at(&key).map(id), cache.before(&key.prefix_end()).map(id));
            cache.at(&key).map_or(0, id)
        })
    }

    #[test]
    fn each_key_has_its_latest_known_range() {
        let mut cache = RangeCache::default();
        learn(&mut cache, 2, 1, "abcde");
        learn(&mut cache, 3, 2, "bd");
        assert_eq!(ids(&cache), [0, 3, 0, 3, 0]);
        // A stale directory still leads to the range that can correct it.
        learn(&mut cache, 2, 1, "abcde");
        assert_eq!(ids(&cache), [2, 3, 2, 3, 2]);
        learn(&mut cache, 2, 2, "ace");
        assert!(Arc::ptr_eq(cache.at(b"a").unwrap(), cache.at(b"e").unwrap()));

        // The keys of e move to range 3, and a node that has missed this still reports the range that carried them.
        learn(&mut cache, 3, 4, "bde");
        learn(&mut cache, 4, 3, "e");
        learn(&mut cache, 3, 2, "bd");
        assert_eq!(ids(&cache), [0, 3, 0, 3, 3]);
        learn(&mut cache, 2, 3, "ac");
        let route = cache.at(b"d").unwrap().clone();
        cache.remove(&route);
        assert_eq!(ids(&cache), [2, 0, 2, 0, 0]);
    }
}
