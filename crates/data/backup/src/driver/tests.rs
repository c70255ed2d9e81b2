//! Backups that overlap, or come from different clusters. The clusters are fakes, which can stop a job at a request.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use env::sync::Mutex;
use env::{BoxFuture, Env};
use external::{ExternalDir, Store};
use jobs::{Job, Lease};
use keyspace::Timestamp;
use keyspace::cluster_version::FLOOR;
use prost::Message;
use sqlstate::SqlResult;
use tokio::sync::Notify;

use super::Driver;
use crate::SourceCluster;
use crate::archive::{Archive, DataFile, Manifest, Origin};
use crate::block::Block;
use crate::options::BackupOptions;
use crate::protocol::{ActiveJobs, BackupPlan, Call, Cluster, Packed, Request, Task};
use crate::time::backup_name;

/// One archive, and what its clusters share.
struct Site {
    env: Env,
    store: Store,
    archive: Archive,
    clock_ms: AtomicU64,
    active: Mutex<ActiveJobs>,
    resume: Notify,
}

type Stop = fn(&Call) -> bool;

const AT_PLAN: Option<Stop> = Some(|call| matches!(call, Call::PlanBackup(_)));
const AT_FILES: Option<Stop> = Some(|call| matches!(call, Call::Pack(_)));

struct FakeCluster<'a> {
    site: &'a Site,
    id: u64,
    /// The first such request waits for [`Site::resume`].
    stop: Mutex<Option<Stop>>,
}

impl Cluster for FakeCluster<'_> {
    fn call<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, SqlResult<Bytes>> {
        Box::pin(async move {
            let (call, job, cluster) = (request.call.as_ref().unwrap(), request.lease.job, self.id);
            let stop = self.stop.lock().take_if(|stop| stop(call));
            if stop.is_some() {
                self.site.resume.notified().await;
            }
            let now_ms = self.site.tick();
            let response = match call {
                Call::ListJobs(()) => ActiveJobs { cluster, now_ms, ..self.site.active.lock().clone() }.encode_to_vec(),
                Call::PlanBackup(plan) => {
                    let (at, parent) = (Timestamp::new(now_ms, 0).0, plan.parent.clone());
                    let since = plan.previous_at.unwrap_or(at);
                    let manifest = Manifest { since, at, parent, cluster, job, ..Manifest::default() };
                    BackupPlan { manifest, tasks: vec![Task::default()], total_bytes: 1 }.encode_to_vec()
                }
                Call::Pack(_) => {
                    Packed { block: Block::compress(&[])?, file: Some(DataFile::default()), rest: None }.encode_to_vec()
                }
                _ => Job::default().encode_to_vec(),
            };
            Ok(response.into())
        })
    }
}

impl Site {
    async fn new() -> Site {
        let (env, store) = (kv_cluster::env(), Store::of_url("file:a", Some(&ExternalDir::in_memory()), true).unwrap());
        let archive = Archive::create(&env, store.clone(), None).await.unwrap();
        let clock_ms = AtomicU64::new(1_795_233_600_000);
        let active = Mutex::new(ActiveJobs { cluster_version: FLOOR, ..ActiveJobs::default() });
        Site { env, store, archive, clock_ms, active, resume: Notify::new() }
    }

    fn tick(&self) -> u64 {
        self.clock_ms.fetch_add(1, Ordering::Relaxed)
    }

    async fn run(&self, cluster: u64, options: BackupOptions, stop: Option<Stop>) -> SqlResult<Job> {
        let (cluster, job) = (FakeCluster { site: self, id: cluster, stop: Mutex::new(stop) }, self.tick());
        self.active.lock().jobs.push(job);
        let outcome = Driver::new(&self.env, &cluster, &self.archive, Lease { job, epoch: 0 }).back_up(&options).await;
        self.active.lock().jobs.retain(|other| *other != job);
        outcome
    }

    async fn back_up(&self, cluster: u64, options: BackupOptions) {
        self.run(cluster, options, None).await.unwrap();
    }

    /// Makes a backup of cluster 1, and runs `meanwhile` when it has reached `stop`.
    async fn interrupted(&self, stop: Option<Stop>, meanwhile: impl Future<Output = ()>) -> SqlResult<Job> {
        let mut backup = pin!(self.run(1, BackupOptions::default(), stop));
        assert!(self.env.timeout(Duration::from_secs(10), &mut backup).await.is_none());
        meanwhile.await;
        self.resume.notify_one();
        backup.await
    }

    async fn lose_a_file_of_the_latest(&self) {
        let backups = self.archive.backups().await.unwrap();
        let (name, manifest) = backups.latest().unwrap();
        self.store.delete(&format!("{name}/{}", manifest.files[0].name)).await.unwrap();
    }

    /// The kinds of the backups, which must all be intact.
    async fn verified(&self) -> Vec<&'static str> {
        self.archive.verify().await.unwrap().into_iter().map(|backup| backup.kind).collect()
    }
}

/// A full backup that lets all earlier ones expire.
fn replacing() -> BackupOptions {
    BackupOptions { full: true, keep_ms: Some(0), ..BackupOptions::default() }
}

#[tokio::test(start_paused = true)]
async fn retention_keeps_the_chain_of_a_running_increment() {
    let site = Site::new().await;
    site.back_up(1, BackupOptions::default()).await;
    site.back_up(1, BackupOptions::default()).await;
    site.interrupted(AT_FILES, site.back_up(1, replacing())).await.unwrap();
    assert_eq!(site.verified().await, ["full", "incremental", "incremental", "full"]);
    site.back_up(1, replacing()).await;
    assert_eq!(site.verified().await, ["full"]);
}

