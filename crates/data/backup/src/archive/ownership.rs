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
//! If the original turns out to be still running, by a backup or by a [claim](super::claims), only the user knows which of the two
//! has the real data. Until a backup with `take_over` says so, they are *rivals*, and a restore of a time after they diverged must
//! name one, unless a cluster reads its own backup. An original that stays silent counts as replaced, so a recovery needs no
//! option. Its result then names both clusters.
//!
//! The original can get an archive back for eight days after the restore. It leaves a claim whenever it begins a
//! backup, even a refused one, and every five minutes if it has a schedule for the archive.

use std::collections::BTreeMap;

use keyspace::Timestamp;
use sqlstate::{SqlError, SqlResult};

use super::Archive;
use super::chain::{Backup, Backups, RestorePoint};
use super::claims::Claims;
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
            SqlError::invalid_parameter(format!("invalid cluster id \"{name}\""))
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
                    backups.check_rivals(cluster, point.at, restoring_cluster, &self.claims().await?)?;
                }
                Ok(point)
            }
        }
    }
}

/// How an archive has passed between clusters. Each map is keyed by a cluster.
struct Successions {
    /// The timestamp of its latest backup.
    latest: BTreeMap<u64, u64>,
    /// The timestamp of its latest backup as a confirmed owner.
    confirmed: BTreeMap<u64, u64>,
    /// The cluster from which it has inherited the archive.
    origins: BTreeMap<u64, Origin>,
}

impl Successions {
    /// True if `other` has a backup that no later take-over by `cluster` has overruled.
    fn is_unsettled(&self, cluster: u64, other: u64) -> bool {
        self.latest.get(&other) > self.confirmed.get(&cluster)
    }

    /// The nearest ancestor of `cluster` that has run on after it was copied, with that copy.
    fn running_original(&self, cluster: u64, restoring_cluster: Option<u64>, claims: &Claims) -> Option<(u64, Origin)> {
        let (mut copy, mut descendants) = (cluster, Vec::new());
        while !descendants.contains(&copy) {
            descendants.push(copy);
            let origin = *self.origins.get(&copy)?;
            let original = origin.cluster;
            let has_run_on = restoring_cluster == Some(original)
                || self.latest.get(&original) > Some(&origin.restored_at)
                || descendants.iter().any(|owner| claims.contains(original, *owner));
            if has_run_on && descendants.iter().all(|it| self.is_unsettled(*it, original)) {
                return Some((copy, origin));
            }
            if self.confirmed.contains_key(&copy) {
                break;
            }
            copy = original;
        }
        None
    }

    /// A copy of `cluster` that was restored before `at`.
    fn diverged_copy(&self, cluster: u64, at: u64) -> Option<(u64, Origin)> {
        let mut copies = self.origins.iter().map(|(copy, origin)| (*copy, *origin));
        copies.find(|(copy, it)| it.cluster == cluster && at > it.restored_at && self.is_unsettled(cluster, *copy))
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

    /// The cluster from which the backup's own has inherited the archive, if that still has backups there.
    pub fn original_of(&self, backup: &Manifest) -> Option<u64> {
        let original = backup.inherited?.cluster;
        self.complete().any(|(_, it)| it.cluster == original).then_some(original)
    }

    fn successions(&self) -> Successions {
        Successions {
            latest: self.complete().map(|(_, it)| (it.cluster, it.at)).collect(),
            confirmed: self.complete().filter(|(_, it)| it.is_confirmed).map(|(_, it)| (it.cluster, it.at)).collect(),
            origins: self.complete().filter_map(|(_, it)| Some((it.cluster, it.inherited?))).collect(),
        }
    }

    /// Fails if the cluster's state at `at` has diverged from that of a rival with backups in the archive.
    fn check_rivals(&self, cluster: u64, at: u64, restoring_cluster: u64, claims: &Claims) -> SqlResult<()> {
        let history = self.successions();
        let rivals = history.running_original(cluster, Some(restoring_cluster), claims);
        let Some((copy, origin)) = rivals.or_else(|| history.diverged_copy(cluster, at)) else { return Ok(()) };
        let original = origin.cluster;
        let times = [origin.restored_at, history.latest[&copy], history.latest[&original]];
        let [restored, of_copy, of_original] = times.map(|at| format_timestamp(Timestamp(at)));
        let message = format!("the backups in \"{}\" are of clusters that have diverged", self.store.name());
        let detail = format!(
            "Cluster {copy:016x} was restored from cluster {original:016x} at {restored}, and both have been in use since. \
             Their latest backups are as of {of_copy} and {of_original}."
        );
        let hint = "Choose one with --from-cluster ID, or WITH (from_cluster = 'ID'). To choose for all restores, \
                    make one backup of the right cluster with --take-over, or WITH (take_over).";
        Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_detail(detail).with_hint(hint))
    }

    /// A remark for the result of a backup whose restore would have to choose between its cluster and an original.
    pub fn dispute(&self, new: &Manifest, claims: &Claims) -> Option<String> {
        let (_, origin) = self.successions().running_original(new.cluster, None, claims)?;
        Some(format!(
            "cluster {:016x} has also used the destination, so a restore needs --from-cluster until a backup has --take-over",
            origin.cluster
        ))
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
