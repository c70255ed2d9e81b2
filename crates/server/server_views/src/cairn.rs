//! The schema `cairn`: the state of the cluster.

use gateway::is_own_job;
use monitor::{KeyNames, sharding_statements};
use sqlstate::SqlResult;
use system_views::Selection;
use system_views::row::row;
use types::datetime::from_unix_ms;
use types::{Datum, Row};

use crate::{ViewContext, branches, locks, sessions, stat, statements};

pub(crate) async fn rows(cx: &ViewContext<'_>, selection: &Selection<'_>) -> SqlResult<Option<Vec<Row>>> {
    Ok(Some(match selection.relation.table.name.as_str() {
        "nodes" => nodes(cx, selection).await?,
        "branches" => branches::rows(cx, selection).await?,
        "ranges" => ranges(cx, selection).await?,
        "range_spans" => range_spans(cx, selection).await?,
        "colocation_groups" => crate::colocation::rows(cx, selection),
        "tenant_members" => crate::colocation::tenant_members(cx, selection),
        "tenants" => crate::tenants::rows(cx, selection).await,
        "jobs" => jobs(cx, selection).await?,
        "placement_log" => placement_log(cx, selection).await?,
        "transactions" => locks::transactions(cx, selection).await?,
        "locks" => locks::locks(cx, selection).await?,
        "sessions" => sessions::sessions(cx, selection).await?,
        "incremental_views" => crate::incremental::rows(cx, selection).await?,
        "statements" => statements::statements(cx, selection).await,
        "statement_plans" => statements::plans(cx, selection).await,
        "resource_groups" => crate::resource_groups::rows(cx, selection).await,
        "fast_paths" => stat::fast_paths(cx, selection),
        "settings" => settings(cx, selection),
        _ => return Ok(None),
    }))
}

async fn nodes(cx: &ViewContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    let Some(cluster) = &cx.views.cluster else { return Ok(Vec::new()) };
    let (nodes, processes, loads) = futures::join!(cluster.nodes(), cluster.processes(), cluster.loads());
    let loads = loads.unwrap_or_default();
    let nodes = nodes?.into_iter().map(|node| {
        let process = processes.iter().find(|process| process.node == node.node);
        row! { selection.relation;
            node_id: node.node as i64,
            rpc_address: node.rpc_address,
            sql_address: node.sql_address,
            http_address: node.http_address,
            live: node.live,
            silent_ms: node.silent_ms as i64,
            replicas: node.replicas as i64,
            leaders: node.leaders as i64,
            state: node.state,
            remaining: node.remaining,
            locality: node.locality,
            disk: node.disk,
            build: process.map(|process| &process.build),
            started: process.map(|process| Datum::TimestampTz(process.started)),
            load: loads.nodes.get(&node.node).copied().map(Datum::Float8),
            load_share: loads.share_of(node.node).map(Datum::Float8),
            lag_ms: process.and_then(|process| process.lag_ms).filter(|_| node.live).map(|ms| ms as i64),
        }
    });
    Ok(nodes.collect())
}

async fn ranges(cx: &ViewContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    let Some(cluster) = &cx.views.cluster else { return Ok(Vec::new()) };
    let names = KeyNames::new(cx.catalog);
    let loads = cluster.loads().await;
    let sharding = |range: u64| {
        let loads = loads.as_ref()?;
        let name = names.name(loads.ascending.get(&range)?);
        Some(sharding_statements(cx.catalog, name.table?, name.index?, loads.nodes.len()))
    };
    let ranges = cluster.ranges().await?.into_iter().map(|range| {
        let start = names.name(range.spans.main_start());
        let table = start.table;
        row! { selection.relation;
            range_id: range.range as i64,
            start_key: range.spans.main_start().to_string(),
            end_key: range.spans.end().to_string(),
            table_id: table.map(|table| table.oid),
            table_name: table.map(|table| &table.name),
            leader: range.leader.map(|leader| leader as i64),
            replicas: range.replicas.iter().map(|replica| *replica as i64).collect::<Vec<i64>>(),
            voters: range.voters.iter().map(|voter| *voter as i64).collect::<Vec<i64>>(),
            size_bytes: range.size_bytes as i64,
            keys: range.keys as i64,
            violation: range.violation,
            missing: range.missing.iter().map(|node| *node as i64).collect::<Vec<i64>>(),
            lacking_voters: range.lacking_voters.map(|voters| voters as i64),
            index_name: start.index.map(|index| &index.name).filter(|name| !name.is_empty()),
            start_name: start.to_string(),
            end_name: names.name(range.spans.end()).to_string(),
            load: loads.as_ref().map(|loads| Datum::Float8(loads.ranges.get(&range.range).copied().unwrap_or(0.0))),
            sharding: sharding(range.range),
            spans: range.spans.len() as i64,
        }
    });
    Ok(ranges.collect())
}

