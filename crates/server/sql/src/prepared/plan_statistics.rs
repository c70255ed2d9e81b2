//! The statistics from which a plan was made, and its variants for parameters that change the estimates.

use std::sync::Arc;

use executor::statistics::{StatisticsCache, StatisticsEntry};
use parking_lot::Mutex;
use planner::bind::Bound;
use planner::optimise::{Hints, ParameterClass, Planning, Sensitivity, optimise_for};
use planner::plan::{Node, Plan};
use sqlstate::SqlResult;
use types::EvalContext;

use super::Planned;

/// The most variants of one plan. The oldest makes room for a new one.
const VARIANTS_MAX: usize = 16;

#[derive(Default)]
pub struct PlanStatistics {
    /// Each with the generation that the plan has seen.
    entries: Vec<(Arc<StatisticsEntry>, u64)>,
    has_join: bool,
    /// The plan reads a system view that shows statistics.
    pub shows_statistics: bool,
    sensitivity: Sensitivity,
    variants: Mutex<Vec<(ParameterClass, Arc<Planned>)>>,
}

impl PlanStatistics {
    /// Optimises a statement with the node's statistics.
    pub fn optimise(
        bound: &mut Bound,
        cache: &StatisticsCache,
        hints: Hints<'_>,
        cancellation: &dyn Fn() -> SqlResult<()>,
    ) -> SqlResult<PlanStatistics> {
        let mut entries = Vec::new();
        bound.plan.attach_statistics(&mut |table| {
            let entry = cache.entry_of(table)?;
            entries.push((entry.clone(), entry.generation()));
            entry.current()
        });
        if entries.iter().any(|(entry, _)| entry.current().is_some()) {
            entries.iter().for_each(|(entry, _)| entry.want_statistics());
        }
        let mut planning = Planning { slots: bound.slots, cancellation };
        let (plan, sensitivity) =
            optimise_for(std::mem::replace(&mut bound.plan, Plan::one_row()), &mut planning, hints)?;
        let (has_join, shows_statistics) = (entries.len() > 1, plan.nodes().any(shows_statistics));
        (bound.plan, bound.slots) = (plan, planning.slots);
        Ok(PlanStatistics { entries, has_join, shows_statistics, sensitivity, variants: Mutex::default() })
    }

    pub fn is_current(&self) -> bool {
        self.entries.iter().all(|(entry, generation)| entry.generation() == *generation)
    }

    /// Marks the tables as in use. Returns whether that is news for one of them.
    pub fn note_use(&self) -> bool {
        self.entries.iter().filter(|(entry, _)| entry.note_use()).count() > 0
    }

    /// The tables whose stored statistics are worth waiting for, because a join depends on them.
    pub fn missing(&self) -> impl Iterator<Item = &Arc<StatisticsEntry>> {
        self.entries.iter().map(|(entry, _)| entry).filter(|entry| self.has_join && !entry.is_loaded())
    }

    /// Whether statistics have to be loaded, and the statement planned again, before it runs.
    pub fn must_load(&self) -> bool {
        self.shows_statistics || self.missing().next().is_some()
    }

    /// Whether some values of the parameters deserve a plan of their own.
    pub fn depends_on_parameters(&self) -> bool {
        !self.sensitivity.is_empty()
    }

    /// The plan for the parameters in `eval`. `make` plans it if no similar values have been seen.
    pub fn variant(
        &self,
        eval: &EvalContext<'_>,
        make: impl FnOnce() -> SqlResult<Arc<Planned>>,
    ) -> SqlResult<Arc<Planned>> {
        let class = self.sensitivity.classify(eval);
        if let Some((_, planned)) = self.variants.lock().iter().find(|(known, _)| *known == class) {
            return Ok(planned.clone());
        }
        let planned = make()?;
        let mut variants = self.variants.lock();
        if variants.len() >= VARIANTS_MAX {
            variants.remove(0);
        }
        variants.push((class, planned.clone()));
        Ok(planned)
    }
}

fn shows_statistics(node: &Node) -> bool {
    let Node::VirtualScan { table, columns, .. } = node else { return false };
    match table.name.as_str() {
        "pg_stats" | "pg_stat_all_tables" | "pg_stat_user_tables" => true,
        "pg_class" => {
            let mut read = columns.iter().filter_map(|column| table.column(*column));
            read.any(|column| matches!(column.name.as_str(), "reltuples" | "relpages"))
        }
        _ => false,
    }
}
