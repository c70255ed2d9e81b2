//! The health checks of jobs. The rules are the same for every kind, so a new kind of job is covered by [`Check::Job`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jobs::{BACKUP, Job, JobState, last_backups, open_failures, protection_owner};
use keyspace::Timestamp;
use monitor::brief;

use super::problem::{Check, Problem};

/// The time that a due job may take to find a node, and that a backup may be late.
const GRACE: Duration = Duration::from_secs(30);
/// For jobs that follow the stream of changes.
const LAG_MAX: Duration = Duration::from_secs(600);

/// The health sentence needs no login, so it cannot contain a job's destination or its error message.
const DETAILS: &str = "`cairn job ls` shows its target and the reason.";

/// The due jobs that no node runs, by id and epoch, with the time at which that was first seen.
pub(super) type Unclaimed = BTreeMap<(u64, u64), u64>;

pub(super) struct JobChecks<'a> {
    /// Oldest first.
    pub jobs: &'a [Job],
    /// Of the unfinished backup schedules, by job.
    pub intervals_ms: BTreeMap<u64, u64>,
    /// How far the unfinished jobs that follow changes have got.
    pub positions: BTreeMap<u64, Timestamp>,
    pub now_ms: u64,
}

impl JobChecks<'_> {
    pub fn unclaimed(&self, previous: &Unclaimed) -> Unclaimed {
        let due = self.jobs.iter().filter(|job| job.is_adoptable(self.now_ms)).map(|job| (job.id, job.epoch));
        due.map(|key| (key, previous.get(&key).copied().unwrap_or(self.now_ms))).collect()
    }

    pub fn problems(&self, unclaimed: &Unclaimed) -> Vec<Problem> {
        let failures = open_failures(self.jobs, self.now_ms).into_iter().filter_map(|(job, count)| failure(job, count));
        let stalls = self.jobs.iter().filter_map(|job| self.stall(job, unclaimed));
        let overdue = self.jobs.iter().filter_map(|job| self.overdue(job));
        failures.chain(stalls).chain(overdue).collect()
    }

    pub fn sound_owners(&self) -> BTreeSet<String> {
        let sound = self.jobs.iter().filter(|job| job.state() == JobState::Running && job.error.is_none());
        sound.map(|job| protection_owner(job.id)).collect()
    }

    /// The end of the last successful backup, to the destination of `schedule` or to any.
    pub fn last_backup_ms(&self, schedule: Option<&Job>) -> Option<u64> {
        let backups = last_backups(self.jobs).into_values();
        let wanted = backups.filter(|job| schedule.is_none_or(|schedule| schedule.description == job.description));
        wanted.filter_map(|job| job.finished_ms).max()
    }

    pub fn longest_lag(&self, check: Check) -> Duration {
        self.jobs.iter().filter(|job| check_of(job) == check).filter_map(|job| self.lag(job)).max().unwrap_or_default()
    }

    fn lag(&self, job: &Job) -> Option<Duration> {
        Some(self.since(self.positions.get(&job.id)?.unix_ms()))
    }

    fn since(&self, unix_ms: u64) -> Duration {
        Duration::from_millis(self.now_ms.saturating_sub(unix_ms))
    }

    /// Reports an unfinished job that is failing, is due but runs on no node, or lags too far behind.
    fn stall(&self, job: &Job, unclaimed: &Unclaimed) -> Option<Problem> {
        let waited = unclaimed.get(&(job.id, job.epoch)).map(|since_ms| self.since(*since_ms));
        let error = job.error.as_ref().filter(|_| matches!(job.state(), JobState::Running | JobState::Paused));
        let retried = job.retries.as_ref().filter(|retries| retries.is_persistent(self.now_ms));
        let sqlstate = error.map(|error| &error.sqlstate).or(retried.map(|retries| &retries.sqlstate));
        let trouble = match (sqlstate, waited, self.lag(job)) {
            (Some(sqlstate), _, _) if job.state() == JobState::Paused => format!("is paused with error {sqlstate}"),
            (Some(sqlstate), _, _) => format!("is failing with error {sqlstate}"),
            (_, Some(waited), _) if waited >= GRACE => "is due, but no node runs it".to_owned(),
            (_, _, Some(lag)) if lag >= LAG_MAX => format!("is {} behind", brief(lag)),
            _ => return None,
        };
        let text = format!("The {} job {} {trouble}.", job.kind, job.id);
        let text = if error.is_some() { format!("{text} {DETAILS}") } else { text };
        Some(Problem { check: check_of(job), subject: job.id.to_string(), text })
    }

    /// A schedule, even a paused one, whose destination has had no backup for two intervals.
    fn overdue(&self, schedule: &Job) -> Option<Problem> {
        let interval = Duration::from_millis(*self.intervals_ms.get(&schedule.id)?);
        let last_ms = self.last_backup_ms(Some(schedule));
        let age = self.since(last_ms.unwrap_or(0).max(schedule.created_ms));
        (age >= 2 * interval + GRACE).then(|| Problem {
            check: Check::BackupAge,
            subject: schedule.id.to_string(),
            text: format!("The backup schedule {} has completed no backup for {}.", schedule.id, brief(age)),
        })
    }
}

