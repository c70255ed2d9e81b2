//! Makes a backup: plans it, writes its files in parallel, completes it, and deletes expired backups.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use jobs::Job;
use keyspace::Timestamp;
use sqlstate::{SqlError, SqlResult};

use super::Driver;
use crate::archive::{Backups, Manifest};
use crate::options::BackupOptions;
use crate::protocol::{ActiveJobs, BackupPlan, Call, FinishBackup, Pack, Packed, PlanBackup, Task, Written};
use crate::time::{backup_name, format_timestamp};
use crate::upgrade;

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
        let created_ms = active.created_ms.get(&manifest.job).copied().filter(|_| manifest.job_created_ms != 0);
        (manifest.cluster, manifest.job) == (active.cluster, self.lease.job)
            && created_ms.is_none_or(|ms| ms == manifest.job_created_ms)
    }

    async fn run_backup(&self, options: &BackupOptions) -> SqlResult<Job> {
        // List the backups before the jobs, so that a backup that has just started is not mistaken for an abandoned
        // one.
        let mut backups = self.archive.backups().await?;
        let active: ActiveJobs = self.call(Call::ListJobs(())).await?;
        let completed = backups.complete().find(|(_, manifest)| self.is_own(manifest, &active));
        let manifest = match completed {
            Some((_, manifest)) => manifest.clone(),
            None => {
                check_owner(&backups, &active, options)?;
                self.delete_abandoned(&backups, &active).await?;
                let plan = self.plan(backups, &active, options).await?;
                let name = backup_name(Timestamp(plan.manifest.at));
                let mut manifest = self.write_files(&name, plan).await?;
                backups = self.archive.backups().await?;
                check_owner(&backups, &active, options)?;
                manifest.inherited = backups.inheritance().filter(|_| !options.take_over);
                manifest.is_confirmed = options.take_over || backups.is_confirmed(active.cluster);
                self.check_chain(&backups, &manifest).await?;
                self.archive.complete(&name, &manifest).await?
            }
        };
        let retention = self.delete_expired(options, &active).await?;
        let dispute = manifest.inherited.and_then(|_| backups.dispute(&manifest));
        let is_earlier =
            |it: &Manifest| it.cluster == manifest.cluster && it.at < manifest.at && it.job != manifest.job;
        let earlier_jobs: Vec<u64> =
            backups.complete().filter(|(_, it)| is_earlier(it)).map(|(_, it)| it.job).collect();
        let finish = FinishBackup {
            at: manifest.at,
            hold_ms: options.hold(),
            previous_job: earlier_jobs.last().copied(),
            earlier_jobs,
            result: describe(&manifest, [backups.change_of_owner(&manifest), dispute, retention]),
        };
        self.call(Call::FinishBackup(finish)).await
    }

    /// Fails unless a restore will find the new backup, and every file of those that it continues.
    async fn check_chain(&self, backups: &Backups, new: &Manifest) -> SqlResult<()> {
        backups.check_order(new)?;
        let Some(parent) = &new.parent else { return Ok(()) };
        let chain =
            self.archive.whole_chain(backups, parent).await.map_err(|error| match is_store_failure(&error) {
                true => error,
                false => error.with_hint("This increment could not be restored without it. Make a full backup."),
            })?;
        assert_eq!(
            chain.last().map(|(_, parent)| parent.at),
            Some(new.since),
            "an increment begins where its parent ends"
        );
        Ok(())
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

    /// Returns a remark for the job's result. `archive::retention` explains the order of the steps.
    async fn delete_expired(&self, options: &BackupOptions, began: &ActiveJobs) -> SqlResult<Option<String>> {
        let Some(keep_ms) = options.keep_ms else { return Ok(None) };
        let before = self.archive.backups().await?;
        let first_kept = before.first_kept(began.cluster, began.now_ms.saturating_sub(keep_ms));
        let Some((first_kept, full)) = first_kept else { return Ok(None) };
        let backups = self.archive.backups().await?;
        let active: ActiveJobs = self.call(Call::ListJobs(())).await?;
        let expired = backups.expired(first_kept, &active);
        if expired.is_empty() {
            return Ok(None);
        }
        if active.is_restoring {
            return Ok(Some("expired backups are kept while a restore is running".to_owned()));
        }
        match self.archive.check_files(first_kept, full).await {
            Err(error) if is_store_failure(&error) => return Err(error),
            Err(error) => return Ok(Some(format!("expired backups are kept, because {}", error.0.message))),
            Ok(()) => {}
        }
        for name in &expired {
            self.archive.delete(name).await?;
        }
        Ok(Some(format!("expired backups deleted: {}", expired.len())))
    }

    /// The plan that an earlier run of the job has saved, or a new one. Its parent is safe from retention.
    async fn plan(&self, mut backups: Backups, active: &ActiveJobs, options: &BackupOptions) -> SqlResult<BackupPlan> {
        let own = backups.incomplete().filter(|(_, plan)| self.is_own(&plan.manifest, active)).last();
        let mut saved = own.map(|(_, plan)| plan.clone());
        loop {
            // A plan that has files has passed this test before.
            let is_safe = |it: &Manifest| !it.files.is_empty() || !backups.has_superseded_parent(it);
            if let Some(plan) = saved.take_if(|plan| is_safe(&plan.manifest)) {
                return Ok(plan);
            }
            let plan = self.new_plan(&backups, active, options).await?;
            let name = backup_name(Timestamp(plan.manifest.at));
            match saved.is_some_and(|replaced| replaced.manifest.at == plan.manifest.at) {
                true => self.archive.save_progress(&name, &plan).await?,
                false => self.archive.begin(&name, &plan).await?,
            }
            (saved, backups) = (Some(plan), self.archive.backups().await?);
        }
    }

    async fn new_plan(&self, backups: &Backups, active: &ActiveJobs, options: &BackupOptions) -> SqlResult<BackupPlan> {
        upgrade::check_cluster(active)?;
        options.check()?;
        let (as_of, exclude) = (options.as_of, options.exclude.clone());
        let mut request = PlanBackup { as_of, exclude, accepts_deltas: true, ..PlanBackup::default() };
        // A cluster that gets its archive back continues its own backups, so that they cover the time in between.
        let own = backups.complete().rfind(|(_, manifest)| manifest.cluster == active.cluster);
        if let Some((name, previous)) = own.filter(|_| backups.latest().is_ok()) {
            // An increment on a chain that has lost a file could not be restored.
            let chain = match self.archive.whole_chain(backups, name).await {
                Err(error) if is_store_failure(&error) => return Err(error),
                chain => chain.unwrap_or_default(),
            };
            let full_at_ms = chain.first().map(|(_, full)| Timestamp(full.at).unix_ms());
            let extends_chain = !options.full && full_at_ms.is_some_and(|ms| active.now_ms < ms + options.full_every());
            (request.previous_at, request.parent) = (Some(previous.at), extends_chain.then(|| name.to_owned()));
            (request.parent_job, request.parent_job_created_ms) = (previous.job, previous.job_created_ms);
            request.parent_excluded.clone_from(&previous.excluded);
        }
        self.call(Call::PlanBackup(request)).await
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
            let Some((id, written)) = running.next().await else {
                assert!(unfinished.is_empty(), "a backup has the keys of all its tasks");
                return Ok(manifest);
            };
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

fn check_owner(backups: &Backups, active: &ActiveJobs, options: &BackupOptions) -> SqlResult<()> {
    if options.take_over { Ok(()) } else { backups.check_owner(active.cluster) }
}

/// True if the store has failed, which says nothing about the files in it.
fn is_store_failure(error: &SqlError) -> bool {
    error.state() == sqlstate::IO_ERROR
}

/// Orders the tasks so that those which run at the same time are on different nodes.
fn interleave_nodes(tasks: Vec<Task>) -> Vec<Task> {
    let mut counts: BTreeMap<Option<u64>, usize> = BTreeMap::new();
    let with_turn = |task: Task| (*counts.entry(task.node).and_modify(|count| *count += 1).or_default(), task);
    let mut tasks: Vec<(usize, Task)> = tasks.into_iter().map(with_turn).collect();
    tasks.sort_by_key(|(turn, _)| *turn);
    tasks.into_iter().map(|(_, task)| task).collect()
}

fn describe(manifest: &Manifest, remarks: [Option<String>; 3]) -> String {
    let (kind, at, bytes) = (manifest.kind(), Timestamp(manifest.at), manifest.bytes());
    let made = format!("{kind} backup {} as of {}, {bytes} bytes", backup_name(at), format_timestamp(at));
    let excluded = (!manifest.excluded.is_empty()).then(|| format!("databases left out: {}", manifest.excluded.len()));
    excluded.into_iter().chain(remarks.into_iter().flatten()).fold(made, |made, remark| format!("{made}; {remark}"))
}
