//! Jobs on real replicas, under a paused clock.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::BoxFuture;
use env::sync::Mutex;
use keyspace::{NodeId, Timestamp};
use kv_cluster::Cluster;
use sqlstate::{SqlError, SqlResult};
use tokio::sync::watch;

use crate::history::HISTORY_MAX;
use crate::{BACKUP, JobUpdate, lasting_protection_owner, protection_owner};
use crate::{Control, Job, JobKind, JobState, Jobs, NewJob, ProtectedTimestamps, Protection, Runner};

const STEPS: u8 = 20;

/// The details of a job that never stores a checkpoint.
const STUCK: &str = "stuck";
/// The details of a job whose task unwinds.
const PANICS: &str = "panics";
/// The details of a job that always meets a transient error.
const CONFLICTS: &str = "conflicts";

/// Takes one step a second. The details may name a step that fails.
struct Counter {
    jobs: Jobs,
    cluster: Arc<Cluster>,
    log: Mutex<Vec<String>>,
}

impl JobKind for Counter {
    fn run<'a>(&'a self, job: &'a Job, details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            assert_ne!(details, PANICS);
            if details == CONFLICTS {
                return Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, "conflict"));
            }
            if details == STUCK {
                self.log.lock().push("stuck".to_owned());
                return std::future::pending().await;
            }
            for step in job.checkpoint.first().map_or(0, |last| last + 1)..STEPS {
                if details.first() == Some(&step) {
                    return Err(SqlError::new(sqlstate::DISK_FULL, "no space"));
                }
                self.jobs.update(job.lease(), |update| update.job.checkpoint = vec![step].into()).await?;
                self.log.lock().push(step.to_string());
                self.jobs.env.sleep(Duration::from_secs(1)).await;
            }
            self.jobs.update(job.lease(), |update| update.succeed("counted")).await.map(drop)
        })
    }

    fn revert<'a>(&'a self, _job: &'a Job, _details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            self.log.lock().push("reverted".to_owned());
            Ok(())
        })
    }
}

impl Counter {
    async fn new() -> Arc<Counter> {
        let cluster = Cluster::start(kv_cluster::env(), 1, []).await;
        Arc::new(Counter { jobs: Jobs::new(cluster.env(), cluster.gateway()), cluster, log: Mutex::default() })
    }

    /// The node stops when the result is dropped.
    fn start_node(self: &Arc<Self>, node: u64) -> watch::Sender<bool> {
        self.start_runner(node, self.handle())
    }

    /// The handle of another process.
    fn handle(&self) -> Jobs {
        let mut jobs = self.jobs.clone();
        (jobs.running, jobs.is_closed) = Default::default();
        jobs
    }

    fn start_runner(self: &Arc<Self>, node: u64, jobs: Jobs) -> watch::Sender<bool> {
        let stopping = watch::Sender::new(false);
        let runner = Runner::new(jobs, NodeId(node), [("count", self.clone() as Arc<dyn JobKind>)]);
        self.jobs.env.spawn("jobs", runner.run(stopping.subscribe()));
        stopping
    }

    async fn create(&self, new: NewJob) -> Job {
        self.jobs.create(&NewJob { kind: "count", ..new }).await.unwrap()
    }

    async fn sleep(&self, millis: u64) {
        self.jobs.env.sleep(Duration::from_millis(millis)).await;
    }

    fn took_each_step_once(&self) -> bool {
        self.log.lock().iter().cloned().eq((0..STEPS).map(|step| step.to_string()))
    }
}

#[tokio::test(start_paused = true)]
async fn another_node_continues_from_the_checkpoint() {
    let counter = Counter::new().await;
    let first = counter.start_node(1);
    let id = counter.create(NewJob::default()).await.id;
    counter.sleep(500).await;
    let _second = counter.start_node(2);
    counter.sleep(10_000).await;
    let deposed = counter.jobs.get(id).await.unwrap();
    assert_eq!(deposed.node, Some(1), "a renewed lease is not taken away");
    drop(first);
    counter.sleep(9_000).await;
    assert!(counter.jobs.update(deposed.lease(), |update| update.succeed("stale")).await.is_err());
    let job = counter.jobs.wait(id).await.unwrap();
    assert_eq!((job.state(), job.node, job.result.as_deref()), (JobState::Succeeded, Some(2), Some("counted")));
    assert!(counter.took_each_step_once());
}

