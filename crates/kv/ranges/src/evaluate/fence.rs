//! The read rule (protocol.md, rules 11 and 12), which lets readers and writers synchronize without a latch.
//!
//! ```text
//!   reader                                          writer (`writes.rs`)
//!   1. raise the timestamp cache over its keys      1. register its keys as in flight
//!   2. look for in-flight writes and intents        2. look into the timestamp cache
//!   3. read the engine                              3. propose, apply, unregister
//!   4. check the GC threshold and the leadership
//! ```
//!
//! Each side publishes before it looks, so at least one sees the other. Take a reader at 20 and a writer at 15. Either the reader
//! finds the write, waits and starts again, or the writer finds the read and moves above 20.
//!
//! [`Evaluation::fence`] takes steps 1 and 2, and is the only source of a [`Fenced`], which offers steps 3 and 4.

use std::borrow::Borrow;

use keyspace::{Key, Span, Timestamp};
use rpc::KvResult;
use storage::{Latest, Snapshot};

use super::{Evaluation, Obstacle};
use crate::replica::empty_spans::View;
use crate::replica::leadership::Ticket;
use crate::replica::timestamp_cache::Read;

/// Keys that a read covers.
#[derive(Clone, Copy)]
pub enum Covered<'k> {
    Key(&'k Key),
    Span(&'k Span),
    Range,
}

/// Proof that this leader will commit nothing more to some keys at or below a timestamp.
pub struct Fenced<'f> {
    request: &'f Evaluation<'f>,
}

impl Evaluation<'_> {
    /// Fences the `covered` keys for `read`. `look` checks for conflicting writers, and fails with the first one. Its
    /// result after the cache was raised is returned.
    #[inline]
    pub fn fence<'k, T, W>(
        &self,
        read: Read,
        covered: impl IntoIterator<Item = Covered<'k>>,
        look: impl Fn() -> Result<T, W>,
    ) -> Result<(Fenced<'_>, T), W> {
        // Only for liveness: a reader that raised the cache and then waited would push the writer that it waits for.
        if !env::sabotage("raise_before_waiting") {
            look()?;
        }
        let cache = &self.replica.cache;
        for keys in covered {
            match keys {
                Covered::Key(key) => cache.raise_point(key, read),
                Covered::Span(span) => cache.raise(span, read),
                Covered::Range => cache.raise_low_water(read.at),
            }
        }
        Ok((Fenced { request: self }, look()?))
    }

    /// Fences `key` up to the present, without a timestamp (rule 63). `None` if the key has a writer or the read needs one.
    pub fn fence_undated(&self, key: &Key, has_writer: impl Fn() -> bool) -> Option<Fenced<'_>> {
        let (replica, fetches) = (&self.replica, self.shared.cluster.get()?.fetches());
        let record = || replica.undated_reads.record(key, &replica.cache, fetches, self.shared.env.now());
        (!has_writer() && record() && !has_writer()).then_some(Fenced { request: self })
    }

    /// The writer's side of [`Evaluation::fence_undated`], which precedes its look into the timestamp cache.
    pub fn enter_undated_reads<K: Borrow<Key>>(&self, written: impl Iterator<Item = K>, at: Timestamp) {
        let (replica, now) = (&self.replica, || self.shared.env.now());
        if let Some(cluster) = self.shared.cluster.get() {
            replica.undated_reads.enter(written, at, &replica.cache, cluster.fetches(), now);
        }
    }

    /// Fences `spans` for a reader that has no transaction and waits for every writer.
    pub fn fence_history(&self, spans: &[Span], at: Timestamp) -> Result<Fenced<'_>, Box<Obstacle>> {
        let look = || unless(spans.iter().find_map(|span| self.obstacle(span, at, None)));
        Ok(self.fence(Read { at, reader: None }, spans.iter().map(Covered::Span), look)?.0)
    }
}

/// Converts the result of a search for writers into the form that [`Evaluation::fence`] expects.
pub fn unless(obstacle: Option<Obstacle>) -> Result<(), Box<Obstacle>> {
    obstacle.map_or(Ok(()), |obstacle| Err(Box::new(obstacle)))
}

impl<'f> Fenced<'f> {
    pub fn request(&self) -> &'f Evaluation<'f> {
        self.request
    }

    /// The engine through its caches.
    pub fn latest(&self) -> Latest<'f> {
        self.request.latest()
    }

    /// The engine without its caches.
    pub fn snapshot(&self) -> Box<dyn Snapshot> {
        self.request.shared.engine.snapshot()
    }

    /// The spans that are known to be empty. Take them before the first read of the engine.
    pub fn empty_spans(&self, ticket: &Ticket) -> View<'f> {
        self.request.replica.empty_spans.view(ticket)
    }

    /// Ends a read of the versions from `oldest` on. If it returns false, the request must be evaluated again.
    pub async fn confirm(self, ticket: &Ticket, oldest: Timestamp) -> KvResult<bool> {
        self.request.replica.check_gc_threshold(oldest)?;
        Ok(self.request.confirm(ticket).await)
    }

    /// Like [`Fenced::confirm`], but returns false where that would ask a quorum.
    pub fn confirm_at_once(self, ticket: &Ticket, oldest: Timestamp) -> KvResult<bool> {
        let Evaluation { replica, shared, .. } = self.request;
        replica.check_gc_threshold(oldest)?;
        let is_certain = ticket.sole_voter || replica.leadership.is_leased(|| shared.env.lease_time());
        Ok(is_certain && replica.leadership.holds(ticket))
    }
}
