//! Gives scans of analysed tables the conditions that a join implies for them.
//!
//! ```text
//! a.x = b.y AND a.x = 5                             b.y = 5
//! (a.x = 1 AND b.y = 2) OR (a.x = 3 AND b.y = 4)    a.x IN (1, 3), and b.y IN (2, 4)
//! ```
//!
//! The join keeps its own condition. Only conditions that cannot fail are added, since they see more rows than it does.

use functions::Expr;
use sqlstate::SqlResult;
use types::operators;

use crate::optimise::analysis::sargs::{conditions_of, is_scan_constant};
use crate::optimise::analysis::simplify::simplify_expr;
use crate::optimise::logical::{PassContext, forwards, refers_to};
use crate::plan::expression::{columns, conjunction, is_row_free, is_volatile, map_columns};
use crate::plan::failure::{can_fail, is_leakproof};
use crate::plan::{Join, JoinKey, JoinKind, Node, Plan, Scan, deeper};

pub fn add_implied_conditions(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    if cx.estimator().has_statistics() { visit(plan, cx) } else { Ok(()) }
}

/// Runs on the way down and on the way up, so that a constant travels along a chain of joins in both directions.
fn visit(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    derive(plan, cx);
    cx.each_input(plan, visit)?;
    derive(plan, cx);
    Ok(())
}

fn derive(plan: &mut Plan, cx: &mut PassContext<'_>) {
    let Node::Join(Join { kind, left, right, condition: Some(condition), .. }) = &mut plan.node else { return };
    // A row that cannot match may be dropped, unless the join returns it all the same.
    let restricts_left = matches!(kind, JoinKind::Inner | JoinKind::Semi | JoinKind::Right);
    let restricts_right = !matches!(kind, JoinKind::Right | JoinKind::Full);
    for term in conditions_of(condition) {
        if let Some((a, b)) = equated_columns(term) {
            for (from, to) in [(a, b), (b, a)] {
                if restricts_right {
                    copy_values(left, from, right, to, cx);
                }
                if restricts_left {
                    copy_values(right, from, left, to, cx);
                }
            }
        } else if let Expr::Or(alternatives) = term {
            let mut ids = Vec::new();
            columns(&alternatives[0], &mut |id| ids.push(id));
            for id in ids {
                let sides = [(restricts_left, &mut **left), (restricts_right, &mut **right)];
                let scans = sides.into_iter().filter(|(may, _)| *may).filter_map(|(_, side)| scan_of(side, id));
                scans.for_each(|(scan, own)| add(scan, restriction(alternatives, own)));
            }
        }
    }
}

/// The columns of `a = b`, if they have one type, so that any condition on one reads the same for the other.
fn equated_columns(condition: &Expr) -> Option<(usize, usize)> {
    let Expr::Call { function, args, .. } = condition else { return None };
    let [Expr::Column { index: a, ty }, Expr::Column { index: b, ty: other }] = &args[..] else { return None };
    (ty == other && !ty.collation.is_linguistic() && JoinKey::hashes(*function)).then_some((*a, *b))
}

/// Repeats for column `to` the conditions that list the values of column `from`.
fn copy_values(source: &mut Plan, from: usize, target: &mut Plan, to: usize, cx: &mut PassContext<'_>) {
    let Some((Scan { filter: Some(filter), .. }, _)) = scan_of(source, from) else { return };
    for term in conditions_of(filter).iter().filter(|term| lists_values(term, from)) {
        let Some((scan, _)) = scan_of(target, to).filter(|(scan, _)| scan.statistics.is_some()) else { return };
        let mut copy = term.clone();
        map_columns(&mut copy, &mut |_| to);
        add(scan, Some(copy));
        if matches!(term, Expr::Call { .. }) {
            cx.sources.fix(from);
            cx.sources.fix(to);
        }
    }
}

fn lists_values(condition: &Expr, id: usize) -> bool {
    let (column, values, function) = match condition {
        Expr::Call { function, args, .. } if args.len() == 2 => (&args[0], &args[1..], function),
        Expr::InList { left, list, equals, negated: false } => (&**left, &list[..], equals),
        _ => return false,
    };
    forwards(column, id)
        && operators::by_function(*function).is_some_and(|operator| operator.name == "=")
        && values.iter().all(is_scan_constant)
        && is_safe(condition)
}

/// The scan may be below a security barrier that has been removed.
fn is_safe(condition: &Expr) -> bool {
    !can_fail(condition) && !is_volatile(condition) && is_leakproof(condition)
}

/// What an OR says about the columns `own`; `None` if one alternative says nothing.
fn restriction(alternatives: &[Expr], own: &[usize]) -> Option<Expr> {
    let is_usable = |term: &&Expr| !is_row_free(term) && !refers_to(term, |id| !own.contains(&id)) && is_safe(term);
    let parts = alternatives.iter().map(|terms| conjunction(conditions_of(terms).iter().filter(is_usable).cloned()));
    let mut restriction = Expr::Or(parts.collect::<Option<_>>()?);
    simplify_expr(&mut restriction);
    Some(restriction)
}

fn add(scan: &mut Scan, condition: Option<Expr>) {
    let Some(condition) = condition.filter(|_| scan.statistics.is_some()) else { return };
    let known = scan.filter.as_ref().map_or(&[][..], conditions_of);
    let is_new = |term: &&Expr| !known.iter().any(|known| known.same_as(term));
    let new: Vec<Expr> = conditions_of(&condition).iter().filter(is_new).cloned().collect();
    scan.filter = conjunction(scan.filter.take().into_iter().chain(new));
}

/// The scan that defines a column, with its column ids, if a filter there is the same as one above `plan`.
fn scan_of(plan: &mut Plan, id: usize) -> Option<(&mut Scan, &[usize])> {
    if plan.node.is_volatile() {
        return None;
    }
    deeper(|| match &mut plan.node {
        Node::Scan(scan) => plan.ids.contains(&id).then_some((scan, &plan.ids[..])),
        Node::Filter { input, .. } | Node::Project { input, .. } => scan_of(input, id),
        Node::Join(Join { kind: JoinKind::Inner, left, right, .. }) => scan_of(right, id).or_else(|| scan_of(left, id)),
        Node::Join(Join { kind: JoinKind::Left | JoinKind::Semi | JoinKind::Anti, left, .. }) => scan_of(left, id),
        _ => None,
    })
}
