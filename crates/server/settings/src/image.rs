//! Copies a session's settings, for a proxy session on another node.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use crate::{SettingId, Settings, Source, Value, built_in, definition};

impl Settings {
    /// The values that differ from the built-in defaults, with all custom settings.
    pub fn image(&self) -> Vec<(String, Value)> {
        let (session, local) = (&self.layers.session, &self.layers.local);
        let ids =
            self.start.keys().chain(self.cluster.values.keys()).chain(session.known.keys()).chain(local.known.keys());
        let ids: BTreeSet<SettingId> =
            ids.copied().filter(|id| *self.get(*id) != built_in()[usize::from(id.0)]).collect();
        let known = ids.into_iter().map(|id| (id.definition().name.to_owned(), self.get(id).clone()));
        let custom: BTreeMap<_, _> = self.custom_start.iter().chain(&session.custom).chain(&local.custom).collect();
        known.chain(custom.into_iter().map(|(name, text)| (name.clone(), Value::Text(text.clone())))).collect()
    }

    /// The values were checked when they were set. `None` if this build lacks one of the settings.
    pub fn from_image(values: Vec<(String, Value)>) -> Option<Settings> {
        let mut settings = Settings::new(&[]);
        for (name, value) in values {
            match (definition::find(&name), value) {
                (Some(id), value) if id.is_identity() || discriminant(&value) == discriminant(settings.get(id)) => {
                    settings.start.insert(id, (value, Source::Client));
                }
                (None, Value::Text(text)) if name.contains('.') => {
                    settings.custom_start.insert(name, text);
                }
                _ => return None,
            }
        }
        settings.refresh();
        Some(settings)
    }
}
