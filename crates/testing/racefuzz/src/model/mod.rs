//! Checks a history.
//!
//! The model does not predict which statements wait or fail. It takes the acknowledged writes as given, and requires
//! that they explain every row that a session has seen.

mod counters;
mod names;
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
use timeline::{Order, Timeline};

/// Returns the violations, those that explain others first.
pub fn check(history: &History, product: Product) -> Vec<Violation> {
    let mut violations = responses::check(history, product);
    if history.is_complete() {
        let timeline = Timeline::of(history, Order::AtCommit);
        let mut unexplained = rows::check(&timeline, product);
        if !unexplained.is_empty() && rows::check(&Timeline::of(history, Order::AtStart), product).is_empty() {
            unexplained.iter_mut().for_each(|violation| violation.symptom = Symptom::CommitOrder);
        }
        violations.extend(unexplained);
        violations.extend(names::check(&timeline));
        violations.extend(counters::check_sequence(&timeline));
        violations.extend(counters::check_cursors(history));
    }
    violations.sort_by_key(|violation| match violation.symptom {
        Symptom::LostConnection => 0,
        Symptom::SerializationFailure | Symptom::CommitOrder => 2,
        _ => 1,
    });
    violations
}
