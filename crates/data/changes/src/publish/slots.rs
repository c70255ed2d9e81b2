//! Creating, listing, acquiring and dropping replication slots. None of this is transactional, as in PostgreSQL.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use env::BoxFuture;
use env::sync::Mutex;
use keyspace::Timestamp;
use keyspace::cluster_version::V10;
use sqlstate::{SqlError, SqlResult};
use tokio::sync::{Semaphore, oneshot};
use txn::TxnOptions;
use types::{NAME_BYTES_MAX, Oid};

use super::decoder::{Decoder, DecoderOptions};
use super::hold::{SlotHold, expiry};
use super::plugin_registry;
use super::slot::{self, Holder, Slot};
use crate::Lsn;
use crate::service::Service;

/// The interval at which an active slot is polled.
const WAIT_POLL: Duration = Duration::from_millis(100);

/// How many times a consumer polls an active slot again. Releasing a slot takes a commit, which a client that reconnects can
/// overtake.
const RELEASE_POLLS: u32 = 10;

/// The temporary slots of a session, which it holds until it ends.
#[derive(Default)]
pub struct TemporarySlots(Mutex<BTreeMap<String, Arc<SlotHold>>>);

/// A session that may use slots.
#[derive(Clone)]
pub struct SlotSession {
    pub service: Arc<Service>,
    pub id: u32,
    pub user: Oid,
    pub database: Oid,
    pub application: String,
    pub temporary: Arc<TemporarySlots>,
    /// A task holds the only permit while it changes a slot for the session.
    pub task_permit: Arc<Semaphore>,
    /// Set from the start of the commit that drops a slot until the caller has its outcome.
    pub is_drop_in_doubt: Arc<AtomicBool>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewSlot {
    pub name: String,
    pub plugin: String,
    pub is_temporary: bool,
    pub flags: SlotFlags,
}

/// The options of a slot that can be altered. Each is `None` unless it is given.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SlotFlags {
    pub two_phase: Option<bool>,
    pub failover: Option<bool>,
}

/// A new slot, and its lease if it is temporary.
type Created = (Slot, Option<Arc<SlotHold>>);

/// The slots of all databases by name, and the time at which they were read.
pub async fn list(service: &Service) -> SqlResult<(Vec<Slot>, Timestamp)> {
    let txn = service.txn.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
    let (now, catalog) = (txn.timestamp().at, service.catalogs.at(txn.timestamp(), None).await?);
    let mut slots = slot::read_all(&txn).await?;
    slots.retain(|slot| !slot.is_defunct(now, &catalog));
    Ok((slots, now))
}

impl SlotSession {
    /// Creates a slot that streams the transactions above `snapshot`, and returns its position.
    pub async fn create(&self, new: &NewSlot, snapshot: Timestamp) -> SqlResult<Lsn> {
        check_name(&new.name)?;
        plugin_registry::check_exists(&new.plugin)?;
        self.check_flags(new.flags, new.is_temporary)?;
        let (session, owned) = (self.clone(), new.clone());
        let store: BoxFuture<'static, SqlResult<Created>> =
            Box::pin(async move { session.store_new(&owned, snapshot).await });
        let (slot, hold) = self.run_or_undo(store, |service, (slot, _)| Box::pin(delete(service, slot))).await?;
        if let Some(hold) = hold {
            self.temporary.0.lock().insert(new.name.clone(), hold);
        }
        Ok(slot.confirmed_lsn())
    }

    /// Stores a slot and protects its history.
    async fn store_new(&self, new: &NewSlot, snapshot: Timestamp) -> SqlResult<Created> {
        let change = |stored: &mut Option<Slot>, now: Timestamp| {
            if stored.is_some() {
                let message = format!("replication slot \"{}\" already exists", new.name);
                return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
            }
            *stored = Some(Slot {
                name: new.name.clone(),
                database: self.database.0,
                plugin: new.plugin.clone(),
                is_temporary: new.is_temporary,
                has_failover: new.flags.failover.unwrap_or(false),
                id: now.0,
                position: Lsn::after(snapshot).0,
                holder: new.is_temporary.then(|| self.holder(now)),
                ..Slot::default()
            });
            Ok(stored.clone().unwrap_or_default())
        };
        let _until_the_slot_protects_it = self.service.txn.protect_reads(snapshot);
        let slot = slot::update(&self.service, &new.name, change).await?;
        let hold = new.is_temporary.then(|| SlotHold::new(&self.service, slot.clone()));
        let Err(error) = slot.protect(&self.service).await else { return Ok((slot, hold)) };
        if delete(self.service.clone(), slot).await.is_ok() {
            return Err(error);
        }
        Err(SqlError::new(sqlstate::STATEMENT_COMPLETION_UNKNOWN, error.0.message)
            .with_detail(format!("Replication slot \"{}\" may have been created.", new.name)))
    }

