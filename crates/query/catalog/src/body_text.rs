//! The names in function bodies that are strings. Such a body is bound only when it runs, so the catalog does not know what it
//! uses. It may use any object whose name it contains.

use std::collections::BTreeSet;

use crate::descriptor::RoutineDescriptor;

/// The bodies of some functions, with the values of their SET clauses.
#[derive(Default)]
pub struct BodyText {
    /// In lower case.
    text: String,
    words: BTreeSet<String>,
}

impl BodyText {
    pub fn add(&mut self, routine: &RoutineDescriptor) {
        let parts = std::iter::once(&routine.source).chain(routine.settings.iter().map(|(_, value)| value));
        for part in parts.filter(|part| !part.is_empty()).map(|part| part.to_lowercase()) {
            self.words.extend(part.split(is_separator).map(str::to_owned));
            self.text += &part;
            self.text.push(' ');
        }
    }

    pub fn is_empty(&self) -> bool {
        self.text.is_empty()
    }

    /// Case does not matter. A name that is one word does not count as a part of a longer word.
    pub fn contains(&self, name: &str) -> bool {
        let name = name.to_lowercase();
        if name.contains(is_separator) { self.text.contains(&name) } else { self.words.contains(&name) }
    }
}

fn is_separator(character: char) -> bool {
    !character.is_alphanumeric() && character != '_'
}
