//! How a match is divided among the groups of a pattern.

use super::automaton::{Builder, Fragment};
use super::parse::{Bounds, Node, Preference};
use super::reason::Reason;

/// A subexpression to which the matcher assigns a span of the text.
pub(super) struct Part {
    pub fragment: Fragment,
    pub properties: Properties,
    pub kind: Kind,
}

pub(super) enum Kind {
    /// Has no group and no back reference, so its span need not be divided.
    Plain,
    BackReference(usize, Bounds),
    Capture(usize, Box<Part>),
    Iteration(Box<Part>, Bounds),
    Sequence(Vec<Part>),
    Alternatives(Vec<Part>),
}

#[derive(Clone, Copy, Default)]
pub(super) struct Properties {
    /// The preference of the first subexpression that has one.
    preference: Option<Preference>,
    /// Another subexpression has the opposite preference.
    is_mixed: bool,
    /// The first and the last capturing group inside.
    pub groups: Option<(usize, usize)>,
    pub has_back_references: bool,
}

impl Properties {
    fn of(node: &Node) -> Properties {
        let none = Properties::default();
        match node {
            Node::Set(_) | Node::Constraint(_) | Node::Repeat { bounds: Bounds { max: Some(0), .. }, .. } => none,
            Node::BackReference(_) => Properties { has_back_references: true, ..none },
            Node::Capture(group, body) => Properties { groups: Some((*group, *group)), ..none }.then(body),
            Node::Repeat { atom, preference, .. } => Properties { preference: *preference, ..none }.then(atom),
            Node::Sequence(items) => items.iter().fold(none, Properties::then),
            Node::Alternatives(branches) => {
                branches.iter().fold(Properties { preference: Some(Preference::Longest), ..none }, Properties::then)
            }
        }
    }

    fn then(self, next: &Node) -> Properties {
        let next = Properties::of(next);
        let conflicts = self.preference.zip(next.preference).is_some_and(|(a, b)| a != b);
        Properties {
            preference: self.preference.or(next.preference),
            is_mixed: self.is_mixed || next.is_mixed || conflicts,
            groups: match (self.groups, next.groups) {
                (Some((first, _)), Some((_, last))) => Some((first, last)),
                (a, b) => a.or(b),
            },
            has_back_references: self.has_back_references || next.has_back_references,
        }
    }

    fn is_plain(self) -> bool {
        self.groups.is_none() && !self.has_back_references
    }

    pub fn prefers_shortest(self) -> bool {
        self.preference == Some(Preference::Shortest)
    }
}

impl Part {
    pub fn of(node: &Node, builder: &mut Builder<'_>) -> Result<Part, Reason> {
        let properties = Properties::of(node);
        let kind = match node {
            Node::Set(_) | Node::Constraint(_) => Kind::Plain,
            _ if properties.is_plain() => Kind::Plain,
            Node::Sequence(items) if items.len() == 1 => return Part::of(&items[0], builder),
            Node::Repeat { atom, bounds: Bounds::ONCE, .. } => {
                return Ok(Part { properties, ..Part::of(atom, builder)? });
            }
            Node::BackReference(group) => Kind::BackReference(*group, Bounds::ONCE),
            Node::Capture(group, body) => Kind::Capture(*group, Box::new(Part::of(body, builder)?)),
            Node::Repeat { atom, bounds, .. } => repetition(atom, *bounds, properties, builder)?,
            Node::Sequence(items) => Kind::Sequence(sequence(items, builder)?),
            Node::Alternatives(branches) => {
                Kind::Alternatives(branches.iter().map(|branch| Part::of(branch, builder)).collect::<Result<_, _>>()?)
            }
        };
        Ok(Part { fragment: builder.fragment(node)?, properties, kind })
    }
}

fn repetition(atom: &Node, bounds: Bounds, whole: Properties, builder: &mut Builder<'_>) -> Result<Kind, Reason> {
    if let Node::BackReference(group) = atom {
        return Ok(Kind::BackReference(*group, bounds));
    }
    let last = Part::of(atom, builder)?;
    if bounds.min == 0 || whole.has_back_references {
        return Ok(Kind::Iteration(Box::new(last), bounds));
    }
    // Only the last iteration captures, so x{m,n} is x{m-1,n-1} followed by x.
    let earlier = Part {
        fragment: builder.repeat_fragment(atom, Bounds { min: bounds.min - 1, max: bounds.max.map(|max| max - 1) })?,
        properties: Properties { preference: whole.preference, ..Properties::default() },
        kind: Kind::Plain,
    };
    Ok(Kind::Sequence(vec![earlier, last]))
}

/// Adjacent plain items whose preferences agree choose their span together.
fn sequence(mut items: &[Node], builder: &mut Builder<'_>) -> Result<Vec<Part>, Reason> {
    let mut parts = Vec::new();
    while !items.is_empty() {
        let (mut properties, mut count) = (Properties::default(), 0);
        for item in items {
            let extended = properties.then(item);
            if !extended.is_plain() || extended.is_mixed {
                break;
            }
            (properties, count) = (extended, count + 1);
        }
        if count > 0 {
            parts.push(Part { fragment: builder.sequence_fragment(&items[..count])?, properties, kind: Kind::Plain });
        }
        if let Some(item) = items.get(count) {
            parts.push(Part::of(item, builder)?);
        }
        items = items.get(count + 1..).unwrap_or_default();
    }
    Ok(parts)
}
