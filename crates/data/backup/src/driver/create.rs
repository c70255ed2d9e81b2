//! Makes a backup: plans it, writes its files in parallel, completes it, and deletes expired backups.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use jobs::Job;
use keyspace::Timestamp;
use sqlstate::SqlResult;

use super::Driver;
use crate::archive::{Backups, Manifest};
use crate::options::BackupOptions;
use crate::protocol::{ActiveJobs, BackupPlan, Call, FinishBackup, Pack, Packed, PlanBackup, Task, Written};
use crate::time::{backup_name, format_timestamp};

const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);

/// Whether the job of another cluster still runs is unknown, so its incomplete backup is deleted only at this age.
const ABANDONED_AFTER_MS: u64 = 7 * 24 * 3_600_000;

impl Driver<'_> {
    /// Makes the job's backup, or continues it. Returns the finished job.
    pub async fn back_up(&self, options: &BackupOptions) -> SqlResult<Job> {
        self.supervise(self.run_backup(options)).await
    }

    /// Deletes the data files of the job's backup, unless it is complete.
    pub async fn discard_backup(&self) -> SqlResult<()> {
        let backups = self.archive.backups().await?;
        let active: ActiveJobs = self.call(Call::ListJobs(())).await?;
        let own = backups.incomplete().filter(|(_, plan)| self.is_own(&plan.manifest, &active));
        for name in own.map(|(name, _)| name).collect::<Vec<_>>() {
            self.archive.discard(name).await?;
        }
        Ok(())
    }

    fn is_own(&self, manifest: &Manifest, active: &ActiveJobs) -> bool {
        (manifest.cluster, manifest.job) == (active.cluster, self.lease.job)
    }

    async fn run_backup(&self, options: &BackupOptions) -> SqlResult<Job> {
        // In this order, a backup that has just started is not taken for abandoned.
        let backups = self.archive.backups().await?;
        let active: ActiveJobs = self.call(Call::ListJobs(())).await?;
        let completed = backups.complete().find(|(_, manifest)| self.is_own(manifest, &active));
        let manifest = match completed {
            Some((_, manifest)) => manifest.clone(),
            None => {
                self.delete_abandoned(&backups, &active).await?;
                let plan = self.plan(&backups, &active, options).await?;
                let name = backup_name(Timestamp(plan.manifest.at));
                self.archive.complete(&name, &self.write_files(&name, plan).await?).await?
            }
        };
        let deleted = self.delete_expired(options, active.now_ms).await?;
        let previous = backups.complete().map(|(_, previous)| previous).find(|previous| {
            (previous.cluster, previous.at) == (manifest.cluster, manifest.since) && previous.job != manifest.job
        });
        let (previous_job, result) = (previous.map(|previous| previous.job), describe(&manifest, deleted));
        self.call(Call::FinishBackup(FinishBackup { at: manifest.at, hold_ms: options.hold(), previous_job, result }))
            .await
    }

    async fn delete_abandoned(&self, backups: &Backups, active: &ActiveJobs) -> SqlResult<()> {
        let is_abandoned = |manifest: &Manifest| match manifest.cluster == active.cluster {
            true => !active.jobs.contains(&manifest.job),
            false => Timestamp(manifest.at).unix_ms() + ABANDONED_AFTER_MS < active.now_ms,
        };
        let abandoned = backups.incomplete().filter(|(_, plan)| is_abandoned(&plan.manifest));
        for name in abandoned.map(|(name, _)| name).collect::<Vec<_>>() {
            self.archive.delete_unless_complete(name).await?;
        }
        Ok(())
    }

    async fn delete_expired(&self, options: &BackupOptions, now_ms: u64) -> SqlResult<usize> {
        let Some(keep_ms) = options.keep_ms else { return Ok(0) };
        let expired = self.archive.backups().await?.expired(now_ms.saturating_sub(keep_ms));
        for name in &expired {
            self.archive.delete(name).await?;
        }
        Ok(expired.len())
    }

    /// The plan that an earlier run of the job has saved, or a new one.
    async fn plan(&self, backups: &Backups, active: &ActiveJobs, options: &BackupOptions) -> SqlResult<BackupPlan> {
        if let Some((_, saved)) = backups.incomplete().find(|(_, plan)| self.is_own(&plan.manifest, active)) {
            return Ok(saved.clone());
        }
        let mut request = PlanBackup { as_of: options.as_of, ..PlanBackup::default() };
        if let Some((name, previous)) = backups.latest().ok().filter(|(_, latest)| latest.cluster == active.cluster) {
            // An increment on a chain that has lost a file could not be restored.
            let chain = self.archive.whole_chain(backups, name).await.unwrap_or_default();
            let full_at_ms = chain.first().map(|(_, full)| Timestamp(full.at).unix_ms());
            let extends_chain = !options.full && full_at_ms.is_some_and(|ms| active.now_ms < ms + options.full_every());
            (request.previous_at, request.parent) = (Some(previous.at), extends_chain.then(|| name.to_owned()));
        }
        let plan: BackupPlan = self.call(Call::PlanBackup(request)).await?;
        self.archive.begin(&backup_name(Timestamp(plan.manifest.at)), &plan).await?;
        Ok(plan)
    }

    async fn write_files(&self, name: &str, plan: BackupPlan) -> SqlResult<Manifest> {
        let BackupPlan { mut manifest, tasks, total_bytes } = plan;
        let mut waiting: VecDeque<(usize, Task)> = interleave_nodes(tasks).into_iter().enumerate().collect();
        let mut unfinished: BTreeMap<usize, Task> = waiting.iter().cloned().collect();
        let (mut running, mut saved_at) = (FuturesUnordered::new(), self.env.now());
        loop {
            while running.len() < self.cluster.parallel_files()
                && let Some((id, task)) = waiting.pop_front()
            {
                let pack = Pack { task, since: manifest.since, at: manifest.at };
                running.push(async move { (id, self.write_anywhere(name, pack).await) });
            }
            let Some((id, written)) = running.next().await else { return Ok(manifest) };
            let Written { file, rest } = written?;
            manifest.files.extend(file);
            unfinished.remove(&id);
            if let Some(rest) = rest {
                unfinished.insert(id, rest.clone());
                waiting.push_front((id, rest));
            }
            let bytes_left: u64 = unfinished.values().map(|task| task.bytes).sum();
            self.set_progress(total_bytes.saturating_sub(bytes_left), total_bytes);
            if self.env.now().since(saved_at) >= CHECKPOINT_INTERVAL {
                let tasks = unfinished.values().cloned().collect();
                self.archive
                    .save_progress(name, &BackupPlan { manifest: manifest.clone(), tasks, total_bytes })
                    .await?;
                saved_at = self.env.now();
            }
        }
    }

    async fn write_anywhere(&self, name: &str, pack: Pack) -> SqlResult<Written> {
        match self.cluster.delegate(name, &pack).await {
            Some(written) => Ok(written),
            None => self.archive.write_packed(name, self.call::<Packed>(Call::Pack(pack)).await?).await,
        }
    }
}

/// Orders the tasks so that those which run at the same time are on different nodes.
fn interleave_nodes(tasks: Vec<Task>) -> Vec<Task> {
    let mut counts: BTreeMap<Option<u64>, usize> = BTreeMap::new();
    let with_turn = |task: Task| (*counts.entry(task.node).and_modify(|count| *count += 1).or_default(), task);
    let mut tasks: Vec<(usize, Task)> = tasks.into_iter().map(with_turn).collect();
    tasks.sort_by_key(|(turn, _)| *turn);
    tasks.into_iter().map(|(_, task)| task).collect()
}

fn describe(manifest: &Manifest, deleted: usize) -> String {
    let (kind, at, bytes) = (manifest.kind(), Timestamp(manifest.at), manifest.bytes());
    let made = format!("{kind} backup {} as of {}, {bytes} bytes", backup_name(at), format_timestamp(at));
    if deleted == 0 { made } else { format!("{made}; expired backups deleted: {deleted}") }
}
