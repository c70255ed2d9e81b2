//! The tables that a transaction takes out of a stream: it drops them, makes them unlogged, or removes them from a publication.
//!
//! The catalog after the transaction does not select them, so their last changes are read under an earlier one. A change
//! note has the definitions with which a table left. Without one, it is read as the transaction found it.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{Catalog, Descriptor, Table};
use executor::change_notes::{self, Departure, Kind, Note};
use keyspace::Timestamp;
use prost::Message;
use sqlstate::{SqlError, SqlResult};
use txn::{ChangesRequest, TxnClient};
use types::Oid;

use super::Selection;

/// Tables that have left together, with the catalog under which they are read.
pub(super) type Group = (Arc<Catalog>, Vec<Table>);

/// One transaction that has changed the catalog.
pub(super) struct Departures<'a> {
    pub before: &'a Catalog,
    pub after: &'a Catalog,
    pub selection: &'a dyn Selection,
    /// The tables that are followed before the transaction, and not after it.
    pub tables: BTreeSet<Oid>,
}

impl Departures<'_> {
    pub async fn groups(mut self, txn: &TxnClient, stream: u64) -> SqlResult<Vec<Group>> {
        let mut groups = Vec::new();
        if self.tables.is_empty() {
            return Ok(groups);
        }
        // A table may leave several publications, one after the other.
        for note in self.notes(txn, stream).await?.into_iter().rev() {
            let descriptors = note.descriptors.iter().map(|bytes| Descriptor::decode(bytes).ok_or_else(corrupt));
            let catalog = self.catalog_with(descriptors.collect::<SqlResult<_>>()?);
            let noted: BTreeSet<u32> = note.tables.into_iter().collect();
            let mut tables = self.selection.tables(&catalog)?;
            tables.retain(|table| noted.contains(&table.oid.0) && self.tables.remove(&table.oid));
            groups.extend((!tables.is_empty()).then_some((catalog, tables)));
        }
        // A published table without a note was written only after it had left.
        if !self.selection.is_of_publications() && !self.tables.is_empty() {
            let tables: Vec<Table> = self.tables.iter().filter_map(|oid| self.before.table(*oid)).cloned().collect();
            // The rows may have a label or a field that the transaction has added to a type.
            let types = tables.iter().flat_map(|table| self.before.types_stored_in(table));
            let types = types.filter(|(_, oid)| !self.tables.contains(oid));
            let types = types.filter_map(|(kind, oid)| Some(self.after.get(kind, oid)?.1)).collect();
            groups.push((self.catalog_with(types), tables));
        }
        Ok(groups)
    }

    /// A version between the two.
    fn catalog_with(&self, descriptors: Vec<Descriptor>) -> Arc<Catalog> {
        let (mut catalog, at) = (self.before.clone(), self.after.base().before());
        descriptors.into_iter().for_each(|descriptor| catalog.put(at, descriptor));
        catalog.set_base(at);
        Arc::new(catalog)
    }

    /// In the order of their statements.
    async fn notes(&self, txn: &TxnClient, stream: u64) -> SqlResult<Vec<Departure>> {
        let at: Timestamp = self.after.base();
        let request = |span| ChangesRequest { spans: vec![span], after: at.before(), at, first_key_at: at, stream };
        let (mut next, mut notes) = (self.selection.notes().map(change_notes::span_of).map(request), Vec::new());
        while let Some(request) = next {
            let page = txn.changes(request).await?;
            for value in page.changes.into_iter().filter_map(|change| change.new) {
                if let Some(Kind::Departure(note)) = Note::decode(value).map_err(|_| corrupt())?.kind {
                    notes.push(note);
                }
            }
            next = page.resume;
        }
        Ok(notes)
    }
}

fn corrupt() -> SqlError {
    SqlError::new(sqlstate::DATA_CORRUPTED, "a change note cannot be decoded")
}
