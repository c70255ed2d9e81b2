//! The background task that moves the protected timestamps of slots, and reports or invalidates those that fall behind.
//! It also deletes change notes.
//!
//! A slot's lag is the age of the oldest change that waits for its consumer. Its status is `reserved` below both an
//! hour and half the retention, `lost` beyond the retention, and `extended` in between, where the nodes log a warning
//! every ten minutes.

use std::sync::Arc;
use std::time::Duration;

use executor::change_notes;
use keyspace::Timestamp;
use sqlstate::SqlResult;
use txn::{Isolation, TxnOptions};

use super::quiet;
use super::slot::{self, PROTECTION_PREFIX, Slot};
use crate::service::Service;
use crate::stream::TableScan;

/// The shortest retention is a minute, so a slot that keeps up is protected again well before its hold expires.
const INTERVAL: Duration = Duration::from_secs(20);

/// A warning is repeated after this many intervals.
const WARNING_INTERVALS: u64 = 30;

/// Runs on every node, until it is dropped.
pub async fn maintain(service: Arc<Service>) {
    let help = "How far the slowest replication slot is behind, in seconds";
    let lag = service.env.metrics().gauge("replication_slot_lag_seconds", help);
    let mut had_slots = false;
    for turn in 0_u64.. {
        service.env.sleep(INTERVAL).await;
        match check(&service, had_slots, turn.is_multiple_of(WARNING_INTERVALS)).await {
            Ok(slowest) => {
                had_slots = slowest.is_some();
                lag.set(slowest.unwrap_or_default().as_secs() as i64);
            }
            Err(error) => tracing::debug!(%error, "could not check the replication slots"),
        }
        if (had_slots || (turn + 1).is_multiple_of(WARNING_INTERVALS))
            && let Err(error) = delete_notes(&service).await
        {
            tracing::debug!(%error, "could not delete the change notes");
        }
    }
}

/// Returns the largest lag, if there are slots.
async fn check(service: &Arc<Service>, had_slots: bool, warns: bool) -> SqlResult<Option<Duration>> {
    // A slot's row is written before its protection, so the protections are listed first.
    let protections = if had_slots { service.protections.list().await? } else { Vec::new() };
    let txn = service.txn.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
    let (mut slots, now) = (slot::read_all(&txn).await?, txn.timestamp().at);
    txn.commit().await?;
    for owner in protections.into_iter().map(|it| it.owner).filter(|owner| owner.starts_with(PROTECTION_PREFIX)) {
        if slots.iter().all(|slot| slot.is_lost || slot.protection() != owner) {
            service.protections.release(&owner).await?;
        }
    }
    for slot in &mut slots {
        match quiet::advance(service, slot, now, (service.retention)().await?).await {
            Ok(moved) => *slot = moved,
            Err(error) => tracing::debug!(%error, slot = slot.name, "could not move a quiet replication slot"),
        }
        check_slot(service, slot, now, warns).await?;
    }
    Ok(slots.iter().map(|slot| if slot.is_lost { Duration::ZERO } else { slot.lag(now) }).max())
}

async fn check_slot(service: &Service, slot: &Slot, now: Timestamp, warns: bool) -> SqlResult<()> {
    let (retention, lag_seconds) = ((service.retention)().await?, slot.lag(now).as_secs());
    if slot.is_defunct(now, &*service.catalog_at(now).await?) {
        return slot::update(service, &slot.name, |_, _| Ok(())).await;
    }
    if slot.is_lost {
        return Ok(());
    }
    if warns && slot.is_far_behind(now, retention) {
        tracing::warn!(slot = slot.name, lag_seconds, "a replication slot is far behind, and keeps old row versions");
    }
    if slot.lag(now) < retention {
        match slot.protect(service).await {
            Err(error) if error.state() == sqlstate::SNAPSHOT_TOO_OLD => {}
            outcome => return outcome,
        }
    }
    let invalidate = |stored: &mut Option<Slot>, _| {
        let unmoved = stored.as_mut().filter(|stored| (stored.id, stored.position) == (slot.id, slot.position));
        Ok(unmoved.map(|stored| stored.is_lost = true).is_some())
    };
    if slot::update(service, &slot.name, invalidate).await? {
        tracing::warn!(
            slot = slot.name,
            lag_seconds,
            "invalidated a replication slot that exceeded cairn.change_stream_retention"
        );
    }
    Ok(())
}

/// Streams read the notes from the history that their slots protect. Nodes that delete them at once only repeat work.
async fn delete_notes(service: &Service) -> SqlResult<()> {
    let mut scan = TableScan::new(change_notes::span(), quiet::settled(service.now().await?));
    while let Some(page) = scan.next_page(&service.txn).await? {
        let options = TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() };
        let txn = service.txn.begin(options).await?;
        page.into_iter().try_for_each(|(key, _)| txn.writes().put(key, None, true))?;
        txn.commit().await?;
    }
    Ok(())
}
