//! The hidden flag `--knob name=value`, which sets a tuning constant without a rebuild.

use std::ops::RangeInclusive;

use env::{KnobAssignment, KnobValue, Knobs};

/// The name of a field of [`Knobs`] that has no flag of its own, its valid values, and the field.
type Field = (&'static str, RangeInclusive<usize>, fn(&mut Knobs) -> &mut usize);

const FIELDS: [Field; 3] = [
    ("inline_sync_entries", 0..=100_000, |knobs| &mut knobs.inline_sync_entries),
    ("range_load_seconds", 1..=3_600, |knobs| &mut knobs.range_load_seconds),
    ("turn_entries", 1..=100_000, |knobs| &mut knobs.turn_entries),
];

/// One checked argument of the flag.
#[derive(Clone, Copy, Debug)]
pub enum Knob {
    Static(KnobAssignment),
    Field(fn(&mut Knobs) -> &mut usize, usize),
}

impl Knob {
    /// The error lists all names.
    pub fn parse(argument: &str) -> Result<Knob, String> {
        Knob::find(argument).map_err(|why| format!("{why}. The knobs are: {}", names().join(", ")))
    }

    fn find(argument: &str) -> Result<Knob, String> {
        let (name, text) = argument.split_once('=').ok_or("give NAME=VALUE")?;
        if let Some((_, range, field)) = FIELDS.iter().find(|(known, ..)| *known == name) {
            return usize::parse_within(text, range).map(|value| Knob::Field(*field, value));
        }
        let knob = node::static_knobs().find(|knob| knob.name() == name).ok_or("there is no such knob")?;
        knob.parse(text).map(Knob::Static)
    }

    /// Call it before the node starts. A static knob changes for the whole process.
    pub fn apply(self, knobs: &mut Knobs) {
        match self {
            Knob::Static(assignment) => assignment.apply(),
            Knob::Field(field, value) => *field(knobs) = value,
        }
    }
}

fn names() -> Vec<String> {
    let fields = FIELDS.iter().map(|(name, ..)| (*name).to_owned());
    let mut names: Vec<String> = node::static_knobs().map(|knob| knob.name()).chain(fields).collect();
    names.sort_unstable();
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_crates_use_one_name() {
        assert_eq!(names().windows(2).find(|pair| pair[0] == pair[1]), None);
    }

    #[test]
    fn a_field_is_set_and_a_wrong_argument_lists_the_names() {
        let mut knobs = Knobs::default();
        Knob::parse("turn_entries=7").unwrap().apply(&mut knobs);
        assert_eq!(knobs.turn_entries, 7);
        assert!(matches!(Knob::parse("quick_sync=2ms"), Ok(Knob::Static(_))));
        for (argument, why) in [
            ("overload", "give NAME=VALUE"),
            ("overlord=2", "there is no such knob"),
            ("overload=0.5", "the value must be from 1.0 to 10.0"),
            ("turn_entries=0", "the value must be from 1 to 100000"),
        ] {
            let error = Knob::parse(argument).unwrap_err();
            assert!(error.starts_with(why) && error.contains(", split_overload, "), "{error}");
        }
    }
}