async fn range_spans(cx: &ViewContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    let Some(cluster) = &cx.views.cluster else { return Ok(Vec::new()) };
    let ranges = cluster.ranges().await?;
    let mut spans: Vec<_> = ranges.iter().flat_map(|range| range.spans.iter().map(move |span| (span, range))).collect();
    spans.sort_by_key(|(span, _)| *span);
    let names = KeyNames::new(cx.catalog);
    let rows = spans.into_iter().map(|(span, range)| {
        let start = names.name(&span.start);
        row! { selection.relation;
            range_id: range.range as i64,
            start_key: span.start.to_string(),
            end_key: span.end.to_string(),
            table_id: start.table.map(|table| table.oid),
            table_name: start.table.map(|table| &table.name),
            index_name: start.index.map(|index| &index.name).filter(|name| !name.is_empty()),
            start_name: start.to_string(),
            end_name: names.name(&span.end).to_string(),
            leader: range.leader.map(|leader| leader as i64),
        }
    });
    Ok(rows.collect())
}

async fn placement_log(cx: &ViewContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    let Some(cluster) = &cx.views.cluster else { return Ok(Vec::new()) };
    let names = KeyNames::new(cx.catalog);
    let lines = cluster.placement_log().await?.into_iter().map(|line| {
        let key_name = names.split_sentence(&line.action).map(|(_, key)| key.to_string());
        row! { selection.relation;
            decided: Datum::TimestampTz(line.decided),
            decided_by: line.decided_by as i64,
            range_id: line.range as i64,
            action: line.action,
            reason: line.reason,
            failure: line.failure,
            key_name: key_name,
        }
    });
    Ok(lines.collect())
}

/// Descriptions name tables and destinations, so only superusers see all jobs. Other roles see their own.
async fn jobs(cx: &ViewContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    let Some(service) = cx.views.jobs.get() else { return Ok(Vec::new()) };
    let mut listed = service.list().await?;
    if !cx.catalog.is_superuser(cx.user) {
        for (job, _) in &mut listed {
            Box::pin(service.identify_creator(job)).await?;
        }
        listed.retain(|(job, _)| is_own_job(job, cx.catalog, cx.user));
    }
    let time = |unix_ms: u64| Datum::TimestampTz(from_unix_ms(unix_ms));
    let jobs = listed.into_iter().map(|(job, protected_until)| {
        let error = job.error.as_ref().map(jobs::JobError::to_text);
        row! { selection.relation;
            job_id: job.id as i64,
            kind: &job.kind,
            description: &job.description,
            state: job.state_name(),
            progress: job.progress,
            node_id: job.node.map(|node| node as i64),
            user_name: &job.user,
            created: time(job.created_ms),
            finished: job.finished_ms.map(time),
            next_run: job.next_run_ms.map(time),
            protected_until: protected_until.map(|until| time(until.unix_ms())),
            result: job.result.as_ref(),
            error: error,
        }
    });
    Ok(jobs.collect())
}

fn settings(cx: &ViewContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |setting: gateway::providers::SettingRow| {
        row! { selection.relation;
            name: setting.name,
            setting: setting.setting,
            unit: setting.unit,
            category: setting.category,
            description: setting.short_desc,
        }
    };
    let version = cx.views.cluster.as_ref().and_then(|cluster| cluster.version()).map(|version| {
        row! { selection.relation;
            name: "cluster_version",
            setting: version.to_string(),
            unit: None::<String>,
            category: "Cluster",
            description: "The newest version that all nodes support. It rises when the last of them is upgraded.",
        }
    });
    stat::setting_rows(cx.views, cx.session, &cx.reader()).into_iter().map(make).chain(version).collect()
}
