//! A session's lease on a slot. A background task renews it, and stores the confirmed position each time.

use std::sync::Arc;
use std::time::Duration;

use keyspace::Timestamp;
use parking_lot::Mutex;
use sqlstate::{SqlError, SqlResult};
use tokio::sync::oneshot;

use super::slot::{self, Slot};
use crate::Lsn;
use crate::service::Service;

/// A lease is renewed this many times within its duration.
const RENEWALS: u32 = 5;

/// Dropping it releases the slot, and deletes a temporary one.
pub struct SlotHold {
    lease: Arc<Lease>,
    _dropped: oneshot::Sender<()>,
}

struct Lease {
    service: Arc<Service>,
    /// The slot when the lease was taken.
    slot: Slot,
    progress: Mutex<Progress>,
}

#[derive(Clone)]
struct Progress {
    confirmed: Lsn,
    sent: Option<Lsn>,
    /// Why the lease has ended.
    failure: Option<SqlError>,
}

pub(super) fn expiry(service: &Service, now: Timestamp) -> u64 {
    now.unix_ms() + service.env.knobs().node_expiry.as_millis() as u64
}

impl SlotHold {
    /// `slot` is stored with the session as its holder.
    pub(super) fn new(service: &Arc<Service>, slot: Slot) -> Arc<SlotHold> {
        let progress = Mutex::new(Progress { confirmed: slot.confirmed_lsn(), sent: None, failure: None });
        let lease = Arc::new(Lease { service: service.clone(), slot, progress });
        let (sender, dropped) = oneshot::channel();
        service.env.spawn("replication slot", lease.clone().keep(dropped));
        Arc::new(SlotHold { lease, _dropped: sender })
    }

    pub(super) fn slot(&self) -> &Slot {
        &self.lease.slot
    }

    pub fn confirmed(&self) -> Lsn {
        self.lease.progress.lock().confirmed
    }

    /// The consumer has everything before `lsn`. It is stored with the next renewal.
    pub fn confirm(&self, lsn: Lsn) {
        let mut progress = self.lease.progress.lock();
        progress.confirmed = progress.confirmed.max(lsn);
    }

    /// Records how far changes have been sent. Fails if the lease has ended.
    pub fn note_sent(&self, lsn: Lsn) -> SqlResult<()> {
        let mut progress = self.lease.progress.lock();
        progress.sent = Some(lsn);
        progress.failure.clone().map_or(Ok(()), Err)
    }

    /// Stores the confirmed position, and frees the slot for other sessions unless it is temporary.
    pub async fn finish(&self) -> SqlResult<()> {
        self.lease.progress.lock().sent = None;
        self.lease.store(!self.slot().is_temporary).await
    }
}

impl Lease {
    async fn keep(self: Arc<Lease>, mut dropped: oneshot::Receiver<()>) {
        let env = &self.service.env;
        let period: Duration = env.knobs().node_expiry / RENEWALS;
        while env.timeout(period, &mut dropped).await.is_none() {
            if let Some(error) = self.store(false).await.err().filter(|error| !jobs::is_transient(error)) {
                self.progress.lock().failure = Some(error);
                return;
            }
        }
        let _expires_otherwise = self.store(true).await;
    }

    async fn store(&self, releases: bool) -> SqlResult<()> {
        let Progress { confirmed, sent, .. } = self.progress.lock().clone();
        let lease_of = |slot: &Slot| slot.holder.as_ref().map(|holder| holder.lease);
        let change = |stored: &mut Option<Slot>, now| {
            let Some(slot) = stored.as_mut().filter(|slot| lease_of(slot) == lease_of(&self.slot)) else {
                let message = format!("replication slot \"{}\" is no longer held by this session", self.slot.name);
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            };
            slot.confirmed = slot.confirmed.max(confirmed.0);
            match &mut slot.holder {
                Some(holder) if !releases => {
                    (holder.expires_ms, holder.sent) = (expiry(&self.service, now), sent.map(|sent| sent.0));
                }
                holder => *holder = None,
            }
            stored.take_if(|slot| releases && slot.is_temporary);
            Ok(())
        };
        slot::update(&self.service, &self.slot.name, change).await
    }
}
