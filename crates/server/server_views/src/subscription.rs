//! `pg_subscription`, and the views of the subscriptions' progress.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{ColumnDescriptor, ServerVersion, SubscribedTable, SubscriptionDescriptor};
use changes::Lsn;
use changes::subscribe::{JOB_KIND, Progress, Status};
use jobs::JobState;
use sqlstate::SqlResult;
use system_views::Selection;
use system_views::row::row;
use types::{Datum, Oid, Row};

use crate::{ViewContext, usage};

pub(crate) async fn rows(cx: &ViewContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    let databases = cx.catalog.databases();
    let all: Vec<_> = databases.into_iter().flat_map(|database| cx.catalog.subscriptions(database.oid)).collect();
    let (statuses, mut rows) = (statuses(cx, &all).await?, Vec::new());
    for subscription in all {
        let status = statuses.get(&subscription.oid.0.into()).cloned().unwrap_or_default();
        match selection.relation.table.name.as_str() {
            "pg_subscription" => rows.push(definition(cx, selection, subscription).await?),
            "pg_subscription_rel" if subscription.database != cx.database() => {}
            "pg_subscription_rel" => rows.extend(tables(cx, selection, subscription, &status).await?),
            "pg_stat_subscription" => rows.push(worker(selection, subscription, &status)),
            _ => rows.push(errors(selection, subscription, &status)),
        }
    }
    Ok(rows)
}

/// By the subscription's OID.
async fn statuses(cx: &ViewContext<'_>, all: &[&Arc<SubscriptionDescriptor>]) -> SqlResult<BTreeMap<u64, Status>> {
    let Some(service) = cx.views.jobs.get().filter(|_| !all.is_empty()) else { return Ok(BTreeMap::new()) };
    let (jobs, now_ms) = service.jobs.active().await?;
    let status = |job: jobs::Job| {
        let mut status = Status::of(&job);
        if job.state() != JobState::Running || job.lease_expires_ms <= now_ms {
            status.disconnect();
        }
        Some((job.subject?, status))
    };
    Ok(jobs.into_iter().filter(|job| job.kind == JOB_KIND).filter_map(status).collect())
}

async fn progress(cx: &ViewContext<'_>, subscription: &SubscriptionDescriptor) -> SqlResult<Progress> {
    match cx.views.jobs.get() {
        Some(service) => Progress::load(&service.backup.txn, subscription.oid).await,
        None => Ok(Progress::default()),
    }
}

/// Only superusers see the connection string, which may hold a password.
async fn definition(
    cx: &ViewContext<'_>,
    selection: &Selection<'_>,
    subscription: &SubscriptionDescriptor,
) -> SqlResult<Row> {
    let skip_lsn = match subscription.skip_lsn.map(Lsn) {
        Some(lsn) if lsn >= progress(cx, subscription).await?.applied => lsn,
        _ => Lsn::default(),
    };
    Ok(row! { selection.relation;
        oid: subscription.oid,
        subdbid: subscription.database,
        subskiplsn: skip_lsn.to_datum(),
        subname: &subscription.name,
        subowner: subscription.owner,
        subenabled: subscription.enabled,
        subbinary: false,
        substream: match selection.relation.since {
            ServerVersion::V15 => Datum::Bool(false),
            ServerVersion::V18 => Datum::text("f"),
        },
        subtwophasestate: 'd',
        subdisableonerr: subscription.disable_on_error,
        subconninfo: cx.catalog.is_superuser(cx.user).then_some(&subscription.connection),
        subslotname: subscription.slot.as_ref(),
        subsynccommit: &subscription.synchronous_commit,
        subpublications: subscription.publications.clone(),
        subpasswordrequired: true,
        subrunasowner: false,
        subfailover: false,
        suborigin: "any",
    })
}

async fn tables(
    cx: &ViewContext<'_>,
    selection: &Selection<'_>,
    subscription: &SubscriptionDescriptor,
    status: &Status,
) -> SqlResult<Vec<Row>> {
    let progress = progress(cx, subscription).await?;
    let make = |subscribed: &SubscribedTable| {
        let copied = progress.copied.get(&subscribed.table).copied();
        let state = match copied {
            Some(snapshot) if snapshot > progress.applied => 's',
            None if status.copying == Some(subscribed.table.0) => 'd',
            None if subscribed.copy_data => 'i',
            _ => 'r',
        };
        row! { selection.relation;
            srsubid: subscription.oid,
            srrelid: subscribed.table,
            srsubstate: state,
            srsublsn: copied.map(Lsn::to_datum),
        }
    };
    Ok(subscription.tables.iter().filter(|it| cx.catalog.table(it.table).is_some()).map(make).collect())
}

fn worker(selection: &Selection<'_>, subscription: &SubscriptionDescriptor, status: &Status) -> Row {
    let lsn = |position: Option<u64>| position.map(|position| Lsn(position).to_datum());
    row! { selection.relation;
        subid: subscription.oid,
        subname: &subscription.name,
        worker_type: status.session.map(|_| if status.copying.is_some() { "table synchronization" } else { "apply" }),
        pid: status.session.map(|session| session as i32),
        relid: status.copying.map(Oid),
        received_lsn: lsn(status.received),
        last_msg_send_time: status.sent_at.map(Datum::TimestampTz),
        last_msg_receipt_time: status.received_at.map(Datum::TimestampTz),
        latest_end_lsn: lsn(status.reported),
        latest_end_time: status.reported_at.map(Datum::TimestampTz),
    }
}

/// Conflicts are counted among the errors, and not by their kind.
fn errors(selection: &Selection<'_>, subscription: &SubscriptionDescriptor, status: &Status) -> Row {
    let value = |column: &ColumnDescriptor| match column.name.as_str() {
        "subid" => Datum::Oid(subscription.oid.0),
        "subname" => Datum::text(subscription.name.as_str()),
        "apply_error_count" => Datum::Int8(status.apply_errors as i64),
        "sync_error_count" => Datum::Int8(status.sync_errors as i64),
        _ => usage::zero(column),
    };
    selection.relation.table.columns.iter().map(value).collect()
}
