//! Settings that apply only while some code runs: the SET clauses of a routine, and those of an online rewrite.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::Catalog;
use sqlstate::SqlResult;

use crate::{Layers, SettingId, Settings, Value, definition};

/// The transaction-local value that an override has replaced.
pub enum Overridden {
    Known(SettingId, Option<Value>),
    Custom(String, Option<Arc<str>>),
}

/// The settings before [`Settings::hide_custom`].
#[derive(Default)]
pub struct Hidden {
    layers: Layers,
    custom_start: BTreeMap<String, Arc<str>>,
}

impl Settings {
    /// Makes the session one that has never had a custom setting.
    pub fn hide_custom(&mut self) -> Hidden {
        let hidden = Hidden { layers: self.mark(), custom_start: std::mem::take(&mut self.custom_start) };
        for layer in [&mut self.layers.local, &mut self.layers.session] {
            Arc::make_mut(layer).custom.clear();
        }
        self.generation += 1;
        hidden
    }

    /// Also undoes every change since. Unlike after a rollback, the names of new custom settings are unknown again.
    pub fn unhide_custom(&mut self, hidden: Hidden) {
        self.custom_start = hidden.custom_start;
        self.restore(hidden.layers);
    }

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
        let id = crate::IDS.statement_memory;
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
