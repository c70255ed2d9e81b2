//! Reads the change notes that describe the catalog within a transaction.

use std::collections::BTreeMap;

use executor::change_notes::{self, Departure, Kind, PhaseEnd};
use keyspace::{Key, Timestamp};
use sqlstate::SqlResult;
use txn::{ChangesRequest, TxnClient};

/// The notes of one transaction. Their keys are in the order of their statements.
#[derive(Default)]
pub(super) struct CatalogNotes {
    pub phase_ends: BTreeMap<Key, PhaseEnd>,
    departures: BTreeMap<Key, Departure>,
}

impl CatalogNotes {
    /// By commit timestamp.
    pub async fn read(txn: &TxnClient, request: ChangesRequest) -> SqlResult<BTreeMap<Timestamp, CatalogNotes>> {
        let (mut next, mut all) = (Some(request), BTreeMap::<Timestamp, CatalogNotes>::new());
        while let Some(request) = next {
            let page = txn.changes(request).await?;
            for change in page.changes {
                match change.new.as_deref().map(change_notes::decode).transpose()?.flatten() {
                    Some(Kind::PhaseEnd(note)) => {
                        all.entry(change.at).or_default().phase_ends.insert(change.key, note);
                    }
                    Some(Kind::Departure(note)) => {
                        all.entry(change.at).or_default().departures.insert(change.key, note);
                    }
                    _ => {}
                }
            }
            next = page.resume;
        }
        Ok(all)
    }

    /// Removes the departures up to the end of a phase, or else all.
    pub fn take_departures(&mut self, end: Option<&PhaseEnd>) -> Vec<Departure> {
        let later = end.map(|end| self.departures.split_off(&Key::from(&end.next_note[..]))).unwrap_or_default();
        std::mem::replace(&mut self.departures, later).into_values().collect()
    }
}
