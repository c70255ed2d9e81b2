//! Plans a backup: chooses and protects its timestamps, and divides its spans into tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jobs::{Job, JobUpdate, Lease, protection_owner};
use keyspace::encoding::take_uint;
use keyspace::{IndexId, Span, TableId, Timestamp, index_span};
use prost::Message;
use sqlstate::SqlResult;

use super::catalog_history::{Contents, Indexes, catalog_spans};
use super::{RangeSpan, Service, deltas};
use crate::archive::{Delta, Layer, Manifest};
use crate::delta::by_storage;
use crate::options::is_match;
use crate::protocol::{self, BackupPlan, KeySpan, PlanBackup, Task};

/// A backup that takes longer than this, including its pauses, may lose its history and fail.
const PROTECTION_TTL: Duration = Duration::from_secs(48 * 3600);

impl Service {
    pub(super) async fn plan_backup(&self, lease: Lease, request: &PlanBackup) -> SqlResult<BackupPlan> {
        let (since, at) = self.jobs.retry(|| self.protect_interval(lease, request)).await?;
        let may_continue = request.parent.is_some() && since < at && !self.has_lost_parent_job(lease, request).await?;
        let mut manifest = Manifest {
            since: since.0,
            at: at.0,
            parent: request.parent.clone().filter(|_| may_continue),
            cluster: self.cluster,
            cluster_version: self.peers.cluster_version(),
            job: lease.job,
            job_created_ms: self.jobs.get(lease.job).await?.created_ms,
            ..Manifest::default()
        };
        let layers = self.layers(request, &mut manifest).await?;
        let mut ranges = self.peers.range_spans().await?;
        ranges.sort_by(|a, b| a.start.cmp(&b.start));
        let mut tasks: Vec<Task> =
            layers.into_iter().flat_map(|(layer, spans)| divide(layer, spans, &ranges)).collect();
        attach_deltas(&mut tasks, &manifest.deltas);
        Ok(BackupPlan { manifest, total_bytes: tasks.iter().map(|task| task.bytes).sum(), tasks })
    }

    /// True if the cluster has lost the job that made the parent, as in a recovery. The parent may then hold rows that were lost
    /// too, and no increment would delete them.
    async fn has_lost_parent_job(&self, lease: Lease, request: &PlanBackup) -> SqlResult<bool> {
        if request.parent_job_created_ms == 0 {
            return Ok(false);
        }
        match self.jobs.get(request.parent_job).await {
            // Ids are consecutive, so an earlier job is missing only because it is too old to be kept.
            Err(error) if error.state() == sqlstate::UNDEFINED_OBJECT => Ok(request.parent_job > lease.job),
            job => Ok(job?.created_ms != request.parent_job_created_ms),
        }
    }

    /// Returns the timestamps from which and up to which the backup has history.
    ///
    /// A deposed runner or a repeated request may plan the same job too, and either plan may be the one that is resumed. A
    /// protection replaces the job's earlier one, so all of them protect the timestamp in the job's checkpoint. That changes
    /// only if it could not be protected.
    async fn protect_interval(&self, lease: Lease, request: &PlanBackup) -> SqlResult<(Timestamp, Timestamp)> {
        let (owner, at) =
            (protection_owner(lease.job), request.as_of.map_or(self.txn.timestamp().await?.at, Timestamp));
        let _until_the_job_protects_it = self.txn.protect_reads(at);
        let (previous, mut lost) =
            (request.previous_at.map(Timestamp).filter(|previous| *previous < at), Timestamp::ZERO);
        loop {
            let wanted = previous.filter(|previous| *previous > lost).unwrap_or(at);
            let floor = self.agree_on_floor(lease, wanted, lost).await?;
            match self.protections.protect(&owner, floor, PROTECTION_TTL).await {
                Err(error) if error.state() == sqlstate::SNAPSHOT_TOO_OLD && floor < at => lost = floor,
                Err(error) => return Err(error),
                Ok(()) => {
                    let at = at.max(floor);
                    return Ok((previous.filter(|previous| *previous >= floor).unwrap_or(at), at));
                }
            }
        }
    }

    /// Returns the timestamp in the job's checkpoint, after replacing it with `wanted` if it is at or below `lost`.
    async fn agree_on_floor(&self, lease: Lease, wanted: Timestamp, lost: Timestamp) -> SqlResult<Timestamp> {
        let floor_of = |job: &Job| protocol::decode(job.checkpoint.clone()).map(Timestamp);
        let record = |update: &mut JobUpdate| {
            if floor_of(&update.job).is_ok_and(|floor| floor <= lost) {
                update.job.checkpoint = wanted.0.encode_to_vec().into();
            }
        };
        floor_of(&self.jobs.update(lease, record).await?)
    }

