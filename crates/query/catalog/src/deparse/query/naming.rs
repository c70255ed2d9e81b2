//! The names under which a printed query refers to its FROM items and their columns.
//!
//! These are normally the current names. A relation keeps its old name as an alias if the query uses the new one otherwise.
//! If the name of a column could change the meaning of the query, every changed relation gets a column list that restores
//! the names from the time when the query was bound. So does a FROM item whose columns share a name. A join gets an
//! alias if a `*` covers a column that the join has merged, and another column with that name.

use std::collections::{BTreeMap, BTreeSet};

use syntax::ast::At;
use types::Oid;

use crate::descriptor::{RelationReference, StoredQuery, TableDescriptor};

/// Leaves room for a number in an identifier.
const STEM_BYTES_MAX: usize = 50;

/// A FROM item: its name or alias in the text, and its relation if it is one.
pub(super) type Range = (String, Option<Oid>);

/// How many columns of a FROM item have had each name.
#[derive(Default)]
pub(super) struct NameCounts(BTreeMap<String, usize>);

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
    /// The table of a policy, which can have no alias at all.
    pub fixed: Option<Range>,
    /// The FROM items that differ from another of the same name only by their schema. They get names of their own.
    pub ambiguous: BTreeSet<Range>,
    /// The qualifiers that stand for joins without a name. These joins get one.
    pub unnamed_joins: BTreeSet<String>,
    has_changes: bool,
    ranges: BTreeSet<Range>,
    /// The current names of renamed relations without an alias.
    renamed_relations: BTreeMap<Range, String>,
    renamed_columns: BTreeMap<(Oid, String), String>,
    ctes: BTreeSet<String>,
    /// The FROM items that are printed under another name than in the text.
    printed: BTreeMap<Range, String>,
    /// The text of the query in lower case, and the names that it may use without spelling them.
    text: String,
    taken: BTreeSet<String>,
    invented: BTreeSet<String>,
    /// The names for a column that follows so many namesakes in its FROM item.
    namesakes: BTreeMap<(String, usize), String>,
    is_decided: bool,
}

impl Naming {
    pub fn new(text: &str) -> Naming {
        Naming { text: text.to_lowercase(), ..Naming::default() }
    }

    pub fn add_range(&mut self, name: &str) {
        self.ranges.insert((name.to_owned(), None));
    }

    pub fn add_cte(&mut self, name: &str) {
        self.add_range(name);
        self.ctes.insert(name.to_owned());
    }

    /// True if a relation with this name needs its schema, because a CTE could hide it.
    pub fn is_cte(&self, name: &str) -> bool {
        self.ctes.contains(name)
    }

    /// `written` is its alias if `is_alias`, and otherwise its name in the text.
    pub fn add_relation(&mut self, table: &TableDescriptor, bound: &RelationReference, written: &str, is_alias: bool) {
        let range = (written.to_owned(), Some(table.oid));
        if !is_alias && written != table.name {
            self.renamed_relations.insert(range.clone(), table.name.clone());
            self.has_changes = true;
        }
        self.ranges.insert(range);
        self.taken.insert(table.name.clone());
        self.add_columns(table, bound);
    }

    /// Notes the columns of a relation, or of the composite type that a function returns.
    pub fn add_columns(&mut self, table: &TableDescriptor, bound: &RelationReference) {
        self.has_changes |= columns_differ(table, bound);
        let is_bound = |id, name: &String| bound.columns.iter().any(|known| (known.0, &known.1) == (id, name));
        let changed = table.visible_columns().filter(|column| !is_bound(column.id, &column.name));
        self.changed_columns.extend(changed.map(|column| column.name.clone()));
        for (id, name) in &bound.columns {
            self.taken.insert(name.clone());
            if let Some(column) = table.column(*id).filter(|column| column.name != *name) {
                self.changed_columns.insert(name.clone());
                self.renamed_columns.insert((table.oid, name.clone()), column.name.clone());
            }
        }
    }

