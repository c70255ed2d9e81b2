//! The plans of a statement whose parameters or stable expressions decide which partitions it reads.
//!
//! The generic plan of such a statement lacks those partitions and never runs. Each execution finds its partitions first, and
//! then takes or makes the plan that has exactly these.

use std::sync::Arc;

use catalog::{Catalog, Table};
use planner::optimise::{DependentScans, PartitionChoice};
use planner::plan::KeyRange;
use sqlstate::SqlResult;
use types::EvalContext;

use crate::keyed_plans::KeyedPlans;
use crate::{PlanSettings, Planned};

#[derive(Default)]
pub struct PartitionPlans {
    scans: DependentScans,
    pub(crate) plans: KeyedPlans<PartitionChoice>,
}

impl PartitionPlans {
    pub fn new(scans: DependentScans) -> PartitionPlans {
        PartitionPlans { scans, plans: KeyedPlans::default() }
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
        self.plans.plan_for(self.scans.choose(catalog, &find), catalog, settings, make)
    }
}
