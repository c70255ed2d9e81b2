//! Finds the responses that are wrong whatever the other sessions have done.

use super::product::Product;
use crate::history::{Event, Failure, History, show};
use crate::script::{Effect, Isolation, Request};
use crate::violation::{Symptom, Violation};

const PLACEHOLDER: &str = "???";
const UNDEFINED_TABLE: &str = "42P01";

pub fn check(history: &History, product: Product) -> Vec<Violation> {
    let mut violations = Vec::new();
    for (position, event) in history.events.iter().enumerate() {
        if let Some(failure) = event.response.failure.as_ref().filter(|it| !product.excuses(&it.to_string())) {
            let symptom = classify(failure, event, history);
            violations.extend(symptom.map(|symptom| symptom.at(position, failure.to_string())));
        }
        for row in event.response.rows.values().flatten() {
            if row.values().flatten().any(|value| value.contains(PLACEHOLDER)) {
                violations.push(Symptom::Placeholder.at(position, show(row)));
            } else if matches!(first_effect(event), Some(Effect::Verify)) {
                violations.push(Symptom::Corruption.at(position, format!("{} violates a constraint", show(row))));
            }
        }
    }
    violations
}

fn first_effect(event: &Event) -> Option<&Effect> {
    event.request.statements().first().map(|statement| &statement.effect)
}

/// A commit waits only briefly for the read locks of a prepared SERIALIZABLE transaction.
fn overlaps_prepared(event: &Event, history: &History) -> bool {
    let mut others = history.events.iter().enumerate().filter(|(_, other)| other.session != event.session);
    others.any(|(position, other)| {
        let next = history.events[position + 1..].iter().find(|next| next.session == other.session);
        matches!(other.request, Request::Prepare { .. })
            && history.levels[other.session] == Isolation::Serializable
            && other.response.failure.is_none()
            && !event.time.precedes(other.time)
            && next.is_none_or(|decision| !decision.time.precedes(event.time))
    })
}

fn classify(failure: &Failure, event: &Event, history: &History) -> Option<Symptom> {
    let (code, message) = match failure {
        Failure::Hang => return Some(Symptom::Hang),
        Failure::Disconnected(_) => return Some(Symptom::LostConnection),
        Failure::Sql { code, message } => (code.as_str(), message),
    };
    match code {
        "XX000" => Some(Symptom::InternalError),
        "XX001" | "XX002" => Some(Symptom::Corruption),
        _ if message.contains(PLACEHOLDER) => Some(Symptom::Placeholder),
        _ if code != "40003" && matches!(event.request, Request::Decide { .. }) => Some(Symptom::InternalError),
        "40001" if overlaps_prepared(event, history) => None,
        "40001" if history.levels[event.session] == Isolation::ReadCommitted => Some(Symptom::SerializationFailure),
        // A table that does not exist counts as empty.
        UNDEFINED_TABLE => None,
        _ => matches!(first_effect(event), Some(Effect::Verify | Effect::Contents(_))).then_some(Symptom::Corruption),
    }
}
