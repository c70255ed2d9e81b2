//! SQL text as a tree that records how each part may be simplified.
//!
//! The generator knows which simplifications keep a statement deterministic (ORDER BY may go only together with its
//! LIMIT), so it records them here and the shrinker needs no knowledge of SQL.

use std::fmt;
use std::rc::Rc;

/// The number of variants of a statement, which differ only in their literals.
pub const VARIANTS: usize = 4;

/// Identifies a simplifiable part. Parts with the same tag are simplified together, such as a column of an INSERT
/// and its value in every row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tag(pub u32);

/// A fragment of SQL. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Sql(Rc<Node>);

#[derive(Debug)]
enum Node {
    Text(String),
    /// The text of a literal in each variant. The first is printed.
    Varying([&'static str; VARIANTS]),
    /// The non-empty items, with a separator between them.
    List(&'static str, Vec<Sql>),
    Simplifiable {
        tag: Tag,
        current: Sql,
        simpler: Vec<Sql>,
    },
}

/// One step of shrinking: the parts with `tag` are replaced by their alternative at this position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Simplification {
    tag: Tag,
    alternative: usize,
}

/// Builds a [`Sql`] from a template in which each `{}` is replaced by an argument.
macro_rules! sql {
    ($template:expr $(, $argument:expr)* $(,)?) => {
        $crate::sql::Sql::template($template, vec![$($crate::sql::Sql::from($argument)),*])
    };
}
pub(crate) use sql;

impl Sql {
    pub fn empty() -> Sql {
        Sql::from("")
    }

    pub fn template(template: &str, arguments: Vec<Sql>) -> Sql {
        assert_eq!(template.matches("{}").count(), arguments.len(), "wrong number of arguments for {template}");
        let mut arguments = arguments.into_iter();
        Sql::join("", template.split("{}").flat_map(|text| [Some(Sql::from(text)), arguments.next()]).flatten())
    }

    pub fn join(separator: &'static str, items: impl IntoIterator<Item = impl Into<Sql>>) -> Sql {
        Sql(Rc::new(Node::List(separator, items.into_iter().map(Into::into).collect())))
    }

    pub fn commas(items: impl IntoIterator<Item = impl Into<Sql>>) -> Sql {
        Sql::join(", ", items)
    }

    pub fn varying(texts: [&'static str; VARIANTS]) -> Sql {
        Sql(Rc::new(Node::Varying(texts)))
    }

    /// The same fragment with the literals of another variant. All copies of a literal change together.
    pub fn variant(&self, variant: usize) -> Sql {
        let all = |items: &[Sql]| items.iter().map(|item| item.variant(variant)).collect::<Vec<_>>();
        match &*self.0 {
            Node::Text(_) => self.clone(),
            Node::Varying(texts) => texts[variant].into(),
            Node::List(separator, items) => Sql::join(separator, all(items)),
            Node::Simplifiable { tag, current, simpler } => current.variant(variant).or_simpler(*tag, all(simpler)),
        }
    }

    /// Allows the shrinker to replace this fragment by one of `simpler`, tried in order.
    pub fn or_simpler(self, tag: Tag, simpler: Vec<Sql>) -> Sql {
        Sql(Rc::new(Node::Simplifiable { tag, current: self, simpler }))
    }

    /// Allows the shrinker to remove this fragment.
    pub fn removable(self, tag: Tag) -> Sql {
        self.or_simpler(tag, vec![Sql::empty()])
    }

    /// All steps that apply to this tree, outermost first.
    pub fn simplifications(&self) -> Vec<Simplification> {
        match &*self.0 {
            Node::Text(_) | Node::Varying(_) => Vec::new(),
            Node::List(_, items) => items.iter().flat_map(Sql::simplifications).collect(),
            Node::Simplifiable { tag, current, simpler } => (0..simpler.len())
                .map(|alternative| Simplification { tag: *tag, alternative })
                .chain(current.simplifications())
                .collect(),
        }
    }

    pub fn simplified(&self, step: Simplification) -> Sql {
        match &*self.0 {
            Node::Text(_) | Node::Varying(_) => self.clone(),
            Node::List(separator, items) => Sql::join(separator, items.iter().map(|item| item.simplified(step))),
            Node::Simplifiable { tag, simpler, .. } if *tag == step.tag => simpler[step.alternative].clone(),
            Node::Simplifiable { tag, current, simpler } => current.simplified(step).or_simpler(*tag, simpler.clone()),
        }
    }

    fn is_empty(&self) -> bool {
        match &*self.0 {
            Node::Text(text) => text.is_empty(),
            Node::Varying(texts) => texts[0].is_empty(),
            Node::List(_, items) => items.iter().all(Sql::is_empty),
            Node::Simplifiable { current, .. } => current.is_empty(),
        }
    }
}

impl fmt::Display for Sql {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.0 {
            Node::Text(text) => out.write_str(text),
            Node::Varying(texts) => out.write_str(texts[0]),
            Node::List(separator, items) => {
                for (position, item) in items.iter().filter(|item| !item.is_empty()).enumerate() {
                    write!(out, "{}{item}", if position == 0 { "" } else { separator })?;
                }
                Ok(())
            }
            Node::Simplifiable { current, .. } => write!(out, "{current}"),
        }
    }
}

impl From<String> for Sql {
    fn from(text: String) -> Sql {
        Sql(Rc::new(Node::Text(text)))
    }
}

impl From<&str> for Sql {
    fn from(text: &str) -> Sql {
        Sql::from(text.to_owned())
    }
}

impl From<&String> for Sql {
    fn from(text: &String) -> Sql {
        Sql::from(text.clone())
    }
}

impl From<usize> for Sql {
    fn from(number: usize) -> Sql {
        Sql::from(number.to_string())
    }
}

impl From<&Sql> for Sql {
    fn from(sql: &Sql) -> Sql {
        sql.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variant_changes_all_copies_of_a_literal() {
        let literal = Sql::varying(["1", "2", "1", "3"]);
        let sum = sql!("{} + {}", &literal, &literal).or_simpler(Tag(1), vec![literal]);
        assert_eq!(sum.to_string(), "1 + 1");
        assert_eq!(sum.variant(1).to_string(), "2 + 2");
        assert_eq!(sum.variant(3).simplified(sum.simplifications()[0]).to_string(), "3");
    }

    #[test]
    fn parts_with_one_tag_are_removed_together() {
        let list = |first: &str, second: &str| Sql::commas([Sql::from(first).removable(Tag(1)), second.into()]);
        let insert = sql!("INSERT INTO t ({}) VALUES ({})", list("a", "b"), list("1", "2"));
        assert_eq!(insert.to_string(), "INSERT INTO t (a, b) VALUES (1, 2)");
        let shrunk = insert.simplified(insert.simplifications()[0]);
        assert_eq!(shrunk.to_string(), "INSERT INTO t (b) VALUES (2)");
        assert!(shrunk.simplifications().is_empty());
    }
}
