//! Checks a history.
//!
//! The model does not predict which statements wait or fail. It takes the acknowledged writes as given, and requires
//! that they explain every row that a session has seen.

mod counters;
mod product;
mod responses;
mod rows;
mod snapshot;
#[cfg(test)]
mod tests;
mod timeline;

pub use product::Product;

use crate::history::History;
use crate::violation::{Symptom, Violation};
use timeline::Timeline;

/// Returns the violations, those that explain others first.
pub fn check(history: &History, product: Product) -> Vec<Violation> {
    let mut violations = responses::check(history, product);
    if history.is_complete() {
        let timeline = Timeline::of(history);
        violations.extend(rows::check(&timeline, product));
        violations.extend(counters::check_sequence(&timeline));
        violations.extend(counters::check_cursors(history));
    }
    violations.sort_by_key(|violation| match violation.symptom {
        Symptom::LostConnection => 0,
        Symptom::SerializationFailure => 2,
        _ => 1,
    });
    violations
}
