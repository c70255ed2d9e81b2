//! The part of EXPLAIN (DISTRIBUTED) that shows which nodes run each scan.

use std::collections::BTreeMap;

use executor::{Context, PlanRef, ScanFragment};
use peers::RangeRow;
use planner::plan::explain::json::{Object, Value};
use sqlstate::SqlResult;

use crate::statement::StatementContext;

pub struct Fragment {
    table: String,
    index: String,
    steps: Vec<&'static str>,
    /// By the node that leads them, if one does: the number of ranges that are read.
    ranges: BTreeMap<Option<u64>, u64>,
}

impl Fragment {
    /// One for each scan of a statement that has `params` parameters.
    pub async fn all(cx: &StatementContext, ctx: &Context, plan: &PlanRef, params: usize) -> SqlResult<Vec<Fragment>> {
        let ranges = match &cx.server().views().cluster {
            Some(cluster) => cluster.ranges().await?,
            None => Vec::new(),
        };
        Ok(executor::fragments(ctx, plan, params).await?.into_iter().map(|scan| Fragment::new(scan, &ranges)).collect())
    }

    fn new(ScanFragment { scan, steps, spans }: ScanFragment, all_ranges: &[RangeRow]) -> Fragment {
        let mut ranges = BTreeMap::new();
        for range in all_ranges {
            if spans.iter().any(|span| range.spans.overlaps(span)) {
                *ranges.entry(range.leader).or_default() += 1;
            }
        }
        let index = scan.table.index(scan.index).map_or_else(String::new, |index| index.name.clone());
        Fragment { table: scan.table.name.clone(), index, steps, ranges }
    }

    pub fn write(&self, lines: &mut Vec<String>) {
        lines.push(format!("Fragment on {} using {}: {}", self.table, self.index, self.steps.join(", ")));
        for (node, ranges) in &self.ranges {
            let node = node.map_or_else(|| "No leader".to_owned(), |node| format!("Node {node}"));
            lines.push(format!("  {node}: ranges={ranges}"));
        }
    }

    pub fn to_json(&self) -> Object {
        let of_node = |(node, ranges): (&Option<u64>, &u64)| {
            let node = node.map(|node| ("Node", Value::Count(node)));
            node.into_iter().chain([("Ranges", Value::Count(*ranges))]).collect()
        };
        vec![
            ("Relation Name", Value::Text(self.table.clone())),
            ("Index Name", Value::Text(self.index.clone())),
            ("Steps", Value::Texts(self.steps.iter().map(|step| (*step).to_owned()).collect())),
            ("Nodes", Value::Objects(self.ranges.iter().map(of_node).collect())),
        ]
    }
}
