//! Replaces the scan of a partitioned table by scans of the partitions that may have wanted rows.
//!
//! The binder and the rewrites treat a partitioned table as one table, so its conditions are in its scan by now. A partition
//! that they rule out is never looked up, planned or locked. There are three times at which that can be decided:
//!
//! | the key is compared with | decided | by |
//! | --- | --- | --- |
//! | constants | here | this pass |
//! | parameters, `now()`, settings | when the statement starts | the caller, which keeps a plan for each [`PartitionChoice`] |
//! | outer rows, subqueries, user functions | when the scan starts | the `Append` |
//!
//! Values that select more than 32 partitions and more than a quarter of all share one plan, which prunes when its scan
//! starts. A write uses all partitions, because locking one when a row reaches it would wait for a schema change after
//! rows have been written.

mod hierarchy;
mod scan;
mod source;

use functions::Expr;
use sqlstate::SqlResult;

use self::scan::{Decision, PartitionedScan, counterpart};
pub use self::scan::{DependentScans, FindPartitions, PartitionChoice};
pub use self::source::{Partitions, Pruning, StatisticsOf};
use super::logical::{Definitions, PassContext, column};
use super::rewrites::restrict_partitions;
use crate::plan::expression::{conjuncts, constant};
use crate::plan::{Append, KeyRanges, Node, Partitioning, Plan, Scan};

pub fn expand(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    match &plan.node {
        Node::Scan(scan) if scan.table.partition_scheme().is_some() => expand_scan(plan, false, cx),
        Node::Scan(scan) if scan.table.is_hierarchy() => hierarchy::expand_scan(plan, cx),
        _ => cx.each_input(plan, expand),
    }
}

/// `is_recorded`: the scan is part of one that is among the [`DependentScans`] already.
fn expand_scan(plan: &mut Plan, mut is_recorded: bool, cx: &mut PassContext<'_>) -> SqlResult<()> {
    let source = cx.partitions;
    let Node::Scan(scan) = &plan.node else { return Ok(()) };
    let Some(scheme) = scan.table.partition_scheme() else { return Ok(()) };
    let conditions = scan.filter.clone().map(conjuncts).unwrap_or_default();
    let (mut wanted, mut is_decided) = (None, false);
    if let Some(pruning) = source.pruning {
        let known = conditions.iter().filter(|condition| pruning.can_evaluate(condition)).cloned().collect();
        let parent = PartitionedScan {
            table: scan.table.clone(),
            columns: scan.columns.clone(),
            ids: plan.ids.clone(),
            conditions: known,
        };
        let Decision { positions, is_dependent } = parent.decide(source.catalog, pruning.find, pruning.has_values);
        // Other values may share the plan that has all partitions.
        let is_narrowed = positions.as_ref().is_some_and(|positions| positions.len() < scheme.partitions.len());
        (wanted, is_decided) = (positions, is_narrowed && parent.conditions.len() == conditions.len());
        if is_dependent && !std::mem::replace(&mut is_recorded, true) {
            source.dependent.borrow_mut().0.push(parent);
        }
    }
    let (mut inputs, mut partitions) = (Vec::new(), Vec::new());
    for position in wanted.unwrap_or_else(|| (0..scheme.partitions.len()).collect()) {
        if let Some(partition) = source.read(scheme.partitions[position].table)? {
            inputs.push(cx.step(|cx| partition_rows(plan, scan, partition, is_recorded, cx))?);
            partitions.push(position);
        }
    }
    let key_limits = source.catalog.partition_limits(&scan.table, scheme);
    let (table, columns) = (scan.table.clone(), scan.columns.clone());
    let mut partitioning = Partitioning { table, columns, partitions, ranges: KeyRanges::All, key_limits };
    if !is_decided {
        restrict_partitions(&mut partitioning, &plan.ids, &conditions);
    }
    plan.node = match inputs.is_empty() {
        true => Node::Values { rows: Vec::new() },
        false => Node::Append(Append { inputs, partitioning: Some(Box::new(partitioning)), order: Vec::new() }),
    };
    Ok(())
}

/// The rows of one partition that `parent`, which is the node `scan`, returns. They have its columns under new ids.
fn partition_rows(
    parent: &Plan,
    scan: &Scan,
    partition: &catalog::Table,
    is_recorded: bool,
    cx: &mut PassContext<'_>,
) -> SqlResult<Plan> {
    let ids: Vec<usize> = parent.ids.iter().map(|_| cx.new_column()).collect();
    let (mut exprs, mut read): (Vec<Expr>, Vec<_>) = (Vec::new(), Vec::new());
    for ((of_parent, field), id) in scan.columns.iter().zip(&parent.fields).zip(&ids) {
        let own = counterpart(&scan.table, *of_parent, partition);
        exprs.push(if own.is_some() { column(*id, field.ty) } else { constant(types::Datum::Null, field.ty) });
        read.extend(own.map(|own| (own, (*id, field.clone()))));
    }
    read.sort_by_cached_key(|(own, _)| partition.row_columns().position(|it| it.id == *own).unwrap_or(usize::MAX));
    let (columns, (read_ids, fields)): (Vec<_>, (Vec<_>, Vec<_>)) = read.into_iter().unzip();
    let mut filter = scan.filter.clone();
    let definitions = Definitions::new(&parent.ids, &exprs);
    filter.iter_mut().for_each(|filter| definitions.substitute(filter));
    let own = cx.partitions.scan_for(scan, partition, columns, filter);
    let mut input = Box::new(Plan { ids: read_ids, ..Plan::new(Node::Scan(own), fields) });
    expand_scan(&mut input, is_recorded, cx)?;
    Ok(Plan { ids, ..Plan::new(Node::Project { input, exprs }, parent.fields.clone()) })
}
