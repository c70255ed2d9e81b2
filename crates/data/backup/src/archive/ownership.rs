//! Decides which cluster may write to an archive.
//!
//! A restore takes the latest backup, so a backup of another cluster would silently replace the data that the archive is meant
//! to protect. An archive therefore belongs to the cluster that made its latest backup. No file records the owner, so the
//! archives of earlier releases have one too.
//!
//! A restored cluster *inherits* the archives of its original. It cannot know whether it replaces that cluster or is only a copy,
//! so the original gets them back with its next backup. That right expires, so that a forgotten original cannot displace its
//! successor.
//!
//! If the original turns out to be still running, only the user knows which of the two has the real data. Until a backup with
//! `take_over` says so, they are *rivals*, and a restore of a time after they diverged must name one, unless a cluster reads its
//! own backup. An original that stays silent counts as replaced, so a recovery needs no option. Its result then names both
//! clusters.

use std::collections::BTreeMap;

use keyspace::Timestamp;
use sqlstate::{SqlError, SqlResult};

use super::Archive;
use super::chain::{Backup, Backups, RestorePoint};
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

/// Whose backups a restore reads.
#[derive(Clone, Copy)]
pub enum SourceCluster {
    /// The user has named this cluster.
    Named(u64),
    /// The last owner among those whose backups cover the time.
    Owner { restoring_cluster: u64 },
}

impl SourceCluster {
    /// `name` is a cluster's id as the list of backups shows it.
    pub fn new(name: Option<&str>, restoring_cluster: u64) -> SqlResult<SourceCluster> {
        let Some(name) = name else { return Ok(SourceCluster::Owner { restoring_cluster }) };
        u64::from_str_radix(name, 16).map(SourceCluster::Named).map_err(|_| {
            SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid cluster id \"{name}\""))
                .with_hint("The list of the backups shows the ids of their clusters.")
        })
    }
}

impl Archive {
    /// Chooses the backup that covers `as_of`, or by default the latest one.
    pub async fn restore_point(&self, as_of: Option<Timestamp>, source: SourceCluster) -> SqlResult<RestorePoint> {
        let mut backups = self.backups().await?;
        match source {
            SourceCluster::Named(cluster) => {
                backups.all.retain(|_, backup| !matches!(backup, Backup::Complete(it) if it.cluster != cluster));
                if backups.all.is_empty() {
                    let message = format!("there is no backup of cluster {cluster:016x} in \"{}\"", self.name());
                    return Err(SqlError::new(sqlstate::UNDEFINED_FILE, message));
                }
                backups.restore_point(as_of)
            }
            SourceCluster::Owner { restoring_cluster } => {
                let point = backups.restore_point(as_of)?;
                let cluster = backups.manifest(&point.backup)?.cluster;
                if cluster != restoring_cluster {
                    backups.check_rivals(cluster, point.at, restoring_cluster)?;
                }
                Ok(point)
            }
        }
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

    /// True if the cluster has owned the archive since it took it over.
    pub fn is_confirmed(&self, cluster: u64) -> bool {
        self.complete().next_back().is_some_and(|(_, owner)| owner.cluster == cluster && owner.is_confirmed)
    }

    /// Fails if the cluster's state at `at` has diverged from that of a rival with backups in the archive.
    fn check_rivals(&self, cluster: u64, at: u64, restoring_cluster: u64) -> SqlResult<()> {
        let latest: BTreeMap<u64, u64> = self.complete().map(|(_, it)| (it.cluster, it.at)).collect();
        let confirmed = self.complete().rfind(|(_, it)| it.cluster == cluster && it.is_confirmed);
        let is_unsettled = |other: u64| latest.get(&other).copied() > confirmed.map(|(_, it)| it.at);
        for (copy, origin) in self.complete().filter_map(|(_, it)| Some((it.cluster, it.inherited?))) {
            let original = origin.cluster;
            let has_run_on = original == restoring_cluster || latest.get(&original) > Some(&origin.restored_at);
            if cluster == copy && has_run_on && is_unsettled(original)
                || cluster == original && at > origin.restored_at && is_unsettled(copy)
            {
                let times = [origin.restored_at, latest[&copy], latest[&original]];
                let [restored, of_copy, of_original] = times.map(|at| format_timestamp(Timestamp(at)));
                let message = format!("the backups in \"{}\" are of clusters that have diverged", self.store.name());
                let detail = format!(
                    "Cluster {copy:016x} was restored from cluster {original:016x} at {restored}. Their latest backups \
                     are as of {of_copy} and {of_original}."
                );
                let hint = "Choose one with --from-cluster ID, or WITH (from_cluster = 'ID'). To choose for all restores, \
                            make one backup of the right cluster with --take-over, or WITH (take_over).";
                let error = SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
                return Err(error.with_detail(detail).with_hint(hint));
            }
        }
        Ok(())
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
