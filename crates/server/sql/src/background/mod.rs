//! The kinds of jobs, and the start of their runner.

mod index_upgrade;
mod own_task;
mod rewrite;
mod session;
mod subscription;
mod ttl;
mod vector_merge;
mod views;

use std::sync::Arc;

use changes::feed::{self, FeedJobs};
use jobs::{JobKind, Runner};
use tokio::sync::watch;

use self::index_upgrade::IndexUpgrades;
use self::own_task::InOwnTask;
use self::ttl::TtlJobs;
use self::vector_merge::VectorJobs;
use self::views::ViewJobs;
use crate::services::Server;
use crate::services::job::JobsConfig;
use crate::services::job_service::JobService;

impl Server {
    /// Lets this node create and run jobs until `stopping` is set. Call it after [`Server::register_cluster`].
    pub fn start_jobs(self: &Arc<Self>, config: JobsConfig, stopping: watch::Receiver<bool>) {
        let service = self.views().jobs.get_or_init(|| Arc::new(JobService::new(self, config)));
        let ttl = Arc::new(TtlJobs { server: self.clone(), jobs: service.jobs.clone() });
        let kinds = std::iter::once((ttl::KIND, ttl.clone() as Arc<dyn JobKind>));
        let kinds = kinds.chain(subscription::start(self, service, stopping.clone()));
        let views = Arc::new(ViewJobs { server: self.clone(), service: service.clone() });
        let kinds = kinds.chain([(jobs::INCREMENTAL_VIEW, views.clone() as Arc<dyn JobKind>)]);
        let feeds: Arc<dyn JobKind> = Arc::new(FeedJobs(service.changes.clone()));
        let kinds = kinds.chain([(feed::JOB_KIND, feeds)]);
        let rewrites: Arc<dyn JobKind> = Arc::new(rewrite::Rewrites(self.clone()));
        let kinds = kinds.chain([(jobs::TABLE_REWRITE, rewrites)]);
        let upgrades = Arc::new(IndexUpgrades { server: self.clone(), jobs: service.jobs.clone() });
        let kinds = kinds.chain([(index_upgrade::KIND, upgrades.clone() as Arc<dyn JobKind>)]);
        let vectors = Arc::new(VectorJobs { server: self.clone(), jobs: service.jobs.clone() });
        let kinds = kinds.chain([(jobs::VECTOR_INDEX, vectors.clone() as Arc<dyn JobKind>)]);
        let env = &self.config.env;
        let kinds =
            kinds.map(|(name, kind)| (name, Arc::new(InOwnTask { env: env.clone(), kind }) as Arc<dyn JobKind>));
        // These evaluate no expressions.
        let kinds = kinds.chain(backup::job_kinds(&service.backup));
        let runner = Runner::new(service.jobs.clone(), self.config.node, kinds);
        self.config.env.spawn("jobs", runner.run(stopping.clone()));
        self.spawn_until("replication slots", stopping.clone(), changes::publish::maintain(service.changes.clone()));
        self.spawn_until("incremental views", stopping.clone(), async move { views.maintain().await });
        self.spawn_until("vector indexes", stopping.clone(), async move { vectors.maintain().await });
        self.spawn_until("stale protections", stopping.clone(), self.clone().keep_releasing_stale_protections());
        self.spawn_until("index upgrades", stopping.clone(), async move { upgrades.maintain().await });
        self.spawn_until(
            "backup schedules",
            stopping.clone(),
            backup::watch_scheduled_archives(service.backup.clone()),
        );
        self.spawn_until("row ttl", stopping, async move { ttl.maintain().await });
    }

    fn spawn_until(
        &self,
        name: &'static str,
        mut stopping: watch::Receiver<bool>,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        self.config.env.spawn(name, async move {
            tokio::select! {
                biased;
                _stopped = stopping.wait_for(|stopping| *stopping) => {}
                () = task => {}
            }
        });
    }
}
