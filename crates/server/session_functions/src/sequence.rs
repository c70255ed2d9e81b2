//! `nextval`, `setval`, `currval` and `lastval`.

mod expected;

use std::sync::Arc;

use catalog::{Catalog, Privileges, RelationKind, Securable, SequenceDescriptor, StoredExpr};
use catalog_store::UsedTables;
use catalog_store::rows::table_lock_key;
use catalog_store::sequence::request;
use env::FastPath;
use executor::Context;
use gateway::Effect;
use gateway::sequence::Blocks;
use smallvec::SmallVec;
use sqlstate::{SqlError, SqlResult};
use txn::{Keep, LockMode, LockWait, SequenceRequest, SequenceState};
use types::{Datum, FunctionId, Oid, buckets};

use self::expected::ExpectedCalls;
use crate::table::{Entry, Immediate, Waiting, immediate};
use crate::{Functions, eval_error, waiting};

pub(crate) const FUNCTIONS: &[Entry<Immediate>] = &[
    immediate!("currval_oid", |session; sequence: Oid| session.currval(sequence).map_err(eval_error)),
    immediate!("lastval", |session| session.lastval().map_err(eval_error)),
];

pub(crate) const WAITING: &[Entry<Waiting<Functions>>] = &[
    waiting!("pg_sequence_last_value", |call; sequence: Oid| {
        let state = call.session.sequence_state(sequence).await?;
        state.is_called.then_some(state.last_value)
    }),
    waiting!("pg_get_sequence_data", |call; sequence: Oid| call.session.sequence_data(sequence).await),
];

/// A read-only transaction may not call these.
pub(crate) const CHANGES: &[Entry<Waiting<Functions>>] = &[
    // It has no `Effect`: a retry that repeats it only leaves a gap.
    waiting!("nextval_oid", |call; sequence: Oid| {
        if call.function.id != StoredExpr::IDENTITY_NEXTVAL {
            call.session.authorize_nextval(sequence)?;
        }
        call.session.nextval(call.ctx, sequence).await
    }),
    waiting!("nextval_in_bucket", |call; sequence: Oid, home: &Datum, count: i32, is_identity: bool| {
        if !is_identity {
            call.session.authorize_nextval(sequence)?;
        }
        let count = count.cast_unsigned();
        call.session.nextval_in_bucket(call.ctx, sequence, buckets::of(home, count), count).await
    }),
    waiting!("setval_oid" | "setval3_oid", |call; sequence: Oid, last_value: i64, is_called: Option<bool>| {
        call.session.state.note_effect(Effect::Irreversible);
        let state = SequenceState { last_value, is_called: is_called.unwrap_or(true) };
        call.session.setval(call.ctx, sequence, state).await.map(|()| last_value)
    }),
];

/// The lock that `nextval` and `setval` take on their sequence.
const LOCK_MODE: LockMode = LockMode::RowExclusive;

/// What one statement keeps of sequences.
#[derive(Default)]
pub(crate) struct StatementSequences {
    /// Values of CACHE 1 sequences that were allocated together for a batch of rows. They must not outlive the statement:
    /// later values have to be above those that other sessions have got meanwhile.
    blocks: Blocks,
    expected: ExpectedCalls,
    /// The sequences for which the statement's right to call `nextval` has been checked.
    authorized: SmallVec<[Oid; 4]>,
    /// The sequences that `nextval` has locked.
    locked: SmallVec<[Oid; 4]>,
    /// One of them may have been altered since the statement's snapshot.
    may_be_outdated: bool,
}

impl Functions {
    /// `nextval` in a transaction that may write, and whose tables are in `used`. `None`, without taking a value, if the call
    /// would wait or fail, or if the statement has been forwarded.
    pub fn nextval_now(&self, ctx: &Context, used: &UsedTables, function: FunctionId, oid: Oid) -> Option<i64> {
        let (state, fast_paths) = (&self.state, ctx.fast_paths());
        if !fast_paths.is_enabled(FastPath::LocalCall)
            || state.is_proxy()
            || state.carried(|carried| carried.expects(oid))
        {
            return None;
        }
        if function != StoredExpr::IDENTITY_NEXTVAL {
            self.authorize_nextval(oid).ok()?;
        }
        let (_, sequence) = find(&self.catalog, oid).ok()?;
        let statement = &mut *self.sequences.lock();
        if !statement.locked.contains(&oid) {
            used.record_mode(oid, LOCK_MODE);
            if self.is_contested(ctx, oid) || self.has_seen_locks_end() {
                return None;
            }
            statement.locked.push(oid);
        }
        let value = match self.with_blocks_of(statement, sequence, |blocks| blocks.pop(oid, sequence)) {
            Some(value) => value,
            None if !self.is_catalog_current(ctx, statement) => return None,
            None => {
                let count = block_size(sequence, statement.expected.count(oid));
                let mut values = self.server.allocate_now(sequence, count, fast_paths)?;
                let first = values.pop_first(sequence.increment)?;
                self.with_blocks_of(statement, sequence, |it| it.put(oid, sequence, values, sequence.increment));
                first
            }
        };
        statement.expected.take(oid);
        state.sequences(|sequences| sequences.note_nextval(oid, value));
        Some(value)
    }

