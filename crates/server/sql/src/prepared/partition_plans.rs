//! The plans of a statement whose parameters or stable expressions decide which partitions it reads.
//!
//! The generic plan of such a statement lacks those partitions and never runs. Each execution finds its partitions first, and
//! then takes or makes the plan that has exactly these.

use std::sync::Arc;

use catalog::{Catalog, Table};
use parking_lot::Mutex;
use planner::optimise::{DependentScans, PartitionChoice};
use planner::plan::KeyRange;
use sqlstate::SqlResult;
use types::EvalContext;

use super::{PLAN_BYTES_MAX, PlanSettings, Planned};

/// The most plans of one statement. The oldest makes room for a new one.
const PLANS_MAX: usize = 128;

#[derive(Default)]
pub struct PartitionPlans {
    scans: DependentScans,
    /// The newest is last.
    plans: Mutex<Vec<(PartitionChoice, Arc<Planned>)>>,
}

impl PartitionPlans {
    pub fn new(scans: DependentScans) -> PartitionPlans {
        PartitionPlans { scans, plans: Mutex::default() }
    }

    pub fn are_needed(&self) -> bool {
        !self.scans.is_empty()
    }

    /// The plan for the values in `eval`. `make` plans the statement with them.
    pub fn plan_for(
        &self,
        catalog: &Catalog,
        settings: &Arc<PlanSettings>,
        eval: &EvalContext<'_>,
        make: impl FnOnce() -> SqlResult<Arc<Planned>>,
    ) -> SqlResult<Arc<Planned>> {
        let find = |table: &Table, ranges: &[KeyRange]| executor::wanted_partitions(catalog, table, ranges, eval);
        let choice = self.scans.choose(catalog, &find);
        let known = self.plans.lock().iter().rfind(|(known, _)| *known == choice).map(|(_, planned)| planned.clone());
        if let Some(planned) = known.filter(|planned| planned.is_valid(catalog, settings)) {
            return Ok(planned);
        }
        let planned = make()?;
        let mut plans = self.plans.lock();
        plans.retain(|(known, _)| *known != choice);
        plans.push((choice, planned.clone()));
        while plans.len() > PLANS_MAX || plans.iter().map(|(_, planned)| planned.bytes).sum::<usize>() > PLAN_BYTES_MAX
        {
            plans.remove(0);
        }
        Ok(planned)
    }
}
