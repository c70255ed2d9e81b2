//! The transactions that merge the log of a vector index: for VACUUM, for a concurrent build, and in the background.

use catalog::{Table, TableUse};
use executor::vector_index::{self, MergeProgress};
use settings::Modes;
use sqlstate::SqlResult;
use syntax::ast::IsolationLevel;
use types::Oid;

use crate::statement::retry::{Attempt, Unit, retry};
use crate::statement::{StatementContext, commit, snapshot, transaction};

/// If the tables have vector indexes, ends the transaction of VACUUM and merges them.
pub async fn vacuum(cx: &StatementContext, tables: &[Table]) -> SqlResult<()> {
    let indexes: Vec<Oid> =
        tables.iter().flat_map(|table| &table.indexes).filter(|it| it.method.is_vector()).map(|it| it.oid).collect();
    if !indexes.is_empty() {
        commit::commit(cx).await?;
    }
    for index in indexes {
        merge_all(cx, index).await?;
    }
    Ok(())
}

/// Merges until it has caught up with the writers. It does nothing for another kind of index.
pub async fn merge_all(cx: &StatementContext, index: Oid) -> SqlResult<()> {
    let mut progress = MergeProgress::default();
    while !progress.is_done {
        progress = merge_batch(cx, index, progress).await?;
    }
    Ok(())
}

pub async fn merge_batch(cx: &StatementContext, index: Oid, progress: MergeProgress) -> SqlResult<MergeProgress> {
    Box::pin(retry(cx, Unit::Transaction, &mut MergeStep { index, progress })).await
}

struct MergeStep {
    index: Oid,
    progress: MergeProgress,
}

impl MergeStep {
    async fn merge(&self, cx: &StatementContext) -> SqlResult<MergeProgress> {
        let snapshot = snapshot::begin_statement(cx).await?;
        let found = snapshot.catalog.index(self.index).filter(|(_, index)| index.method.is_vector());
        let Some((table, index)) = found else { return Ok(self.progress.clone().done()) };
        snapshot.open.used.record(table, TableUse::Write);
        let _as_table_owner = cx.maintain_as(table.owner);
        let ctx = snapshot.executor(cx);
        cx.guard(vector_index::merge(&ctx, table, index.id, self.progress.clone())).await
    }
}

impl Attempt for MergeStep {
    type Output = MergeProgress;

    /// The reads need no validation: a row that changes after the snapshot gets another entry in the log.
    async fn run(&mut self, cx: &StatementContext) -> SqlResult<MergeProgress> {
        let modes =
            Modes { isolation: IsolationLevel::RepeatableRead, read_only: false, ..Modes::of(&cx.state().active()) };
        transaction::begin(cx.session(), false, Some(modes));
        let result = self.merge(cx).await;
        match result {
            Ok(_) => commit::commit(cx).await?,
            Err(_) => transaction::abort(cx.session()).await,
        }
        result
    }
}
