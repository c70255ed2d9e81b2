//! The weak locks of statements: written down always, taken only while somebody locks the table against them.

use std::sync::Arc;

use expr::Oid;
use txn::{Keep, LockMode};

use crate::session::Session;
use crate::session::block::{Block, Open};
use crate::session::extended::check_result_type;
use crate::session::prepared::{Planned, Prepared};
use crate::session::run::{Limit, Started};
use catalog::SqlResult;
use catalog::{Catalog, Table, TableUse};

/// The tables that a use of `table` touches, and how: checks of foreign keys look for rows of the other table.
pub(crate) fn modes_of(table: &Table, how: TableUse) -> impl Iterator<Item = (Oid, LockMode)> {
    let own = match how {
        TableUse::Read => LockMode::AccessShare,
        TableUse::Lock => LockMode::RowShare,
        TableUse::Write | TableUse::Define => LockMode::RowExclusive,
    };
    let targets = table.foreign_keys.iter().filter(move |_| how == TableUse::Write).map(|key| key.target);
    std::iter::once((table.oid, own)).chain(targets.map(|target| (target, LockMode::RowShare)))
}

impl Session {
    /// A statement's transaction, catalog and plan, once its tables are open to it.
    pub(crate) async fn start_planned<'s>(
        &mut self,
        prepared: &'s Prepared,
        promised: Option<&'s Planned>,
        limit: &Limit,
    ) -> SqlResult<Started<'s>> {
        let (open, catalog) = self.start_prepared(prepared, limit).await?;
        self.plan_and_enter(prepared, promised, open, catalog, limit).await
    }

    pub(crate) async fn plan_and_enter<'s>(
        &mut self,
        prepared: &'s Prepared,
        promised: Option<&'s Planned>,
        open: Open,
        mut catalog: Arc<Catalog>,
        limit: &Limit,
    ) -> SqlResult<Started<'s>> {
        loop {
            let planned = self.plan_in_transaction(prepared, &open, &mut catalog, limit).await?;
            match self.enter(&planned, &open, limit).await? {
                None => {
                    check_result_type(promised, &planned)?;
                    return Ok(Started { prepared, promised, open, catalog, planned });
                }
                Some(changed) => catalog = changed,
            }
        }
    }

    /// What must be done before a plan runs: it may, and nobody locks its tables against it. A catalog: it had to wait, and is to be
    /// planned anew.
    pub(crate) async fn enter(
        &mut self,
        planned: &Planned,
        open: &Open,
        limit: &Limit,
    ) -> SqlResult<Option<Arc<Catalog>>> {
        let recorded = self.admit(planned, open)?;
        if !open.txn.is_historic() {
            let mut is_behind = false;
            if self.server.table_locks.are_announced() {
                let wanted: Vec<_> = planned.tables.iter().flat_map(|(table, how)| modes_of(table, *how)).collect();
                is_behind = Box::pin(self.take_weak(open, &wanted, false, limit)).await?;
            }
            let ends = self.server.table_locks.ends();
            if is_behind || self.block.as_ref().is_some_and(|block| block.begins_anew() && block.ends_seen != ends) {
                // It is going to use the tables as they are now. As they were they would be in the way of the transaction.
                open.used.take_back(recorded);
                return Box::pin(self.see_what_was_done(open, limit)).await.map(Some);
            }
        }
        if let Some(block) = &mut self.block {
            block.has_queried = true;
        }
        if planned.shows_session {
            self.publish_lists();
        }
        Ok(None)
    }

    /// Those of the weak locks that somebody may be in the way of. True: it had to wait, or may have come right behind somebody
    /// whose changes it does not see yet.
    pub(crate) async fn take_weak(
        &mut self,
        open: &Open,
        wanted: &[(Oid, LockMode)],
        nowait: bool,
        limit: &Limit,
    ) -> SqlResult<bool> {
        if let Some(cluster) = &self.server.views().cluster {
            self.server.table_locks.forget(|it| cluster.is_session_over(it.node, it.owner.start()));
        }
        let begins_anew = self.block.as_ref().is_some_and(Block::begins_anew);
        let mut is_behind = false;
        for (table, mode) in wanted {
            let is_held = open.used.lock_held(*table).is_some_and(|held| held.includes(*mode));
            if !is_held && self.server.table_locks.is_against(*table, *mode, open.txn.id()) {
                is_behind |= self.take(open, *table, *mode, nowait, Keep::ToTheEnd, limit).await? || begins_anew;
            }
        }
        Ok(is_behind)
    }
}
