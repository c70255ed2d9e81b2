//! Checks the unique keys of rows that are stored one at a time together.
//!
//! A statement that runs triggers between its rows opens a [`ClaimBatch`]. Until that ends, the statement and those nested in
//! it may buffer a new row unchecked. The batch then locks the keys and reads their committed state, beneath the buffered
//! rows. Nothing in between can catch the error, so a duplicate undoes everything that has seen it.
//!
//! Until then a duplicate hides the committed row, and a notice can tell what the session was able to read meanwhile. If that
//! row grants access, say by naming an owner, this is a leak. So only a session that could replace the row anyway may postpone.

use env::FastPath;
use keyspace::Key;
use sqlstate::{ErrorKind, SqlError, SqlResult};
use types::Datum;

use super::change::Change;
use super::deferred::DeferredChecks;
use super::latest::{self, CLAIM};
use super::pending_claims::{Claim, PendingClaims};
use crate::{BATCH_ROWS, Context};

/// Beyond this many pending keys, rows are checked at once.
const PENDING_MAX: usize = 4 * BATCH_ROWS;

/// It does nothing inside another batch, which takes the keys instead. If it is dropped without [`ClaimBatch::finish`], the
/// statement must fail.
#[derive(Default)]
pub struct ClaimBatch<'c>(Option<&'c DeferredChecks>);

impl<'c> ClaimBatch<'c> {
    pub fn open(ctx: &'c Context) -> ClaimBatch<'c> {
        let savepoint_depth = ctx.txn().savepoint_depth();
        let begins = |pending: &mut Option<PendingClaims>| {
            let is_outermost = pending.is_none();
            pending.get_or_insert(PendingClaims { savepoint_depth, checks: 0, claims: Vec::new() });
            is_outermost
        };
        ClaimBatch(ctx.shared.deferred.as_deref().filter(|deferred| deferred.with_claims(begins)))
    }

    pub fn is_open(&self) -> bool {
        self.0.is_some()
    }

    pub async fn check_if_full(&self, ctx: &Context) -> SqlResult<()> {
        match self.take_at_least(BATCH_ROWS) {
            Some(claims) => Box::pin(check(ctx, claims)).await,
            None => Ok(()),
        }
    }

    /// Checks the remaining keys. A duplicate among them precedes a later error, which it may have caused.
    pub async fn finish<T>(self, ctx: &Context, outcome: SqlResult<T>) -> SqlResult<T> {
        if !outcome.as_ref().is_err_and(rules_out_requests)
            && let Some(claims) = self.take_at_least(1)
        {
            Box::pin(check(ctx, claims)).await?;
        }
        outcome
    }

    fn take_at_least(&self, count: usize) -> Option<Vec<Claim>> {
        self.0?.with_claims(|pending| {
            let claims = &mut pending.as_mut().expect("the batch is open").claims;
            (claims.len() >= count).then(|| std::mem::take(claims))
        })
    }
}

impl Drop for ClaimBatch<'_> {
    fn drop(&mut self) {
        if let Some(deferred) = self.0 {
            deferred.with_claims(|pending| *pending = None);
        }
    }
}

/// Whether the statement must end without waiting for locks: it has been cancelled, has lost a conflict, or has met an outage.
pub(super) fn rules_out_requests(error: &SqlError) -> bool {
    error.kind().is_interruption() || error.kind() == ErrorKind::LockNotAvailable
}

/// Hands distinct keys to the open batch, each with its change and the position of its index. Returns false if the caller
/// must check them itself.
pub(super) fn postpone<'w>(
    ctx: &Context,
    keys: impl Iterator<Item = (&'w [u8], &'w Change, usize)>,
) -> SqlResult<bool> {
    let Some(deferred) = &ctx.shared.deferred else { return Ok(false) };
    deferred.with_claims(|pending| {
        let Some(pending) = pending else { return Ok(false) };
        pending.checks += 1;
        if !ctx.fast_paths().allow(FastPath::PostponedClaim, pending.checks)
            || pending.claims.len() >= PENDING_MAX
            || pending.savepoint_depth != ctx.txn().savepoint_depth()
        {
            return Ok(false);
        }
        let mut claims = Vec::new();
        for (key, Change { plan, new, .. }, index) in keys {
            let key = Key::from(key);
            // The error for a key expression would evaluate it under the role of the outer statement.
            if !plan.indexes[index].is_plain()
                || !ctx.session()?.may_replace_rows(&plan.table)
                || ctx.txn().writes().first_writer(&key)?.is_some()
            {
                return Ok(false);
            }
            let kept = |(at, value): (usize, &Datum)| {
                if plan.indexes[index].columns.contains(&at) { value.clone() } else { Datum::Null }
            };
            claims.push(Claim {
                key,
                plan: plan.clone(),
                index,
                row: new.iter().flatten().enumerate().map(kept).collect(),
            });
        }
        pending.claims.append(&mut claims);
        ctx.fast_paths().count(FastPath::PostponedClaim);
        Ok(true)
    })
}

/// Locks the keys, and fails with 23505 for the first that has a committed entry.
async fn check(ctx: &Context, claims: Vec<Claim>) -> SqlResult<()> {
    let mut keys: Vec<Key> = claims.iter().map(|claim| claim.key.clone()).collect();
    keys.sort_unstable();
    keys.dedup();
    let found = ctx.txn().reads().get_latest(ctx.snapshot().without_own_writes(), &keys, Some(CLAIM)).await?;
    let taken = claims.iter().find(|claim| keys.binary_search(&claim.key).is_ok_and(|at| found[at].is_some()));
    match taken {
        Some(Claim { plan, index, row, .. }) => Err(plan.indexes[*index].duplicate(ctx, row).await),
        None if ctx.txn().has_checked_above_snapshot() => {
            let key = |it: &Claim| it.plan.must_agree_with_others(it.index).then(|| it.key.clone());
            let keys: Vec<Key> = claims.iter().filter_map(key).collect();
            latest::check_reused(ctx, keys).await
        }
        None => Ok(()),
    }
}
