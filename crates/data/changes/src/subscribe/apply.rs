//! Applies the messages of `pgoutput` in local transactions, each of which holds whole transactions of the publisher.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use catalog::{Catalog, SubscriptionDescriptor};
use futures::stream::{self, StreamExt};
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use super::connection::violation;
use super::message::{Message, Relation, Tuple, Value};
use super::progress::Progress;
use super::session::{LocalSession, local_table};
use super::target::{Shape, Target, write_copy_line};
use crate::Lsn;

/// From this many inserts in a row, one COPY is faster than a statement for each.
const COPY_ROWS_MIN: usize = 16;
const INSERT_BYTES_MAX: usize = 1 << 20;

/// What a buffered value takes besides its text.
const VALUE_OVERHEAD: usize = 48;

pub struct Applier<'a> {
    session: &'a mut dyn LocalSession,
    subscription: &'a SubscriptionDescriptor,
    /// For each table of the subscription, the LSN from which its changes apply.
    starts: BTreeMap<Oid, Lsn>,
    relations: BTreeMap<u32, Relation>,
    /// The targets and the prepared statements are made for this catalog.
    catalog: Option<Arc<Catalog>>,
    /// `None` for a table that is not part of the subscription.
    targets: BTreeMap<u32, Option<Arc<Target>>>,
    statements: BTreeMap<(u32, Shape), String>,
    inserts: Option<Inserts>,
    is_open: bool,
    /// The commit LSN of the publisher's transaction that has begun and not ended.
    pub current: Option<Lsn>,
    /// The position that is committed, and the one that the open local transaction has reached.
    pub stored: Lsn,
    pub reached: Lsn,
}

/// Consecutive inserts into one table that have not been run yet.
struct Inserts {
    relation: u32,
    target: Arc<Target>,
    rows: Vec<Tuple>,
    bytes: usize,
}

impl<'a> Applier<'a> {
    pub fn new(
        session: &'a mut dyn LocalSession,
        subscription: &'a SubscriptionDescriptor,
        progress: &Progress,
    ) -> Self {
        let start = |table: Oid| (table, progress.copied.get(&table).copied().unwrap_or_default());
        let starts = subscription.tables.iter().map(|subscribed| start(subscribed.table)).collect();
        let (relations, targets, statements) = Default::default();
        let (stored, reached) = (progress.applied, progress.applied);
        Applier {
            session,
            subscription,
            starts,
            relations,
            catalog: None,
            targets,
            statements,
            inserts: None,
            is_open: false,
            current: None,
            stored,
            reached,
        }
    }

    /// True if changes wait for [`Applier::commit`].
    pub fn is_open(&self) -> bool {
        self.is_open
    }

    /// Notes that the publisher has nothing to send below `position`. That is stored only when it makes a table ready.
    pub async fn skip_to(&mut self, position: Lsn) -> SqlResult<()> {
        if self.current.is_some() || position <= self.reached {
            return Ok(());
        }
        self.reached = position;
        if self.starts.values().any(|start| self.stored < *start && *start <= position) {
            self.open().await?;
        }
        Ok(())
    }

    pub async fn apply(&mut self, message: Message) -> SqlResult<()> {
        let (action, relation, outcome) = match message {
            Message::Begin { commit } if self.current.is_none() => {
                self.current = Some(commit);
                return Ok(());
            }
            Message::Commit { end } if self.current.is_some() => return self.end_transaction(end).await,
            Message::Begin { .. } | Message::Commit { .. } => return Err(violation("BEGIN or COMMIT is out of order")),
            Message::Relation(relation) => return self.describe(relation).await,
            Message::Other => return Ok(()),
            Message::Insert { relation, new } => ("INSERT", Some(relation), self.insert(relation, new).await),
            Message::Update { relation, old, new } => ("UPDATE", Some(relation), self.update(relation, old, new).await),
            Message::Delete { relation, old } => ("DELETE", Some(relation), self.delete(relation, old).await),
            Message::Truncate { relations, restart_identity } => {
                ("TRUNCATE", None, self.truncate(&relations, restart_identity).await)
            }
        };
        outcome.map_err(|error| self.in_context(error, action, relation))
    }