    /// Fails if another session is using the slot.
    pub async fn alter(&self, name: &str, flags: SlotFlags) -> SqlResult<()> {
        let own = self.temporary.0.lock().get(name).map(|hold| hold.slot().id);
        let change = |stored: &mut Option<Slot>, now| {
            let slot = stored.as_mut().ok_or_else(|| missing(name))?;
            if Some(slot.id) != own {
                check_free(slot, now)?;
            }
            self.check_flags(flags, slot.is_temporary)?;
            slot.has_failover = flags.failover.unwrap_or(slot.has_failover);
            Ok(())
        };
        self.when_free(RELEASE_POLLS, || Box::pin(slot::update(&self.service, name, change))).await
    }

    fn check_flags(&self, flags: SlotFlags, is_temporary: bool) -> SqlResult<()> {
        match (flags.two_phase, flags.failover) {
            (Some(true), _) => Err(SqlError::not_supported("two-phase decoding")),
            (_, Some(true)) if is_temporary => Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "cannot enable failover for a temporary replication slot",
            )),
            (_, Some(true)) if self.service.txn.cluster_version() < V10 => {
                Err(SqlError::needs_cluster_version("option \"failover\"", V10))
            }
            _ => Ok(()),
        }
    }

    /// With `wait`, it waits for an active slot instead of failing.
    pub async fn drop_slot(&self, name: &str, wait: bool) -> SqlResult<()> {
        let polls = if wait { u32::MAX } else { RELEASE_POLLS };
        self.when_free(polls, || Box::pin(self.try_drop(name))).await
    }

    /// Deletes the slot in a task, which begins its commit only while this future is still waiting for it.
    async fn try_drop(&self, name: &str) -> SqlResult<()> {
        let permit = self.task_permit.clone().acquire_owned().await;
        let (session, name, (sender, receiver)) = (self.clone(), name.to_owned(), oneshot::channel::<SqlResult<()>>());
        self.service.env.spawn("replication slot removal", async move {
            let own = session.temporary.0.lock().get(&name).map(|hold| hold.slot().id);
            let change = |stored: &mut Option<Slot>, now| {
                let slot = stored.take().ok_or_else(|| missing(&name))?;
                if Some(slot.id) != own {
                    check_free(&slot, now)?;
                }
                if sender.is_closed() {
                    return Err(SqlError::new(sqlstate::QUERY_CANCELED, "the removal of the slot was cancelled"));
                }
                session.is_drop_in_doubt.store(true, Ordering::Relaxed);
                Ok(())
            };
            let outcome = slot::update(&session.service, &name, change).await;
            if outcome.is_ok() {
                session.temporary.0.lock().remove(&name);
            }
            let _may_be_cancelled = sender.send(outcome);
            drop(permit);
        });
        let outcome = receiver.await.map_err(|_| shutting_down())?;
        self.is_drop_in_doubt.store(false, Ordering::Relaxed);
        outcome
    }

    /// Takes a slot of the session's database for its exclusive use.
    async fn acquire(&self, name: &str) -> SqlResult<Arc<SlotHold>> {
        let own = self.temporary.0.lock().get(name).cloned();
        if let Some(hold) = own {
            return Ok(hold);
        }
        self.when_free(RELEASE_POLLS, || Box::pin(self.try_acquire(name))).await
    }

    async fn try_acquire(&self, name: &str) -> SqlResult<Arc<SlotHold>> {
        let (session, name) = (self.clone(), name.to_owned());
        let take: BoxFuture<'static, SqlResult<Arc<SlotHold>>> =
            Box::pin(async move { session.take_lease(&name).await });
        self.run_or_undo(take, |_, hold| Box::pin(async move { hold.finish().await })).await
    }

    async fn take_lease(&self, name: &str) -> SqlResult<Arc<SlotHold>> {
        let change = |stored: &mut Option<Slot>, now| {
            let slot = stored.as_mut().ok_or_else(|| missing(name))?;
            check_free(slot, now)?;
            if slot.database != self.database.0 {
                let message = format!("replication slot \"{name}\" was not created in this database");
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
            slot.holder = Some(self.holder(now));
            if slot.is_lost { Err(slot.lost_error()) } else { Ok(slot.clone()) }
        };
        Ok(SlotHold::new(&self.service, slot::update(&self.service, name, change).await?))
    }

    /// Runs `work` in a task, because its commit may succeed after this future has been dropped. The task then calls `undo`.
    async fn run_or_undo<T: Send + 'static>(
        &self,
        work: BoxFuture<'static, SqlResult<T>>,
        undo: fn(Arc<Service>, T) -> BoxFuture<'static, SqlResult<()>>,
    ) -> SqlResult<T> {
        let permit = self.task_permit.clone().acquire_owned().await;
        let (service, (sender, receiver)) = (self.service.clone(), oneshot::channel::<SqlResult<T>>());
        self.service.env.spawn("replication slot change", async move {
            if let Err(Ok(abandoned)) = sender.send(work.await)
                && let Err(error) = undo(service, abandoned).await
            {
                tracing::warn!(%error, "could not undo a cancelled change of a replication slot");
            }
            drop(permit);
        });
        receiver.await.map_err(|_| shutting_down())?
    }

    /// Repeats `attempt` up to `polls` times while it finds the slot active.
    async fn when_free<'a, T>(&self, polls: u32, attempt: impl Fn() -> BoxFuture<'a, SqlResult<T>>) -> SqlResult<T> {
        for _ in 0..polls {
            match attempt().await {
                Err(error) if error.state() == sqlstate::OBJECT_IN_USE => {}
                outcome => return outcome,
            }
            self.service.env.sleep(WAIT_POLL).await;
        }
        attempt().await
    }

    /// Acquires a slot and starts to decode its changes.
    pub async fn decoder(&self, name: &str, options: DecoderOptions) -> SqlResult<Decoder> {
        let hold = self.acquire(name).await?;
        let decoder = Decoder::new(&self.service, hold.clone(), options).await;
        if decoder.is_err() {
            hold.finish().await?;
        }
        decoder
    }

    /// Skips the transactions before `lsn`, and returns the slot's new position.
    pub async fn advance(&self, name: &str, lsn: Lsn) -> SqlResult<Lsn> {
        let end = Lsn::after(self.service.now().await?);
        let hold = self.acquire(name).await?;
        let before = hold.confirmed();
        hold.confirm(lsn.min(end));
        hold.finish().await?;
        if lsn < before {
            let message = format!("cannot advance replication slot to {lsn}, minimum is {before}");
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        Ok(hold.confirmed())
    }

    fn holder(&self, now: Timestamp) -> Holder {
        let (application, expires_ms) = (self.application.clone(), expiry(&self.service, now));
        Holder { session: self.id, user: self.user.0, application, lease: now.0, expires_ms, sent: None }
    }
}

