//! The names under which a printed query refers to its relations and their columns.
//!
//! These are normally the current names. If one of them could change the meaning of the query, every changed relation gets an
//! alias that restores the names from the time when the query was bound.

use std::collections::{BTreeMap, BTreeSet};

use types::Oid;

use crate::descriptor::{RelationReference, TableDescriptor};

#[derive(Default)]
pub(super) struct Naming {
    /// Set by [`Naming::decide`].
    pub uses_aliases: bool,
    /// The query matches columns by name or position, through NATURAL, a column list or an unqualified name.
    pub matches_columns: bool,
    /// The columns of all USING clauses, and the bare names of rows and arguments, which a column would hide.
    pub unqualified: BTreeSet<String>,
    /// The old and new names of columns that were renamed or added.
    changed_columns: BTreeSet<String>,
    /// The targets of writes and the table of a policy. They can have no column aliases.
    pub targets: BTreeSet<Oid>,
    has_changes: bool,
    /// The old and new names of renamed relations without an alias.
    renamed_relations: BTreeMap<String, String>,
    renamed_columns: BTreeMap<(Oid, String), String>,
    /// The names of all other FROM items.
    ranges: BTreeSet<String>,
    ctes: BTreeSet<String>,
    is_decided: bool,
}

impl Naming {
    pub fn add_range(&mut self, name: &str) {
        self.ranges.insert(name.to_owned());
    }

    pub fn add_cte(&mut self, name: &str) {
        self.add_range(name);
        self.ctes.insert(name.to_owned());
    }

    /// True if a relation with this name needs its schema, because a CTE could hide it.
    pub fn is_cte(&self, name: &str) -> bool {
        self.ctes.contains(name)
    }

    /// `written` is the name in the query, if the relation has no alias there.
    pub fn add_relation(&mut self, table: &TableDescriptor, bound: &RelationReference, written: Option<&str>) {
        match written {
            Some(written) if written != table.name => {
                let other = self.renamed_relations.insert(written.to_owned(), table.name.clone());
                self.matches_columns |= other.is_some_and(|other| other != table.name);
                self.has_changes = true;
            }
            Some(written) => self.add_range(written),
            None => {}
        }
        self.has_changes |= columns_differ(table, bound);
        let is_bound = |id, name: &String| bound.columns.iter().any(|known| (known.0, &known.1) == (id, name));
        let changed = table.visible_columns().filter(|column| !is_bound(column.id, &column.name));
        self.changed_columns.extend(changed.map(|column| column.name.clone()));
        for (id, name) in &bound.columns {
            if let Some(column) = table.column(*id).filter(|column| column.name != *name) {
                self.changed_columns.insert(name.clone());
                self.renamed_columns.insert((table.oid, name.clone()), column.name.clone());
            }
        }
    }

    /// Ends the first pass. Returns true if the query must be printed again.
    pub fn decide(&mut self) -> bool {
        let is_ambiguous = |(old, new): (&String, &String)| self.ranges.contains(old) || self.ranges.contains(new);
        self.uses_aliases = self.matches_columns
            || !self.unqualified.is_disjoint(&self.changed_columns)
            || self.renamed_relations.iter().any(is_ambiguous);
        self.is_decided = true;
        self.has_changes
    }

    /// The printed name of a FROM item.
    pub fn range<'n>(&'n self, name: &'n str) -> &'n str {
        self.renamed_relations.get(name).filter(|_| self.uses_current_names()).map_or(name, String::as_str)
    }

    /// The printed name of a column of a relation.
    pub fn column(&self, relation: Option<Oid>, name: &str) -> String {
        let renamed = relation.and_then(|relation| self.renamed_columns.get(&(relation, name.to_owned())));
        let is_target = relation.is_some_and(|relation| self.targets.contains(&relation));
        renamed.filter(|_| self.uses_current_names() || is_target).map_or(name, String::as_str).to_owned()
    }

    fn uses_current_names(&self) -> bool {
        self.is_decided && !self.uses_aliases
    }
}

pub(super) fn columns_differ(table: &TableDescriptor, bound: &RelationReference) -> bool {
    !table
        .visible_columns()
        .map(|column| (column.id, &column.name))
        .eq(bound.columns.iter().map(|(id, name)| (*id, name)))
}