    /// Call it between the publisher's transactions.
    pub async fn commit(&mut self) -> SqlResult<()> {
        self.run_inserts().await?;
        let (txn, _) = self.session.transaction().await?;
        Progress::advance(&txn, self.subscription.oid, self.stored, self.reached).await?;
        drop(txn);
        self.session.run("COMMIT").await?;
        (self.stored, self.is_open) = (self.reached, false);
        Ok(())
    }

    async fn end_transaction(&mut self, end: Lsn) -> SqlResult<()> {
        self.run_inserts().await?;
        // The skipped transaction still needs a local commit, because only the stored position records that it was
        // skipped.
        if self.current.map(|commit| commit.0) == self.subscription.skip_lsn {
            self.open().await?;
        }
        self.current = None;
        self.skip_to(end).await
    }

    async fn describe(&mut self, relation: Relation) -> SqlResult<()> {
        if self.relations.get(&relation.id).is_some_and(|known| *known != relation) {
            self.run_inserts().await?;
            self.forget_targets().await?;
        }
        self.relations.insert(relation.id, relation);
        Ok(())
    }

    async fn forget_targets(&mut self) -> SqlResult<()> {
        (self.targets, self.statements) = Default::default();
        self.session.run("DEALLOCATE ALL").await
    }

    /// Begins the local transaction, unless it is open. Rows of a deferrable key may collide until it commits.
    async fn open(&mut self) -> SqlResult<Arc<Catalog>> {
        if let Some(catalog) = self.catalog.as_ref().filter(|_| self.is_open) {
            return Ok(catalog.clone());
        }
        self.session.unpin_names();
        self.session.run("BEGIN; SET CONSTRAINTS ALL DEFERRED").await?;
        let (_, catalog) = self.session.transaction().await?;
        let current = catalog.subscription_by_oid(self.subscription.oid);
        if current.is_some_and(|current| current.revision > self.subscription.revision) {
            // The job is about to notice the change, and replaces this worker.
            return std::future::pending().await;
        }
        self.is_open = true;
        if self.catalog.replace(catalog.clone()).is_some_and(|known| known.base() != catalog.base()) {
            self.forget_targets().await?;
        }
        Ok(catalog)
    }

    /// `None` if the current transaction's changes to the table are not applied.
    async fn target(&mut self, id: u32) -> SqlResult<Option<Arc<Target>>> {
        let commit = self.current.ok_or_else(|| violation("a change is outside any transaction"))?;
        if commit < self.stored || Some(commit.0) == self.subscription.skip_lsn {
            return Ok(None);
        }
        let catalog = self.open().await?;
        if !self.targets.contains_key(&id) {
            let relation =
                self.relations.get(&id).ok_or_else(|| violation(format!("no relation map entry for {id}")))?;
            let table = local_table(&catalog, self.subscription.database, &relation.schema, &relation.name)?;
            let target = self.starts.contains_key(&table.oid).then(|| Target::new(&catalog, table, relation));
            self.targets.insert(id, target.transpose()?.map(Arc::new));
        }
        let target = self.targets[&id].clone().filter(|target| self.starts[&target.table] <= commit);
        if let Some(target) = &target {
            self.session.pin_name(&catalog, target.table);
        }
        Ok(target)
    }

    async fn insert(&mut self, relation: u32, row: Tuple) -> SqlResult<()> {
        let Some(target) = self.target(relation).await? else { return Ok(()) };
        target.check_width(&row)?;
        if self.inserts.as_ref().is_some_and(|it| it.relation != relation || it.bytes >= INSERT_BYTES_MAX) {
            self.run_inserts().await?;
        }
        let inserts = self.inserts.get_or_insert(Inserts { relation, target, rows: Vec::new(), bytes: 0 });
        let bytes = |value: &Value| VALUE_OVERHEAD + if let Value::Text(text) = value { text.len() } else { 0 };
        inserts.bytes += row.iter().map(bytes).sum::<usize>();
        inserts.rows.push(row);
        Ok(())
    }

