//! The statistics from which a plan was made, and its variants for parameters that change the estimates.

use std::cell::RefCell;
use std::sync::Arc;

use catalog::{Catalog, Table};
use env::{FastPath, FastPaths};
use executor::statistics::{Baseline, StatisticsCache, StatisticsEntry};
use planner::bind::Bound;
use planner::optimise::{
    Hints, ParameterClass, ParameterTests, Partitions, Planning, Pruning, Sensitivity, TestOutcomes, optimise_for,
    unoptimised,
};
use planner::plan::{KeyRange, Node, Plan};
use planner::statistics::RowChanges;
use sqlstate::SqlResult;
use types::EvalContext;

use crate::Planned;
use crate::keyed_plans::KeyedPlans;
use crate::partition_plans::PartitionPlans;
use crate::plan_table::PlanBudget;

#[derive(Default)]
pub struct PlanStatistics {
    entries: Vec<(Arc<StatisticsEntry>, Validity)>,
    has_join: bool,
    /// The plan reads a system view that shows statistics.
    pub shows_statistics: bool,
    pub parameter_tests: ParameterTests,
    pub plans_by_outcomes: KeyedPlans<TestOutcomes>,
    pub partition_plans: PartitionPlans,
    sensitivity: Sensitivity,
    /// The class of the values for which the plan was made; `None` for a generic plan.
    class: Option<ParameterClass>,
    variants: KeyedPlans<ParameterClass>,
}

/// How long a plan suits one of its tables.
struct Validity {
    generation: u64,
    /// See [`executor::statistics::Extrapolation::expiry`]. `None` for a table without statistics.
    expiry: Option<RowChanges>,
}

/// What a statement is optimised with.
pub struct Optimiser<'a> {
    pub catalog: &'a Catalog,
    pub statistics: &'a StatisticsCache,
    /// The uncommitted statistics of the transaction, which take precedence.
    pub own_statistics: &'a dyn Fn(&Table) -> Option<Arc<Baseline>>,
    pub hints: Hints<'a>,
    /// `hints` has the parameters of an execution, so the plan is not the generic one.
    pub has_values: bool,
    pub has_varying_parameters: bool,
    /// `cairn.optimizer`
    pub is_enabled: bool,
    pub fast_paths: &'a FastPaths,
    pub cancellation: &'a dyn Fn() -> SqlResult<()>,
}

impl Optimiser<'_> {
    /// Makes the plan of `bound` ready to run, and adds the partitions that it reads to its tables.
    pub fn run(&self, bound: &mut Bound) -> SqlResult<PlanStatistics> {
        let entries = RefCell::new(Vec::new());
        let mut statistics_of = |table: &Table| {
            let entry = self.statistics.entry_of(table).filter(|_| self.is_enabled)?;
            let generation = entry.generation();
            let extrapolation = entry.extrapolate((self.own_statistics)(table));
            let expiry = extrapolation.as_ref().map(|it| it.expiry);
            entries.borrow_mut().push((entry, Validity { generation, expiry }));
            let current = extrapolation?.statistics;
            Some(current.without_dropped_groups(self.catalog, table).map_or(current, Arc::new))
        };
        let mut plan = std::mem::replace(&mut bound.plan, Plan::one_row());
        plan.attach_statistics(&mut statistics_of);
        let find = |table: &Table, ranges: &[KeyRange]| {
            self.fast_paths.count(FastPath::EarlyPruning);
            executor::wanted_partitions(self.catalog, table, ranges, &self.hints.eval)
        };
        let fixed_slots = if self.has_varying_parameters { 0 } else { bound.caller_slots };
        let parameter_tests = match self.is_enabled {
            true => ParameterTests::settle(&mut plan, fixed_slots, self.has_values.then_some(&self.hints.eval)),
            false => ParameterTests::default(),
        };
        let is_known_slot = |slot: usize| slot < fixed_slots || bound.lifted.iter().any(|it| it.slot == slot);
        let pruning = Pruning { find: &find, is_known_slot: &is_known_slot, has_values: self.has_values };
        let partitions = Partitions::new(
            self.catalog,
            &statistics_of,
            self.fast_paths.is_enabled(FastPath::EarlyPruning).then_some(pruning),
        );
        let mut planning = Planning { slots: bound.slots, cancellation: self.cancellation, partitions: &partitions };
        let (plan, sensitivity) = match self.is_enabled {
            true => optimise_for(plan, &mut planning, self.hints)?,
            false => (unoptimised(plan, &planning)?, Sensitivity::default()),
        };
        (bound.plan, bound.slots) = (plan, planning.slots);
        let (read, dependent) = partitions.finish();
        bound.tables.add_scanned_partitions(self.catalog, read);
        let entries: Vec<(Arc<StatisticsEntry>, Validity)> = entries.take();
        if entries.iter().any(|(entry, _)| entry.current().is_some()) {
            entries.iter().for_each(|(entry, _)| entry.want_statistics());
        }
        Ok(PlanStatistics {
            has_join: entries.len() > 1,
            entries,
            shows_statistics: self.is_enabled && bound.plan.nodes().any(shows_statistics),
            parameter_tests,
            plans_by_outcomes: KeyedPlans::default(),
            partition_plans: PartitionPlans::new(dependent),
            class: self.has_values.then(|| sensitivity.classify(&self.hints.eval)),
            sensitivity,
            variants: KeyedPlans::default(),
        })
    }
}

