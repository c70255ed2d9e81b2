//! The options of a backup, which SQL and the command line share.

use sqlstate::{SqlError, SqlResult};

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
    /// The names of the databases to leave out, in which `*` stands for any text.
    #[prost(string, repeated, tag = "8")]
    pub exclude: Vec<String>,
}

impl BackupOptions {
    /// Fails if the options are malformed.
    pub fn check(&self) -> SqlResult<()> {
        if self.exclude.iter().any(String::is_empty) {
            return Err(SqlError::invalid_parameter("the name of a database to exclude is empty"));
        }
        Ok(())
    }

    pub(crate) fn full_every(&self) -> u64 {
        self.full_every_ms.unwrap_or(DEFAULT_FULL_EVERY_MS)
    }

    /// By default the hold of a schedule outlasts one missed run.
    pub(crate) fn hold(&self) -> u64 {
        self.hold_ms.unwrap_or(DEFAULT_HOLD_MS.max(self.every_ms.unwrap_or(0) * 2))
    }
}

/// The refusal to back up an encrypted store without a passphrase. It must precede the creation of the archive, whose encryption
/// cannot change.
pub fn passphrase_required() -> SqlError {
    let message = "the store is encrypted, and the backup has no passphrase";
    let hint = "Give one with --passphrase-file, or WITH (passphrase = '…'). To let anyone who has the files read them, \
                use --unencrypted, or WITH (unencrypted).";
    SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(hint)
}

/// True if `name` matches a pattern of [`BackupOptions::exclude`].
pub(crate) fn is_match(pattern: &str, name: &str) -> bool {
    let Some((head, last)) = pattern.rsplit_once('*') else { return pattern == name };
    let mut parts = head.split('*');
    let start = parts.next().and_then(|first| name.strip_prefix(first));
    let rest = start.and_then(|start| parts.try_fold(start, |rest, part| Some(rest.split_once(part)?.1)));
    rest.is_some_and(|rest| rest.ends_with(last))
}

#[cfg(test)]
mod tests {
    use super::is_match;

    #[test]
    fn a_star_stands_for_any_text() {
        for pattern in ["test_a", "test_*", "*", "*_a", "t*s**a", "test_a*"] {
            assert!(is_match(pattern, "test_a"), "{pattern}");
        }
        for pattern in ["test", "est_*", "*_", "test_*_a", "*s*e*"] {
            assert!(!is_match(pattern, "test_a"), "{pattern}");
        }
    }
}
