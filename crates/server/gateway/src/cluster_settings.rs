//! Stores the values of ALTER SYSTEM in the system range, and keeps each node's copy of them current.
//!
//! The node that commits a change tells all others to read the settings again. Each node also reads them every few
//! seconds, in case it has missed such a message.
//!
//! A node that is cut off keeps the old value, and a restarted one uses its flags until it reaches a quorum. So a
//! cluster setting must tolerate a brief disagreement. Unlike in PostgreSQL it overrides a flag, because one forgotten
//! flag would silently exempt a node.

pub(crate) mod copy;
mod survival;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catalog_store::rows::{parse_setting, setting_key, setting_value};
use env::{BoxFuture, Knobs, Reloadable};
use keyspace::{Span, Timestamp};
use peers::proto::SettingsChanged;
use peers::proto::broadcast::Event;
use settings::ClusterValues;
use sqlstate::{SqlError, SqlResult};
use txn::{Isolation, LockMode, LockSpec, LockWait, Transaction, TxnOptions};

use crate::Server;
use crate::resource_groups::STORED_PREFIX;

/// The settings that override a flag of `cairn start`.
const KNOBS: [(&str, fn(&Knobs) -> &Reloadable); 5] = [
    (CLUSTER_VERSION_MAX, |knobs| &knobs.cluster_version_max),
    ("cairn.disk_reserve", |knobs| &knobs.disk_reserve),
    ("cairn.range_bytes_max", |knobs| &knobs.range_bytes_max),
    ("cairn.range_load_max", |knobs| &knobs.range_load_max),
    ("cairn.snapshot_rate", |knobs| &knobs.snapshot_rate),
];

const CLUSTER_VERSION_MAX: &str = "cairn.cluster_version_max";
const COLOCATION: &str = "cairn.colocation";
const HISTORY_RETENTION: &str = "cairn.history_retention";
const PRIMARY_REGION: &str = "cairn.primary_region";
const SURVIVE: &str = "cairn.survive";
const LOCK: LockSpec = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: true };
const REGION_HINT: &str = "Start nodes with --locality region=NAME. The view cairn.nodes shows their localities.";

impl Server {
    /// The settings that a new session starts with. The first caller on a node waits until they have been read.
    pub async fn cluster_values(&self) -> SqlResult<Arc<ClusterValues>> {
        if self.settings.generation.load(Ordering::Relaxed) == 0 {
            self.load_settings().await?;
        }
        Ok(self.settings.values())
    }

    /// `cairn.cluster_version_max` or its flag. `None` until the stored settings have been read.
    pub fn cluster_version_max(&self) -> Option<u32> {
        let limit = || u32::try_from(self.config.env.knobs().cluster_version_max.get()).unwrap_or(u32::MAX);
        (self.settings.values().generation > 0).then(limit)
    }

