//! The tables that a write affects besides the one that it names. The transaction locks them, and its commit checks that
//! their schemas still hold.

use std::collections::BTreeSet;

use catalog::{ColumnId, PartitionBound, ReferentialAction, Table, TableUse};
use types::Oid;

use crate::bind::Binder;
use crate::plan::Modify;

/// A way in which rows of a table change.
enum Effect {
    Insert,
    Delete,
    Update(Vec<ColumnId>),
    /// Rows may leave for another partition. That deletes them for a foreign key that references only this one.
    Move,
}

impl Binder<'_> {
    pub(super) fn use_affected_tables(&mut self, node: &Modify) {
        self.use_default_partition_bounds(&node.table);
        let assigned = node.operation.assigned_columns();
        let assigned = assigned.iter().filter_map(|position| node.table.visible_columns().nth(*position));
        let assigned: Vec<_> = assigned.map(|column| &column.name).collect();
        let inserts = node.operation.events().contains(&catalog::TriggerEvent::Insert);
        let deletes = node.operation.events().contains(&catalog::TriggerEvent::Delete);
        let mut effects = Vec::new();
        for table in self.catalog().partition_tree(&node.table) {
            self.uses(table, TableUse::Write);
            if inserts {
                effects.push((table.clone(), Effect::Insert));
            }
            if deletes {
                effects.push((table.clone(), Effect::Delete));
            }
            if !assigned.is_empty() {
                let columns = table.visible_columns().filter(|column| assigned.contains(&&column.name));
                effects.push((table.clone(), Effect::Update(columns.map(|column| column.id).collect())));
                effects.extend((table.oid != node.table.oid).then(|| (table.clone(), Effect::Move)));
            }
        }
        self.use_foreign_keys(effects);
    }

    /// The bounds of a default partition change when a sibling is attached.
    fn use_default_partition_bounds(&mut self, table: &Table) {
        let mut next = self.catalog().partition_bound(table);
        while let Some((parent, bound)) = next {
            if *bound == PartitionBound::Default {
                self.uses(parent, TableUse::Lock);
            }
            next = self.catalog().partition_bound(parent);
        }
    }

    /// Records a table that a foreign key check reads.
    fn use_for_check(&mut self, table: &Table) {
        let is_only_checked =
            self.only_checked.contains(&table.oid) || self.tables.iter().all(|(known, _)| known.oid != table.oid);
        self.uses(table, TableUse::Lock);
        if is_only_checked {
            self.only_checked.push(table.oid);
        }
    }

    /// The tables in which the effect makes foreign key checks look for parent rows, and lock them.
    fn use_referenced_tables(&mut self, table: &Table, effect: &Effect, visited: &mut BTreeSet<Oid>) {
        let catalog = self.catalog();
        for key in table.foreign_keys.iter().filter(|key| !table.is_derived_key(key)) {
            let is_checked = match effect {
                Effect::Insert | Effect::Move => true,
                Effect::Update(columns) => may_change(table, columns, &key.columns),
                Effect::Delete => false,
            };
            if let Some(target) = catalog.table(key.target).filter(|_| is_checked && visited.insert(key.target)) {
                for member in catalog.partition_tree(target) {
                    self.use_for_check(member);
                }
            }
        }
    }

    /// Records the other ends of the foreign keys that are checked, and follows the referential actions that write.
    fn use_foreign_keys(&mut self, mut effects: Vec<(Table, Effect)>) {
        let (mut followed, mut referenced) = (BTreeSet::new(), BTreeSet::new());
        while let Some((parent, effect)) = effects.pop() {
            self.use_referenced_tables(&parent, &effect, &mut referenced);
            let catalog = self.catalog();
            for child in parent.referenced_by.iter().filter_map(|child| catalog.table(*child)) {
                for key in child.foreign_keys.iter().filter(|key| key.target == parent.oid) {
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
                                self.use_for_check(child);
                            }
                            continue;
                        }
                        ReferentialAction::Cascade if is_delete => Effect::Delete,
                        _ => Effect::Update(key.columns.clone()),
                    };
                    if followed.insert((key.oid, is_delete)) {
                        self.uses(child, TableUse::Write);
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
