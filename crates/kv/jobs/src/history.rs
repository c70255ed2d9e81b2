//! The finished jobs that health checks report, and that therefore outlast the history of all others.

use std::collections::{BTreeMap, BTreeSet};

use crate::BACKUP;
use crate::job::{Job, JobState};

/// Finished jobs are deleted once this many newer ones have been created, unless they are [reported](still_reported).
pub(crate) const HISTORY_MAX: u64 = 1000;

/// A failure that was neither fixed nor dismissed is reported for this long.
const FAILURE_RETENTION_MS: u64 = 7 * 24 * 3_600_000;

/// The latest job of each series of failures that needs attention, and the length of the series. `jobs` are oldest first.
///
/// Jobs of one kind and description are attempts at the same work. A later attempt ends the failures before it, but a
/// backup does so only by succeeding.
pub fn open_failures(jobs: &[Job], now_ms: u64) -> Vec<(&Job, usize)> {
    let mut series: BTreeMap<(&str, &str), Vec<&Job>> = BTreeMap::new();
    for job in jobs {
        let failures = series.entry((job.kind.as_str(), job.description.as_str())).or_default();
        let is_seen = !job.needs_attention || job.is_client_driven && job.kind != BACKUP;
        match job.state() {
            JobState::Failed if !is_seen => failures.push(job),
            JobState::Failed | JobState::Succeeded => failures.clear(),
            _ if job.kind == BACKUP => {}
            _ => failures.clear(),
        }
    }
    let latest = series.values().filter_map(|failures| Some((*failures.last()?, failures.len())));
    latest.filter(|(job, _)| job.finished_ms.is_some_and(|ms| now_ms < ms + FAILURE_RETENTION_MS)).collect()
}

/// The successful backup that has ended last, by its description, which names the destination.
pub fn last_backups(jobs: &[Job]) -> BTreeMap<&str, &Job> {
    let mut backups: Vec<&Job> =
        jobs.iter().filter(|job| job.kind == BACKUP && job.state() == JobState::Succeeded).collect();
    backups.sort_by_key(|job| job.finished_ms);
    backups.into_iter().map(|job| (job.description.as_str(), job)).collect()
}

/// The ids of the `outdated` jobs that are kept: the newest [`HISTORY_MAX`] open failures, and as many last backups.
///
/// A job that supersedes one of them is outdated later, and then they are compared here.
pub(crate) fn still_reported(outdated: &[Job], now_ms: u64) -> BTreeSet<u64> {
    let failures: BTreeSet<u64> = open_failures(outdated, now_ms).into_iter().map(|(job, _)| job.id).collect();
    let backups: BTreeSet<u64> = last_backups(outdated).into_values().map(|job| job.id).collect();
    [failures, backups].into_iter().flat_map(|ids| ids.into_iter().rev().take(HISTORY_MAX as usize)).collect()
}