impl PlanStatistics {
    pub fn is_current(&self) -> bool {
        self.entries.iter().all(|(entry, Validity { generation, expiry })| {
            entry.generation() == *generation && expiry.is_none_or(|expiry| entry.total().is_below(expiry))
        })
    }

    /// Marks the tables as in use. Returns true if one of them was not marked yet.
    pub fn note_use(&self) -> bool {
        self.entries.iter().filter(|(entry, _)| entry.note_use()).count() > 0
    }

    /// The tables whose stored statistics are worth waiting for: those of a join, and those of a branch, which are large as
    /// soon as they exist.
    pub fn missing(&self) -> impl Iterator<Item = &Arc<StatisticsEntry>> {
        let entries = self.entries.iter().map(|(entry, _)| entry);
        entries.filter(|entry| (self.has_join || entry.storage.may_have_base()) && !entry.is_loaded())
    }

    /// Whether statistics have to be loaded, and the statement planned again, before it runs.
    pub fn must_load(&self) -> bool {
        self.shows_statistics || self.missing().next().is_some()
    }

    /// Whether some values of the parameters deserve a plan of their own.
    pub fn depends_on_parameters(&self) -> bool {
        !self.sensitivity.is_empty()
    }

    /// False if the plan serves all values of its parameters.
    #[inline]
    pub fn has_variants(&self) -> bool {
        !self.parameter_tests.is_empty() || self.partition_plans.are_needed() || self.depends_on_parameters()
    }

    /// The plan for the parameters in `eval`, unless it is this one. `make` plans it if no similar values have been seen.
    pub fn variant(
        &self,
        eval: &EvalContext<'_>,
        make: impl FnOnce() -> SqlResult<Arc<Planned>>,
    ) -> SqlResult<Option<Arc<Planned>>> {
        let class = self.sensitivity.classify(eval);
        if self.class.as_ref() == Some(&class) {
            return Ok(None);
        }
        match self.variants.get(&class) {
            None => make().inspect(|planned| self.variants.keep(class, planned)).map(Some),
            known => Ok(known),
        }
    }

    /// The budget of its variants, once the plan has been offered to one.
    pub(crate) fn budget(&self) -> Option<&Arc<PlanBudget>> {
        self.variants.budget()
    }

    pub(crate) fn set_budget(&self, budget: &Arc<PlanBudget>) {
        self.plans_by_outcomes.set_budget(budget);
        self.partition_plans.plans.set_budget(budget);
        self.variants.set_budget(budget);
    }
}

fn shows_statistics(node: &Node) -> bool {
    let Node::VirtualScan { table, columns, .. } = node else { return false };
    match table.name.as_str() {
        "pg_stats" | "pg_stats_ext" | "pg_stats_ext_exprs" | "pg_stat_all_tables" | "pg_stat_user_tables" => true,
        "pg_class" => {
            let mut read = columns.iter().filter_map(|column| table.column(*column));
            read.any(|column| matches!(column.name.as_str(), "reltuples" | "relpages"))
        }
        _ => false,
    }
}
