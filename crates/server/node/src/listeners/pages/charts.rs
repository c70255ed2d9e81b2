//! The console's charts and its key heatmap as JSON.

use keyspace::Span;
use monitor::proto::Gauge;
use serde_json::{Map, Value, json};
use timeline::{Heatmap, Totals, gauges};

use super::login::Viewer;
use super::tables::RangesBySpan;
use crate::Node;
use crate::status::key_labels::KeyLabels;

/// The time over which the rates of hot keys are averaged.
const HOT_KEYS_SECONDS: u64 = 20;

pub async fn throughput(node: &Node, seconds: u64) -> Value {
    let traffic = node.cluster_traffic().await;
    let columns = traffic.columns(seconds);
    let throughput = traffic.throughput(columns);
    let series = |value: fn(&Totals) -> Option<f64>| -> Vec<Option<f64>> {
        throughput.totals.iter().map(|totals| value(totals.as_ref()?).map(rounded)).collect()
    };
    let nodes = throughput.nodes.iter().map(|(node, activity)| {
        json!({ "node": node.0, "statements": rounded(activity.statements), "sessions": activity.sessions })
    });
    json!({
        "start_ms": columns.start_ms,
        "step_ms": columns.step_ms,
        "statements": series(|totals| Some(totals.statements)),
        "errors": series(|totals| Some(totals.errors)),
        "p50_ms": series(|totals| totals.latency_ms(50.0)),
        "p99_ms": series(|totals| totals.latency_ms(99.0)),
        "nodes": nodes.collect::<Vec<_>>(),
    })
}

/// The nodes that have ever responded, or the `wanted` one.
pub async fn nodes(node: &Node, seconds: u64, wanted: Option<u64>) -> Value {
    let (timeline, columns) = (node.timeline(), node.traffic().columns(seconds));
    tokio::join!(timeline.collect_resources(), timeline.probe(node.env().knobs().rpc_timeout));
    let resources = node.resource_samples(columns.start_ms);
    let probes = timeline.probes().into_iter().filter(|(id, _)| wanted.is_none_or(|wanted| wanted == id.0));
    let rows = probes.map(|(id, probe)| {
        let (vitals, samples) = (probe.vitals, resources.get(&id).map_or(&[][..], Vec::as_slice));
        let series = |gauge: Gauge| {
            let means: Vec<Option<f64>> = columns.means(samples, gauge).into_iter().map(|it| it.map(rounded)).collect();
            (gauge.as_str_name().trim_start_matches("GAUGE_").to_lowercase(), json!(means))
        };
        let series: Map<String, Value> = gauges().map(series).collect();
        let round_trips: Vec<Value> =
            vitals.round_trips.iter().map(|it| json!({ "peer": it.peer, "micros": it.micros })).collect();
        json!({
            "node": id.0,
            "build": vitals.build,
            "uptime_ms": vitals.wall_ms.saturating_sub(vitals.started_ms),
            "seen_ms": vitals.wall_ms,
            "cores": vitals.cores,
            "memory_bytes": vitals.memory_bytes,
            "sql_memory_bytes": vitals.sql_memory_bytes,
            "lock_memory_bytes": vitals.lock_memory_bytes,
            "cache_bytes": vitals.cache_bytes,
            "disk_bytes": vitals.disk_bytes,
            "disk_free_bytes": vitals.disk_free_bytes,
            "round_trips": round_trips,
            "lag_ms": vitals.lag_ms,
            "series": series,
        })
    });
    json!({ "start_ms": columns.start_ms, "step_ms": columns.step_ms, "rows": rows.collect::<Vec<_>>() })
}

pub async fn heatmap(node: &Node, viewer: &Viewer, seconds: u64) -> Value {
    let (traffic, cluster_state) = tokio::join!(node.cluster_traffic(), node.best_cluster_state());
    let columns = traffic.columns(seconds);
    let labels = KeyLabels::new(&viewer.catalog, Some(viewer.role));
    let heatmap = of_indexes(traffic.heatmap(columns), &labels);
    let by_span = RangesBySpan::of(&cluster_state.ranges);
    let locate = |span: &Span| {
        let ranges = by_span.overlapping(span);
        json!({
            "key": labels.json(&span.start),
            "ranges": ranges.len(),
            "range": ranges.first().map(|range| range.descriptor.id.0),
            "leader": ranges.first().and_then(|range| range.leader).map(|node| node.0),
        })
    };
    let stripes = heatmap.stripes.iter().map(|stripe| {
        let rates: Vec<f64> = stripe.rates.iter().copied().map(rounded).collect();
        json!({ "place": locate(&stripe.span), "rates": rates })
    });
    let hot_keys = heatmap.hot_keys.iter().map(|(key, rate)| {
        let stripe = heatmap.stripes.iter().position(|stripe| stripe.span.contains(key));
        json!({ "stripe": stripe, "place": locate(&Span::point(key.clone())), "rate": rounded(*rate) })
    });
    json!({
        "start_ms": columns.start_ms,
        "step_ms": columns.step_ms,
        "stripes": stripes.collect::<Vec<_>>(),
        "hot_keys": hot_keys.collect::<Vec<_>>(),
        "recent_rate": rounded(heatmap.recent_rate),
    })
}

/// Unlike [`heatmap`] it does not fetch the list of all ranges.
pub async fn hot_keys(node: &Node, viewer: &Viewer) -> Value {
    let traffic = node.cluster_traffic().await;
    let labels = KeyLabels::new(&viewer.catalog, Some(viewer.role));
    let heatmap = of_indexes(traffic.heatmap(traffic.columns(HOT_KEYS_SECONDS)), &labels);
    let keys = heatmap.hot_keys.iter();
    let keys = keys.map(|(key, rate)| json!({ "place": { "key": labels.json(key) }, "rate": rounded(*rate) }));
    json!({ "hot_keys": keys.collect::<Vec<_>>(), "recent_rate": rounded(heatmap.recent_rate) })
}

/// Leaves out dropped tables, and the requests with which backups and branches read whole tables.
fn of_indexes(mut heatmap: Heatmap, labels: &KeyLabels<'_>) -> Heatmap {
    heatmap.stripes.retain(|stripe| labels.is_in_index(&stripe.span.start));
    heatmap.hot_keys.retain(|(key, _)| labels.is_in_index(key));
    heatmap
}

fn rounded(number: f64) -> f64 {
    (number * 1000.0).round() / 1000.0
}
