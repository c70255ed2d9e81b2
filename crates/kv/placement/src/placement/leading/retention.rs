//! The leader's part in garbage collection: it stores the protections, and how far history has expired.

use std::time::Duration;

use keyspace::Timestamp;
use rpc::cluster::{ClusterReply, ClusterResponse, Protection};
use rpc::retention::retention_request::Change;
use rpc::retention::{Hold, Protect, Retention, RetentionRequest};
use rpc::{KvError, KvResult, codec};

use super::{Leading, State};
use crate::placement::Shared;
use crate::protections::{HOLDS, Protections};
use crate::{SystemRange, jumps};

/// The metadata key of the timestamp up to which history has expired. No leader publishes a higher GC threshold.
const EXPIRED: &str = "expired";

impl Leading {
    /// Assumes that earlier leaders have published the highest GC threshold that they could. The oracle must be serving.
    pub fn inherit_gc_threshold(&self, shared: &Shared) -> KvResult<()> {
        let next = shared.oracle.next();
        let mut state = self.state.lock();
        let expired = state.expired_at(shared, next)?;
        state.protections.allow_for(&jumps::load(&*shared.range)?).publish(expired, next);
        Ok(())
    }

    pub async fn retention(&self, shared: &Shared, request: RetentionRequest) -> ClusterResponse {
        // The timestamp also proves that no later leader has granted a protection.
        let now = shared.oracle.timestamps(1).await?.first;
        match request.change {
            Some(Change::Protect(Protect { hold, ttl_ms })) => {
                self.protect(shared, hold.unwrap_or_default(), Duration::from_millis(ttl_ms)).await?;
            }
            Some(Change::Expire(up_to)) => {
                let up_to = up_to.min(now.0).max(self.state.lock().fix_expiry(shared, now)?.0);
                if up_to > shared.range.number(EXPIRED)? {
                    shared.range.raise(self.term, EXPIRED, up_to).await?;
                }
            }
            None => {}
        }
        let mut state = self.state.lock();
        let expired = state.expired_at(shared, now)?;
        let (unread, oldest) = (state.registry.gc_threshold(expired), state.registry.oldest_read());
        let (oldest_read, oldest_reader) = oldest.map_or((now.0, 0), |(at, node)| (at.0, node.0));
        let jumps = jumps::load(&*shared.range)?;
        let published = state.protections.allow_for(&jumps).publish(unread, now);
        Ok(ClusterReply::Retention(Box::new(Retention {
            expired: expired.0,
            oldest_reader,
            oldest_read,
            jumps: Some(jumps),
            ..published
        })))
    }

    pub async fn protect(&self, shared: &Shared, hold: Hold, ttl: Duration) -> ClusterResponse {
        let now = shared.oracle.timestamps(1).await?.first;
        let hold = Hold { expires: now.0.saturating_add(timestamps_in(ttl)), as_of_ms: now.unix_ms(), ..hold };
        self.change_protections(shared, |protections| protections.begin_hold(hold)).await
    }

    pub async fn unprotect(&self, shared: &Shared, owner: &str) -> ClusterResponse {
        self.change_protections(shared, |protections| Ok(protections.without(owner))).await
    }

    pub async fn protections(&self, shared: &Shared) -> ClusterResponse {
        let now = shared.oracle.timestamps(1).await?.first;
        let holds = self.state.lock().protections.allow_for(&jumps::load(&*shared.range)?).list(now);
        Ok(ClusterReply::Protections { protections: holds.into_iter().map(Protection::from).collect() })
    }

    /// Persists the list that `change` returns, and then adopts it.
    async fn change_protections(
        &self,
        shared: &Shared,
        change: impl FnOnce(&mut Protections) -> KvResult<Vec<Hold>>,
    ) -> ClusterResponse {
        let _one_at_a_time = shared.queue_for("other changes of its metadata", self.changing.lock()).await?;
        let cluster_version = shared.cluster_version()?;
        let list = change(&mut self.state.lock().protections)?;
        shared.range.put(self.term, HOLDS.into(), codec::encode_record(&list, cluster_version)).await?;
        self.state.lock().protections.replace(list);
        Ok(ClusterReply::Done)
    }
}

pub(super) fn load(range: &dyn SystemRange) -> KvResult<Protections> {
    let corrupt = |error: codec::DecodeError| KvError::Corrupt { what: format!("the protected timestamps: {error}") };
    let holds = range.metadata(HOLDS)?.map(codec::decode_record).transpose().map_err(corrupt)?;
    Ok(Protections::new(holds.unwrap_or_default()))
}

impl State {
    /// How far history has expired. Until that is first stored, it is `gc_ttl` before `now`.
    pub(super) fn expired_at(&self, shared: &Shared, now: Timestamp) -> KvResult<Timestamp> {
        Ok(match (shared.range.number(EXPIRED)?, self.fixed_expiry) {
            (0, Some(fixed)) => fixed,
            (0, None) => jumps::load(&*shared.range)?.before(now, shared.env.knobs().gc_ttl),
            (stored, _) => Timestamp(stored),
        })
    }

    /// Stops the expiry from following the clock, so that no threshold exceeds the first one that is stored.
    fn fix_expiry(&mut self, shared: &Shared, now: Timestamp) -> KvResult<Timestamp> {
        let expired = self.expired_at(shared, now)?.max(self.protections.published());
        Ok(*self.fixed_expiry.insert(expired))
    }
}

/// The amount by which timestamps advance in `time`, assuming that they follow real time.
fn timestamps_in(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX).saturating_mul(1 << Timestamp::COUNTER_BITS)
}
