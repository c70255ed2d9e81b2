//! The view `cairn.branches`.

use std::sync::Arc;

use catalog::DatabaseDescriptor;
use catalog::builtin::roles::READ_ALL_STATS;
use sqlstate::SqlResult;
use system_views::Selection;
use system_views::row::row;
use types::datetime::from_unix_ms;
use types::{Datum, Row};

use crate::ViewContext;

pub(crate) async fn rows(cx: &ViewContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    let Some(service) = cx.views.jobs.get() else { return Ok(Vec::new()) };
    let mut databases = visible_databases(cx);
    databases.retain(|database| selection.admits_text("name", &database.name));
    let branches = service.backup.branches(cx.catalog, databases).await?;
    let jobs = if branches.is_empty() { Vec::new() } else { service.jobs.active().await?.0 };
    let rows = branches.iter().map(|branch| {
        let subject = Some(u64::from(branch.database.oid.0));
        let is_detaching = jobs.iter().any(|job| job.kind == backup::DETACH && job.subject == subject);
        let state = if is_detaching { "detaching" } else { "attached" };
        row! { selection.relation;
            name: &branch.database.name,
            parent: cx.catalog.database_by_oid(branch.parent).map(|parent| &parent.name),
            owner: cx.catalog.role_by_oid(branch.database.owner).map(|role| &role.name),
            as_of: Datum::TimestampTz(from_unix_ms(branch.as_of.unix_ms())),
            state: state,
            shared_tables: branch.shared_tables as i64,
            stored_bytes: branch.stored_bytes as i64,
            shared_bytes: branch.shared_bytes as i64,
            expires_at: branch.database.expires_at.map(Datum::TimestampTz),
        }
    });
    Ok(rows.collect())
}

fn visible_databases(cx: &ViewContext<'_>) -> Vec<Arc<DatabaseDescriptor>> {
    let principal = cx.catalog.principal(cx.database(), cx.user);
    let sees_all = principal.has_privileges_of(READ_ALL_STATS);
    cx.catalog.databases().into_iter().filter(|it| sees_all || principal.has_privileges_of(it.owner)).cloned().collect()
}
