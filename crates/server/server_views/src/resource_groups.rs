//! `cairn.resource_groups`: the limits of each group, and its use summed over all nodes.

use gateway::monitoring;
use monitor::proto::request::Kind;
use monitor::proto::{GroupUsage, Nothing};
use system_views::Selection;
use system_views::row::row;
use types::{Datum, Row};

use crate::ViewContext;

pub(crate) async fn rows(cx: &ViewContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let reports = monitoring::gather(cx.views, Kind::ResourceGroups(Nothing {})).await;
    let make = |group: &GroupUsage| {
        let sum = |count: fn(&GroupUsage) -> u64| {
            let of_nodes = reports.iter().flat_map(|report| &report.resource_groups);
            of_nodes.filter(|usage| usage.name == group.name).map(count).sum::<u64>() as i64
        };
        row! { selection.relation;
            name: &group.name,
            priority: &group.priority,
            concurrency: group.concurrency.map(|count| count as i64),
            memory_limit_bytes: group.memory_bytes_max.map(|bytes| bytes as i64),
            running: sum(|usage| usage.running),
            queued: sum(|usage| usage.queued),
            memory_bytes: sum(|usage| usage.memory_bytes),
            admitted: sum(|usage| usage.admitted),
            waits: sum(|usage| usage.waits),
            wait_seconds: Datum::Float8(sum(|usage| usage.wait_micros) as f64 / 1e6),
        }
    };
    reports[0].resource_groups.iter().map(make).collect()
}
