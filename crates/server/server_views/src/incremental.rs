//! `cairn.incremental_views`: the state and the lag of the incremental materialized views of all databases.

use catalog::{Mark, Table};
use executor::incremental::Progress;
use jobs::{INCREMENTAL_VIEW, Job, JobState};
use sqlstate::SqlResult;
use system_views::Selection;
use system_views::row::row;
use types::datetime::from_unix_ms;
use types::{Datum, Row};

use crate::ViewContext;

pub(crate) async fn rows(cx: &ViewContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    let views: Vec<Table> = cx.catalog.marked_relations(Mark::Jobs).filter(|it| it.is_incremental()).cloned().collect();
    let Some(service) = cx.views.jobs.get().filter(|_| !views.is_empty()) else { return Ok(Vec::new()) };
    let ((jobs, _), client) = (service.jobs.active().await?, &service.changes.txn);
    let idle = gateway::requests::all_idle_views(cx.views).await;
    let (now, mut rows) = (client.timestamp().await?.at, Vec::new());
    for view in &views {
        let progress = Progress::read_at(client, now, view).await?;
        let job = jobs.iter().find(|job| job.kind == INCREMENTAL_VIEW && job.subject == Some(u64::from(view.oid.0)));
        // The text of an error may show values of the sources.
        let is_owner = cx.catalog.principal(view.database, cx.user).has_privileges_of(view.owner);
        let error = job.and_then(|job| job.error.as_ref());
        let as_of = progress.map(|progress| idle.timestamp(view.oid, progress.at));
        let unix_ms = as_of.map(|at| at.unix_ms());
        rows.push(row! { selection.relation;
            database: cx.name_of_database(view.database),
            schema: cx.catalog.schema_name(view.schema),
            name: &view.name,
            state: state_of(view, job, progress.is_some()),
            as_of: as_of.map(|at| at.0),
            as_of_time: unix_ms.map(|ms| Datum::TimestampTz(from_unix_ms(ms))),
            lag_seconds: unix_ms.map(|ms| Datum::Float8(now.unix_ms().saturating_sub(ms) as f64 / 1000.0)),
            computed_as_of: progress.map(|progress| progress.computed_at.0),
            job_id: job.map(|job| job.id),
            error: error.map(|error| if is_owner { error.to_text() } else { format!("SQLSTATE {}", error.sqlstate) }),
        });
    }
    Ok(rows)
}

fn state_of(view: &Table, job: Option<&Job>, has_timestamp: bool) -> &'static str {
    match job {
        _ if !view.is_maintained() => "unpopulated",
        Some(job) if job.state() == JobState::Paused => "paused",
        Some(job) if job.error.is_some() => "stalled",
        Some(_) if has_timestamp => "running",
        _ => "starting",
    }
}
