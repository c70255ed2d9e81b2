//! What each operator of a statement has done, for EXPLAIN ANALYZE.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;

use super::{BoxOperator, Context, NextBatch, Operator};
use planner::plan::Plan;

/// By the address of a plan node, which stays where it is while it runs.
#[derive(Default)]
pub struct Profile(Mutex<BTreeMap<usize, Figures>>);

#[derive(Clone, Copy, Debug, Default)]
pub struct Figures {
    pub rows: u64,
    /// How often it was started.
    pub loops: u64,
    /// With everything below it.
    pub time: Duration,
}

impl Profile {
    pub fn of(&self, plan: &Plan) -> Option<Figures> {
        self.0.lock().get(&address(plan)).copied()
    }

    /// Before another try, whose figures would be added.
    pub fn clear(&self) {
        self.0.lock().clear();
    }

    pub fn watch<'p>(&'p self, plan: &'p Plan, operator: BoxOperator<'p>) -> BoxOperator<'p> {
        self.0.lock().entry(address(plan)).or_default().loops += 1;
        Box::new(Watched { profile: self, plan: address(plan), operator })
    }
}

fn address(plan: &Plan) -> usize {
    std::ptr::from_ref(plan).addr()
}

struct Watched<'p> {
    profile: &'p Profile,
    plan: usize,
    operator: BoxOperator<'p>,
}

impl Operator for Watched<'_> {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            let start = ctx.shared.env.now();
            let result = self.operator.next(ctx).await;
            let mut figures = self.profile.0.lock();
            let figures = figures.entry(self.plan).or_default();
            figures.time += ctx.shared.env.now().since(start);
            if let Ok(Some(rows)) = &result {
                figures.rows += rows.len() as u64;
            }
            result
        })
    }

    fn changed(&self) -> Option<u64> {
        self.operator.changed()
    }
}