#[tokio::test(start_paused = true)]
async fn an_increment_whose_parent_expires_before_it_begins_is_planned_again() {
    let site = Site::new().await;
    site.back_up(1, BackupOptions::default()).await;
    site.interrupted(AT_PLAN, site.back_up(1, replacing())).await.unwrap();
    site.back_up(1, BackupOptions::default()).await;
    assert_eq!(site.verified().await, ["full", "incremental", "incremental"]);
}

#[tokio::test(start_paused = true)]
async fn an_increment_fails_if_its_chain_has_lost_a_file() {
    let site = Site::new().await;
    site.back_up(1, BackupOptions::default()).await;
    let error = site.interrupted(AT_FILES, site.lose_a_file_of_the_latest()).await.unwrap_err();
    assert_eq!(error.state(), "58P01");
    assert_eq!(site.archive.backups().await.unwrap().complete().count(), 1);
}

#[tokio::test(start_paused = true)]
async fn retention_does_not_rely_on_a_damaged_full_backup() {
    let site = Site::new().await;
    site.back_up(1, BackupOptions::default()).await;
    site.clock_ms.fetch_add(10_000, Ordering::Relaxed);
    site.back_up(1, BackupOptions { keep_ms: None, ..replacing() }).await;
    site.lose_a_file_of_the_latest().await;
    site.back_up(1, BackupOptions { keep_ms: Some(5000), ..replacing() }).await;
    assert_eq!(site.archive.list().await.unwrap().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn retention_waits_for_a_restore() {
    let site = Site::new().await;
    site.back_up(1, BackupOptions::default()).await;
    site.active.lock().is_restoring = true;
    site.back_up(1, replacing()).await;
    assert_eq!(site.verified().await, ["full", "full"]);
}

#[tokio::test(start_paused = true)]
async fn another_cluster_must_take_over_and_never_deletes_the_backups_of_the_first() {
    let site = Site::new().await;
    let is_refused = async || assert_eq!(site.run(2, replacing(), None).await.unwrap_err().state(), "55006");
    site.interrupted(AT_FILES, is_refused()).await.unwrap();
    is_refused().await;
    let take_over = site.back_up(2, BackupOptions { take_over: true, ..replacing() });
    assert_eq!(site.interrupted(AT_FILES, take_over).await.unwrap_err().state(), "55006");
    site.back_up(2, replacing()).await;
    let backups = site.archive.backups().await.unwrap();
    assert!(backups.complete().map(|(_, manifest)| manifest.cluster).eq([1, 2]));
}

#[tokio::test(start_paused = true)]
async fn an_original_that_takes_its_archive_back_covers_the_time_of_its_copy() {
    let (site, take_over) = (Site::new().await, || BackupOptions { take_over: true, ..BackupOptions::default() });
    site.back_up(1, BackupOptions::default()).await;
    site.back_up(2, take_over()).await;
    let owner = SourceCluster::Owner { restoring_cluster: 1 };
    let of_copy = site.archive.restore_point(None, SourceCluster::Named(2)).await.unwrap();
    site.back_up(1, take_over()).await;
    assert_eq!(site.verified().await, ["full", "full", "incremental"]);
    let of_original = site.archive.restore_point(None, owner).await.unwrap();
    assert_eq!(
        site.archive.restore_point(Some(Timestamp(of_copy.at)), owner).await.unwrap().backup,
        of_original.backup
    );
    site.back_up(3, take_over()).await;
    assert_eq!(
        site.archive.restore_point(Some(Timestamp(of_copy.at)), owner).await.unwrap().backup,
        of_original.backup
    );
}

#[tokio::test(start_paused = true)]
async fn a_restore_must_choose_between_a_cluster_and_its_heir_of_an_earlier_release_until_one_takes_over() {
    for winner in [1, 2] {
        let (site, elsewhere) = (Site::new().await, SourceCluster::Owner { restoring_cluster: 9 });
        site.back_up(1, BackupOptions::default()).await;
        let shared = site.archive.restore_point(None, elsewhere).await.unwrap();
        let [restored_at, at] = [site.tick(), site.tick()].map(|ms| Timestamp::new(ms, 0).0);
        let inherited = Some(Origin { cluster: 1, restored_at });
        let manifest = Manifest { since: at, at, cluster: 2, inherited, ..Manifest::default() };
        let (name, plan) = (backup_name(Timestamp(at)), BackupPlan { manifest, ..BackupPlan::default() });
        site.archive.begin(&name, &plan).await.unwrap();
        site.archive.complete(&name, &plan.manifest).await.unwrap();

        // The heir's schedule goes on, and settles nothing.
        site.back_up(2, replacing()).await;
        assert_eq!(site.run(1, replacing(), None).await.unwrap_err().state(), "55006");
        assert_eq!(site.archive.restore_point(None, elsewhere).await.unwrap_err().state(), "55000");
        assert_eq!(site.archive.restore_point(Some(Timestamp(shared.at)), elsewhere).await.unwrap().at, shared.at);
        site.archive.restore_point(None, SourceCluster::Owner { restoring_cluster: 2 }).await.unwrap();
        for take_over in [true, false] {
            site.back_up(winner, BackupOptions { take_over, ..replacing() }).await;
            let named = site.archive.restore_point(None, SourceCluster::Named(winner)).await.unwrap();
            assert_eq!(site.archive.restore_point(None, elsewhere).await.unwrap(), named);
        }
    }
}
