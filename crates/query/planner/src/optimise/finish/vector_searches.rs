//! Tells each vector search which conditions test its distances, and drops the exact plans that cannot or need not run.

use functions::Expr;
use sqlstate::SqlResult;
use types::Datum;

use crate::optimise::analysis::indexes::TableScan;
use crate::optimise::logical::{Definitions, PassContext};
use crate::plan::expression::{constant, is_row_free, is_volatile, node_count};
use crate::plan::{JoinKind, KeyRanges, Node, Plan};

/// A larger condition is not passed down. Substitution could otherwise double its size with each level of a query.
const NODES_MAX: usize = 200;

pub fn prepare_vector_searches(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    let has_search = plan.nodes().filter_map(Node::scan).any(|scan| scan.ranges.is_approximate());
    if has_search { visit(plan, Vec::new(), cx) } else { Ok(()) }
}

/// The nodes above discard the rows of the plan that do not meet the `conditions`.
fn visit(plan: &mut Plan, mut conditions: Vec<Expr>, cx: &mut PassContext<'_>) -> SqlResult<()> {
    let needs_exact = matches!(plan.node, Node::Limit { exact: Some(_), .. }) && may_lack_rows(plan);
    let tests = distance_tests(plan, &conditions);
    match &mut plan.node {
        Node::Scan(scan) => {
            if let KeyRanges::Nearest(term) = &mut scan.ranges {
                term.distance_tests = tests;
            }
        }
        Node::Limit { exact, .. } if !needs_exact => *exact = None,
        Node::Filter { condition, .. } => conditions.extend(condition.filter_terms().iter().cloned()),
        _ => {}
    }
    let input_count = plan.node.input_list().len();
    for index in 0..input_count {
        let passed = over_input(plan, index, &conditions);
        let input = plan.node.inputs_mut().swap_remove(index);
        cx.step(|cx| visit(input, passed, cx))?;
    }
    Ok(())
}

/// Whether rows of a search may be discarded, in a plan that can run twice. Locking a row twice is harmless.
fn may_lack_rows(plan: &Plan) -> bool {
    let mut searches = plan.nodes().filter_map(Node::scan).filter(|scan| scan.ranges.is_approximate());
    searches.any(|scan| scan.limit_hint.is_none() || scan.filter.is_some())
        && !plan.nodes().any(|node| node.is_write() || node.is_volatile())
}

/// The conditions over an input, if leaving out one of its rows changes only the output that comes from that row.
fn over_input(plan: &Plan, index: usize, conditions: &[Expr]) -> Vec<Expr> {
    let by_position: Vec<Expr>;
    let definitions = match (&plan.node, index) {
        _ if conditions.is_empty() => return Vec::new(),
        (Node::Project { exprs, .. }, _) => Definitions::new(&plan.ids, exprs),
        (Node::Append(append), _) => {
            by_position = append.inputs[index].outputs().into_iter().map(|column| column.expr()).collect();
            Definitions::new(&plan.ids, &by_position)
        }
        (Node::Join(join), 0) if !matches!(join.kind, JoinKind::Right | JoinKind::Full) => return conditions.to_vec(),
        (Node::Filter { .. } | Node::Barrier { .. } | Node::LookupJoin { .. } | Node::Apply(_), 0)
        | (Node::InitPlan { .. }, 1) => return conditions.to_vec(),
        _ => return Vec::new(),
    };
    let mut passed = conditions.to_vec();
    passed.iter_mut().for_each(|condition| definitions.substitute(condition));
    passed.retain(|condition| node_count(condition) <= NODES_MAX);
    passed
}

/// For a vector search: those of its own conditions and of the others that read nothing but the indexed value. The search never
/// evaluates them for a row, so they reveal nothing of one that a policy hides.
fn distance_tests(plan: &Plan, above: &[Expr]) -> Vec<Expr> {
    let Some(table) = TableScan::of(plan).filter(|table| table.scan.ranges.is_approximate()) else { return Vec::new() };
    let KeyRanges::Nearest(term) = &table.scan.ranges else { unreachable!("the scan is a search") };
    let Some(index) = table.scan.table.index(term.index) else { return Vec::new() };
    let (keys, indexed) = (table.keys_of(index), Some(index.columns[term.part].column));
    let as_test = |condition: &Expr| {
        let mut test = condition.clone();
        test.walk_mut(&mut |part| {
            if let Expr::Call { function, args, .. } = part
                && *function == term.function
                && let Some(position) = args.iter().position(|arg| keys.key_part(arg) == indexed)
            {
                args[position] = constant(Datum::Null, args[position].ty());
                // Every distance is symmetric.
                args.swap(0, position);
            }
        });
        (is_row_free(&test) && !is_row_free(condition) && !is_volatile(&test)).then_some(test)
    };
    table.conditions().iter().chain(above).filter_map(as_test).collect()
}