    /// Returns the spans of each layer, and records in the manifest what they leave out.
    async fn layers(&self, request: &PlanBackup, manifest: &mut Manifest) -> SqlResult<Vec<(Layer, Vec<Span>)>> {
        let (since, at) = (Timestamp(manifest.since), Timestamp(manifest.at));
        let first = self.contents(None, since).await?;
        let later = if since < at { self.contents(Some(since), at).await? } else { Contents::default() };
        let (included, excluded) = partition_databases(&first.databases | &later.databases, &request.exclude);
        manifest.excluded = excluded.iter().copied().collect();
        // The chain lacks the earlier rows of a database that it has left out.
        if request.parent_excluded.iter().any(|database| included.contains(database)) {
            manifest.parent = None;
        }
        let existing = first.indexes_without(&excluded);
        let all = &existing | &later.indexes_without(&excluded);
        let covered = if manifest.parent.is_some() { existing } else { Indexes::new() };
        if request.accepts_deltas {
            manifest.deltas = deltas::choose(&self.links_between(since, at).await?, &all, &covered, since);
        }
        let mut base = &all - &covered;
        for delta in manifest.deltas.iter().filter(|delta| delta.at > since.0) {
            for index in &delta.indexes {
                base.remove(&(TableId(delta.storage), IndexId(*index)));
            }
        }
        let spans = |indexes: Indexes| -> Vec<Span> {
            indexes.into_iter().map(|(storage, index)| index_span(storage, index)).collect()
        };
        let catalog = catalog_spans((!request.exclude.is_empty()).then_some(&all), request.accepts_deltas);
        if since == at {
            return Ok(vec![(Layer::CatalogBase, catalog), (Layer::Base, spans(base))]);
        }
        Ok(vec![
            (Layer::CatalogBase, catalog.clone()),
            (Layer::CatalogHistory, catalog),
            (Layer::Base, spans(base)),
            (Layer::History, spans(all)),
        ])
    }
}

/// The OIDs of the included and of the excluded databases. One that was renamed is excluded only if all its names match.
fn partition_databases(names: BTreeSet<(u32, String)>, patterns: &[String]) -> (BTreeSet<u32>, BTreeSet<u32>) {
    let is_wanted = |name: &str| !patterns.iter().any(|pattern| is_match(pattern, name));
    let included: BTreeSet<u32> = names.iter().filter(|(_, name)| is_wanted(name)).map(|(oid, _)| *oid).collect();
    let excluded = names.iter().map(|(oid, _)| *oid).filter(|oid| !included.contains(oid)).collect();
    (included, excluded)
}

/// Gives each task of the base layer the deltas of its storages.
fn attach_deltas(tasks: &mut [Task], deltas: &[Delta]) {
    let deltas = by_storage(deltas);
    for task in tasks.iter_mut().filter(|task| task.layer() == Layer::Base) {
        let storages: BTreeSet<u64> = task.spans.iter().filter_map(|span| take_uint(&mut &span.start[..])).collect();
        task.deltas = storages.iter().filter_map(|storage| deltas.get(storage).copied().cloned()).collect();
    }
}

/// One task for each span of a range that `spans` overlap, so that the files of a layer do not overlap. Both lists are sorted.
fn divide(layer: Layer, spans: Vec<Span>, ranges: &[RangeSpan]) -> Vec<Task> {
    let mut tasks: BTreeMap<usize, Task> = BTreeMap::new();
    for mut span in spans.iter().cloned() {
        while !span.is_empty() {
            let next = ranges.partition_point(|range| range.start <= span.start);
            let range = ranges[..next].last();
            let end = ranges.get(next).map_or(&span.end, |next| (&next.start).min(&span.end)).clone();
            let task = tasks.entry(next).or_insert_with(|| Task {
                layer: layer.into(),
                node: range.and_then(|range| range.leader).map(|leader| leader.0),
                bytes: range.map_or(0, |range| range.bytes).max(1),
                ..Task::default()
            });
            task.spans.push(KeySpan { start: span.start.into(), end: end.to_bytes() });
            span.start = end;
        }
    }
    let tasks: Vec<Task> = tasks.into_values().collect();
    assert_tiling(&spans, &tasks);
    tasks
}

/// Each key of a layer is in exactly one task.
fn assert_tiling(spans: &[Span], tasks: &[Task]) {
    assert!(spans.windows(2).all(|pair| pair[0].end <= pair[1].start), "the spans of a layer are sorted and disjoint");
    let mut parts = tasks.iter().flat_map(|task| &task.spans);
    for span in spans {
        let mut covered_to = span.start.to_bytes();
        while covered_to != span.end.to_bytes() {
            let part = parts.next().expect("the tasks cover the layer");
            assert_eq!(part.start, covered_to, "the tasks have no gap or overlap");
            covered_to = part.end.clone();
        }
    }
    assert!(parts.next().is_none(), "the tasks stay within the layer");
}
