//! The part of CREATE, ALTER and DROP SUBSCRIPTION that talks to the publisher. It follows the change of the catalog,
//! which checks the statement and the privileges, and precedes its commit.

use std::sync::Arc;

use catalog::{Catalog, SubscriptionDescriptor};
use changes::subscribe::{JOB_KIND, PublishedTable, Publisher, new_job};
use ddl::{Refresh, refresh_of};
use jobs::Control;
use sqlstate::{Notice, SqlError, SqlResult};
use syntax::ast::{AlterSubscription, Ddl, Name, ObjectKind, ObjectName, SubscriptionChange};

use super::schema_change::{self, Change};
use crate::statement::{Command, StatementContext, commit, transaction};

const NOT_CONNECTED: &str = "tables were not subscribed, you will have to run ALTER SUBSCRIPTION ... REFRESH PUBLICATION to subscribe the tables";

const KEEP_SLOT: &str = "Use ALTER SUBSCRIPTION ... DISABLE to disable the subscription, and then use \
    ALTER SUBSCRIPTION ... SET (slot_name = NONE) to disassociate it from the slot.";

pub fn handles(statement: &Ddl) -> bool {
    matches!(statement, Ddl::CreateSubscription(_) | Ddl::AlterSubscription(_))
        || matches!(statement, Ddl::Drop(drop) if drop.kind == ObjectKind::Subscription)
}

/// Returns the command tag.
pub async fn run(cx: &StatementContext, statement: &Ddl, command: Command<'_>) -> SqlResult<String> {
    let refresh = refresh_of(statement)?;
    let change = async { Ok(schema_change::run(cx, Change::Statement(statement), Some(command), None).await?.tag) };
    match statement {
        Ddl::CreateSubscription(create) => create_subscription(cx, &create.name, refresh, change).await,
        Ddl::AlterSubscription(alter) if let Some(refresh) = refresh => {
            let is_plain = matches!(alter.change, SubscriptionChange::Refresh(_));
            let form = if is_plain { "ALTER SUBSCRIPTION ... REFRESH" } else { "ALTER SUBSCRIPTION with refresh" };
            transaction::forbid_block(cx, form)?;
            let tag = change.await?;
            refresh_tables(cx, &alter.name, refresh).await?.close().await;
            commit_and_start(cx, &cx.catalog(), &*find(cx, &alter.name)?).await.map(|()| tag)
        }
        Ddl::Drop(drop) => match &drop.names[..] {
            [name] => drop_subscription(cx, &name.name, change).await,
            _ => Err(SqlError::new(sqlstate::SYNTAX_ERROR, "syntax error at or near \",\"")),
        },
        _ => change.await,
    }
}

async fn create_subscription(
    cx: &StatementContext,
    name: &Name,
    refresh: Option<Refresh>,
    change: impl Future<Output = SqlResult<String>>,
) -> SqlResult<String> {
    let alone = transaction::forbid_block(cx, "CREATE SUBSCRIPTION ... WITH (create_slot = true)");
    let creates_slot = refresh.is_some_and(|refresh| refresh.create_slot);
    let commits = if creates_slot { alone.map(|()| true)? } else { alone.is_ok() && cx.placement().commits };
    let tag = change.await?;
    let (catalog, subscription) = (cx.catalog(), find(cx, name)?);
    match (refresh, subscription.slot.as_deref().filter(|_| creates_slot)) {
        (Some(refresh), Some(slot)) => commit_with_slot(cx, refresh_tables(cx, name, refresh).await?, slot).await?,
        (Some(refresh), None) => refresh_tables(cx, name, refresh).await?.close().await,
        (None, _) => cx.notice(Notice::warning(sqlstate::WARNING, NOT_CONNECTED)),
    }
    if commits {
        commit_and_start(cx, &catalog, &subscription).await?;
    }
    Ok(tag)
}

/// Without this, or if it fails, a background task creates the subscription's job within seconds.
async fn commit_and_start(
    cx: &StatementContext,
    catalog: &Catalog,
    subscription: &SubscriptionDescriptor,
) -> SqlResult<()> {
    commit::commit(cx).await?;
    if let Some(service) = cx.server().views().jobs.get() {
        let _created_later = cx.guard(service.jobs.create(&new_job(catalog, subscription))).await;
    }
    Ok(())
}

/// A slot without a subscription would make the publisher keep its log indefinitely.
async fn commit_with_slot(cx: &StatementContext, mut publisher: Publisher, slot: &str) -> SqlResult<()> {
    let may_remain =
        || format!("replication slot \"{slot}\" may remain on the publisher, and must then be dropped there");
    match cx.state().cancel.with_grace(cx.env(), publisher.create_slot(slot)).await {
        Ok(created) => created?,
        Err(interruption) => {
            cx.notice(Notice::warning(sqlstate::WARNING, may_remain()));
            return Err(interruption);
        }
    }
    let committed = commit::commit(cx).await;
    match &committed {
        Ok(()) => notice(cx, format!("created replication slot \"{slot}\" on publisher")),
        Err(error) if error.state() == sqlstate::STATEMENT_COMPLETION_UNKNOWN => {}
        Err(_) => {
            if let Err(error) = cx.with_grace(Box::pin(publisher.drop_slot(slot))).await {
                cx.notice(Notice::warning(sqlstate::WARNING, format!("{}: {}", may_remain(), error.0.message)));
                return committed;
            }
        }
    }
    publisher.close().await;
    committed
}

