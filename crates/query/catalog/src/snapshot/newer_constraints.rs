//! Marks the constraints that are newer than a transaction's snapshot.
//!
//! A constraint is validated against the latest rows. An older snapshot still has rows that were updated or deleted before that.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdSet;
use types::Oid;

use super::Catalog;
use crate::descriptor::{
    ColumnId, Descriptor, DescriptorKind, DescriptorVariant, IndexState, ObjectId, Table, TableDescriptor,
};

impl TableDescriptor {
    /// True if the column is NOT NULL, and that holds for every row that the transaction can read.
    pub fn is_never_null(&self, column: ColumnId) -> bool {
        self.column(column).is_some_and(|it| it.not_null)
            && !self.newer_constraints.contains(&ObjectId::Column { table: self.oid, column })
    }

    /// True if the transaction may read rows that violate the check, foreign key or unique index with this OID.
    pub fn is_newer_constraint(&self, oid: Oid) -> bool {
        self.newer_constraints.iter().any(|it| it.oid() == oid)
    }

    /// The constraints on which a reader may rely.
    fn trusted_constraints(&self) -> Vec<ObjectId> {
        let table = self.oid;
        let columns = self.visible_columns().filter(|it| it.not_null);
        let indexes = self.named_indexes().filter(|it| it.unique && it.state == IndexState::Public);
        let checks = self.checks.iter().filter(|it| it.validated).map(|it| it.oid);
        let keys = self.foreign_keys.iter().filter(|it| it.validated).map(|it| it.oid);
        columns
            .map(|it| ObjectId::Column { table, column: it.id })
            .chain(indexes.map(|it| ObjectId::Index { table, index: it.oid }))
            .chain(checks.chain(keys).map(|constraint| ObjectId::Constraint { table, constraint }))
            .filter(|it| !self.newer_constraints.contains(it))
            .collect()
    }
}

impl Catalog {
    /// Marks the constraints that did not hold in `then`. This catalog mixes the descriptors of `then` and `now`.
    pub(super) fn mark_newer_constraints(&mut self, then: &Catalog, now: &Catalog) {
        let changed = now.differences_from(then).filter_map(|(_, entry)| TableDescriptor::of(&entry.descriptor));
        self.mark_constraints_of(changed, then, now, &mut OrdSet::new());
    }

    /// The same for some `changed` tables of `now`. `extended` collects the tables that have got a partition since `then`.
    pub(super) fn mark_constraints_of<'c>(
        &mut self,
        changed: impl IntoIterator<Item = &'c Table>,
        then: &Catalog,
        now: &Catalog,
        extended: &mut OrdSet<Oid>,
    ) {
        let mut untrusted = BTreeSet::new();
        for new in changed {
            let old = then.table(new.oid);
            if let Some(old) = old.filter(|old| old.storage() == new.storage()) {
                self.trust_only(new.oid, &old.trusted_constraints());
            }
            let is_extended = extended.contains(&new.oid);
            untrusted.extend(is_extended.then_some(new.oid));
            // An attached partition brings rows to which the constraints of its ancestors did not apply.
            if is_extended || old.is_some_and(|old| old.partition_of != new.partition_of) {
                untrusted.extend(now.ancestors(new).iter().map(|ancestor| ancestor.oid));
            }
        }
        for table in untrusted {
            self.trust_only(table, &[]);
            extended.insert(table);
        }
    }

    fn trust_only(&mut self, table: Oid, trusted: &[ObjectId]) {
        let Some((committed, Descriptor::Relation(mut table))) = self.get(DescriptorKind::Relation, table) else {
            return;
        };
        let mut newer = table.trusted_constraints();
        newer.retain(|it| !trusted.contains(it));
        if !newer.is_empty() {
            Arc::make_mut(&mut table).newer_constraints.extend(newer);
            self.put(committed, Descriptor::Relation(table));
        }
    }
}