    /// How old the position of a stream may be: `cairn.change_stream_retention`, and the oracle's jumps within it.
    pub fn change_stream_retention(&self) -> BoxFuture<'_, SqlResult<Duration>> {
        Box::pin(async move {
            let seconds = self.cluster_values().await?.integer_or_default("cairn.change_stream_retention");
            let (configured, now) = (Duration::from_secs(seconds), self.config.txn.timestamp().await?.at);
            let oldest = self.config.txn.oracle().jumps().await?.before(now, configured);
            Ok(configured.max(Duration::from_millis(now.unix_ms() - oldest.unix_ms())))
        })
    }

    /// `cairn.history_retention`, as this node has last read it.
    pub fn history_retention(&self) -> Duration {
        self.settings.values().integer(HISTORY_RETENTION).map_or(self.config.env.knobs().gc_ttl, Duration::from_millis)
    }

    /// `cairn.primary_region`, as this node has last read it.
    pub fn primary_region(&self) -> Option<String> {
        self.settings.values().text(PRIMARY_REGION).filter(|region| !region.is_empty())
    }

    /// True if `cairn.survive` is `region`, as this node has last read it.
    pub fn survives_region(&self) -> bool {
        self.settings.values().text(SURVIVE).is_some_and(|value| value == "region")
    }

    /// True if the cluster's `server_version` is 18, as this node has last read it.
    pub fn defaults_to_version_18(&self) -> bool {
        self.settings.values().text("server_version").is_some_and(|version| version == "18")
    }

    /// `cairn.colocation`, as this node has last read it.
    pub fn colocates(&self) -> bool {
        self.settings.values().text(COLOCATION).is_none_or(|value| value == "on")
    }

    async fn check_region(&self, region: &str) -> SqlResult<()> {
        if self.regions(|node| node.live).await?.contains(region) {
            return Ok(());
        }
        Err(SqlError::invalid_parameter(format!("no live node is in region \"{region}\"")).with_hint(REGION_HINT))
    }

    async fn check_survivable(&self) -> SqlResult<()> {
        let count = self.regions(|node| node.live).await?.len();
        if count >= survival::REGIONS_MIN {
            return Ok(());
        }
        let message =
            format!("surviving a region takes live nodes in three regions, and the cluster has them in {count}");
        Err(SqlError::invalid_parameter(message).with_hint(REGION_HINT))
    }

    /// Rejects a limit below the active version, which would let the operator believe that a downgrade is still possible.
    fn check_version_limit(&self, limit: u32) -> SqlResult<()> {
        let active = self.views().cluster.as_ref().and_then(|cluster| cluster.version());
        let Some(active) = active.filter(|active| *active > limit) else { return Ok(()) };
        let message = format!("the cluster version is already {active}, and cannot be lowered");
        Err(SqlError::invalid_parameter(message)
            .with_hint("To return to an earlier release, restore a backup that it has made."))
    }

    /// Reads the stored settings, and applies them to this node.
    pub fn load_settings(&self) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(async move {
            let txn = self.config.txn.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
            let stored = stored_settings(&txn).await?;
            self.apply_settings(txn.timestamp().at, &stored);
            Ok(())
        })
    }

    fn apply_settings(&self, read_at: Timestamp, stored: &[(String, String)]) {
        let (current_at, current) = &mut *self.settings.current.lock();
        if read_at < *current_at {
            return;
        }
        *current_at = read_at;
        self.resource_groups.apply(stored, &self.config.memory);
        let mut values = ClusterValues::parse(current.generation + 1, stored);
        for (name, knob) in KNOBS {
            let knob = knob(self.config.env.knobs());
            knob.set_for_cluster(values.integer(name));
            values.set_node_default(name, knob.own());
        }
        values.set_node_default(HISTORY_RETENTION, self.config.env.knobs().gc_ttl.as_millis() as u64);
        if !values.is_same_as(current) {
            self.statement_statistics.set_entries_max(values.integer_or_default("pg_stat_statements.max") as usize);
            *current = Arc::new(values);
            self.settings.generation.store(current.generation, Ordering::Relaxed);
        }
    }

    /// Writes the text of a setting in a new transaction, which the caller commits. No text removes its value, and no name
    /// removes all but the resource groups and the limit on the cluster version, whose removal cannot be undone.
    pub fn write_setting<'a>(
        &'a self,
        name: Option<&'a str>,
        text: Option<&'a str>,
    ) -> BoxFuture<'a, SqlResult<Transaction>> {
        Box::pin(async move {
            if let Some(region) = text.filter(|text| name == Some(PRIMARY_REGION) && !text.is_empty()) {
                self.check_region(region).await?;
            }
            if name == Some(SURVIVE) && text.is_some_and(|text| text.eq_ignore_ascii_case("region")) {
                self.check_survivable().await?;
            }
            if let Some(limit) =
                text.filter(|_| name == Some(CLUSTER_VERSION_MAX)).and_then(|text| text.parse::<u32>().ok())
            {
                self.check_version_limit(limit)?;
            }
            let options = TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() };
            let txn = self.config.txn.begin(options).await?;
            txn.begin_statement().await?;
            let keys = match name {
                Some(name) => vec![setting_key(name)],
                None => {
                    let names = stored_settings(&txn).await?.into_iter().map(|(name, _)| name);
                    let removed = names.filter(|name| !name.starts_with(STORED_PREFIX) && name != CLUSTER_VERSION_MAX);
                    removed.map(|name| setting_key(&name)).collect()
                }
            };
            let survives_region = self.implies_surviving_a_region(&txn, name, text).await?;
            txn.get_latest(txn.snapshot(), &keys, Some(LOCK)).await?;
            for key in keys {
                txn.put(key, text.map(setting_value), false)?;
            }
            if survives_region {
                txn.put(setting_key(SURVIVE), Some(setting_value("region")), false)?;
            }
            Ok(txn)
        })
    }

    /// Returns when this node, and every other that responds promptly, has the stored settings.
    pub fn reload_settings_everywhere(&self) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(async move {
            futures::join!(self.load_settings(), self.node.broadcast(Event::SettingsChanged(SettingsChanged {}))).0
        })
    }
}

async fn stored_settings(txn: &Transaction) -> SqlResult<Vec<(String, String)>> {
    // Every name begins with a letter.
    let span = Span::new(setting_key(""), setting_key("~"));
    Ok(txn.scan_span(span).await?.iter().filter_map(|row| parse_setting(&row.key, &row.value)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_listed_defaults_are_those_of_the_flags() {
        for (name, knob) in KNOBS {
            assert_eq!(ClusterValues::default().integer_or_default(name), knob(&Knobs::default()).get(), "{name}");
        }
    }
}