    async fn nextval(&self, ctx: &Context, oid: Oid) -> SqlResult<i64> {
        let (name, known) = find(&self.catalog, oid)?;
        self.lock_for_nextval(ctx, oid, known).await?;
        let wanted = self.sequences.lock().expected.take(oid);
        let value = match self.state.carried(|carried| carried.pop(oid, known)) {
            Some(value) => value,
            None if ctx.txn().is_speculative() => {
                Box::pin(self.take_speculatively(ctx, oid, name, known, wanted)).await?
            }
            None => {
                // The values of a sequence with a cache must come from the client's own cache, or they would not ascend.
                if self.state.is_proxy() && (known.cache > 1 || !self.state.carried(|carried| carried.expects(oid))) {
                    self.state.require_client()?;
                }
                let value = self.take_value(ctx, oid, name, known, wanted).await?;
                self.state.carried(|carried| carried.record(oid, value));
                value
            }
        };
        self.state.sequences(|sequences| sequences.note_nextval(oid, value));
        Ok(value)
    }

    /// Discards the unused values if the sequence has been altered.
    async fn lock_for_nextval(&self, ctx: &Context, oid: Oid, known: &SequenceDescriptor) -> SqlResult<()> {
        if !self.sequences.lock().locked.contains(&oid) {
            if self.lock_sequence(ctx, oid).await? && find(&*self.current_catalog(ctx, oid).await?, oid)?.1 != known {
                self.with_blocks(known, |blocks| blocks.discard(oid));
                self.state.carried(|carried| carried.discard(oid));
            }
            self.sequences.lock().locked.push(oid);
        }
        Ok(())
    }

    /// A value that names `bucket`, unless the sequence has an increment or a maximum of its own.
    ///
    /// The sequence advances in steps of `count`. No other session gets a value between two steps of one allocation, and one of
    /// those names the bucket. The first step only marks the start.
    async fn nextval_in_bucket(&self, ctx: &Context, oid: Oid, bucket: u32, count: u32) -> SqlResult<i64> {
        self.lock_for_nextval(ctx, oid, find(&self.catalog, oid)?.1).await?;
        let catalog = self.current_catalog(ctx, oid).await?;
        let (name, sequence) = find(&catalog, oid)?;
        if (sequence.increment, sequence.max, sequence.cycle) != (1, i64::MAX, false) {
            return self.nextval(ctx, oid).await;
        }
        let steps = SequenceDescriptor { increment: i64::from(count), ..sequence.clone() };
        let wanted = self.sequences.lock().expected.take(oid);
        let step = match self.with_blocks(&steps, |blocks| blocks.pop(oid, &steps)) {
            Some(step) => step,
            None => {
                let mut values = self.server.allocate(&steps, block_size(&steps, wanted) + 1, ctx.fast_paths()).await?;
                let second = values.pop_first(steps.increment).and_then(|_| values.pop_first(steps.increment));
                self.with_blocks(&steps, |blocks| blocks.put(oid, &steps, values, steps.increment));
                second.ok_or_else(|| exhausted(name, sequence))?
            }
        };
        let value = buckets::integer_in(step, bucket, count);
        self.state.sequences(|sequences| sequences.note_nextval(oid, value));
        Ok(value)
    }

    /// Predicts the value for a row if it can. The result of a mere query is never predicted, because a client may keep it after
    /// a rollback.
    async fn take_speculatively(
        &self,
        ctx: &Context,
        oid: Oid,
        name: &str,
        known: &SequenceDescriptor,
        wanted: u64,
    ) -> SqlResult<i64> {
        let (state, SequenceRequest { key, options, .. }) = (&self.state, request(known, 1));
        let next =
            state.sequences(|sequences| sequences.currval(oid)).and_then(|last| last.checked_add(known.increment));
        let may_predict = known.cache <= 1
            && self.planned.as_ref().is_some_and(|planned| planned.writes)
            && !state.carried(|carried| carried.expects(oid))
            && self.is_catalog_current(ctx, &self.sequences.lock());
        if let Some(next) = next.filter(|next| may_predict && (known.min..=known.max).contains(next))
            && state.sequences(|sequences| sequences.predictions.begin(oid))
        {
            return Ok(ctx.txn().predict_value(&key, options, next).map(|()| next)?);
        }
        let value = self.take_value(ctx, oid, name, known, wanted).await?;
        if !state.carried(|carried| carried.expects(oid)) {
            state.sequences(|sequences| sequences.predictions.learn(oid, next.is_none_or(|next| next == value)));
        }
        state.carried(|carried| {
            carried.expect(oid, known);
            carried.record(oid, value);
        });
        Ok(value)
    }

