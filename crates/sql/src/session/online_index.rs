//! CREATE INDEX CONCURRENTLY: built in transactions of its own while others write to the table (protocol.md, rule 36).
//!
//! 1. *Define*: the index is in the catalog, write-only. Who writes rows from now on keeps it up; no query uses it. That needs a
//!    moment in which no open transaction has written to the table. It is waited for in turns, between which those who want to write
//!    can. Where it never comes, transactions that have written under the older definition cannot commit any more (the
//!    catalog's guard) and start over.
//! 2. *Fill*: rows that exist get their entries, a batch in each transaction. SERIALIZABLE makes a batch whose rows were
//!    written to meanwhile come to nothing; it is made smaller then, and at last locks its rows.
//! 3. *Publish*: queries may use it.
//!
//! What fails takes the index away again. If even that cannot be done, because the node goes, an index is left that PostgreSQL calls
//! invalid: `\d` shows it, and DROP INDEX removes it.

use std::time::Duration;

use expr::Oid;
use keyspace::{Key, TableId};
use txn::LockMode;

use super::Session;
use super::block::Modes;
use super::ddl::Change;
use super::prepared::Prepared;
use super::run::{Limit, Outcome, Place, TRIES_MAX};
use crate::ddl::as_build_error;
use catalog::Retry;
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{RelationKind, TableUse};
use executor::write::{Batch, backfill};
use syntax::ast::{Ddl, IsolationLevel, ObjectName};

const ROWS_MAX: u64 = 4096;

/// Batches in a row that come to nothing before one locks its rows.
const CONFLICTS_MAX: u32 = 3;

/// How long those who come to write may be held up in one turn, at first and at most, while open writers are waited for.
const TURN: Duration = Duration::from_millis(50);
const TURN_MAX: Duration = Duration::from_secs(1);

/// After that open writers are not waited for any more.
const WRITERS_MAX: Duration = Duration::from_secs(60);

/// What one transaction does.
enum Step<'a> {
    /// `turn`: how long open writers are waited for.
    Define {
        statement: &'a Ddl,
        turn: Option<Duration>,
    },
    Fill {
        index: Oid,
        storage: Option<TableId>,
        batch: Batch,
    },
    End {
        index: Oid,
        succeeded: bool,
    },
}

#[derive(Default)]
struct Done {
    tag: String,
    /// What was defined, if it has to be filled.
    index: Option<Oid>,
    /// Nothing was defined: open transactions have written to the table.
    is_busy: bool,
    /// Where to go on in the table, whose rows lie there.
    next: Option<(TableId, Key)>,
}

impl Session {
    pub(crate) async fn create_index_online(
        &mut self,
        statement: &Ddl,
        prepared: &Prepared,
        place: Place,
        limit: &Limit,
    ) -> SqlResult<Outcome> {
        self.forbid_block_here("CREATE INDEX CONCURRENTLY", place)?;
        self.commit_block().await?;
        let source = &prepared.source;
        let defined = self.define(statement, source, limit).await?;
        let Some(index) = defined.index else { return Ok(Outcome::done(defined.tag)) };
        let mut built = self.fill(index, source, limit).await;
        if built.is_ok() {
            built = self.repeat(&Step::End { index, succeeded: true }, source, limit).await.map(|_| ());
        }
        let Err(mut error) = built else { return Ok(Outcome::done(defined.tag)) };
        // All of it was tried often enough.
        error.0.retry = Retry::No;
        let limit = self.limit();
        if let Err(why) = self.repeat(&Step::End { index, succeeded: false }, source, &limit).await {
            tracing::warn!(index = index.0, error = why.0.message, "an index that could not be built is left behind");
            error = error.with_hint("The index is left behind as invalid. DROP INDEX removes it.");
        }
        Err(error)
    }

    async fn define(&mut self, statement: &Ddl, source: &str, limit: &Limit) -> SqlResult<Done> {
        let env = self.server.config.env.clone();
        let give_up = env.now() + WRITERS_MAX;
        let mut turn = TURN;
        loop {
            let is_late = env.now() >= give_up;
            let step = Step::Define { statement, turn: (!is_late).then_some(turn) };
            let done = self.repeat(&step, source, limit).await?;
            if !done.is_busy {
                return Ok(done);
            }
            // Those who came meanwhile have their turn, which is longer: one transaction that stays open must not stop all others.
            let pause = env.sleep(turn * 4);
            let rest = async {
                pause.await;
                Ok::<_, SqlError>(())
            };
            limit.run(rest).await?;
            turn = (turn * 2).min(TURN_MAX);
        }
    }

