//! Decides which cluster may write to an archive.
//!
//! A restore takes the latest backup, so a backup of another cluster would silently replace the data that the archive is meant
//! to protect. An archive therefore belongs to the cluster that made its latest backup. No file records the owner, so the
//! archives of earlier releases have one too.
//!
//! A restored cluster *inherits* the archives of its original. It cannot know whether it replaces that cluster or is only a copy,
//! so the original gets them back with its next backup. That right ends, lest a forgotten original displace its successor.
//! A restore prefers the backups of the latest owner, and warns if it reads one that may be a copy's or a replaced cluster's.

use keyspace::Timestamp;
use sqlstate::{SqlError, SqlResult};

use super::chain::Backups;
use super::format::{Manifest, Origin};
use crate::protocol::ActiveJobs;
use crate::time::format_timestamp;

/// Counted from the restore. It covers a weekly schedule.
const RECLAIM_MS: u64 = 8 * 24 * 3_600_000;

impl Origin {
    fn may_reclaim(self, now_ms: u64) -> bool {
        now_ms < Timestamp(self.restored_at).unix_ms() + RECLAIM_MS
    }
}

impl Manifest {
    /// The cluster that could still get the archive back when this backup was made.
    pub(crate) fn original(&self) -> Option<u64> {
        self.inherited.filter(|origin| origin.may_reclaim(Timestamp(self.at).unix_ms())).map(|origin| origin.cluster)
    }
}

impl Backups {
    /// Fails unless the archive is empty, or belongs to the cluster, to the one that it has replaced, or to a recent copy of it.
    pub fn check_owner(&self, writer: &ActiveJobs) -> SqlResult<()> {
        let begun = || self.incomplete().find(|(_, plan)| !plan.is_deletion()).map(|(_, plan)| &plan.manifest);
        let Some(owner) = self.complete().next_back().map(|(_, latest)| latest).or_else(begun) else { return Ok(()) };
        // An original that has made a backup since the restore is still in use, and the writer is only a copy of it.
        let is_replaced = |origin: Origin| origin.cluster == owner.cluster && owner.at <= origin.restored_at;
        let is_reclaimed = |origin: Origin| origin.cluster == writer.cluster && origin.may_reclaim(writer.now_ms);
        if owner.cluster == writer.cluster
            || writer.origin.is_some_and(is_replaced)
            || owner.inherited.is_some_and(is_reclaimed)
        {
            return Ok(());
        }
        let hint = "Use another destination, or restore this cluster from this one first. If restores should get this \
                    cluster's data from now on, make one backup with --take-over, or WITH (take_over).";
        Err(self.refusal("belong to another cluster", owner).with_hint(hint))
    }

    /// [`Manifest::inherited`] for the next backup of a cluster that has passed [`Backups::check_owner`].
    pub fn inheritance(&self, writer: &ActiveJobs) -> Option<Origin> {
        let (_, owner) = self.complete().next_back()?;
        match owner.cluster == writer.cluster {
            true => owner.inherited,
            false => writer.origin.filter(|origin| origin.cluster == owner.cluster),
        }
    }

    /// The restored cluster that has lost the archive to this backup's cluster, if that could still reclaim it at the time.
    pub fn displaced_by(&self, backup: &Manifest) -> Option<u64> {
        let at_ms = Timestamp(backup.at).unix_ms();
        let is_reclaimed = |origin: Origin| origin.cluster == backup.cluster && origin.may_reclaim(at_ms);
        let (_, displaced) =
            self.complete().rfind(|(_, it)| it.at < backup.at && it.inherited.is_some_and(is_reclaimed))?;
        Some(displaced.cluster)
    }

    /// A remark for the result of a backup that changes the owner.
    pub fn change_of_owner(&self, new: &Manifest) -> Option<String> {
        let (_, previous) = self.complete().rfind(|(_, it)| it.at < new.at)?;
        let name = previous.cluster_name();
        (previous.cluster != new.cluster).then(|| format!("the destination has passed from cluster {name} to this one"))
    }

    /// Fails if a restore would prefer the backup of another cluster to the new one.
    pub fn check_order(&self, new: &Manifest) -> SqlResult<()> {
        match self.complete().rfind(|(_, other)| other.cluster != new.cluster && other.at > new.at) {
            Some((_, later)) => Err(self.refusal("include a later one of another cluster", later)),
            None => Ok(()),
        }
    }

    fn refusal(&self, problem: &str, other: &Manifest) -> SqlError {
        let (cluster, at) = (other.cluster_name(), format_timestamp(Timestamp(other.at)));
        SqlError::new(sqlstate::OBJECT_IN_USE, format!("the backups in \"{}\" {problem}", self.store.name()))
            .with_detail(format!("Cluster {cluster} has a backup there as of {at}."))
    }
}
