//! The tables that leave a stream during a phase of a transaction, as when it drops them.
//!
//! The catalog after the phase does not select them, so their last changes are read under an earlier one. A change
//! note has the definitions with which a table left. Without one, it is read as the phase found it.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{Catalog, Descriptor, DescriptorKind, Table};
use executor::change_notes::Departure;
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use super::Selection;

/// Tables that have left together, with the catalog under which they are read.
pub(super) type Group = (Arc<Catalog>, Vec<Table>);

/// One phase that has changed the catalog.
pub(super) struct Departures<'a> {
    pub before: &'a Catalog,
    pub after: &'a Catalog,
    pub selection: &'a dyn Selection,
    /// The tables that are followed before the phase, and not after it.
    pub tables: BTreeSet<Oid>,
}

impl Departures<'_> {
    /// `notes` are in the order of their statements.
    pub fn groups(mut self, notes: Vec<Departure>) -> SqlResult<Vec<Group>> {
        let (mut groups, mut found) = (Vec::new(), BTreeSet::new());
        for note in notes.into_iter().rev() {
            for oid in note.unwritten {
                self.tables.remove(&Oid(oid));
            }
            let mut noted: BTreeSet<Oid> = note.tables.into_iter().map(Oid).collect();
            // A dropped table may have joined the stream during the phase.
            noted.retain(|oid| self.tables.contains(oid) || self.is_dropped(*oid));
            if noted.is_empty() {
                continue;
            }
            let descriptors = note.descriptors.iter().map(|bytes| Descriptor::decode(bytes).ok_or_else(corrupt));
            let catalog = self.catalog_with(descriptors.collect::<SqlResult<_>>()?, &note.dropped_publications);
            let mut tables = self.selection.tables(&catalog)?;
            tables.retain(|table| noted.contains(&table.oid) && found.insert(table.oid));
            groups.extend((!tables.is_empty()).then_some((catalog, tables)));
        }
        self.tables.retain(|oid| !found.contains(oid));
        // A published table without a note was written only after it had left.
        if !self.selection.is_of_publications() && !self.tables.is_empty() {
            let tables: Vec<Table> = self.tables.iter().filter_map(|oid| self.before.table(*oid)).cloned().collect();
            // The rows may have a label or a field that the transaction has added to a type.
            let types = tables.iter().flat_map(|table| self.before.types_stored_in(table));
            let types = types.filter(|(_, oid)| !self.tables.contains(oid));
            let types = types.filter_map(|(kind, oid)| Some(self.after.get(kind, oid)?.1)).collect();
            groups.push((self.catalog_with(types, &[]), tables));
        }
        Ok(groups)
    }

    fn is_dropped(&self, table: Oid) -> bool {
        self.before.table(table).is_some() && self.after.table(table).is_none()
    }

    /// A version between the two.
    fn catalog_with(&self, descriptors: Vec<Descriptor>, dropped_publications: &[u32]) -> Arc<Catalog> {
        let (mut catalog, at) = (self.before.clone(), self.after.base().before());
        dropped_publications.iter().for_each(|oid| catalog.remove(DescriptorKind::Publication, Oid(*oid)));
        descriptors.into_iter().for_each(|descriptor| catalog.put_stored(at, descriptor));
        catalog.set_base(at);
        Arc::new(catalog)
    }
}

fn corrupt() -> SqlError {
    SqlError::new(sqlstate::DATA_CORRUPTED, "a change note cannot be decoded")
}
