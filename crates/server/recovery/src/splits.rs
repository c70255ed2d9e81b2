//! Extends a plan to the ranges that are created while it is applied.
//!
//! The end of a surviving log may hold a split that no report shows, because the replica did not know that it was committed. The
//! new range has the old members, and may have commits above the recovery point. So it shares the fate of its keys in the plan.

use keyspace::{Key, RangeId};

use super::file::{Action, Step};

/// The step for an initialized replica that begins at `start`, if it was split off one that `steps`, those of its node, continue.
pub fn step_of(steps: &[Step], range: RangeId, start: &Key, (last_term, last_index): (u64, u64)) -> Option<Step> {
    if steps.iter().any(|step| step.range == range.0) {
        return None;
    }
    steps.iter().find_map(|parent| {
        let action = match &parent.action {
            Action::Alone { keys, without, .. } if keys.to_set().contains(start) => {
                // Another node has applied the split, and its replica continues.
                let is_taken = without.to_set().contains(start);
                if is_taken { Action::Remove { last_term, last_index } } else { parent.action.clone() }
            }
            Action::Alone { .. } | Action::Remove { .. } | Action::Empty { .. } => return None,
        };
        Some(Step { node: parent.node, range: range.0, action })
    })
}

#[cfg(test)]
mod tests {
    use keyspace::Span;

    use super::super::file::Spans;
    use super::*;

    #[test]
    fn a_new_range_continues_like_its_parent_unless_another_has_its_keys() {
        let spans = |start: &str, end: &str| Spans::of(&Span::new(start.into(), end.into()).into());
        let (keys, without) = (spans("c", "p"), spans("m", "p"));
        let alone = Action::Alone { last_term: 6, last_index: 30, config: 9, span: 8, keys, without };
        let steps = [Step { node: 1, range: 2, action: alone.clone() }];
        let action = |range, start: &str| Some(step_of(&steps, RangeId(range), &start.into(), (5, 10))?.action);
        assert_eq!(action(2, "c"), None);
        assert_eq!(action(7, "g"), Some(alone));
        assert_eq!(action(8, "m"), Some(Action::Remove { last_term: 5, last_index: 10 }));
        assert_eq!(action(3, "p"), None);
    }
}
