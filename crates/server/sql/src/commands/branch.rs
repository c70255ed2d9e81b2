//! Where CREATE DATABASE reads its template, and `CALL cairn.detach_branch`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use backup::Template;
use catalog::{Catalog, DatabaseDescriptor, Descriptor};
use ddl::{DatabaseCopy, RowTtl};
use env::FastPath;
use executor::incremental::Progress;
use gateway::requests::oldest_writer;
use keyspace::{IndexId, TableId, Timestamp};
use sqlstate::{Notice, SqlError, SqlResult};
use syntax::ast::{Call, DatabaseChange, Ddl, Name};
use txn::{Transaction, TxnClient, TxnOptions};
use types::{Datum, SqlType};

use super::online_index::in_transaction;
use super::schema_change::{self, Change};
use super::{branch_oids, branch_privileges, prepare};
use crate::statement::retry::sleep;
use crate::statement::{Command, Execution, StatementContext, history, snapshot, transaction};

const DETACH_TAG: &str = "CALL cairn.detach_branch";

/// How long a new branch waits for the open writers of its parent.
const WRITER_GRACE: Duration = Duration::from_secs(2);
const WRITER_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// See [`ddl::services::Cluster::copy_database`].
pub async fn copy_database(
    cx: &StatementContext,
    txn: &Transaction,
    catalog: &Catalog,
    copy: DatabaseCopy<'_>,
) -> SqlResult<Vec<Descriptor>> {
    let (server, client) = (cx.server(), &cx.server().config.txn);
    let may_branch = copy.may_branch && txn.fast_paths().is_enabled(FastPath::Branch);
    let branches = server.views().jobs.get().filter(|_| may_branch).map(|service| &*service.backup);
    let present = Template { reader: txn, catalog, database: copy.template };
    let Some(at) = history::timestamp_of(cx, copy.system_time).await? else {
        if copy.may_branch {
            Box::pin(wait_for_writers(cx, present)).await?;
        }
        let replaces_oids = !copy.keeps_oids && cx.guard(Box::pin(branch_oids::name_objects(client, present))).await?;
        let descriptors =
            backup::copy_database(client, txn, catalog, present, copy.name, branches, replaces_oids).await?;
        // Otherwise the definitions in the branch may differ from those at its snapshot.
        hide_view_progress(client, txn, &descriptors, !txn.changes_catalog()).await?;
        return Ok(descriptors);
    };
    let reader = client.begin(TxnOptions { as_of: Some(at), ..TxnOptions::default() }).await?;
    let then = server.catalogs.at(reader.timestamp(), None).await?;
    let Some(database) = then.database_by_oid(copy.template.oid) else {
        let message = format!("template database \"{}\" did not exist at that time", copy.template.name);
        return Err(SqlError::new(sqlstate::INVALID_CATALOG_NAME, message));
    };
    let template = Template { reader: &reader, catalog: &then, database };
    branch_privileges::check(cx.state().role().oid, template, present).await?;
    let replaces_oids = !copy.keeps_oids && cx.guard(Box::pin(branch_oids::name_objects(client, template))).await?;
    let descriptors = backup::copy_database(client, txn, catalog, template, copy.name, branches, replaces_oids).await?;
    hide_view_progress(client, txn, &descriptors, true).await?;
    pause_row_ttl(cx, txn, catalog, &descriptors).await?;
    Ok(descriptors)
}

/// Lets the open SERIALIZABLE transactions of the template commit below the snapshot. The branch pushes the remaining ones above
/// it, and they fail if their reads have changed. It cannot spare them, because it must include all commits that follow theirs.
async fn wait_for_writers(cx: &StatementContext, template: Template<'_>) -> SqlResult<()> {
    let (database, at, began) = (template.database.oid, template.reader.timestamp().at, cx.env().now());
    let since = Timestamp::new(at.unix_ms().saturating_sub(WRITER_GRACE.as_millis() as u64), 0);
    let tables: Vec<TableId> = template.catalog.relations(database).into_iter().filter_map(|it| it.storage()).collect();
    while oldest_writer(cx.server(), database, since, tables.clone()).await < at
        && cx.env().now().since(began) < WRITER_GRACE
    {
        sleep(cx, WRITER_POLL_INTERVAL).await?;
    }
    Ok(())
}

