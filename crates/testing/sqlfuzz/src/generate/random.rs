//! The seeded source of all choices.

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};

pub struct Random(StdRng);

impl Random {
    pub fn new(seed: u64) -> Random {
        Random(StdRng::seed_from_u64(seed))
    }

    /// A number from `low` to `high`, both included.
    pub fn between(&mut self, low: usize, high: usize) -> usize {
        self.0.random_range(low..=high)
    }

    pub fn below(&mut self, bound: usize) -> usize {
        self.0.random_range(0..bound)
    }

    pub fn percent(&mut self, chance: usize) -> bool {
        self.below(100) < chance
    }

    pub fn choose<T: Clone>(&mut self, items: &[T]) -> Option<T> {
        items.choose(&mut self.0).cloned()
    }

    /// Like [`Random::choose`], for a slice that is never empty.
    pub fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())].clone()
    }

    pub fn choose_where<T: Clone>(&mut self, items: &[T], wanted: impl Fn(&T) -> bool) -> Option<T> {
        self.choose(&items.iter().filter(|item| wanted(item)).collect::<Vec<_>>()).cloned()
    }

    pub fn shuffled<T: Clone>(&mut self, items: &[T]) -> Vec<T> {
        let mut items = items.to_vec();
        items.shuffle(&mut self.0);
        items
    }

    /// Between one and `most` of the items, in random order.
    pub fn some<T: Clone>(&mut self, items: &[T], most: usize) -> Vec<T> {
        let mut items = self.shuffled(items);
        items.truncate(self.between(1, most));
        items
    }
}
