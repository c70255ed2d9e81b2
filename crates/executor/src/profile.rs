//! Per-operator row counts and timings, for EXPLAIN ANALYZE.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use planner::plan::Plan;

use crate::context::Context;
use crate::operator::{BoxOperator, NextBatch, Operator};

/// Figures by the address of a plan node, which does not move while the plan runs. Clones share the figures.
#[derive(Clone, Default)]
pub struct Profile(Arc<Mutex<BTreeMap<usize, Figures>>>);

#[derive(Clone, Copy, Debug, Default)]
pub struct Figures {
    pub rows: u64,
    /// How often the operator was opened.
    pub loops: u64,
    /// Includes the time of its inputs.
    pub time: Duration,
}

impl Profile {
    pub fn of(&self, plan: &Plan) -> Option<Figures> {
        self.0.lock().get(&address(plan)).copied()
    }

    /// Discards the figures of a failed attempt before the statement is retried.
    pub fn clear(&self) {
        self.0.lock().clear();
    }

    pub(crate) fn instrument(&self, plan: &Plan, operator: BoxOperator) -> BoxOperator {
        self.0.lock().entry(address(plan)).or_default().loops += 1;
        Box::new(Instrumented { profile: self.clone(), plan: address(plan), operator })
    }
}

fn address(plan: &Plan) -> usize {
    std::ptr::from_ref(plan).addr()
}

struct Instrumented {
    profile: Profile,
    plan: usize,
    operator: BoxOperator,
}

impl Operator for Instrumented {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            let start = ctx.shared.env.now();
            let result = self.operator.next(ctx).await;
            let mut figures = self.profile.0.lock();
            let figures = figures.entry(self.plan).or_default();
            figures.time += ctx.shared.env.now().since(start);
            if let Ok(Some(batch)) = &result {
                figures.rows += batch.len() as u64;
            }
            result
        })
    }

    fn changed(&self) -> Option<u64> {
        self.operator.changed()
    }
}
