//! How a statement uses a table. It decides which concurrent schema changes conflict with its transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use types::Oid;

use crate::Catalog;
use crate::descriptor::Table;

/// A list of up to this many tables is copied and not shared.
const COPIED_MAX: usize = 8;

/// How a table was used, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TableUse {
    Read,
    /// Rows are locked, or a foreign key check reads their latest versions.
    Lock,
    Write,
    /// Its descriptor row was changed by this transaction under a lock, which the commit validates.
    Define,
}

/// The tables that a statement uses.
///
/// It locks the *certain* ones before it starts. The *possible* ones depend on its rows, and it locks each when it reaches it:
/// the partitions to which it routes rows, and the other ends of foreign keys.
///
/// A long list, such as that of all partitions of a table, is shared. Plans and transactions then handle it in constant time,
/// and look into it only if there is a concurrent schema change.
#[derive(Clone, Debug, Default)]
pub struct TableUses {
    own: Vec<(Table, TableUse)>,
    /// Positions in `own`. A read of a partitioned table is listed by itself, because only a read is affected by a new
    /// partition.
    positions: BTreeMap<(Oid, bool), usize>,
    /// The tables among `own` that only foreign key checks use.
    only_checked: BTreeSet<Oid>,
    /// These share no further lists.
    shared: Vec<Arc<TableUses>>,
    possible: Vec<Arc<TableUses>>,
    /// The partitioned tables whose existing rows the statement locks or changes.
    targets: BTreeMap<Oid, TableUse>,
}

impl TableUses {
    pub fn add(&mut self, table: &Table, how: TableUse) {
        debug_assert!(!table.is_hierarchy(), "the members of a hierarchy are listed instead");
        self.only_checked.remove(&table.oid);
        let reads_partitions = how == TableUse::Read && table.may_have_children();
        let position = *self.positions.entry((table.oid, reads_partitions)).or_insert(self.own.len());
        match self.own.get_mut(position) {
            Some((_, known)) => *known = how.max(*known),
            None => self.own.push((table.clone(), how)),
        }
    }

    /// Adds a table that a foreign key check reads.
    pub fn add_for_check(&mut self, table: &Table) {
        let is_only_checked = !self.has_own_use(table.oid);
        self.add(table, TableUse::Lock);
        self.only_checked.extend(is_only_checked.then_some(table.oid));
    }

    pub fn add_possible(&mut self, uses: Arc<TableUses>) {
        assert_eq!(uses.lists().count(), 1, "shared lists are not nested");
        self.possible.push(uses);
    }

    /// Makes the use apply to those partitions of the table that the plan [scans](TableUses::add_scanned_partitions).
    pub fn add_target(&mut self, table: &Table, how: TableUse) {
        if table.partition_scheme().is_some() {
            let known = self.targets.entry(table.oid).or_insert(how);
            *known = how.max(*known);
        }
    }

    /// Adds the partitions that remain after pruning.
    pub fn add_scanned_partitions(&mut self, catalog: &Catalog, mut scanned: TableUses) {
        if !self.targets.is_empty() {
            for (partition, _) in scanned.own.clone() {
                let uses = catalog.ancestors(&partition).into_iter().filter_map(|table| self.targets.get(&table.oid));
                uses.for_each(|how| scanned.add(&partition, *how));
            }
        }
        if scanned.own.len() > COPIED_MAX || scanned.own.iter().any(|(table, _)| table.partition_scheme().is_some()) {
            self.shared.push(Arc::new(scanned));
        } else {
            scanned.own.iter().for_each(|(table, how)| self.add(table, *how));
        }
    }

    /// The certain uses outside shared lists. They include the relations that the statement names.
    pub fn own(&self) -> &[(Table, TableUse)] {
        &self.own
    }

    pub fn shared(&self) -> &[Arc<TableUses>] {
        &self.shared
    }

    pub fn certain(&self) -> impl Iterator<Item = &(Table, TableUse)> {
        self.own.iter().chain(self.shared.iter().flat_map(|list| &list.own))
    }

    /// The certain and the possible uses. A table may be listed more than once.
    pub fn iter(&self) -> impl Iterator<Item = &(Table, TableUse)> {
        self.lists().flat_map(|list| &list.own)
    }

    /// True if the table is used for more than foreign key checks.
    pub fn is_in_use(&self, table: Oid) -> bool {
        self.lists().any(|list| list.has_own_use(table))
    }

    pub fn is_written(&self, table: Oid) -> bool {
        self.iter().any(|(used, how)| used.oid == table && *how >= TableUse::Write)
    }

    pub fn is_only_checked(&self, table: Oid) -> bool {
        !self.is_in_use(table) && self.lists().any(|list| list.only_checked.contains(&table))
    }

    fn has_own_use(&self, table: Oid) -> bool {
        self.positions.range((table, false)..=(table, true)).next().is_some() && !self.only_checked.contains(&table)
    }

    fn lists(&self) -> impl Iterator<Item = &TableUses> {
        std::iter::once(self).chain(self.shared.iter().chain(&self.possible).map(|list| &**list))
    }
}