    /// True: no open transaction has written to the table, and nobody can until this one ends.
    async fn keep_writers_out(&mut self, table: &ObjectName, turn: Duration, limit: &Limit) -> SqlResult<bool> {
        let (open, catalog) = self.start_statement(limit).await?;
        // What is wrong with the name is for the statement itself to say.
        let Ok(table) = self.find_table(&catalog, table) else { return Ok(true) };
        if !matches!(table.kind, RelationKind::Table { .. }) {
            return Ok(true);
        }
        let env = self.server.config.env.clone();
        let locked = env.timeout(turn, self.lock_table(&open, &table, LockMode::TableShare, false, limit)).await;
        let Some(waited) = locked.transpose()? else { return Ok(false) };
        if waited {
            self.see_what_was_done(&open, limit).await?;
        }
        Ok(true)
    }

    async fn fill(&mut self, index: Oid, source: &str, limit: &Limit) -> SqlResult<()> {
        let (mut rows, mut conflicts, mut next) = (ROWS_MAX, 0, None);
        loop {
            let (storage, from) = next.clone().unzip();
            let batch = Batch { from, rows, locks: conflicts > CONFLICTS_MAX };
            match self.attempt_step(&Step::Fill { index, storage, batch }, source, limit).await {
                Ok(done) if done.next.is_none() => return Ok(()),
                Ok(done) => (next, rows, conflicts) = (done.next, (rows * 2).min(ROWS_MAX), 0),
                Err(error) if error.0.retry != Retry::No && conflicts < TRIES_MAX => {
                    (rows, conflicts) = ((rows / 4).max(16), conflicts + 1);
                    let pause = self.back_off(conflicts);
                    limit.run(pause).await?;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Until it commits.
    async fn repeat(&mut self, step: &Step<'_>, source: &str, limit: &Limit) -> SqlResult<Done> {
        let mut tries = 0;
        loop {
            match self.attempt_step(step, source, limit).await {
                Err(error) if error.0.retry != Retry::No && tries < TRIES_MAX => {
                    tries += 1;
                    let pause = self.back_off(tries);
                    limit.run(pause).await?;
                }
                result => return result,
            }
        }
    }

    async fn attempt_step(&mut self, step: &Step<'_>, source: &str, limit: &Limit) -> SqlResult<Done> {
        let modes = Modes { isolation: IsolationLevel::Serializable, ..Modes::of(&self.state.active()) };
        self.begin_block(false, modes);
        match self.take_step(step, source, limit).await {
            Ok(done) if done.is_busy => {
                self.end_block_badly().await;
                Ok(done)
            }
            Ok(done) => self.commit_block().await.map(|()| done),
            Err(error) => {
                self.end_block_badly().await;
                Err(error)
            }
        }
    }

    async fn take_step(&mut self, step: &Step<'_>, source: &str, limit: &Limit) -> SqlResult<Done> {
        let change = match step {
            Step::Define { statement, turn } => {
                if let (Some(turn), Ddl::CreateIndex(create)) = (turn, statement)
                    && !self.keep_writers_out(&create.table, *turn, limit).await?
                {
                    return Ok(Done { is_busy: true, ..Done::default() });
                }
                Change::Statement(statement)
            }
            Step::End { index, succeeded } => Change::EndIndexBuild { index: *index, succeeded: *succeeded },
            Step::Fill { index, storage, batch } => {
                let (open, catalog) = self.start_statement(limit).await?;
                let Some((table, descriptor)) = catalog.index(*index) else {
                    return Err(SqlError::new(
                        sqlstate::UNDEFINED_OBJECT,
                        "the index was dropped while it was being built",
                    ));
                };
                open.used.record(table, TableUse::Write);
                // Rows that have moved were given their entries on the way, but for those that were not yet.
                let moved = Batch { from: None, ..*batch };
                let batch = if table.storage() == *storage { batch } else { &moved };
                let ctx = self.context(&open, catalog.clone());
                return match limit.run(backfill(&ctx, table, descriptor.id, batch)).await {
                    Ok(next) => Ok(Done { next: table.storage().zip(next), ..Done::default() }),
                    // Who has the key now may have it from a row that has changed since the batch was read.
                    Err(error) if error.state() == sqlstate::UNIQUE_VIOLATION => {
                        open.txn.check_reads().await?;
                        Err(as_build_error(error, table))
                    }
                    Err(error) => Err(error),
                };
            }
        };
        let outcome = self.change_catalog(&change, source, None, limit).await?;
        Ok(Done { tag: outcome.tag, index: outcome.unfinished, ..Done::default() })
    }
}
