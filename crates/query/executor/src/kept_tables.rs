//! Keeps hash tables from one run of a subquery or of a recursive step to the next.
//!
//! The operators of such a run are not reused. One whose node [hashes invariant rows](planner::plan::Plan::hashes_invariant) borrows the table
//! of an earlier run, and returns it when it is dropped.

use std::any::Any;
use std::sync::Arc;

use env::sync::Mutex;
use planner::plan::Plan;

use crate::operator::may_reset;
use crate::plan_ref::PlanRef;

/// The first runs keep nothing, because a join that serves one run reads only the rows with that run's keys.
const UNKEPT_RUNS: usize = 3;

/// Whether the operators of a plan that runs many times may be reset, and need not be dropped after each run.
pub fn may_reuse(plan: &Plan) -> bool {
    may_reset(plan) && !hashes_invariant(plan)
}

fn hashes_invariant(plan: &Plan) -> bool {
    plan.hashes_invariant || plan.node.input_list().into_iter().any(hashes_invariant)
}

/// The tables below the outermost operator that repeats its input.
#[derive(Default)]
pub struct KeptTables(Mutex<Vec<(PlanRef, Arc<Mutex<Slot>>)>>);

#[derive(Default)]
struct Slot {
    runs: usize,
    is_abandoned: bool,
    table: Option<Box<dyn Any + Send>>,
}

/// One operator's use of a table. The default keeps the table for no other operator.
pub struct Loan<T: Send + 'static> {
    slot: Option<Arc<Mutex<Slot>>>,
    /// `None` until a run has built the whole table.
    pub table: Option<Box<T>>,
}

impl KeptTables {
    pub fn borrow<T: Send>(&self, node: &PlanRef) -> Loan<T> {
        let mut slots = self.0.lock();
        let position = slots
            .iter()
            .position(|(known, _)| std::ptr::eq(&raw const **known, &raw const **node))
            .unwrap_or_else(|| {
                slots.push((node.clone(), Arc::default()));
                slots.len() - 1
            });
        let shared = &slots[position].1;
        let mut slot = shared.lock();
        slot.runs += 1;
        let is_kept = slot.runs > UNKEPT_RUNS && !slot.is_abandoned;
        Loan { slot: is_kept.then(|| shared.clone()), table: slot.table.take().and_then(|table| table.downcast().ok()) }
    }
}

impl<T: Send> Loan<T> {
    pub fn is_kept(&self) -> bool {
        self.slot.is_some()
    }

    /// Disables reuse, so that each later run rebuilds the hash table.
    pub fn abandon(&mut self) {
        if let Some(slot) = self.slot.take() {
            slot.lock().is_abandoned = true;
        }
    }
}

impl<T: Send> Default for Loan<T> {
    fn default() -> Loan<T> {
        Loan { slot: None, table: None }
    }
}

impl<T: Send> Drop for Loan<T> {
    fn drop(&mut self) {
        if let (Some(slot), Some(table)) = (&self.slot, self.table.take()) {
            slot.lock().table = Some(table);
        }
    }
}
