//! Decides which cluster may write to an archive.
//!
//! A restore takes the latest backup, so a backup of another cluster would silently replace the data that the archive is meant
//! to protect. An archive therefore belongs to the cluster that made its latest backup. No file records the owner, so the
//! archives of earlier releases have one too.

use keyspace::Timestamp;
use sqlstate::{SqlError, SqlResult};

use super::chain::Backups;
use super::format::Manifest;
use crate::protocol::{ActiveJobs, Origin};
use crate::time::format_timestamp;

impl Backups {
    /// Fails unless the archive is empty, belongs to the cluster, or belongs to the one that it has replaced.
    pub fn check_owner(&self, writer: &ActiveJobs) -> SqlResult<()> {
        let begun = || self.incomplete().find(|(_, plan)| !plan.is_deletion()).map(|(_, plan)| &plan.manifest);
        let Some(owner) = self.complete().next_back().map(|(_, latest)| latest).or_else(begun) else { return Ok(()) };
        // An original that has made a backup since the restore is still in use, and the writer is only a copy of it.
        let is_replaced = |origin: Origin| origin.cluster == owner.cluster && owner.at <= origin.restored_at;
        if owner.cluster == writer.cluster || writer.origin.is_some_and(is_replaced) {
            return Ok(());
        }
        let hint = "Use another destination, or restore this cluster from this one first. If restores should get this \
                    cluster's data from now on, make one backup with --take-over, or WITH (take_over).";
        Err(self.refusal("belong to another cluster", owner).with_hint(hint))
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
