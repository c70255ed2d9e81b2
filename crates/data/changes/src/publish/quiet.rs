//! Moves a slot over the history in which its consumer has nothing to receive.
//!
//! Many consumers confirm only real changes, so their slots would otherwise be lost while their tables are quiet.
//!
//! The slot is judged by the publications and options with which it has been read so far, so it refuses to send that
//! history under others. Its `confirmed_flush_lsn` and `restart_lsn` stay where the consumer has left them.

use std::sync::Arc;
use std::time::Duration;

use keyspace::Timestamp;
use sqlstate::SqlResult;
use txn::CatalogTimestamp;
use types::Oid;

use super::encoder::Encoder;
use super::plugin::Plugin;
use super::plugin_registry;
use super::slot::{self, Slot};
use crate::Lsn;
use crate::service::Service;
use crate::stream::{ChangeStream, TextStyle};

/// The newest history is left alone, because reading it would make open transactions commit later.
const SETTLE_MS: u64 = 1000;

pub(super) fn settled(now: Timestamp) -> Timestamp {
    Timestamp::new(now.unix_ms().saturating_sub(SETTLE_MS), 0)
}

/// Advances the slot once its lag is half of that at which it is reported, and returns the resulting slot. This may
/// scan its tables.
pub(super) async fn advance(
    service: &Arc<Service>,
    slot: &Slot,
    now: Timestamp,
    retention: Duration,
) -> SqlResult<Slot> {
    let is_due = slot.lag(now) >= slot::warning_age(retention) / 2 && slot.backlog_at != Some(slot.position);
    if !is_due || slot.is_lost {
        return Ok(slot.clone());
    }
    let (database, catalog) = (Oid(slot.database), service.catalog_at(now).await?);
    let mut plugins = Vec::new();
    for options in slot.known_options() {
        plugins.push(plugin_registry::open(&slot.plugin, database, &options, TextStyle::default())?);
    }
    if plugins.is_empty() {
        plugins = plugin_registry::open_widest(&slot.plugin, &catalog, database)?;
    }
    let (mut until, mut has_backlog) = (settled(now), false);
    for plugin in plugins {
        if let Some(at) = first_commit(service, slot, plugin, until).await? {
            (until, has_backlog) = (at.before(), true);
        }
    }
    let change = |stored: &mut Option<Slot>, _| {
        let Some(stored) = stored.as_mut().filter(|it| it.id == slot.id) else { return Ok(slot.clone()) };
        if stored.readers == slot.readers {
            stored.skip_to(Lsn::after(until), has_backlog);
        }
        Ok(stored.clone())
    };
    slot::update(service, &slot.name, change).await
}

/// The first transaction after the slot's position, and up to `until`, for which the plugin has output.
async fn first_commit(
    service: &Arc<Service>,
    slot: &Slot,
    plugin: Box<dyn Plugin>,
    until: Timestamp,
) -> SqlResult<Option<Timestamp>> {
    let name = format!("probe of {}", slot.protection());
    let mut stream = ChangeStream::new(service, &name, plugin.selection(), slot.read_from());
    let mut encoder = Encoder::new(plugin);
    // A short first round finds the backlog of a busy table without sorting all of it.
    let mut at = until.min(Timestamp::new(stream.position().unix_ms() + SETTLE_MS, 0));
    while stream.position() < until {
        let mut round = stream.read_until(CatalogTimestamp { at, catalog: Timestamp::ZERO, unsettled: true }).await?;
        while let Some(event) = round.next().await? {
            let commit = event.at;
            if !encoder.encode(event, round.transaction_size())?.is_empty() || encoder.is_open {
                return Ok(Some(commit));
            }
        }
        at = until;
    }
    Ok(None)
}
