//! The size of a TPC-C database, and the random values that the specification prescribes (clauses 2.1.6 and 4.3.2).

use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

pub const DISTRICTS: i32 = 10;

/// The constant `C` of the last names at load time and at run time. Their difference must be in 65..=119, but not 96 or 112.
const NAME_SHIFT_LOAD: i32 = 157;
const NAME_SHIFT_RUN: i32 = 223;

const SYLLABLES: [&str; 10] = ["BAR", "OUGHT", "ABLE", "PRI", "PRES", "ESE", "ANTI", "CALLY", "ATION", "EING"];

#[derive(Clone, Copy, Debug, clap::Args)]
#[group(skip)]
pub struct Size {
    /// Number of warehouses, about 100 MB each
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(i32).range(1..=100_000))]
    pub warehouses: i32,
    /// Customers per district; lower it only for a quick trial
    #[arg(long, default_value_t = 3000, value_parser = clap::value_parser!(i32).range(10..=3000))]
    pub customers: i32,
    /// Number of items; lower it only for a quick trial
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(i32).range(10..=100_000))]
    pub items: i32,
}

pub struct Random {
    pub rng: StdRng,
    pub size: Size,
}

impl Random {
    pub fn new(seed: u64, size: Size) -> Random {
        Random { rng: StdRng::seed_from_u64(seed), size }
    }

    /// Uniform, with both ends included.
    pub fn between(&mut self, low: i32, high: i32) -> i32 {
        self.rng.random_range(low..=high)
    }

    pub fn percent(&mut self, chance: i32) -> bool {
        self.between(1, 100) <= chance
    }

    /// The specification's non-uniform `NURand`.
    fn skewed(&mut self, mask: i32, shift: i32, low: i32, high: i32) -> i32 {
        ((self.between(0, mask) | self.between(low, high)) + shift) % (high - low + 1) + low
    }

    pub fn district(&mut self) -> i32 {
        self.between(1, DISTRICTS)
    }

    pub fn customer(&mut self) -> i32 {
        self.skewed(1023, 259, 1, self.size.customers)
    }

    pub fn item(&mut self) -> i32 {
        self.skewed(8191, 7911, 1, self.size.items)
    }

    /// A warehouse other than `home`, if there is one.
    pub fn remote_warehouse(&mut self, home: i32) -> i32 {
        match self.size.warehouses {
            1 => home,
            count => (home - 1 + self.between(1, count - 1)) % count + 1,
        }
    }

    /// The last name that customer `id` is loaded with. The first 1,000 customers have all names in turn.
    pub fn last_name_of(&mut self, id: i32) -> String {
        last_name(if id <= 1000 { id - 1 } else { self.skewed(255, NAME_SHIFT_LOAD, 0, 999) })
    }

    /// A last name that every district has.
    pub fn last_name(&mut self) -> String {
        last_name(self.skewed(255, NAME_SHIFT_RUN, 0, self.size.customers.min(1000) - 1))
    }

    pub fn text(&mut self, shortest: usize, longest: usize) -> String {
        let length = self.rng.random_range(shortest..=longest);
        Alphanumeric.sample_string(&mut self.rng, length)
    }

    /// The `data` of an item or its stock. One in ten is marked as a brand product.
    pub fn product_data(&mut self) -> String {
        const MARK: &str = "ORIGINAL";
        let mut data = self.text(26, 50);
        if self.percent(10) {
            let start = self.rng.random_range(0..=data.len() - MARK.len());
            data.replace_range(start..start + MARK.len(), MARK);
        }
        data
    }

    /// Two street lines, city, state and zip code, separated by tabs.
    pub fn address(&mut self) -> String {
        let [first, second, city] = [(); 3].map(|()| self.text(10, 20));
        format!("{first}\t{second}\t{city}\t{}\t{:04}11111", self.text(2, 2), self.between(0, 9999))
    }

    /// An amount between two numbers of cents.
    pub fn money(&mut self, low: i32, high: i32) -> String {
        let cents = self.between(low, high);
        format!("{}.{:02}", cents / 100, cents % 100)
    }

    /// A tax or discount of up to `highest` ten-thousandths.
    pub fn rate(&mut self, highest: i32) -> String {
        format!("0.{:04}", self.between(0, highest))
    }
}

fn last_name(number: i32) -> String {
    [100, 10, 1].map(|unit| SYLLABLES[(number / unit % 10) as usize]).concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_names_match_the_examples_of_the_specification() {
        assert_eq!([last_name(371), last_name(40)], ["PRICALLYOUGHT", "BARPRESBAR"]);
    }

    #[test]
    fn a_remote_warehouse_is_any_other_one() {
        let mut random = Random::new(1, Size { warehouses: 3, customers: 30, items: 100 });
        let chosen: std::collections::BTreeSet<i32> = (0..100).map(|_| random.remote_warehouse(2)).collect();
        assert_eq!(Vec::from_iter(chosen), [1, 3]);
    }
}
