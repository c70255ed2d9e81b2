//! Applies the rows of the catalog to a snapshot. The row of a partitioned table lacks the partitions that store their own
//! bounds, so each of those is linked to its parent here. The rows of one version can be applied in any order.

use std::sync::Arc;

use keyspace::Timestamp;
use types::Oid;

use super::Catalog;
use crate::descriptor::{
    Descriptor, DescriptorKind, ObjectId, OwnBound, PartitionList, RelationKind, Table, TableDescriptor,
};

/// The parent of a partition that stores its own bound, and that bound.
type Link = (Oid, Arc<OwnBound>);

fn link_of(table: &TableDescriptor) -> Option<Link> {
    table.partition_of.zip(table.own_bound.clone())
}

fn partitions_of(table: &mut Table) -> Option<&mut PartitionList> {
    table.partition_scheme()?;
    let RelationKind::Partitioned(scheme) = &mut Arc::make_mut(table).kind else { return None };
    Some(&mut scheme.partitions)
}

impl Catalog {
    /// Like [`Catalog::put`], for a descriptor that was decoded from its row.
    pub fn put_stored(&mut self, committed: Timestamp, descriptor: Descriptor) {
        let Descriptor::Relation(mut table) = descriptor else { return self.put(committed, descriptor) };
        let (oid, link) = (table.oid, link_of(&table));
        if let Some(partitions) = partitions_of(&mut table) {
            partitions.take_links(&self.known_partitions(oid));
        }
        self.relink(oid, link);
        self.put(committed, Descriptor::Relation(table));
    }

    /// Like [`Catalog::remove`], for a deleted row.
    pub fn remove_stored(&mut self, kind: DescriptorKind, oid: Oid) {
        if kind == DescriptorKind::Relation {
            self.relink(oid, None);
        }
        self.remove(kind, oid);
    }

    /// At least the partitions here that are linked to `parent`, or that wait for its row.
    fn known_partitions(&self, parent: Oid) -> PartitionList {
        if let Some(scheme) = self.table(parent).and_then(|table| table.partition_scheme()) {
            return scheme.partitions.clone();
        }
        let mut partitions = PartitionList::default();
        for edge in self.dependents(ObjectId::Relation(parent)) {
            if let ObjectId::Relation(oid) = edge.dependent
                && let Some((_, own)) = self.table(oid).and_then(|it| link_of(it)).filter(|link| link.0 == parent)
            {
                partitions.link(oid, &own);
            }
        }
        partitions
    }

    /// Changes the parents of a table whose present descriptor is about to be replaced by one with the link `new`.
    fn relink(&mut self, table: Oid, new: Option<Link>) {
        let old = self.table(table).and_then(|it| link_of(it));
        if old == new {
            return;
        }
        if let Some((parent, own)) = old {
            self.edit_partitions(parent, |partitions| partitions.unlink(table, &own));
        }
        if let Some((parent, own)) = new {
            self.edit_partitions(parent, |partitions| partitions.link(table, &own));
        }
    }

    fn edit_partitions(&mut self, parent: Oid, edit: impl FnOnce(&mut PartitionList)) {
        if let Some((committed, Descriptor::Relation(mut table))) = self.get(DescriptorKind::Relation, parent)
            && let Some(partitions) = partitions_of(&mut table)
        {
            edit(partitions);
            self.put(committed, Descriptor::Relation(table));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::descriptor::{Partition, PartitionBound, PartitionScheme, PartitionStrategy};
    use crate::testing;

    const PARENT: Oid = Oid(20_000);
    const LISTED: u32 = 20_009;

    fn bound(table: u32) -> PartitionBound {
        PartitionBound::Hash { modulus: 10, remainder: table % 10 }
    }

    fn parent() -> Descriptor {
        let mut scheme = PartitionScheme::new(PartitionStrategy::Hash, Vec::new(), Vec::new());
        scheme.partitions.list(Partition { table: Oid(LISTED), bound: bound(LISTED) });
        TableDescriptor::empty(PARENT, Oid(5), Oid(2200), "parent", RelationKind::Partitioned(scheme)).into()
    }

    fn table(oid: u32, ordinal: Option<u64>) -> Descriptor {
        let own_bound = ordinal.map(|ordinal| Arc::new(OwnBound { ordinal, bound: bound(oid) }));
        let plain = testing::table(Oid(oid), Oid(2200), &format!("t{oid}"), &[]);
        TableDescriptor { partition_of: ordinal.map(|_| PARENT), own_bound, ..plain }.into()
    }

    /// Applies the rows in each rotation of both directions, which must all give the `expected` partitions.
    fn apply(base: &Catalog, mut rows: Vec<Descriptor>, expected: &[u32]) -> Catalog {
        let mut catalog = base.clone();
        for round in 0..2 * rows.len() {
            catalog = base.clone();
            rows.iter().for_each(|row| catalog.put_stored(Timestamp(1), Descriptor::decode(&row.encode()).unwrap()));
            assert_partitions(&catalog, expected);
            if round + 1 == rows.len() { rows.reverse() } else { rows.rotate_left(1) }
        }
        catalog
    }

    fn assert_partitions(catalog: &Catalog, expected: &[u32]) {
        let list = &catalog.table(PARENT).unwrap().partition_scheme().unwrap().partitions;
        let expected: Vec<_> = expected.iter().map(|oid| Partition { table: Oid(*oid), bound: bound(*oid) }).collect();
        assert!(list.iter().eq(&expected), "{list:?}");
        assert!((0..list.len()).map(|position| &list[position]).eq(&expected));
    }

    #[test]
    fn rows_give_the_same_partitions_in_any_order() {
        let rows = vec![parent(), table(20_001, Some(1)), table(20_002, Some(0))];
        let first = apply(&Catalog::default(), rows, &[LISTED, 20_002, 20_001]);
        // A new partition takes the ordinal of a detached one.
        let rows = vec![parent(), table(20_001, None), table(20_003, Some(1))];
        let mut second = apply(&first, rows, &[LISTED, 20_002, 20_003]);
        second.remove_stored(DescriptorKind::Relation, Oid(20_002));
        assert_partitions(&second, &[LISTED, 20_003]);

        let (_, linked) = second.get(DescriptorKind::Relation, PARENT).unwrap();
        assert_eq!(linked.encode(), parent().encode(), "the parent's row has no linked partition");
    }
}
