//! Checks the state that a rollback or a restart of a statement does not restore by itself: sequences and cursors.

use super::timeline::{Operation, Timeline};
use crate::history::{History, number};
use crate::script::{Change, Effect};
use crate::violation::{Symptom, Violation};

/// Two committed calls of `nextval` return the same value only if the sequence was restarted between them.
pub fn check_sequence(timeline: &Timeline) -> Option<Violation> {
    let operations = || timeline.committed().flat_map(|transaction| &transaction.operations);
    let may_restart_between = |first: &Operation, second: &Operation| {
        let mut restarts = operations().filter(|it| matches!(it.effect, Effect::Schema(Change::RestartSequence)));
        restarts.any(|restart| !restart.time.precedes(first.time) && !second.time.precedes(restart.time))
    };
    let calls: Vec<&Operation> = operations().filter(|it| matches!(it.effect, Effect::Nextval)).collect();
    let mut pairs = calls.iter().enumerate().flat_map(|(at, a)| calls[..at].iter().map(move |b| (a, b)));
    let (a, b) = pairs.find(|(a, b)| a.rows == b.rows && !may_restart_between(a, b) && !may_restart_between(b, a))?;
    Some(Symptom::WrongCounter.at(a.event, format!("step {} has got the same value", b.event)))
}

/// A cursor returns consecutive numbers. After a request that has failed, its position is unknown.
pub fn check_cursors(history: &History) -> Option<Violation> {
    let mut positions = vec![None; history.levels.len()];
    for (at, event) in history.events.iter().enumerate() {
        let position = &mut positions[event.session];
        for (index, statement) in event.request.statements().iter().enumerate() {
            match statement.effect {
                Effect::Declare | Effect::Fetch if event.response.failure.is_some() => *position = None,
                Effect::Declare => *position = Some(0),
                Effect::Fetch => {
                    let fetched = event.response.rows_of(index).first().and_then(|row| number(row, "i"));
                    if let Some(last) = position.filter(|last| fetched != Some(last + 1)) {
                        return Some(Symptom::WrongCounter.at(at, format!("the cursor should return {}", last + 1)));
                    }
                    *position = fetched;
                }
                _ => {}
            }
        }
    }
    None
}
