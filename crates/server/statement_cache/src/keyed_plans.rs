//! Plans of one statement, each of which is correct only for the executions with its key.

use std::sync::Arc;

use catalog::Catalog;
use env::sync::RwLock;
use sqlstate::SqlResult;

use crate::{PLAN_BYTES_MAX, PlanSettings, Planned};

/// The oldest plan makes room for a new one.
const PLANS_MAX: usize = 128;

/// The newest is last.
pub struct KeyedPlans<K>(RwLock<Vec<(K, Arc<Planned>)>>);

impl<K> Default for KeyedPlans<K> {
    fn default() -> Self {
        KeyedPlans(RwLock::default())
    }
}

impl<K: PartialEq> KeyedPlans<K> {
    /// `make` plans the statement if there is no valid plan for the key.
    pub fn plan_for(
        &self,
        key: K,
        catalog: &Catalog,
        settings: &Arc<PlanSettings>,
        make: impl FnOnce() -> SqlResult<Arc<Planned>>,
    ) -> SqlResult<Arc<Planned>> {
        let known = self.0.read().iter().rfind(|(known, _)| *known == key).map(|(_, planned)| planned.clone());
        if let Some(planned) = known.filter(|planned| planned.is_valid(catalog, settings)) {
            return Ok(planned);
        }
        let planned = make()?;
        let mut plans = self.0.write();
        plans.retain(|(known, _)| *known != key);
        plans.push((key, planned.clone()));
        while plans.len() > PLANS_MAX || plans.iter().map(|(_, planned)| planned.bytes).sum::<usize>() > PLAN_BYTES_MAX
        {
            plans.remove(0);
        }
        Ok(planned)
    }
}
