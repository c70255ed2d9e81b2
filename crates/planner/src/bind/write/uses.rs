//! The tables that a write affects besides the one that it names. The transaction locks them, and its commit checks that
//! their schemas still hold.

use std::collections::BTreeSet;

use catalog::{ColumnId, PartitionBound, ReferentialAction, Table, TableUse};

use crate::bind::Binder;
use crate::plan::Modify;

/// A way in which rows of a table change.
enum Effect {
    Delete,
    Update(Vec<ColumnId>),
}

impl Binder<'_> {
    pub(super) fn use_affected_tables(&mut self, node: &Modify) {
        self.use_default_partition_bounds(&node.table);
        let assigned = node.operation.assigned_columns();
        let assigned = assigned.iter().filter_map(|position| node.table.visible_columns().nth(*position));
        let mut effects = vec![(node.table.clone(), Effect::Update(assigned.map(|column| column.id).collect()))];
        if node.operation.events().contains(&catalog::TriggerEvent::Delete) {
            effects.push((node.table.clone(), Effect::Delete));
        }
        for partition in self.catalog().partition_tree(&node.table) {
            self.uses(partition, TableUse::Write);
        }
        self.use_cascade_targets(effects);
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

    /// Follows the referential actions that write.
    fn use_cascade_targets(&mut self, mut effects: Vec<(Table, Effect)>) {
        let mut followed = BTreeSet::new();
        while let Some((parent, effect)) = effects.pop() {
            if matches!(&effect, Effect::Update(columns) if columns.is_empty()) {
                continue;
            }
            let catalog = self.catalog();
            for child in parent.referenced_by.iter().filter_map(|child| catalog.table(*child)) {
                for key in child.foreign_keys.iter().filter(|key| key.target == parent.oid) {
                    let (action, is_delete) = match &effect {
                        Effect::Delete => (key.on_delete, true),
                        Effect::Update(columns) if may_change(&parent, columns, &key.target_columns) => {
                            (key.on_update, false)
                        }
                        Effect::Update(_) => continue,
                    };
                    let effect = match action {
                        ReferentialAction::NoAction | ReferentialAction::Restrict => continue,
                        ReferentialAction::Cascade if is_delete => Effect::Delete,
                        _ => Effect::Update(key.columns.clone()),
                    };
                    if followed.insert((key.oid, is_delete)) {
                        self.uses(child, TableUse::Write);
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
