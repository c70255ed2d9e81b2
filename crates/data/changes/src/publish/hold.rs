//! A session's lease on a slot. A background task renews it, and stores the confirmed position each time.

use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use keyspace::Timestamp;
use sqlstate::{SqlError, SqlResult};
use tokio::sync::oneshot;

use super::encoder::Message;
use super::plugin::PluginOptions;
use super::positions::Overshoots;
use super::slot::{self, Slot};
use crate::Lsn;
use crate::service::Service;

/// A lease is renewed this many times within its duration.
const RENEWALS: u32 = 5;

/// Dropping it releases the slot, and deletes a temporary one.
pub struct SlotHold {
    lease: Arc<Lease>,
    overshoots: Mutex<Overshoots>,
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
        Arc::new(SlotHold { lease, overshoots: Mutex::default(), _dropped: sender })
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

    /// Takes the position in a consumer's status update. It confirms nothing that has not been sent.
    pub fn acknowledge(&self, lsn: Lsn) {
        let sent = self.lease.progress.lock().sent.unwrap_or_default();
        self.confirm(self.overshoots.lock().correct(lsn).min(sent));
    }

    pub(super) fn note_message(&self, message: &Message, at: Timestamp) {
        self.overshoots.lock().note(message.lsn, message.data.len(), at);
    }

    /// Records the options with which the slot is read from `start` on, and returns the timestamp after which its history is kept.
    pub(super) async fn add_reader(&self, start: Lsn, options: &PluginOptions) -> SqlResult<Timestamp> {
        let Lease { service, slot: held, .. } = &*self.lease;
        // A temporary slot may have moved since its lease was taken.
        if !held.is_temporary && held.known_options().contains(options) {
            return Ok(held.read_from());
        }
        let change = |stored: &mut Option<Slot>, _| {
            let slot = stored.as_mut().filter(|slot| slot.id == held.id).ok_or_else(|| not_held(held))?;
            slot.check_nothing_skipped(start, options)?;
            slot.add_reader(options);
            Ok(slot.read_from())
        };
        slot::update(service, &held.name, change).await
    }

    /// Where the slot's history begins by now. `None` if the slot is lost.
    pub(super) async fn stored_read_from(&self) -> SqlResult<Option<Timestamp>> {
        let Lease { service, slot: held, .. } = &*self.lease;
        let read = |stored: &mut Option<Slot>, _| {
            Ok(stored.as_ref().filter(|slot| slot.id == held.id && !slot.is_lost).map(Slot::read_from))
        };
        slot::update(service, &held.name, read).await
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
            let own = stored.as_mut().filter(|slot| lease_of(slot) == lease_of(&self.slot));
            let slot = own.ok_or_else(|| not_held(&self.slot))?;
            slot.confirm(confirmed);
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

fn not_held(slot: &Slot) -> SqlError {
    let message = format!("replication slot \"{}\" is no longer held by this session", slot.name);
    SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}