/// Makes the published tables those of the subscription.
async fn refresh_tables(cx: &StatementContext, name: &Name, refresh: Refresh) -> SqlResult<Publisher> {
    let mut publisher = connect(cx, &cx.catalog(), &*find(cx, name)?).await?;
    let missing: Vec<String> =
        cx.guard(publisher.missing_publications()).await?.iter().map(|it| format!("\"{it}\"")).collect();
    if !missing.is_empty() {
        let (noun, verb) = if missing.len() == 1 { ("publication", "does") } else { ("publications", "do") };
        let message = format!("{noun} {} {verb} not exist on the publisher", missing.join(", "));
        cx.notice(Notice::warning(sqlstate::UNDEFINED_OBJECT, message));
    }
    let local_name = |table: PublishedTable| ObjectName {
        database: None,
        schema: Some(Name::new(table.schema, 0)),
        name: Name::new(table.name, 0),
    };
    let names = cx.guard(publisher.tables()).await?.into_iter().map(local_name).collect();
    let change = SubscriptionChange::Tables { names, copy_data: refresh.copy_data };
    let statement = Ddl::AlterSubscription(AlterSubscription { name: name.clone(), change });
    schema_change::run(cx, Change::Statement(&statement), None, None).await.map_err(without_position)?;
    Ok(publisher)
}

fn without_position(mut error: SqlError) -> SqlError {
    error.0.position = None;
    error
}

async fn drop_subscription(
    cx: &StatementContext,
    name: &Name,
    change: impl Future<Output = SqlResult<String>>,
) -> SqlResult<String> {
    let catalog = cx.latest_catalog().await?;
    let subscription = catalog.subscription(cx.state().database.oid, name.as_str());
    let Some((subscription, slot)) = subscription.and_then(|it| Some((it, it.slot.as_deref()?))) else {
        return change.await;
    };
    transaction::forbid_block(cx, "DROP SUBSCRIPTION")?;
    let tag = change.await?;
    let publisher = connect(cx, &catalog, subscription).await.map_err(|mut error| {
        let why = error.0.message.replacen(
            "the publisher",
            &format!("publisher when attempting to drop replication slot \"{slot}\""),
            1,
        );
        error.0.message = why;
        error.with_hint(KEEP_SLOT)
    })?;
    // The worker uses the slot, and would learn of this statement only from its commit.
    let jobs = &cx.server().job_service()?.jobs;
    let is_own = |job: &jobs::Job| job.kind == JOB_KIND && job.subject == Some(subscription.oid.0.into());
    let job = cx.guard(jobs.active()).await?.0.into_iter().find(is_own).map(|job| job.id);
    let control = async |control| match job {
        Some(job) => jobs.control(job, control).await.map(drop),
        None => Ok(()),
    };
    control(Control::Pause).await?;
    let dropped = commit_without_slot(cx, publisher, slot).await;
    // The outcome is settled by now, and an error of this step must not replace it.
    if let (Err(error), Some(job)) = (control(Control::Resume).await, job) {
        let message = format!("could not resume job {job} of the subscription: {}", error.0.message);
        cx.notice(Notice::warning(sqlstate::WARNING, message));
    }
    dropped.map(|()| tag)
}

/// The slot may be gone because an earlier attempt has failed at its commit.
async fn commit_without_slot(cx: &StatementContext, mut publisher: Publisher, slot: &str) -> SqlResult<()> {
    let outcome = match cx.guard(publisher.drop_slot(slot)).await {
        Ok(()) => format!("dropped replication slot \"{slot}\" on publisher"),
        Err(error) if error.state() == sqlstate::UNDEFINED_OBJECT => error.0.message,
        Err(error) => return Err(error),
    };
    publisher.close().await;
    notice(cx, outcome);
    commit::commit(cx).await
}

async fn connect(
    cx: &StatementContext,
    catalog: &Catalog,
    subscription: &SubscriptionDescriptor,
) -> SqlResult<Publisher> {
    let external_dir = cx.server().job_service()?.backup.external_dir.as_ref();
    cx.guard(Publisher::connect(cx.env(), external_dir, catalog, subscription)).await
}

/// The subscription as the statement has just saved it.
fn find(cx: &StatementContext, name: &Name) -> SqlResult<Arc<SubscriptionDescriptor>> {
    let found = cx.catalog().subscription(cx.state().database.oid, name.as_str()).cloned();
    found.ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, format!("subscription \"{name}\" was not saved")))
}

fn notice(cx: &StatementContext, message: String) {
    cx.notice(Notice { severity: "NOTICE", error: SqlError::new(sqlstate::SUCCESSFUL_COMPLETION, message) });
}
