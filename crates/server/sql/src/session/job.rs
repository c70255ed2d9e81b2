//! What a background job needs of its session beyond the wire protocol.

use std::sync::Arc;

use catalog::{Catalog, Table, TableUse, TableUses};
use executor::vector_index::MergeProgress;
use jobs::Job;
use sqlstate::SqlResult;
use txn::Transaction;

use super::{Output, Session};
use crate::commands::{self, vector_merge};
use crate::statement::table_reads::TableReadBan;
use crate::statement::{Placement, locks, snapshot};

impl Session {
    /// Merges a batch of the log of a vector index in a transaction of its own.
    pub(crate) async fn merge_vectors(&self, index: types::Oid, progress: MergeProgress) -> SqlResult<MergeProgress> {
        vector_merge::merge_batch(&self.statement_context(Placement::default()), index, progress).await
    }

    pub(crate) fn is_of(&self, role: types::Oid, database: types::Oid) -> bool {
        let state = &self.context.state;
        state.role().oid == role && state.database.oid == database
    }

    /// Makes statements fail with 40001 unless `object` still has the names and the owner that it has in `catalog`.
    pub(crate) fn pin_name(&self, catalog: &Catalog, object: types::Oid) {
        let state = &self.context.state;
        state.pinned_names.lock().pin(catalog, state.database.oid, object);
    }

    pub(crate) fn unpin_names(&self) {
        self.context.state.pinned_names.lock().clear();
    }

    /// Makes the triggers and stored expressions of a table run as its owner.
    pub(crate) fn run_code_as_owners(&self) {
        self.context.run_code_as_owners();
    }

    /// Begins a step of the open block, in which the caller runs the executor itself.
    pub(crate) async fn executor(&self) -> SqlResult<executor::Context> {
        let cx = self.statement_context(Placement::default());
        Ok(snapshot::begin_statement(&cx).await?.executor(&cx))
    }

    /// Keeps the functions that the executor calls from reading tables.
    pub(crate) fn ban_table_reads(&self) -> TableReadBan {
        self.statement_context(Placement::default()).ban_table_reads()
    }

    /// Takes a writer's lock on a table, and makes the commit depend on its definition.
    pub(crate) async fn lock_for_writing(&self, catalog: &Arc<Catalog>, table: &Table) -> SqlResult<()> {
        let mut tables = TableUses::default();
        tables.add(table, TableUse::Write);
        locks::lock_for_query(&self.statement_context(Placement::default()), catalog, &tables).await
    }

    /// Computes an incremental view again, in the open block.
    pub(crate) async fn recompute_view(&self, view: &Table) -> SqlResult<()> {
        crate::commands::recompute_view(&self.statement_context(Placement::default()), view).await
    }

    /// Runs an ALTER TABLE CONCURRENTLY as the work of `job`.
    pub(crate) async fn run_rewrite(&mut self, job: &Job, statement: &str, out: &mut dyn Output) -> SqlResult<()> {
        let state = self.context.state.clone();
        let _as_job = state.ddl.rewrite_job.enter(Arc::new(job.clone()));
        self.simple(statement, out).await
    }

    /// See [`commands::abandon_rewrite`].
    pub(crate) async fn abandon_rewrite(&self, job: u64) -> SqlResult<()> {
        commands::abandon_rewrite(&self.statement_context(Placement::default()), job).await
    }

    /// Begins a step of the open block, in which the caller reads and writes keys itself.
    pub(crate) async fn transaction(&self) -> SqlResult<(Arc<Transaction>, Arc<Catalog>)> {
        let step = snapshot::begin_statement(&self.statement_context(Placement::default())).await?;
        Ok((step.open.txn, step.catalog))
    }
}
