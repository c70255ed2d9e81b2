//! Lets a running plan notice and postpone changes of its session's settings.

use std::sync::Arc;

use executor::SettingsMark;
use gateway::SessionState;
use settings::Layers;
use types::Oid;

pub(super) struct MarkedSettings {
    state: Arc<SessionState>,
    values: Layers,
    role: Oid,
    /// The last generation that is known to have these values. A routine's SET clause starts another, but restores them.
    generation: u64,
}

impl MarkedSettings {
    pub fn new(state: Arc<SessionState>) -> MarkedSettings {
        let (values, generation) = state.settings(|settings| (settings.mark(), settings.generation()));
        MarkedSettings { role: state.role().oid, state, values, generation }
    }
}

impl SettingsMark for MarkedSettings {
    fn is_current(&mut self) -> bool {
        let generation = self.state.settings(|settings| settings.generation());
        if generation != self.generation
            && self.state.role().oid == self.role
            && self.state.settings(|settings| settings.mark()) == self.values
        {
            self.generation = generation;
        }
        generation == self.generation
    }

    fn postpone_changes(&self) -> Box<dyn FnOnce() + Send> {
        let (state, before) = (self.state.clone(), self.values.clone());
        let after = state.settings(|settings| settings.mark());
        state.settings(|settings| settings.restore(before.clone()));
        Box::new(move || state.settings(|settings| settings.replay(&before, &after)))
    }
}
