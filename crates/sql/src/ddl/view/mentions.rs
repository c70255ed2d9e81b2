//! The names in the text of a view, from which the columns that it needs are derived.
//!
//! The result errs on the side of too many columns: an unqualified name counts for every relation that has such a column.

use std::collections::BTreeSet;

use crate::ddl::walk::{self, Part};
use syntax::ast::{ExprKind, JoinConstraint, ObjectName, Query};

#[derive(Default)]
pub struct Mentions {
    /// Each relation in a FROM clause, with the name that qualifies its columns.
    pub relations: Vec<(ObjectName, String)>,
    /// Relations named in `regclass` literals, as written.
    pub literals: Vec<String>,
    join_aliases: BTreeSet<String>,
    /// Column names, each with its qualifier.
    columns: BTreeSet<(Option<String>, String)>,
    /// Set by whatever depends on the whole list of a relation's columns: stars and column aliases.
    uses_column_lists: bool,
    /// Set by a join whose meaning a new column of any name can change.
    has_fragile_join: bool,
}

impl Mentions {
    pub fn of(query: &Query) -> Mentions {
        let mut mentions = Mentions::default();
        walk::query_parts(query, &mut |part| mentions.add(part));
        mentions
    }

    fn add(&mut self, part: Part<'_>) {
        match part {
            Part::Relation { name, alias } => {
                self.relations.push((name.clone(), alias.map_or(&name.name, |alias| &alias.name).text.clone()));
                self.uses_column_lists |= alias.is_some_and(|alias| !alias.columns.is_empty());
            }
            Part::Join(join) => {
                if let Some(alias) = &join.alias {
                    self.join_aliases.insert(alias.name.text.clone());
                    self.has_fragile_join |= !alias.columns.is_empty();
                }
                match &join.constraint {
                    JoinConstraint::Natural => self.has_fragile_join = true,
                    JoinConstraint::Using { columns, .. } => {
                        self.columns.extend(columns.iter().map(|column| (None, column.text.clone())));
                    }
                    JoinConstraint::None | JoinConstraint::On(_) => {}
                }
            }
            Part::Expr(expr) => {
                self.literals.extend(walk::relation_literal(expr).map(|(text, _)| text.to_owned()));
                match &expr.kind {
                    ExprKind::Column(names) => {
                        let mut names = names.iter().rev().map(|name| name.text.clone());
                        self.columns.extend(names.next().map(|column| (names.next(), column)));
                    }
                    ExprKind::Star(_) | ExprKind::FieldStar(_) => self.uses_column_lists = true,
                    _ => {}
                }
            }
        }
    }

    /// True if the view may need this column of the relation that it calls `relation`.
    pub fn may_use(&self, relation: &str, column: &str) -> bool {
        let is_range = |name: &str| name == relation || self.join_aliases.contains(name);
        let uses = |(qualifier, name): &(Option<String>, String)| {
            // A relation's own name stands for its whole row.
            is_range(name) || (name == column && qualifier.as_deref().is_none_or(is_range))
        };
        self.uses_column_lists || self.has_fragile_join || self.columns.iter().any(uses)
    }

    /// True if a new column of this name could change what the view means.
    pub fn is_captured_by(&self, column: &str) -> bool {
        let is_open =
            |qualifier: &Option<String>| qualifier.as_ref().is_none_or(|name| self.join_aliases.contains(name));
        self.has_fragile_join || self.columns.iter().any(|(qualifier, name)| name == column && is_open(qualifier))
    }

    /// True if the view needs a relation that is renamed to keep its old name as an alias.
    pub fn needs_alias(&self, old: &str, new: &str) -> bool {
        let is_either = |name: &str| name == old || name == new;
        self.uses_column_lists
            || self.columns.iter().any(|(qualifier, name)| is_either(qualifier.as_deref().unwrap_or(name)))
            || self.relations.iter().any(|(_, name)| name == new)
    }
}
