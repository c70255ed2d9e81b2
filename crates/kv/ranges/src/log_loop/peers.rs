//! The replicas that one thread holds, by range. They are boxed, so that they move between threads cheaply.

use std::collections::BTreeMap;

use keyspace::RangeId;

use super::peer::Peer;

#[derive(Default)]
pub struct Peers(BTreeMap<RangeId, Box<Peer>>);

impl Peers {
    pub fn get(&self, range: &RangeId) -> Option<&Peer> {
        self.0.get(range).map(|peer| &**peer)
    }

    pub fn get_mut(&mut self, range: &RangeId) -> Option<&mut Peer> {
        self.0.get_mut(range).map(|peer| &mut **peer)
    }

    pub fn contains(&self, range: RangeId) -> bool {
        self.0.contains_key(&range)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&RangeId, &Peer)> {
        self.0.iter().map(|(range, peer)| (range, &**peer))
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&RangeId, &mut Peer)> {
        self.0.iter_mut().map(|(range, peer)| (range, &mut **peer))
    }

    pub fn values(&self) -> impl Iterator<Item = &Peer> {
        self.0.values().map(|peer| &**peer)
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut Peer> {
        self.0.values_mut().map(|peer| &mut **peer)
    }

    pub fn insert(&mut self, peer: Box<Peer>) {
        let previous = self.0.insert(peer.replica.range, peer);
        assert!(previous.is_none(), "a node has one replica of a range");
    }

    pub fn remove(&mut self, range: &RangeId) -> Option<Box<Peer>> {
        self.0.remove(range)
    }

    /// Takes all replicas of `other`, in time proportional to the smaller of the two.
    pub fn absorb(&mut self, other: &mut Peers) {
        if self.0.len() < other.0.len() {
            std::mem::swap(self, other);
        }
        while let Some((_, peer)) = other.0.pop_last() {
            self.insert(peer);
        }
    }
}

impl std::ops::Index<&RangeId> for Peers {
    type Output = Peer;

    fn index(&self, range: &RangeId) -> &Peer {
        &self.0[range]
    }
}
