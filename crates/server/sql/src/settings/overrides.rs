//! The SET clauses of a routine, which apply only while it runs.

use std::sync::Arc;

use catalog::Catalog;
use sqlstate::SqlResult;

use super::{SettingId, Settings, Value, definition};

/// The transaction-local value that an override has replaced.
pub(crate) enum Overridden {
    Known(SettingId, Option<Value>),
    Custom(String, Option<Arc<str>>),
}

impl Settings {
    pub fn override_with(&mut self, catalog: &Catalog, name: &str, text: &str) -> SqlResult<Overridden> {
        let local = &self.layers.local;
        let overridden = match definition::find(name) {
            Some(id) => Overridden::Known(id, local.known.get(&id).cloned()),
            None => {
                let name = name.to_ascii_lowercase();
                let value = local.custom.get(&name).cloned();
                Overridden::Custom(name, value)
            }
        };
        let id = super::IDS.statement_memory;
        if definition::find(name) == Some(id) {
            // Storing the clause needed the privilege, so the caller does not.
            let value = self.parse(catalog, id, text)?;
            self.put(id, Some(value), true);
            return Ok(overridden);
        }
        self.set(catalog, name, text, true).map(|()| overridden)
    }

    /// A plain SET within the routine has removed the local value, and outlasts the routine as in PostgreSQL.
    pub fn undo_override(&mut self, overridden: Overridden) {
        let local = Arc::make_mut(&mut self.layers.local);
        match overridden {
            Overridden::Known(id, value) => {
                if local.known.remove(&id).is_some() {
                    local.known.extend(value.map(|value| (id, value)));
                }
            }
            Overridden::Custom(name, value) => {
                if local.custom.remove(&name).is_some() {
                    local.custom.extend(value.map(|value| (name, value)));
                }
            }
        }
        self.refresh();
    }
}
