//! BEGIN, COMMIT, ROLLBACK, SAVEPOINT and their relatives.

use std::sync::Arc;

use expr::{EvalContext, NoEnvironment};
use keyspace::{Key, RangeId, table_span};
use txn::TxnError;

use super::Session;
use super::block::{self, Block, Kept, Modes, warning};
use super::run::Place;
use super::settings::{SettingId, Value};
use catalog::SqlError;
use catalog::SqlResult;
use catalog::rows::parse_table_lock_key;
use catalog::{Catalog, RelationKind, Table};
use executor::write::NamedKey;
use syntax::ast::TransactionMode;

impl Session {
    pub(crate) fn begin(&mut self, modes: &[TransactionMode]) -> SqlResult<()> {
        match &mut self.block {
            Some(block) if block.explicit => {
                self.state
                    .notice(warning(sqlstate::ACTIVE_SQL_TRANSACTION, "there is already a transaction in progress"));
                block.set_modes(modes)
            }
            // Statements before BEGIN in the same message become part of the block.
            Some(block) => {
                block.explicit = true;
                block.set_modes(modes)
            }
            None => {
                let mut all = Modes::of(&self.state.active());
                all.apply(modes);
                self.begin_block(true, all);
                Ok(())
            }
        }
    }

    /// Gives the tag: a failed block that is committed is rolled back, and says so.
    pub(crate) async fn commit(&mut self, chain: bool) -> SqlResult<&'static str> {
        let Some(block) = self.explicit_block("COMMIT AND CHAIN", chain)? else {
            // Outside a block, COMMIT ends the implicit transaction of the message with a warning.
            self.state.notice(warning(sqlstate::NO_ACTIVE_SQL_TRANSACTION, "there is no transaction in progress"));
            self.commit_block().await?;
            return Ok("COMMIT");
        };
        let (modes, failed) = (block.modes, block.failed);
        if failed {
            self.end_block_badly().await;
        } else {
            self.commit_block().await?;
        }
        if chain {
            self.begin_block(true, modes);
        }
        Ok(if failed { "ROLLBACK" } else { "COMMIT" })
    }

    pub(crate) async fn rollback(&mut self, chain: bool) -> SqlResult<()> {
        let modes = match self.explicit_block("ROLLBACK AND CHAIN", chain)? {
            Some(block) => block.modes,
            None => {
                self.state.notice(warning(sqlstate::NO_ACTIVE_SQL_TRANSACTION, "there is no transaction in progress"));
                Modes::of(&self.state.active())
            }
        };
        self.end_block_badly().await;
        if chain {
            self.begin_block(true, modes);
        }
        Ok(())
    }

    fn explicit_block(&self, what: &str, chain: bool) -> SqlResult<Option<&Block>> {
        let block = self.block.as_ref().filter(|block| block.explicit);
        if block.is_none() && chain {
            return Err(SqlError::new(
                sqlstate::NO_ACTIVE_SQL_TRANSACTION,
                format!("{what} can only be used in transaction blocks"),
            ));
        }
        Ok(block)
    }

    /// Commits whatever is open. On an error the transaction is over as well.
    pub(crate) async fn commit_block(&mut self) -> SqlResult<()> {
        if self.block.is_none() {
            return Ok(());
        }
        if let Err(error) = self.before_commit().await {
            self.end_block_badly().await;
            return Err(error);
        }
        self.close_portals_but_held();
        let Some(mut block) = self.block.take() else { unreachable!("it was just there") };
        // The announcer withdraws the transaction's table locks when it is dropped, which must be after the commit.
        let (txn, _announcer) = match block.take_open() {
            Some(open) => {
                self.commit_after_newer_relations(&open);
                let txn = Arc::into_inner(open.txn);
                let txn = txn.unwrap_or_else(|| unreachable!("portals and statements of the block are gone"));
                (Some(txn), Some(open.announcer))
            }
            None => (None, None),
        };
        let committed = self.commit_with(txn, &block.notifications).await;
        self.end_advisory_locks().await;
        if self.catalog.as_ref().is_some_and(|catalog| catalog.version().is_none()) {
            self.forget_own_catalog();
        }
        match committed {
            Ok(()) => {
                self.keep_portals();
                self.state.settings(|settings| settings.end_transaction());
                self.follow_up(block.after_commit.ddl).await;
                Ok(())
            }
            Err(error) => {
                self.close_portals_of_block();
                self.state.settings(|settings| settings.restore(block.settings().clone()));
                Err(self.commit_error(error))
            }
        }
    }

    /// What may still fail, or reads in the transaction.
    async fn before_commit(&mut self) -> SqlResult<()> {
        self.check_deferred(true, &self.limit()).await?;
        self.keep_held_cursors().await
    }

    fn commit_error(&self, error: TxnError) -> SqlError {
        // A key that another transaction wrote first is named as the row's own statement would have named it.
        let duplicate = match &error {
            TxnError::KeyExists { key } => self.with_key(key, |catalog, named| named.duplicate(catalog)),
            _ => None,
        };
        duplicate.unwrap_or_else(|| self.name_place(error.into()))
    }

    /// Says in terms of tables and rows where two transactions met, or what does not answer.
    pub(crate) fn name_place(&self, mut error: SqlError) -> SqlError {
        if let Some(range) = error.0.range.take() {
            return self.name_range(error, range);
        }
        let Some(key) = error.0.key.take() else { return error };
        let locked = parse_table_lock_key(&key).and_then(|table| self.catalog.as_ref()?.table(table));
        if let Some(table) = locked {
            let detail = error.0.detail.take().into_iter().chain([format!("Lock of table \"{}\".", table.name)]);
            error.0.detail = Some(detail.collect::<Vec<_>>().join(" "));
            return error;
        }
        let named = self.with_key(&key, |catalog, named| {
            let schema = catalog.schema_by_oid(named.table.schema).map_or("", |schema| &schema.name);
            (schema.to_owned(), named.table.name.clone(), named.text())
        });
        let Some((schema, table, row)) = named else { return error };
        let detail = error.0.detail.take().into_iter().chain(row.map(|row| format!("{row} of table \"{table}\".")));
        error.0.detail = Some(detail.collect::<Vec<_>>().join(" "));
        if error.state() == sqlstate::LOCK_NOT_AVAILABLE {
            error.0.message = format!("could not obtain lock on row in relation \"{table}\"");
        }
        error.on_table(&schema, &table)
    }

    /// If all rows of the range are of one table.
    fn name_range(&self, error: SqlError, range: RangeId) -> SqlError {
        let (Some(catalog), Some(span)) = (&self.catalog, self.server.config.txn.span_of(range)) else { return error };
        let is_in = |table: &&Table| match &table.kind {
            RelationKind::Table { storage } => table_span(*storage).overlaps(&span),
            _ => false,
        };
        let tables: Vec<&Table> = catalog.relations(self.state.database.oid).into_iter().filter(is_in).collect();
        let [table] = tables[..] else { return error };
        let schema = catalog.schema_by_oid(table.schema).map_or("", |schema| &schema.name);
        error.with_detail(format!("{range} holds rows of table \"{}\".", table.name)).on_table(schema, &table.name)
    }

    fn with_key<T>(&self, key: &Key, tell: impl FnOnce(&Catalog, NamedKey<'_>) -> T) -> Option<T> {
        let catalog = self.catalog.as_ref()?;
        let active = self.state.active();
        let eval = EvalContext::new(&active.eval, &NoEnvironment);
        let named = NamedKey::of(catalog.relations(self.state.database.oid), key, &eval)?;
        Some(tell(catalog, named))
    }

    pub(crate) async fn savepoint(&mut self, name: &str) -> SqlResult<()> {
        let settings = self.state.settings(|settings| settings.mark());
        let advisory = self.state.advisory.at_savepoint().await;
        let catalog = self.catalog.clone();
        self.block_for("SAVEPOINT")?.savepoint(name, Kept { settings, advisory, catalog });
        Ok(())
    }

    pub(crate) fn release(&mut self, name: &str) -> SqlResult<()> {
        let block = self.block_for("RELEASE SAVEPOINT")?;
        block.release(name)?;
        let depth = block.depth();
        self.portals.values_mut().for_each(|portal| portal.release(depth));
        Ok(())
    }

    pub(crate) async fn rollback_to(&mut self, name: &str) -> SqlResult<()> {
        self.block_for("ROLLBACK TO SAVEPOINT")?.forget_after(name)?;
        self.undo_since_savepoint().await?;
        if let Some(block) = &mut self.block {
            block.failed = false;
        }
        Ok(())
    }

    /// Goes back to the last savepoint, if there is one.
    async fn undo_since_savepoint(&mut self) -> SqlResult<()> {
        let Some(block) = &mut self.block else { return Ok(()) };
        let Some(kept) = block.undo().await? else { return Ok(()) };
        let depth = block.depth();
        self.portals.retain(|_, portal| !portal.is_after(depth));
        self.state.settings(|now| now.restore(kept.settings));
        // DDL since the savepoint is undone, and what was before it stays.
        self.catalog = kept.catalog;
        self.state.advisory.rollback_to(&self.server, &kept.advisory).await
    }

    fn block_for(&mut self, what: &str) -> SqlResult<&mut Block> {
        let block = self.block.as_mut().filter(|block| block.explicit);
        block.ok_or_else(|| {
            SqlError::new(sqlstate::NO_ACTIVE_SQL_TRANSACTION, format!("{what} can only be used in transaction blocks"))
        })
    }

    pub(crate) fn set_transaction(&mut self, modes: &[TransactionMode], place: Place) -> SqlResult<()> {
        if !self.is_in_block(place) {
            self.state.notice(warning(
                sqlstate::NO_ACTIVE_SQL_TRANSACTION,
                "SET TRANSACTION can only be used in transaction blocks",
            ));
            return Ok(());
        }
        self.ensure_block();
        self.block.as_mut().map_or(Ok(()), |block| block.set_modes(modes))
    }

    /// `SET SESSION CHARACTERISTICS`: the defaults of the transactions to come.
    pub(crate) fn set_characteristics(&mut self, modes: &[TransactionMode]) {
        self.state.settings(|settings| {
            for mode in modes {
                let (name, value) = match mode {
                    TransactionMode::Isolation(level) => {
                        ("default_transaction_isolation", Value::Text(level.sql().into()))
                    }
                    TransactionMode::ReadOnly(read_only) => ("default_transaction_read_only", Value::Bool(*read_only)),
                    TransactionMode::Deferrable(deferrable) => {
                        ("default_transaction_deferrable", Value::Bool(*deferrable))
                    }
                };
                settings.put(SettingId::of(name), Some(value), false);
            }
        });
    }

    /// `transaction_isolation` and its relatives are the block's; outside one, what the next would have.
    pub(crate) fn transaction_setting(&self, name: &str) -> Option<String> {
        let modes = match &self.block {
            Some(block) => block.modes,
            None => Modes::of(&self.state.active()),
        };
        modes.setting(name).map(str::to_owned)
    }

    /// `SET transaction_isolation = …` is `SET TRANSACTION`. `None`: another setting.
    pub(crate) fn as_transaction_mode(name: &str, text: &str) -> SqlResult<Option<TransactionMode>> {
        let Some(id) = super::settings::find(name) else { return Ok(None) };
        let value = |id: SettingId| Value::parse(id.definition(), text);
        Ok(Some(match id.definition().name {
            "transaction_isolation" => TransactionMode::Isolation(super::settings::isolation(&value(id)?.setting())),
            "transaction_read_only" => TransactionMode::ReadOnly(value(id)? == Value::Bool(true)),
            "transaction_deferrable" => TransactionMode::Deferrable(value(id)? == Value::Bool(true)),
            _ => return Ok(None),
        }))
    }

    /// VACUUM and others that cannot be part of anything larger.
    pub(crate) fn forbid_block(&self, what: &str) -> SqlResult<()> {
        match &self.block {
            Some(block) if block.explicit || block.has_read => Err(SqlError::new(
                sqlstate::ACTIVE_SQL_TRANSACTION,
                format!("{what} cannot run inside a transaction block"),
            )),
            _ => Ok(()),
        }
    }

    /// Is the statement part of a transaction block, if only of the one that its message is? That one has no savepoints.
    pub(crate) fn is_in_block(&self, place: Place) -> bool {
        place.in_message || self.block.as_ref().is_some_and(|block| block.explicit)
    }

    /// 25P01 for statements that make sense only inside a block.
    pub(crate) fn require_block(&self, what: &str, place: Place) -> SqlResult<()> {
        if self.is_in_block(place) {
            return Ok(());
        }
        Err(SqlError::new(
            sqlstate::NO_ACTIVE_SQL_TRANSACTION,
            format!("{what} can only be used in transaction blocks"),
        ))
    }

    /// A statement failed.
    ///
    /// An implicit transaction ends. A block has failed: what was done since its last savepoint, or in all of it if there is
    /// none to go back to, is of no use any more, and its locks go at once.
    pub(crate) async fn statement_failed(&mut self) {
        let (state, began_at) = match &mut self.block {
            Some(block) if block.explicit => {
                block.failed = true;
                let (has_savepoints, began_at) = (block.has_savepoints(), block.began_at);
                if has_savepoints {
                    self.give_up_since_savepoint().await;
                } else {
                    self.give_up_block().await;
                }
                ("idle in transaction (aborted)", has_savepoints.then_some(began_at))
            }
            Some(_) => {
                self.end_block_badly().await;
                ("idle", None)
            }
            None => return,
        };
        // What `run` has said of the session was true before this.
        self.state.end_query(state, began_at, self.server.now_micros());
    }

    async fn give_up_block(&mut self) {
        let open = self.block.as_mut().and_then(Block::take_open);
        self.close_portals_of_block();
        if let Some(open) = open {
            block::end(open).await;
        }
        self.end_advisory_locks().await;
    }

    /// What fails here is done by the ROLLBACK that the client has to say.
    async fn give_up_since_savepoint(&mut self) {
        if let Err(error) = self.undo_since_savepoint().await {
            tracing::warn!(%error, "locks since a savepoint could not be given up");
        }
    }

    /// What the session has may be the view of a transaction that changed the catalog and is undone.
    pub(crate) fn forget_own_catalog(&mut self) {
        self.catalog = None;
    }
}
