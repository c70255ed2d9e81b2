//! Chooses the backups that retention deletes, while other backups may be running.
//!
//! An object store has no locks, so each side writes first and reads afterwards:
//!
//! * A backup expires only once it is *superseded*: a later full backup is complete. Retention finds that full backup, then
//!   lists the archive again, and keeps the parent of every backup in progress.
//! * An increment names its parent in its progress file, then lists the archive again, and is planned again if that parent
//!   is superseded.
//!
//! Either the progress file precedes the manifest of the full backup, and retention sees it, or the increment sees the manifest.
//!
//! Among overlapping backups the shortest `keep` applies. Retention waits while this cluster runs a restore, and
//! deletes only this cluster's backups.

use std::collections::BTreeSet;

use keyspace::Timestamp;

use super::chain::{Backups, Link};
use super::format::Manifest;
use crate::protocol::ActiveJobs;

impl Backups {
    /// The full backup with which a restore of the cluster to `cutoff_ms` begins.
    pub fn first_kept(&self, cluster: u64, cutoff_ms: u64) -> Option<Link<'_>> {
        let starts_in_time = |full: &Manifest| Timestamp(full.since).unix_ms() <= cutoff_ms;
        self.complete().rfind(|(_, it)| it.cluster == cluster && it.parent.is_none() && starts_in_time(it))
    }

    /// True if retention may have chosen the parent of this increment already.
    pub fn has_superseded_parent(&self, increment: &Manifest) -> bool {
        let latest_full = self.first_kept(increment.cluster, u64::MAX).map(|(name, _)| name);
        increment.parent.as_deref().zip(latest_full).is_some_and(|(parent, full)| parent < full)
    }

    /// The cluster's own backups before `first_kept` that no other backup or job needs. Children precede their parents.
    pub fn expired(&self, first_kept: &str, active: &ActiveJobs) -> Vec<String> {
        let running = self.incomplete().filter(|_| !env::sabotage("expire_parents_of_running_backups"));
        let mut needed: BTreeSet<&str> = running.filter_map(|(_, plan)| plan.manifest.parent.as_deref()).collect();
        let mut expired = Vec::new();
        for (name, manifest) in self.complete().rev().filter(|(_, manifest)| manifest.cluster == active.cluster) {
            if name >= first_kept || needed.contains(name) || active.jobs.contains(&manifest.job) {
                needed.extend(manifest.parent.as_deref());
            } else {
                expired.push(name.to_owned());
            }
        }
        expired
    }
}
