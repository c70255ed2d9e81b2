//! Makes the script of a seed.
//!
//! Each round uses only a few [features](generator::Feature) on a few rows, so that its statements meet often (swarm
//! testing: Groce et al., 2012). The generator does not know which statements will succeed. It remembers the objects that it has
//! tried to create, and a statement on one that does not exist simply fails.

mod constraints;
mod dml;
mod generator;
mod objects;
mod sessions;
mod setup;
mod swaps;
mod tables;

use crate::script::Script;
pub use generator::Feature;
use generator::Generator;

pub fn script(seed: u64, features: &[Feature]) -> Script {
    let mut generator = Generator::new(seed, features);
    let setup = generator.setup();
    let (levels, steps) = generator.sessions();
    Script { levels, setup, steps, audit: generator.audit }
}