#[tokio::test(start_paused = true)]
async fn a_paused_job_makes_no_progress_until_it_is_resumed() {
    let counter = Counter::new().await;
    let _node = counter.start_node(1);
    let id = counter.create(NewJob::default()).await.id;
    counter.sleep(3_500).await;
    counter.jobs.control(id, Control::Pause).await.unwrap();
    counter.sleep(60_000).await;
    assert_eq!((counter.jobs.get(id).await.unwrap().state(), counter.log.lock().len()), (JobState::Paused, 4));
    counter.jobs.control(id, Control::Resume).await.unwrap();
    assert_eq!(counter.jobs.wait(id).await.unwrap().state(), JobState::Succeeded);
    assert!(counter.took_each_step_once());
    assert_eq!(counter.jobs.control(id, Control::Pause).await.unwrap_err().state(), "55000");
    assert_eq!(counter.jobs.control(id + 1, Control::Pause).await.unwrap_err().state(), "42704");
}

#[tokio::test(start_paused = true)]
async fn failed_canceled_and_abandoned_jobs_are_reverted() {
    let counter = Counter::new().await;
    let _node = counter.start_node(1);
    let failed = counter.create(NewJob { details: vec![2].into(), ..NewJob::default() }).await.id;
    let canceled = counter.create(NewJob::default()).await.id;
    let abandoned = counter.create(NewJob { is_client_driven: true, ..NewJob::default() }).await.id;
    counter.jobs.control(canceled, Control::Cancel).await.unwrap();
    for (id, state) in [(failed, "53100"), (canceled, "57014"), (abandoned, "08000")] {
        assert_eq!(counter.jobs.wait(id).await.unwrap().failure().unwrap().state(), state);
        assert!(counter.jobs.details(id).await.unwrap().is_empty());
    }
    assert_eq!(counter.log.lock().iter().filter(|line| *line == "reverted").count(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_job_whose_nodes_keep_dying_is_paused_for_growing_intervals() {
    let counter = Counter::new().await;
    let id = counter.create(NewJob { details: STUCK.into(), ..NewJob::default() }).await.id;
    // Each node dies once it runs the job.
    let mut pauses = Vec::new();
    for node in 1..=8 {
        let (_node, mut seconds) = (counter.start_node(node), 0);
        while counter.log.lock().len() < node as usize {
            counter.sleep(1_000).await;
            let job = counter.jobs.get(id).await.unwrap();
            seconds += u32::from(job.state() == JobState::Paused && job.error.unwrap().sqlstate == "57P02");
        }
        pauses.push((seconds + 1) / 15);
    }
    assert_eq!(pauses, [0, 0, 0, 0, 0, 1, 2, 4]);

    let _node = counter.start_node(9);
    counter.sleep(10_000).await;
    counter.jobs.control(id, Control::Pause).await.unwrap();
    counter.sleep(200_000).await;
    assert_eq!(counter.log.lock().len(), 8, "an operator's pause does not end by itself");
    assert_eq!(counter.jobs.control(id, Control::Resume).await.unwrap().error, None);
    counter.sleep(10_000).await;
    assert_eq!(counter.log.lock().len(), 9);
}

#[tokio::test(start_paused = true)]
async fn a_client_can_renew_its_lease_after_a_jump_of_the_oracle() {
    let counter = Counter::new().await;
    let _node = counter.start_node(1);
    let job = counter.create(NewJob { is_client_driven: true, ..NewJob::default() }).await;
    counter.sleep(3_000).await;
    counter.cluster.oracle().advance_to(counter.jobs.env.wall_ms() + 3_600_000);
    counter.sleep(4_000).await;
    assert_eq!(counter.jobs.update(job.lease(), |_| {}).await.unwrap().state(), JobState::Running);
}

#[tokio::test(start_paused = true)]
async fn a_job_beside_one_that_kills_its_nodes_is_not_paused() {
    for killer in 0..2 {
        let counter = Counter::new().await;
        let stuck = async || counter.create(NewJob { details: STUCK.into(), ..NewJob::default() }).await.id;
        let ids = [stuck().await, stuck().await];
        let job = async |index: usize| counter.jobs.get(ids[index]).await.unwrap();
        for node in 1..=6 {
            let _node = counter.start_node(node);
            counter.sleep(10_000).await;
            while job(killer).await.node.is_some_and(|last| last != node) {
                counter.sleep(10_000).await;
            }
        }
        assert_eq!((job(killer).await.state(), job(1 - killer).await.node), (JobState::Paused, Some(6)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_that_keeps_panicking_is_paused() {
    let counter = Counter::new().await;
    let _node = counter.start_node(1);
    let id = counter.create(NewJob { details: PANICS.into(), ..NewJob::default() }).await.id;
    counter.sleep(40_000).await;
    assert_eq!(counter.jobs.get(id).await.unwrap().state(), JobState::Paused);
}

#[tokio::test(start_paused = true)]
async fn a_rolling_restart_counts_no_crash() {
    let counter = Counter::new().await;
    let id = counter.create(NewJob { details: STUCK.into(), ..NewJob::default() }).await.id;
    for node in 1..=8 {
        let jobs = counter.handle();
        let _node = counter.start_runner(node, jobs.clone());
        counter.sleep(10_000).await;
        jobs.hand_over(NodeId(node)).await.unwrap();
        counter.sleep(10_000).await;
    }
    let job = counter.jobs.get(id).await.unwrap();
    assert_eq!((job.state(), job.crashes, counter.log.lock().len()), (JobState::Running, 0, 8));
}

/// The owners of the protections.
struct Owners(Mutex<Vec<String>>);

impl ProtectedTimestamps for Owners {
    fn protect<'a>(&'a self, owner: &'a str, _at: Timestamp, _ttl: Duration) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            self.0.lock().push(owner.to_owned());
            Ok(())
        })
    }

    fn release<'a>(&'a self, owner: &'a str) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            self.0.lock().retain(|it| it != owner);
            Ok(())
        })
    }

    fn list(&self) -> BoxFuture<'_, SqlResult<Vec<Protection>>> {
        Box::pin(async move {
            Ok(self.0.lock().iter().map(|owner| Protection { owner: owner.clone(), expires: Timestamp::MAX }).collect())
        })
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_protection_of_a_job_that_has_ended_is_stale() {
    let counter = Counter::new().await;
    let _node = counter.start_node(1);
    let (ended, paused) = (counter.create(NewJob::default()).await.id, counter.create(NewJob::default()).await.id);
    counter.jobs.control(paused, Control::Pause).await.unwrap();
    counter.jobs.wait(ended).await.unwrap();
    let kept = [protection_owner(paused), lasting_protection_owner(ended), "slot 1".to_owned()];
    let owners = Owners(Mutex::new([&kept[..], &[protection_owner(ended)]].concat()));
    counter.jobs.release_stale_protections(&owners).await.unwrap();
    assert_eq!(*owners.0.lock(), kept);
}

#[tokio::test(start_paused = true)]
async fn retries_without_progress_become_persistent() {
    let counter = Counter::new().await;
    let _node = counter.start_node(1);
    let id = counter.create(NewJob { details: CONFLICTS.into(), ..NewJob::default() }).await.id;
    for is_persistent in [false, true] {
        counter.sleep(20_000).await;
        let retries = counter.jobs.get(id).await.unwrap().retries.unwrap();
        assert_eq!((retries.sqlstate.as_str(), retries.is_persistent(retries.last_ms)), ("40001", is_persistent));
        assert!(!retries.is_persistent(retries.last_ms + 30_000));
    }
}

#[tokio::test(start_paused = true)]
async fn a_record_holds_only_the_ends_of_a_long_text() {
    let text = format!("<{}>", "é".repeat(100_000));
    let job = Counter::new().await.create(NewJob { description: text.clone(), ..NewJob::default() }).await;
    let error = SqlError::new(sqlstate::INTERNAL_ERROR, text.clone()).with_detail(text.clone()).with_hint(text);
    let error = crate::JobError::from(&error);
    for stored in [job.description, error.message, error.detail.unwrap(), error.hint.unwrap()] {
        assert!(stored.len() < 9000 && stored.starts_with('<') && stored.ends_with('>'));
    }
}

#[tokio::test(start_paused = true)]
async fn open_failures_and_last_backups_outlast_the_history() {
    let (counter, error) = (Counter::new().await, SqlError::new(sqlstate::DISK_FULL, "no space"));
    let jobs = &counter.jobs;
    let run = async |kind: &'static str, description: &str, state: JobState| {
        let job = jobs.create(&NewJob { kind, description: description.to_owned(), ..NewJob::default() }).await;
        let finish = |update: &mut JobUpdate| {
            update.job.error = (state == JobState::Failed).then(|| (&error).into());
            update.finish(state);
        };
        jobs.update(job.unwrap().lease(), finish).await.unwrap().id
    };
    let outdated = async || -> Vec<u64> {
        let all = jobs.list().await.unwrap();
        all[..all.len() - 1 - HISTORY_MAX as usize].iter().map(|job| job.id).collect()
    };
    run(BACKUP, "to a", JobState::Succeeded).await;
    run(BACKUP, "to a", JobState::Failed).await;
    let last_of_a = run(BACKUP, "to a", JobState::Succeeded).await;
    let last_of_b = run(BACKUP, "to b", JobState::Succeeded).await;
    let failed_backup = run(BACKUP, "to b", JobState::Failed).await;
    run("feed", "repeated", JobState::Failed).await;
    run("feed", "repeated", JobState::Canceled).await;
    let failed_feed = run("feed", "dead", JobState::Failed).await;
    for _ in 0..=HISTORY_MAX {
        run("count", "", JobState::Succeeded).await;
    }
    assert_eq!(outdated().await, [last_of_a, last_of_b, failed_backup, failed_feed]);
    assert!(jobs.dismiss(failed_feed).await.unwrap());
    run("count", "", JobState::Succeeded).await;
    assert_eq!(outdated().await, [last_of_a, last_of_b, failed_backup]);
}

#[tokio::test(start_paused = true)]
async fn one_job_is_created_for_a_subject_while_other_jobs_keep_changing() {
    let counter = Counter::new().await;
    for _ in 0..8 {
        let lease = counter.create(NewJob { is_client_driven: true, ..NewJob::default() }).await.lease();
        let jobs = counter.handle();
        counter.jobs.env.spawn("renewals", async move { while jobs.update(lease, |_| {}).await.is_ok() {} });
    }
    counter.cluster.set_latency(Duration::from_millis(50));
    let create = || counter.create(NewJob { subject: Some(7), ..NewJob::default() });
    let (first, second) = tokio::join!(create(), create());
    assert_eq!((first.id, second.id), (9, 9));
}

/// A retry would queue behind the next renewal, which on a slow link has always begun by then.
#[tokio::test(start_paused = true)]
async fn an_update_that_has_waited_for_another_continues_from_its_result() {
    let counter = Counter::new().await;
    let lease = counter.create(NewJob { is_client_driven: true, ..NewJob::default() }).await.lease();
    let mut first = counter.jobs.begin_update(lease).await.unwrap();
    first.job.checkpoint = "first".into();
    let commit_later = async {
        counter.sleep(100).await;
        first.commit().await.unwrap()
    };
    let (second, _) = tokio::join!(counter.jobs.begin_update(lease), commit_later);
    let mut second = second.unwrap();
    assert_eq!(second.job.checkpoint, "first");
    second.succeed("done");
    assert_eq!(second.commit().await.unwrap().state(), JobState::Succeeded);
}
