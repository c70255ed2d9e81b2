//! The tables that a write may affect besides the one that it names. The executor locks each when it reaches it, and nested
//! schema changes must leave all of them alone.

use std::collections::BTreeSet;

use catalog::{Catalog, ColumnId, PartitionBound, ReferentialAction, Table, TableUse, TableUses, TriggerEvent};
use types::Oid;

use crate::bind::Binder;
use crate::plan::Modify;
use crate::plan::write::Operation;

/// A way in which rows of a table change.
enum Effect {
    Insert,
    Delete,
    Update(Vec<ColumnId>),
    /// Rows may leave for another partition. That deletes them for a foreign key that references only this one.
    Move,
}

/// What a statement does to the table that it names.
#[derive(Clone, PartialEq)]
struct Change {
    inserts: bool,
    deletes: bool,
    /// Positions among the visible columns.
    assigned: Vec<usize>,
}

impl Binder<'_> {
    pub(super) fn use_affected_tables(&mut self, node: &Modify) {
        let (table, events) = (&node.table, node.operation.events());
        // Inheritance children are not pruned or routed to, so all are locked before the statement starts.
        if table.is_hierarchy() {
            self.uses(table, TableUse::Write);
        }
        let is_in_tree = table.may_have_children() || table.partition_of.is_some();
        if !is_in_tree && table.foreign_keys.is_empty() && table.referenced_by.is_empty() {
            return;
        }
        self.use_default_partition_bounds(table);
        if !matches!(node.operation, Operation::Insert(_)) {
            self.findings.tables.add_target(table, TableUse::Write);
        }
        let change = Change {
            inserts: events.contains(&TriggerEvent::Insert),
            deletes: events.contains(&TriggerEvent::Delete),
            assigned: node.operation.assigned_columns().into_vec(),
        };
        let affected = self.catalog().derived(table, change.clone(), |catalog| {
            let mut affected = Affected { catalog, uses: TableUses::default() };
            affected.use_changed_tables(table, &change);
            affected.uses
        });
        self.findings.tables.add_possible(affected);
    }

    /// The bounds of a default partition change when a sibling is attached.
    fn use_default_partition_bounds(&mut self, table: &Table) {
        let catalog = self.catalog();
        let mut next = catalog.partition_bound(table);
        while let Some((parent, bound)) = next {
            if *bound == PartitionBound::Default {
                self.findings.tables.add(parent, TableUse::Lock);
            }
            next = catalog.partition_bound(parent);
        }
    }
}

/// Collects the tables that a [`Change`] affects.
struct Affected<'a> {
    catalog: &'a Catalog,
    uses: TableUses,
}

impl Affected<'_> {
    fn use_changed_tables(&mut self, root: &Table, change: &Change) {
        let assigned = change.assigned.iter().filter_map(|position| root.visible_columns().nth(*position));
        let assigned: Vec<_> = assigned.map(|column| &column.name).collect();
        let mut effects = Vec::new();
        for table in self.catalog.partition_tree(root) {
            self.uses.add(table, TableUse::Write);
            if change.inserts {
                effects.push((table.clone(), Effect::Insert));
            }
            if change.deletes {
                effects.push((table.clone(), Effect::Delete));
            }
            if !assigned.is_empty() {
                let columns = table.visible_columns().filter(|column| assigned.contains(&&column.name));
                effects.push((table.clone(), Effect::Update(columns.map(|column| column.id).collect())));
                effects.extend((table.oid != root.oid && !root.is_hierarchy()).then(|| (table.clone(), Effect::Move)));
            }
        }
        self.use_foreign_keys(effects);
    }

    /// The tables in which the effect makes foreign key checks look for parent rows, and lock them.
    fn use_referenced_tables(&mut self, table: &Table, effect: &Effect, visited: &mut BTreeSet<Oid>) {
        let catalog = self.catalog;
        for key in table.foreign_keys.iter().filter(|key| !key.not_enforced && !table.is_derived_key(key)) {
            let is_checked = match effect {
                Effect::Insert | Effect::Move => true,
                Effect::Update(columns) => may_change(table, columns, &key.columns),
                Effect::Delete => false,
            };
            if let Some(target) = catalog.table(key.target).filter(|_| is_checked && visited.insert(key.target)) {
                for member in catalog.partition_tree(target) {
                    self.uses.add_for_check(member);
                }
            }
        }
    }

    /// Records the other ends of the foreign keys that are checked, and follows the referential actions that write.
    fn use_foreign_keys(&mut self, mut effects: Vec<(Table, Effect)>) {
        let (mut followed, mut referenced) = (BTreeSet::new(), BTreeSet::new());
        while let Some((parent, effect)) = effects.pop() {
            self.use_referenced_tables(&parent, &effect, &mut referenced);
            let catalog = self.catalog;
            for child in parent.referenced_by.iter().filter_map(|child| catalog.table(*child)) {
                for key in child.foreign_keys.iter().filter(|key| key.target == parent.oid && !key.not_enforced) {
                    let (action, is_delete) = match &effect {
                        Effect::Delete => (key.on_delete, true),
                        Effect::Update(columns) if may_change(&parent, columns, &key.target_columns) => {
                            (key.on_update, false)
                        }
                        Effect::Move if !child.is_derived_key(key) => (key.on_delete, true),
                        Effect::Insert | Effect::Update(_) | Effect::Move => continue,
                    };
                    let effect = match action {
                        ReferentialAction::NoAction | ReferentialAction::Restrict => {
                            if child.stores_rows() {
                                self.uses.add_for_check(child);
                            }
                            continue;
                        }
                        ReferentialAction::Cascade if is_delete => Effect::Delete,
                        _ => Effect::Update(key.columns.clone()),
                    };
                    if followed.insert((key.oid, is_delete)) {
                        self.uses.add(child, TableUse::Write);
                        if matches!(effect, Effect::Update(_)) && child.partition_of.is_some() {
                            effects.push((child.clone(), Effect::Move));
                        }
                        effects.push((child.clone(), effect));
                    }
                }
            }
        }
    }
}

/// Whether an update of `assigned` may change one of `columns`: directly, by a trigger, or as a generated column.
fn may_change(table: &Table, assigned: &[ColumnId], columns: &[ColumnId]) -> bool {
    let is_generated = |id: &ColumnId| table.column(*id).is_some_and(|column| column.generated.is_some());
    !table.triggers.is_empty() || columns.iter().any(|id| assigned.contains(id) || is_generated(id))
}
