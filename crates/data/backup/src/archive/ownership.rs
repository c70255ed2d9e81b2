//! Decides which cluster may write to an archive.
//!
//! A restore takes the latest backup, so a backup of another cluster would silently replace the data that the archive is meant
//! to protect. An archive therefore belongs to the cluster that made its latest backup. No file records the owner, so the
//! archives of earlier releases have one too.
//!
//! A cluster that was restored from the archive is no exception. It cannot know whether it replaces the owner or is only a copy.

use keyspace::Timestamp;
use sqlstate::{SqlError, SqlResult};

use super::chain::Backups;
use super::format::Manifest;
use crate::time::format_timestamp;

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