    /// The next unused value, or else the first of a new block of at least `wanted` values.
    async fn take_value(
        &self,
        ctx: &Context,
        oid: Oid,
        name: &str,
        known: &SequenceDescriptor,
        wanted: u64,
    ) -> SqlResult<i64> {
        if let Some(value) = self.with_blocks(known, |blocks| blocks.pop(oid, known)) {
            return Ok(value);
        }
        let catalog = self.current_catalog(ctx, oid).await?;
        let (name, sequence) = if Arc::ptr_eq(&catalog, &self.catalog) { (name, known) } else { find(&catalog, oid)? };
        let mut values = self.server.allocate(sequence, block_size(sequence, wanted), ctx.fast_paths()).await?;
        let first = values.pop_first(sequence.increment).ok_or_else(|| exhausted(name, sequence))?;
        self.with_blocks(known, |blocks| blocks.put(oid, known, values, sequence.increment));
        Ok(first)
    }

    async fn setval(&self, ctx: &Context, oid: Oid, state: SequenceState) -> SqlResult<()> {
        self.find_local(oid)?;
        self.require_on_sequence(oid, Privileges::UPDATE)?;
        self.lock_sequence(ctx, oid).await?;
        let catalog = self.current_catalog(ctx, oid).await?;
        let (name, sequence) = find(&catalog, oid)?;
        let (value, min, max) = (state.last_value, sequence.min, sequence.max);
        if !(min..=max).contains(&value) {
            let message = format!("setval: value {value} is out of bounds for sequence \"{name}\" ({min}..{max})");
            return Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, message));
        }
        self.server.set_sequence(sequence, state).await?;
        self.sequences.lock().blocks.discard(oid);
        self.state.carried(|carried| carried.discard(oid));
        self.state.sequences(|sequences| sequences.note_setval(oid, state));
        Ok(())
    }

    async fn sequence_state(&self, oid: Oid) -> SqlResult<SequenceState> {
        let (_, sequence) = self.find_local(oid)?;
        self.require_on_sequence(oid, Privileges::USAGE | Privileges::SELECT)?;
        self.server.sequence_state(sequence).await
    }

    /// The fields are NULL unless the object is a sequence that the role may read, so `pg_dump` can call it for all.
    async fn sequence_data(&self, oid: Oid) -> SqlResult<Datum> {
        let may_read = self.principal().has(&Securable::Relation(oid), Privileges::SELECT);
        let Some((_, sequence)) = self.find_local(oid).ok().filter(|_| may_read) else {
            return Ok(Datum::tuple([Datum::Null, Datum::Null]));
        };
        let state = self.server.sequence_state(sequence).await?;
        Ok(Datum::tuple([Datum::Int8(state.last_value), Datum::Bool(state.is_called)]))
    }

    fn currval(&self, oid: Oid) -> SqlResult<i64> {
        let (name, _) = self.find_local(oid)?;
        self.require_on_sequence(oid, Privileges::USAGE | Privileges::SELECT)?;
        self.state.sequences(|sequences| sequences.currval(oid)).ok_or_else(|| {
            let message = format!("currval of sequence \"{name}\" is not yet defined in this session");
            SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        })
    }

    fn lastval(&self) -> SqlResult<i64> {
        match self.state.sequences(|sequences| sequences.lastval()) {
            Some((sequence, value)) if self.catalog.table(sequence).is_some() => {
                self.require_on_sequence(sequence, Privileges::USAGE | Privileges::SELECT).map(|()| value)
            }
            _ => Err(SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "lastval is not yet defined in this session",
            )),
        }
    }

    /// Like [`find`], for an OID that the user has supplied.
    fn find_local(&self, oid: Oid) -> SqlResult<(&str, &SequenceDescriptor)> {
        find(&self.catalog, self.local(oid).ok_or_else(|| missing(oid))?)
    }

    fn require_on_sequence(&self, oid: Oid, one_of: Privileges) -> SqlResult<()> {
        self.principal().require(&Securable::Relation(oid), one_of)
    }

    fn authorize_nextval(&self, oid: Oid) -> SqlResult<()> {
        if self.sequences.lock().authorized.contains(&oid) {
            return Ok(());
        }
        self.find_local(oid)?;
        self.require_on_sequence(oid, Privileges::USAGE | Privileges::UPDATE)?;
        self.sequences.lock().authorized.push(oid);
        Ok(())
    }

    /// Takes ROW EXCLUSIVE on the sequence, so that a change of it and this transaction wait for each other. Returns true if
    /// one may have been committed since the transaction began.
    async fn lock_sequence(&self, ctx: &Context, oid: Oid) -> SqlResult<bool> {
        if let Some(used) = self.state.open().and_then(|open| open.used.upgrade()) {
            used.record_mode(oid, LOCK_MODE);
        }
        let is_contested = self.is_contested(ctx, oid);
        if is_contested {
            ctx.txn()
                .locks()
                .hold(&table_lock_key(oid), LOCK_MODE, LockWait::Block { timeout: None }, Keep::ToTheEnd)
                .await?;
        }
        let may_be_outdated = is_contested || self.has_seen_locks_end();
        self.sequences.lock().may_be_outdated |= may_be_outdated;
        Ok(may_be_outdated)
    }

    /// Whether another transaction has announced a lock that conflicts with [`LOCK_MODE`].
    fn is_contested(&self, ctx: &Context, oid: Oid) -> bool {
        let locks = &self.server.locks.tables;
        locks.are_announced() && locks.is_against(oid, LOCK_MODE, ctx.txn().id())
    }

    /// Whether an announced lock on any table has ended since the transaction began.
    fn has_seen_locks_end(&self) -> bool {
        self.server.locks.tables.ends() != self.block.lock_ends
    }

    fn with_blocks<T>(&self, sequence: &SequenceDescriptor, action: impl FnOnce(&mut Blocks) -> T) -> T {
        self.with_blocks_of(&mut self.sequences.lock(), sequence, action)
    }

    fn with_blocks_of<T>(
        &self,
        statement: &mut StatementSequences,
        sequence: &SequenceDescriptor,
        action: impl FnOnce(&mut Blocks) -> T,
    ) -> T {
        if sequence.cache > 1 {
            self.state.sequences(|sequences| action(&mut sequences.blocks))
        } else {
            action(&mut statement.blocks)
        }
    }

    /// True if [`Functions::current_catalog`] would return the statement's catalog without a request.
    fn is_catalog_current(&self, ctx: &Context, statement: &StatementSequences) -> bool {
        if ctx.txn().is_fresh(ctx.snapshot()) && !statement.may_be_outdated {
            return true;
        }
        let announcements = self.server.catalog_changes.announcements(ctx.fast_paths());
        let current = self.server.catalogs.current_now(Some(&self.catalog), announcements);
        current.is_some_and(|current| Arc::ptr_eq(&current, &self.catalog))
    }

    /// A catalog with the sequence as it is now, and with the transaction's own changes. The statement's catalog may be so old
    /// that the sequence has been restarted since, and then its old values must not be continued.
    async fn current_catalog(&self, ctx: &Context, oid: Oid) -> SqlResult<Arc<Catalog>> {
        if ctx.txn().is_fresh(ctx.snapshot()) && !self.sequences.lock().may_be_outdated {
            return Ok(self.catalog.clone());
        }
        let announcements = self.server.catalog_changes.announcements(ctx.txn().fast_paths());
        let now = Box::pin(self.server.catalogs.current(Some(&self.catalog), announcements)).await?;
        // An old snapshot may still use a sequence that has been dropped.
        Ok(if now.table(oid).is_some() { now } else { self.catalog.clone() })
    }
}

/// The name and the descriptor of a sequence.
fn find(catalog: &Catalog, oid: Oid) -> SqlResult<(&str, &SequenceDescriptor)> {
    match catalog.table(oid) {
        Some(table) => match &table.kind {
            RelationKind::Sequence(sequence) => Ok((&table.name, sequence)),
            _ => Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" is not a sequence", table.name))),
        },
        None => Err(missing(oid)),
    }
}

/// The number of values to allocate for `calls` calls.
fn block_size(sequence: &SequenceDescriptor, calls: u64) -> u64 {
    calls.next_multiple_of(sequence.cache.max(1).cast_unsigned())
}

fn missing(oid: Oid) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_TABLE, format!("relation with OID {oid} does not exist"))
}

fn exhausted(name: &str, sequence: &SequenceDescriptor) -> SqlError {
    let (which, bound) = if sequence.increment > 0 { ("maximum", sequence.max) } else { ("minimum", sequence.min) };
    SqlError::new(
        sqlstate::SEQUENCE_GENERATOR_LIMIT_EXCEEDED,
        format!("nextval: reached {which} value of sequence \"{name}\" ({bound})"),
    )
}
