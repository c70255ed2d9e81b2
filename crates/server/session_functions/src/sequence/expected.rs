//! Counts the `nextval` calls that a batch of rows is certain to make, so that one request can allocate all their values.

use std::collections::BTreeMap;

use catalog::StoredExpr;
use functions::Expr;
use planner::plan::expression::{is_row_free, is_volatile};
use types::{Datum, EvalContext, Oid};

use crate::Functions;

/// Calls that are still to come, by sequence.
#[derive(Default)]
pub(crate) struct ExpectedCalls(BTreeMap<Oid, u64>);

impl ExpectedCalls {
    /// The calls that are expected, including one that is being made.
    pub fn count(&self, sequence: Oid) -> u64 {
        self.0.get(&sequence).map_or(1, |calls| (*calls).max(1))
    }

    /// Notes one call. Returns the [`ExpectedCalls::count`] before it.
    pub fn take(&mut self, sequence: Oid) -> u64 {
        let Some(calls) = self.0.get_mut(&sequence).filter(|calls| **calls > 0) else { return 1 };
        *calls -= 1;
        *calls + 1
    }
}

impl Functions {
    /// Each of `exprs` is about to be evaluated `times` times. Conditional calls are not counted: a value that is allocated
    /// and not used would leave a gap.
    pub fn expect_evaluations<'e>(
        &self,
        exprs: impl IntoIterator<Item = &'e Expr>,
        times: usize,
        ctx: &EvalContext<'_>,
    ) {
        let mut calls = BTreeMap::new();
        let mut unvisited: Vec<&Expr> = Vec::new();
        for root in exprs {
            let mut next = Some(root);
            while let Some(expr) = next.take().or_else(|| unvisited.pop()) {
                match expr {
                    Expr::Cast { arg, .. } => next = Some(&**arg),
                    Expr::Call { args, .. } => match sequence_of(expr, ctx) {
                        Some(sequence) => *calls.entry(sequence).or_default() += times as u64,
                        None => unvisited.extend(args),
                    },
                    _ => {}
                }
            }
        }
        self.sequences.lock().expected = ExpectedCalls(calls);
    }
}

/// The sequence of a `nextval` call, if it is the same for every row.
fn sequence_of(call: &Expr, ctx: &EvalContext<'_>) -> Option<Oid> {
    let Expr::Call { function, args, .. } = call else { return None };
    let (arg, is_in_bucket) = (args.first()?, *function == StoredExpr::NEXTVAL_IN_BUCKET);
    if !StoredExpr::is_nextval(*function) && !is_in_bucket || !is_row_free(arg) || is_volatile(arg) {
        return None;
    }
    match arg.eval(&[], ctx) {
        Ok(Datum::Oid(oid)) => Some(Oid(oid)),
        _ => None,
    }
}
