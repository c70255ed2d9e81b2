//! What the aggregates and the window calls of one SELECT must agree on: the value of a volatile expression that several of
//! them read, and the order of the rows that tie in a window.

use std::cmp::Reverse;

use functions::{Aggregate, Expr, SortKey};

use crate::bind::columns::ColumnIds;
use crate::plan::expression::is_volatile;
use crate::plan::{Plan, WindowCall};

/// Expressions that are computed once for each row, with the ids of their columns.
#[derive(Default)]
struct Computed(Vec<(usize, Expr)>);

impl Computed {
    /// Returns the column that has the value.
    fn add(&mut self, value: Expr, ids: &ColumnIds) -> Expr {
        let (index, ty) = (ids.allocate(), value.ty());
        self.0.push((index, value));
        Expr::Column { index, ty }
    }

    fn find(&self, value: &Expr) -> Option<Expr> {
        self.0.iter().find(|(_, known)| known.same_as(value)).map(|(id, _)| Expr::Column { index: *id, ty: value.ty() })
    }

    fn above(self, plan: Plan) -> Plan {
        if self.0.is_empty() {
            return plan;
        }
        self.0.into_iter().fold(plan.forwarding(|_| true), |plan, (id, value)| plan.with_column(id, value))
    }
}

/// Computes the volatile inputs of an aggregate below it if it reads them twice: for each grouping set, or as a sort key.
pub(super) fn share_aggregate_inputs(plan: Plan, calls: &mut [Aggregate], has_sets: bool, ids: &ColumnIds) -> Plan {
    let (mut filters, mut inputs) = (Computed::default(), Computed::default());
    for call in calls.iter_mut().filter(|call| has_sets || call.order_by.iter().any(|key| is_volatile(&key.expr))) {
        if let Some(filter) = call.filter.as_mut().filter(|filter| is_volatile(filter)) {
            *filter = filters.add(filter.clone(), ids);
        }
        let filter = call.filter.clone();
        let guarded = |value: &Expr| match &filter {
            Some(filter) => {
                Expr::Case { whens: vec![(filter.clone(), value.clone())], otherwise: None, ty: value.ty() }
            }
            None => value.clone(),
        };
        let mut own = Computed::default();
        for arg in call.args.iter_mut().filter(|arg| is_volatile(arg)) {
            *arg = own.add(guarded(arg), ids);
        }
        for key in call.order_by.iter_mut().filter(|key| is_volatile(&key.expr)) {
            let value = guarded(&key.expr);
            key.expr = own.find(&value).unwrap_or_else(|| own.add(value, ids));
        }
        inputs.0.extend(own.0);
    }
    inputs.above(filters.above(plan))
}

/// Computes each volatile key of the windows once. As in PostgreSQL, the first of `outputs` that is written like it has its value.
pub(super) fn share_window_keys(
    plan: Plan,
    calls: &mut [WindowCall],
    mut outputs: Vec<&mut Expr>,
    ids: &ColumnIds,
) -> Plan {
    let mut computed = Computed::default();
    for call in calls {
        let keys = call.partition_by.iter_mut().chain(call.order_by.iter_mut().map(|key| &mut key.expr));
        for key in keys.filter(|key| is_volatile(key)) {
            *key = computed.find(key).unwrap_or_else(|| computed.add(key.clone(), ids));
        }
    }
    for (id, value) in &computed.0 {
        if let Some(output) = outputs.iter_mut().find(|output| output.same_as(value)) {
            **output = Expr::Column { index: *id, ty: value.ty() };
        }
    }
    computed.above(plan)
}

/// The numbers of the calls in the order in which PostgreSQL computes them. Calls with the same keys are adjacent, so one sort
/// serves them and they see tied rows in the same order. The keys that the query mentions first are sorted by last.
pub(super) fn window_sequence(calls: &[WindowCall], mut mentioned: Vec<Expr>) -> Vec<usize> {
    let mut rank = |expr: &Expr| {
        mentioned.iter().position(|known| known.same_as(expr)).unwrap_or_else(|| {
            mentioned.push(expr.clone());
            mentioned.len() - 1
        })
    };
    let mut signatures: Vec<Vec<(usize, bool, bool)>> = Vec::new();
    for call in calls {
        let of_key = |key: &SortKey| (rank(&key.expr), key.descending, key.nulls_first);
        let order: Vec<_> = call.order_by.iter().map(of_key).collect();
        signatures.push(call.partition_by.iter().map(|key| (rank(key), false, false)).chain(order).collect());
    }
    let mut numbers: Vec<usize> = (0..calls.len()).collect();
    numbers.sort_by_key(|number| Reverse(&signatures[*number]));
    numbers
}