/// Deletes a slot, unless another one has taken its name.
async fn delete(service: Arc<Service>, known: Slot) -> SqlResult<()> {
    let change = |stored: &mut Option<Slot>, _: Timestamp| {
        stored.take_if(|slot| slot.id == known.id);
        Ok(())
    };
    slot::update(&service, &known.name, change).await
}

fn shutting_down() -> SqlError {
    SqlError::new(sqlstate::ADMIN_SHUTDOWN, "the node is shutting down")
}

fn missing(name: &str) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("replication slot \"{name}\" does not exist"))
}

fn check_free(slot: &Slot, now: Timestamp) -> SqlResult<()> {
    let holder = if slot.is_temporary { slot.holder.as_ref() } else { slot.holder_at(now) };
    let Some(holder) = holder else { return Ok(()) };
    let message = format!("replication slot \"{}\" is active for PID {}", slot.name, holder.session.cast_signed());
    Err(SqlError::new(sqlstate::OBJECT_IN_USE, message))
}

fn check_name(name: &str) -> SqlResult<()> {
    let invalid = |state, problem: &str| SqlError::new(state, format!("replication slot name \"{name}\" {problem}"));
    match name.len() {
        0 => Err(invalid(sqlstate::INVALID_NAME, "is too short")),
        length if length > NAME_BYTES_MAX => Err(invalid(sqlstate::NAME_TOO_LONG, "is too long")),
        _ if name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_')) => Ok(()),
        _ => Err(invalid(sqlstate::INVALID_NAME, "contains invalid character").with_hint(
            "Replication slot names may only contain lower case letters, numbers, and the underscore character.",
        )),
    }
}
