//! The commit of a speculative transaction at a proxy, as a [forwarded](crate::forward) one. Its write scope is its first written key.

use std::ops::ControlFlow;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use env::{BoxFuture, FastPath};
use keyspace::{Key, Span};
use prost::Message;
use rpc::forward::{Speculation, SpeculativeWrite};
use rpc::range::LockWait;

use super::replay::Replay;
use crate::buffer::Write;
use crate::forward::Forwarding;
use crate::state::{Phase, State};
use crate::{CommandId, Conflict, Forwarded, Transaction, TxnClient, TxnError, TxnResult};

/// A transaction with more buffered writes commits from its own node.
const WRITTEN_BYTES_MAX: usize = 1 << 20;

/// From the request to its deadline. The proxy may have to announce the commit to all regions first.
const WINDOW: Duration = Duration::from_secs(1);

impl State {
    /// True if the observations and the write buffer are all that a commit has to know.
    pub(super) fn is_self_contained(&self) -> bool {
        self.locks.is_empty()
            && self.reads.is_empty()
            && self.owned.is_empty()
            && self.dependencies.pins().is_empty()
            && !self.schema.is_changed()
    }

    fn speculation(&mut self) -> TxnResult<Option<Speculation>> {
        let is_small = self.buffer.bytes() + self.buffer.spilled_bytes() <= WRITTEN_BYTES_MAX;
        let Some(observations) = self.observations.as_ref().filter(|_| is_small && self.is_self_contained()) else {
            return Ok(None);
        };
        let mut speculation = Speculation { positions: self.counters.positions as u64, ..observations.to_message() };
        self.buffer.sort_backlog()?;
        self.buffer.visit(&Span::all(), false, CommandId::MAX, |written| {
            speculation.writes.push(SpeculativeWrite {
                key: written.to_key().to_bytes(),
                value: written.write.value.map(Bytes::copy_from_slice),
                changes_key: written.write.changes_key,
                must_be_absent: written.write.must_be_absent,
            });
            ControlFlow::Continue(())
        })?;
        Ok(Some(speculation))
    }
}

impl Transaction {
    /// Has a proxy validate and commit a speculative transaction. `to_statement` wraps the encoded [`Speculation`] for the proxy's
    /// SQL layer. Returns false, without any effect, if the transaction must commit from this node.
    pub fn commit_at_proxy<'a>(
        &'a self,
        to_statement: impl FnOnce(Bytes) -> Bytes + Send + 'a,
    ) -> BoxFuture<'a, TxnResult<bool>> {
        Box::pin(async move {
            let (core, client) = (self.core(), TxnClient::of(self.core().client.clone()));
            let Some(speculation) = core.state.lock().speculation()? else { return Ok(false) };
            let Some(write_scope) = first_key(&speculation).map(|key| [Span::point(key)]) else { return Ok(false) };
            if !client.shared.router.find_remote_leader(&write_scope[0].start).await {
                return Ok(false);
            }
            let forwarding = {
                // From now on a session that locks one of its tables waits for the outcome.
                let state = &mut *core.state.lock();
                let Some(observations) = state.observations.as_ref().filter(|_| state.is_self_contained()) else {
                    return Ok(false);
                };
                state.phase = Phase::Committing;
                Forwarding::new(&client, &observations.id, WINDOW, client.protect_reads(core.id.start()))
            };
            let reply = forwarding.send(&write_scope, to_statement(speculation.encode_to_vec().into())).await;
            let outcome = match reply.outcome {
                Some(outcome) => Ok(outcome),
                None if speculation.writes.is_empty() => Ok(Forwarded::Declined),
                None => forwarding.resolve(&write_scope).await,
            };
            if matches!(outcome, Ok(Forwarded::Unsupported)) {
                core.state.lock().phase = Phase::Open;
                return Ok(false);
            }
            core.is_speculative.store(false, Relaxed);
            core.state.lock().phase = Phase::Over;
            if matches!(outcome?, Forwarded::Declined) {
                client.shared.metrics.validations_failed.inc();
                return Err(TxnError::serialization(Conflict::Outdated, None, None));
            }
            client.shared.note_own_commit(core.id, speculation.writes.into_iter().map(|write| Key::new(write.key)));
            let state = &mut *core.state.lock();
            (state.observations, state.counters.footprint) = (None, reply.footprint);
            client.shared.metrics.validations.inc();
            core.fast_paths.count(FastPath::Speculation);
            Ok(true)
        })
    }

    /// At the proxy: repeats the reads and locks of an encoded [`Speculation`], and buffers its writes.
    pub fn adopt_speculation(&self, encoded: Bytes) -> BoxFuture<'_, TxnResult<()>> {
        Box::pin(async move {
            let corrupt = |error| TxnError::Corrupt { what: format!("a speculative transaction: {error}") };
            let speculation = Speculation::decode(encoded).map_err(corrupt)?;
            Replay(self).run(&speculation, LockWait::Block { timeout: None }).await?;
            self.reserve_positions(speculation.positions as usize);
            let state = &mut *self.core().state.lock();
            for SpeculativeWrite { key, value, changes_key, must_be_absent } in speculation.writes {
                state.put(Key::new(key), Write { value, changes_key, must_be_absent }, None)?;
            }
            Ok(())
        })
    }
}

fn first_key(speculation: &Speculation) -> Option<Key> {
    let (written, read) = (speculation.writes.iter().map(|it| &it.key), speculation.keys.iter().map(|it| &it.key));
    written.chain(read).chain(speculation.spans.iter().map(|it| &it.start)).next().cloned().map(Key::new)
}
