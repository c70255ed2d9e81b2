//! The options of a backup, which SQL and the command line share.

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// Leaves room for a daily backup that starts late.
const DEFAULT_HOLD_MS: u64 = 25 * HOUR_MS;
const DEFAULT_FULL_EVERY_MS: u64 = 7 * DAY_MS;

#[derive(Clone, PartialEq, prost::Message)]
pub struct BackupOptions {
    /// Makes a full backup even if an increment is possible.
    #[prost(bool, tag = "1")]
    pub full: bool,
    /// The age of the last full backup from which on another is made.
    #[prost(uint64, optional, tag = "2")]
    pub full_every_ms: Option<u64>,
    /// Backups are deleted unless a restore to a time this far back needs them. `None` keeps all.
    #[prost(uint64, optional, tag = "3")]
    pub keep_ms: Option<u64>,
    /// How long the cluster keeps the history that the next increment needs.
    #[prost(uint64, optional, tag = "4")]
    pub hold_ms: Option<u64>,
    /// The timestamp to back up. `None` is the present.
    #[prost(fixed64, optional, tag = "5")]
    pub as_of: Option<u64>,
    /// The interval of a schedule.
    #[prost(uint64, optional, tag = "6")]
    pub every_ms: Option<u64>,
    /// Writes to the destination although it belongs to another cluster.
    #[prost(bool, tag = "7")]
    pub take_over: bool,
}

impl BackupOptions {
    pub(crate) fn full_every(&self) -> u64 {
        self.full_every_ms.unwrap_or(DEFAULT_FULL_EVERY_MS)
    }

    /// By default the hold of a schedule outlasts one missed run.
    pub(crate) fn hold(&self) -> u64 {
        self.hold_ms.unwrap_or(DEFAULT_HOLD_MS.max(self.every_ms.unwrap_or(0) * 2))
    }
}
