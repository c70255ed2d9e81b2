//! Decides which cluster may write to an archive.
//!
//! A restore takes the latest backup, so a backup of another cluster would silently replace the data that the archive is meant
//! to protect. An archive therefore belongs to the cluster that made its latest backup. No file records the owner, so the
//! archives of earlier releases have one too.
//!
//! Another cluster may write there only after a backup with `take_over`. That includes a restored cluster, which cannot know whether
//! it replaces its original or is a test copy.
//!
//! In earlier releases such a cluster *inherited* the archive, and its manifests say so. It and its original are *rivals* until one
//! of them takes the archive over. A restore of a time after they diverged must name one, unless a cluster reads its own backup.

use std::collections::BTreeMap;

use keyspace::Timestamp;
use sqlstate::{SqlError, SqlResult};

use super::Archive;
use super::chain::{Backup, Backups, RestorePoint};
use super::format::{Manifest, Origin};
use crate::time::format_timestamp;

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
                    backups.check_rivals(cluster, point.at)?;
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

    /// The cluster from which `cluster` has inherited the archive, unless it has taken it over since.
    fn rival_original(&self, cluster: u64) -> Option<Origin> {
        self.origins.get(&cluster).copied().filter(|origin| self.is_unsettled(cluster, origin.cluster))
    }

    /// A copy of `cluster` that was restored before `at`.
    fn diverged_copy(&self, cluster: u64, at: u64) -> Option<(u64, Origin)> {
        let mut copies = self.origins.iter().map(|(copy, origin)| (*copy, *origin));
        copies.find(|(copy, it)| it.cluster == cluster && at > it.restored_at && self.is_unsettled(cluster, *copy))
    }
}

impl Backups {
    /// Fails unless the archive is empty, or belongs to the cluster.
    pub fn check_owner(&self, cluster: u64) -> SqlResult<()> {
        let begun = || self.incomplete().find(|(_, plan)| !plan.is_deletion()).map(|(_, plan)| &plan.manifest);
        let owner = self.complete().next_back().map(|(_, latest)| latest).or_else(begun);
        let Some(other) = owner.filter(|owner| owner.cluster != cluster) else { return Ok(()) };
        let hint = "Use another destination. If this cluster replaces that one, and restores should get its data from now \
                    on, make one backup with --take-over, or WITH (take_over).";
        Err(self.refusal("belong to another cluster", other).with_hint(hint))
    }

    /// [`Manifest::inherited`] for the owner's next backup.
    pub fn inheritance(&self) -> Option<Origin> {
        self.complete().next_back()?.1.inherited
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
    fn check_rivals(&self, cluster: u64, at: u64) -> SqlResult<()> {
        let history = self.successions();
        let rivals = history.rival_original(cluster).map(|origin| (cluster, origin));
        let Some((copy, origin)) = rivals.or_else(|| history.diverged_copy(cluster, at)) else { return Ok(()) };
        let original = origin.cluster;
        let times = [origin.restored_at, history.latest[&copy], history.latest[&original]];
        let [restored, of_copy, of_original] = times.map(|at| format_timestamp(Timestamp(at)));
        let message = format!("the backups in \"{}\" are of clusters that have diverged", self.store.name());
        let detail = format!(
            "Cluster {copy:016x} was restored from cluster {original:016x} at {restored}, and may be only a test copy. \
             Their latest backups are as of {of_copy} and {of_original}."
        );
        let hint = "Choose one with --from-cluster ID, or WITH (from_cluster = 'ID'). To choose for all restores, \
                    make one backup of the right cluster with --take-over, or WITH (take_over).";
        Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_detail(detail).with_hint(hint))
    }

    /// A remark for the result of a backup whose restore would have to choose between its cluster and an original.
    pub fn dispute(&self, new: &Manifest) -> Option<String> {
        let origin = self.successions().rival_original(new.cluster)?;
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
