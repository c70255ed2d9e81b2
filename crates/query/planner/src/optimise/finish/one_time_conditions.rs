//! Moves the conditions without columns out of an input that a join reads again for each row.
//!
//! A scan tests them when it starts. Above the join they are tested once, even if a setting changes between two rows.

use functions::Expr;
use sqlstate::SqlResult;

use crate::optimise::analysis::sargs::{conditions_of, is_scan_constant};
use crate::optimise::analysis::slots::{bound_by, has_slot};
use crate::optimise::logical::PassContext;
use crate::plan::expression::{conjunction, conjuncts, reads_settings};
use crate::plan::{ApplyKind, JoinKind, Node, Plan, Scan, deeper};

pub fn lift_one_time_conditions(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.each_input(plan, lift_one_time_conditions)?;
    if let Some(conditions) = take_conditions(&mut plan.node) {
        let Plan { rows, cost, startup_cost, .. } = *plan;
        *plan = Plan { rows, cost, startup_cost, ..plan.take().filtered(conditions) };
    }
    Ok(())
}

/// They move all together or not at all, because one may guard another.
fn take_conditions(join: &mut Node) -> Option<Vec<Expr>> {
    let (slots, outer, scans) = match join {
        Node::LookupJoin { input, kind: JoinKind::Inner, scan, .. } => (Vec::new(), &**input, vec![&mut **scan]),
        Node::Apply(apply) if matches!(apply.kind, ApplyKind::Lateral { left_join: false, .. }) => {
            (bound_by(apply), &*apply.outer, sources(&mut apply.inner)?)
        }
        _ => return None,
    };
    let of_scan = |scan: &Scan| {
        Expr::And(scan.filter.iter().flat_map(conditions_of).filter(|term| is_scan_constant(term)).cloned().collect())
    };
    let common = of_scan(scans.first()?);
    let is_shared = || scans.iter().all(|scan| !scan.is_protected && of_scan(scan).same_as(&common));
    if !reads_settings(&common) || has_slot(&common, &slots) || !is_shared() || outer.may_run_statements() {
        return None;
    }
    for scan in scans {
        scan.filter =
            conjunction(scan.filter.take().into_iter().flat_map(conjuncts).filter(|it| !is_scan_constant(it)));
    }
    Some(conjuncts(common))
}

/// Scans of which one must return a row for the plan to return any.
fn sources(plan: &mut Plan) -> Option<Vec<&mut Scan>> {
    let inputs = match &plan.node {
        Node::Scan(_) => return if let Node::Scan(scan) = &mut plan.node { Some(vec![scan]) } else { None },
        Node::Project { .. }
        | Node::Filter { .. }
        | Node::Sort { .. }
        | Node::Distinct { .. }
        | Node::Window { .. }
        | Node::LookupJoin { .. } => 1,
        Node::Aggregate { keys, grouping_sets: None, .. } if !keys.is_empty() => 1,
        Node::Append(append) => append.inputs.len(),
        _ => return None,
    };
    let mut scans = Vec::new();
    for input in plan.node.inputs_mut().into_iter().take(inputs) {
        scans.extend(deeper(move || sources(input))?);
    }
    Some(scans)
}