    /// Ends the first pass. Returns true if the query must be printed again.
    pub fn decide(&mut self) -> bool {
        self.uses_aliases = self.matches_columns || !self.unqualified.is_disjoint(&self.changed_columns);
        self.is_decided = true;
        self.invented.clear();
        self.has_changes |= !std::mem::take(&mut self.namesakes).is_empty();
        let mut used: BTreeSet<String> =
            self.ranges.iter().map(|range| &range.0).chain(&self.unqualified).cloned().collect();
        if let Some(fixed) = self.fixed.take() {
            self.ambiguous.remove(&fixed);
            if let Some(current) = self.renamed_relations.remove(&fixed) {
                self.ambiguous.extend(self.ranges.iter().filter(|range| range.0 == current).cloned());
                used.insert(current.clone());
                self.printed.insert(fixed, current);
            }
        }
        for (range, current) in &self.renamed_relations {
            // A column could hide the new name of a whole row.
            if !self.unqualified.contains(&range.0) && used.insert(current.clone()) {
                self.printed.insert(range.clone(), current.clone());
            }
        }
        for range in std::mem::take(&mut self.ambiguous) {
            let name = self.invent(&range.0, 1);
            self.printed.insert(range, name);
        }
        for qualifier in std::mem::take(&mut self.unnamed_joins) {
            let name = self.invent("unnamed_join", 1);
            self.printed.insert((qualifier, None), name);
        }
        self.has_changes || !self.printed.is_empty()
    }

    /// A name that means nothing else in the query: `stem_first`, or one with a higher number.
    pub fn invent(&mut self, stem: &str, first: i32) -> String {
        let stem = &stem[..stem.floor_char_boundary(STEM_BYTES_MAX)];
        let is_free = |name: &String| {
            !self.text.contains(&name.to_lowercase()) && !self.taken.contains(name) && !self.invented.contains(name)
        };
        let name = (first..).map(|number| format!("{stem}_{number}")).find(is_free).expect("the numbers do not end");
        self.invented.insert(name.clone());
        name
    }

    /// A name for a column that tells it from the `earlier` columns of its FROM item.
    pub fn distinct(&mut self, name: &str, earlier: &mut NameCounts) -> String {
        let count = earlier.0.entry(name.to_owned()).or_default();
        let key = (name.to_owned(), std::mem::replace(count, *count + 1));
        if key.1 == 0 {
            return key.0;
        }
        if let Some(known) = self.namesakes.get(&key) {
            return known.clone();
        }
        let invented = self.invent(name, key.1 as i32);
        self.namesakes.insert(key, invented.clone());
        invented
    }

    /// True if a column may hide an argument. The name of a FROM item means its whole row, and not an argument.
    pub fn may_hide_argument(&self, name: &str) -> bool {
        self.may_hide(name) && self.ranges.iter().all(|range| range.0 != name)
    }

    /// True if a column may hide the bare name of this FROM item. The table of a policy cannot keep its old name, and any
    /// column may have its new one.
    pub fn may_hide_row(&self, range: &Range) -> bool {
        self.may_hide(&range.0)
            || range.1.is_some_and(|oid| self.targets.contains(&oid)) && self.printed.contains_key(range)
    }

    /// True if a changed column has this name, and may belong to a target, whose columns no list can rename.
    fn may_hide(&self, name: &str) -> bool {
        self.is_decided && !self.targets.is_empty() && self.changed_columns.contains(name)
    }

    /// The printed name of a FROM item.
    pub fn range(&self, name: &str, relation: Option<Oid>) -> String {
        self.printed.get(&(name.to_owned(), relation)).map_or(name, String::as_str).to_owned()
    }

    /// The name that was invented for the join at `at`, if it needs one.
    pub fn join_alias(&self, at: At) -> Option<String> {
        self.printed.get(&(StoredQuery::join_qualifier(at), None)).cloned()
    }

    /// The printed name of a column of a relation. `is_in_from` tells a FROM item from a target that is the same relation.
    pub fn column(&self, relation: Option<Oid>, name: &str, is_in_from: bool) -> String {
        let renamed = relation.and_then(|relation| self.renamed_columns.get(&(relation, name.to_owned())));
        let is_target = !is_in_from && relation.is_some_and(|relation| self.targets.contains(&relation));
        renamed.filter(|_| self.is_decided && !self.uses_aliases || is_target).map_or(name, String::as_str).to_owned()
    }
}

pub(super) fn columns_differ(table: &TableDescriptor, bound: &RelationReference) -> bool {
    !table
        .visible_columns()
        .map(|column| (column.id, &column.name))
        .eq(bound.columns.iter().map(|(id, name)| (*id, name)))
}