    async fn run_inserts(&mut self) -> SqlResult<()> {
        let Some(inserts) = self.inserts.take() else { return Ok(()) };
        self.write_rows(&inserts).await.map_err(|error| self.in_context(error, "INSERT", Some(inserts.relation)))
    }

    async fn write_rows(&mut self, Inserts { relation, target, rows, .. }: &Inserts) -> SqlResult<()> {
        if rows.len() >= COPY_ROWS_MIN
            && let Some(copy) = target.copy_statement()
        {
            let mut data = Vec::new();
            rows.iter().for_each(|row| write_copy_line(row, &mut data));
            return self.session.copy(&copy, stream::iter([Ok(Bytes::from(data))]).boxed()).await;
        }
        for row in rows {
            self.execute(*relation, target, Shape::Insert, target.parameters(Some(row), None)?).await?;
        }
        Ok(())
    }

    /// As in PostgreSQL, an update or a deletion of a row that does not exist has no effect.
    async fn update(&mut self, relation: u32, old: Option<Tuple>, new: Tuple) -> SqlResult<()> {
        let Some(target) = self.target(relation).await? else { return Ok(()) };
        old.iter().chain([&new]).try_for_each(|row| target.check_width(row))?;
        self.run_inserts().await?;
        if new.is_empty() {
            return Ok(());
        }
        let (kept, assigns_fixed) = target.kept_columns(old.as_ref(), &new);
        let parameters = || target.parameters(Some(&new), old.as_ref().or(Some(&new)));
        if self.execute(relation, &target, Shape::Update(kept.clone()), parameters()?).await? == 0 && assigns_fixed {
            self.execute(relation, &target, Shape::Replace(kept), parameters()?).await?;
        }
        Ok(())
    }

    async fn delete(&mut self, relation: u32, old: Tuple) -> SqlResult<()> {
        let Some(target) = self.target(relation).await? else { return Ok(()) };
        target.check_width(&old)?;
        self.run_inserts().await?;
        self.execute(relation, &target, Shape::Delete, target.parameters(None, Some(&old))?).await.map(drop)
    }

    /// It never cascades, because the publisher lists all tables that it has truncated.
    async fn truncate(&mut self, relations: &[u32], restart_identity: bool) -> SqlResult<()> {
        let mut names = Vec::new();
        for relation in relations {
            names.extend(self.target(*relation).await?.map(|target| target.without_children()));
        }
        if names.is_empty() {
            return Ok(());
        }
        self.run_inserts().await?;
        let identity = if restart_identity { "RESTART" } else { "CONTINUE" };
        // TRUNCATE refuses a table with deferred checks.
        let truncate = format!("TRUNCATE {} {identity} IDENTITY", names.join(", "));
        self.session.run(&format!("SET CONSTRAINTS ALL IMMEDIATE; {truncate}; SET CONSTRAINTS ALL DEFERRED")).await
    }

    async fn execute(
        &mut self,
        relation: u32,
        target: &Target,
        shape: Shape,
        values: Vec<Option<Bytes>>,
    ) -> SqlResult<u64> {
        let key = (relation, shape);
        if let Some(name) = self.statements.get(&key) {
            return self.session.execute(name, values).await;
        }
        let ((sql, types), name) = (target.statement(&key.1)?, format!("apply_{}", self.statements.len()));
        self.session.prepare(&name, &sql, &types).await?;
        self.session.execute(self.statements.entry(key).or_insert(name), values).await
    }

    /// Names the LSN that ALTER SUBSCRIPTION … SKIP takes.
    fn in_context(&self, mut error: SqlError, action: &str, relation: Option<u32>) -> SqlError {
        const CONTEXT: &str = "processing remote data";
        if error.0.context.as_ref().is_none_or(|context| !context.starts_with(CONTEXT)) {
            let relation = relation.and_then(|id| self.relations.get(&id));
            let target = relation.map(|it| format!(" for replication target relation \"{}.{}\"", it.schema, it.name));
            let (target, commit) = (target.unwrap_or_default(), self.current.unwrap_or_default());
            error.0.context =
                Some(format!("{CONTEXT} during \"{action}\"{target} in transaction finished at {commit}"));
        }
        error
    }
}