/// `job` is the last of `count` failures in a row.
fn failure(job: &Job, count: usize) -> Option<Problem> {
    let (Job { id, kind, description, .. }, sqlstate) = (job, &job.error.as_ref()?.sqlstate);
    let what = match count {
        1 => format!("The {kind} job {id} has failed"),
        _ => format!("{count} {kind} jobs in a row have failed, most recently job {id}"),
    };
    let text = format!("{what} with error {sqlstate}. {DETAILS}");
    Some(Problem { check: check_of(job), subject: format!("{kind} {description}"), text })
}

fn check_of(job: &Job) -> Check {
    match job.kind.as_str() {
        BACKUP | backup::SCHEDULE => Check::Backup,
        changes::feed::JOB_KIND => Check::Feed,
        changes::subscribe::JOB_KIND => Check::Subscription,
        jobs::INCREMENTAL_VIEW => Check::View,
        _ => Check::Job,
    }
}

#[cfg(test)]
mod tests {
    use jobs::JobState::{Canceled, Failed, Running, Succeeded};
    use jobs::{JobError, Retries};

    use super::*;

    fn series(kind: &str, states: &[JobState]) -> Vec<Job> {
        let job = |(id, state): (u64, &JobState)| Job {
            id,
            kind: kind.to_owned(),
            state: (*state).into(),
            needs_attention: *state == Failed,
            finished_ms: (*state != Running).then_some(0),
            error: (*state == Failed).then(|| JobError { sqlstate: "58030".to_owned(), ..JobError::default() }),
            ..Job::default()
        };
        (1..).zip(states).map(job).collect()
    }

    fn at(jobs: &[Job], time: Duration) -> JobChecks<'_> {
        JobChecks { jobs, intervals_ms: BTreeMap::new(), positions: BTreeMap::new(), now_ms: time.as_millis() as u64 }
    }

    fn text(checks: &JobChecks<'_>) -> String {
        checks.problems(&Unclaimed::new()).into_iter().map(|problem| problem.text).collect()
    }

    #[test]
    fn a_failure_lasts_until_it_is_mended_dismissed_or_old() {
        let mut backups = series(BACKUP, &[Failed, Succeeded, Failed, Canceled, Failed, Running]);
        let expected = format!("2 backup jobs in a row have failed, most recently job 5 with error 58030. {DETAILS}");
        assert_eq!(text(&at(&backups, GRACE)), expected);
        assert_eq!(text(&at(&backups[..2], GRACE)), "");
        assert_eq!(text(&at(&backups, Duration::from_secs(7 * 24 * 3600))), "");
        backups[4].needs_attention = false;
        assert_eq!(text(&at(&backups, GRACE)), "");
        assert_eq!(text(&at(&series("changefeed", &[Failed, Running]), GRACE)), "");
    }

    #[test]
    fn a_job_without_an_error_can_be_stalled() {
        let feeds = series("changefeed", &[Running]);
        let lagging = JobChecks { positions: BTreeMap::from([(1, Timestamp::ZERO)]), ..at(&feeds, LAG_MAX) };
        assert_eq!(text(&lagging), "The changefeed job 1 is 10 min behind.");

        let (first, second) = (at(&feeds, GRACE), at(&feeds, 2 * GRACE));
        let unclaimed = first.unclaimed(&Unclaimed::new());
        assert!(first.problems(&unclaimed).is_empty());
        let problems = second.problems(&second.unclaimed(&unclaimed));
        assert_eq!(problems[0].text, "The changefeed job 1 is due, but no node runs it.");

        let retries = Retries { first_ms: 0, last_ms: 30_000, sqlstate: "40001".to_owned() };
        let retried = [Job { retries: Some(Box::new(retries)), ..feeds[0].clone() }];
        assert_eq!(text(&at(&retried, GRACE)), "The changefeed job 1 is failing with error 40001.");
    }
}
