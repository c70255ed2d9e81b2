//! The variants of a plan, each of which serves only the executions with its key.

use std::hash::Hash;
use std::sync::{Arc, OnceLock};

use catalog::Catalog;
use sqlstate::SqlResult;

use crate::plan_table::{PlanBudget, SharedTable};
use crate::{PlanSettings, Planned};

pub struct KeyedPlans<K> {
    /// Set when the plan that they belong to is kept. Otherwise no later execution would find them.
    budget: OnceLock<Arc<PlanBudget>>,
    table: OnceLock<SharedTable<K, Planned>>,
}

impl<K> Default for KeyedPlans<K> {
    fn default() -> Self {
        KeyedPlans { budget: OnceLock::new(), table: OnceLock::new() }
    }
}

impl<K: Clone + Hash + Eq + Send + Sync + 'static> KeyedPlans<K> {
    /// `make` plans the statement if there is no valid plan for the key.
    pub fn plan_for(
        &self,
        key: K,
        catalog: &Catalog,
        settings: &Arc<PlanSettings>,
        make: impl FnOnce() -> SqlResult<Arc<Planned>>,
    ) -> SqlResult<Arc<Planned>> {
        match self.get(&key).filter(|planned| planned.is_valid(catalog, settings)) {
            Some(planned) => Ok(planned),
            None => make().inspect(|planned| self.keep(key, planned)),
        }
    }

    pub(crate) fn get(&self, key: &K) -> Option<Arc<Planned>> {
        self.table.get()?.read().get(key).cloned()
    }

    pub(crate) fn keep(&self, key: K, planned: &Arc<Planned>) {
        if let Some(budget) = self.budget() {
            planned.keep_in(self.table.get_or_init(Arc::default), key, budget);
        }
    }

    pub(crate) fn budget(&self) -> Option<&Arc<PlanBudget>> {
        self.budget.get()
    }

    pub(crate) fn set_budget(&self, budget: &Arc<PlanBudget>) {
        self.budget.get_or_init(|| budget.clone());
    }
}