/// Calls [`Progress::hide_inherited`] for the views of `copy` that inherit a state.
async fn hide_view_progress(
    client: &TxnClient,
    txn: &Transaction,
    copy: &[Descriptor],
    may_continue: bool,
) -> SqlResult<()> {
    let mut views = BTreeMap::new();
    for descriptor in copy {
        if let Descriptor::Relation(view) = descriptor
            && view.is_maintained()
        {
            views.extend(view.storage().map(|storage| (storage, view)));
        }
    }
    for (storage, link) in client.links_of(views.keys().copied().collect()).await? {
        if link.bases[0].indexes.contains(&IndexId::VIEW_STATE.0) {
            Progress::hide_inherited(txn, views[&storage], may_continue)?;
        }
    }
    Ok(())
}

/// Keeps the rows of a copy from the past that have expired since.
async fn pause_row_ttl(
    cx: &StatementContext,
    txn: &Transaction,
    catalog: &Catalog,
    copy: &[Descriptor],
) -> SqlResult<()> {
    let has_ttl =
        |it: &Descriptor| matches!(it, Descriptor::Relation(table) if matches!(RowTtl::of(table), Ok(Some(_))));
    let is_in_block = !cx.placement().is_alone || cx.session().block_is(|block| block.explicit);
    // The transaction would hold up the creation of all other jobs.
    if is_in_block && copy.iter().any(has_ttl) {
        let message = "a database with row TTL cannot be copied from the past inside a transaction block";
        return Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, message));
    }
    if let Some(remark) = backup::pause_row_ttl(txn, catalog, copy).await? {
        cx.notice(Notice { severity: "NOTICE", error: SqlError::new(sqlstate::SUCCESSFUL_COMPLETION, remark) });
    }
    Ok(())
}

/// Starts the job that detaches a branch, and waits for it. The job continues if the statement is cancelled.
pub async fn detach(cx: &StatementContext, call: &Call, command: Command<'_>) -> SqlResult<Execution> {
    transaction::forbid_block(cx, DETACH_TAG)?;
    // The transaction ends before the wait, so that it does not hold back garbage collection.
    let database = in_transaction(cx, Box::pin(database_to_detach(cx, call, command))).await?;
    let user = cx.state().role().name.to_string();
    let service = cx.server().job_service()?;
    let id = cx.settle(Box::pin(service.backup.detach(&database, user))).await?.id;
    let hint = format!("Job {id} continues. CANCEL JOB {id} ends it.");
    let job = cx.guard(service.jobs.wait(id)).await.map_err(|error| error.with_hint(hint))?;
    job.failure().map_or(Ok(Execution::done("CALL")), Err)
}

/// Also removes its expiry time.
async fn database_to_detach(
    cx: &StatementContext,
    call: &Call,
    command: Command<'_>,
) -> SqlResult<Arc<DatabaseDescriptor>> {
    transaction::require_read_write(cx, DETACH_TAG)?;
    let snapshot = snapshot::begin_statement(cx).await?;
    let values = prepare::evaluate(cx, &snapshot, &call.args, &[SqlType::TEXT], command).await?;
    let [Datum::Text(name)] = &values[..] else {
        return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "the name of the branch must not be null"));
    };
    let name: &str = name;
    let Some(database) = snapshot.catalog.database(name) else {
        return Err(SqlError::new(sqlstate::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist")));
    };
    if !cx.principal(&snapshot.catalog).has_privileges_of(database.owner) {
        return Err(SqlError::permission_denied(format!("must be owner of database {name}")));
    }
    if database.expires_at.is_some() {
        let change = DatabaseChange::Options(vec![("expires".to_owned(), None)]);
        let keep = Ddl::AlterDatabase { name: Name::new(name, 0), change };
        Box::pin(schema_change::run(cx, Change::Statement(&keep), None, None)).await?;
    }
    Ok(database.clone())
}
