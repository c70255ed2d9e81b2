//! The record of the timestamp at which a view equals its query.

use bytes::Bytes;
use catalog::TableDescriptor;
use keyspace::{Key, Timestamp};
use planner::optimise::incremental::Circuit;
use sqlstate::{SqlError, SqlResult};
use txn::{LockMode, LockSpec, LockWait, ScanSpec, Transaction, TxnClient};
use types::stored;

use super::state::{self, Section};
use crate::Context;

const LOCK: LockSpec = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: false };

/// A view has none after a restore, or if its rows include changes that were not committed when it was computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    pub at: Timestamp,
    /// The timestamp at which the whole query last ran.
    pub computed_at: Timestamp,
    /// Of the circuit at `at`.
    fingerprint: u64,
}

impl Progress {
    pub(super) fn new(circuit: &Circuit, at: Timestamp) -> Progress {
        Progress { at, computed_at: at, fingerprint: fingerprint(circuit) }
    }

    /// Whether the view's state is that of this circuit.
    pub fn fits(&self, circuit: &Circuit) -> bool {
        self.fingerprint == fingerprint(circuit)
    }

    /// The progress that belongs to the rows which the statement sees.
    pub async fn read(ctx: &Context, view: &TableDescriptor) -> SqlResult<Option<Progress>> {
        decode(state::get(ctx, &[key(view)]).await?.pop().flatten())
    }

    pub async fn read_at(client: &TxnClient, at: Timestamp, view: &TableDescriptor) -> SqlResult<Option<Progress>> {
        decode(client.read_one(at, &key(view)).await?)
    }

    /// Excludes other writers of the view. Fails with 40001 if one has replaced this progress.
    pub async fn lock(&self, ctx: &Context, view: &TableDescriptor) -> SqlResult<()> {
        let mut latest =
            ctx.txn().reads().get_latest(ctx.snapshot().with_own_writes(), &[key(view)], Some(LOCK)).await?;
        if decode(latest.pop().flatten())? == Some(*self) {
            return Ok(());
        }
        Err(refreshed_concurrently())
    }

    /// Hides the progress that the view of a new branch inherits, because it refers to the tables of the parent. If the view
    /// `may_continue` from the parent's state, an empty value replaces it. Its commit timestamp is the beginning of the branch.
    pub fn hide_inherited(txn: &Transaction, view: &TableDescriptor, may_continue: bool) -> SqlResult<()> {
        Ok(txn.writes().put(key(view), may_continue.then(Bytes::new), !may_continue)?)
    }

    /// [Locks](Progress::lock) a view that has yet to [continue](Progress::hide_inherited) from its parent's state, and returns
    /// the beginning of its branch. Only a locking scan of a branch is sure to report commit timestamps.
    pub async fn lock_inherited(ctx: &Context, view: &TableDescriptor) -> SqlResult<Option<Timestamp>> {
        let mut scan = ctx.txn().reads().scan(ScanSpec { lock: Some(LOCK), ..state::scan_of(ctx, &key(view)) });
        match scan.next_page().await?.pop() {
            Some(entry) if !entry.value.is_empty() => Err(refreshed_concurrently()),
            entry => Ok(entry.map(|entry| entry.at)),
        }
    }

    /// The caller holds the [lock](Progress::lock), and has applied the changes up to `at`, whose circuit it passes.
    pub fn advance(
        &mut self,
        ctx: &Context,
        view: &TableDescriptor,
        circuit: &Circuit,
        at: Timestamp,
    ) -> SqlResult<()> {
        assert!(at > self.at, "a view only moves forward");
        (self.at, self.fingerprint) = (at, fingerprint(circuit));
        self.store(ctx, view)
    }

    pub(super) fn store(&self, ctx: &Context, view: &TableDescriptor) -> SqlResult<()> {
        let mut out = Vec::new();
        for field in [self.at.0, self.computed_at.0, self.fingerprint] {
            stored::put_uint(&mut out, field);
        }
        state::put(ctx, key(view), Some(out))
    }
}

fn refreshed_concurrently() -> SqlError {
    SqlError::new(sqlstate::SERIALIZATION_FAILURE, "the materialized view was refreshed concurrently")
}

fn fingerprint(circuit: &Circuit) -> u64 {
    (state::hash(circuit.signature.as_bytes()) ^ state::hash(circuit.member_signatures.as_bytes())) as u64
}

fn key(view: &TableDescriptor) -> Key {
    Key::from(Section::Progress.prefix(view))
}

fn decode(value: Option<Bytes>) -> SqlResult<Option<Progress>> {
    let Some(value) = value.filter(|value| !value.is_empty()) else { return Ok(None) };
    let input = &mut &value[..];
    let (at, computed_at) = (Timestamp(stored::take_uint(input)?), Timestamp(stored::take_uint(input)?));
    Ok(Some(Progress { at, computed_at, fingerprint: stored::take_uint(input)? }))
}
