//! Restores a backup: loads its chain layer by layer into new storage, and then publishes the catalog.

use futures::stream::{self, StreamExt};
use jobs::Job;
use keyspace::Timestamp;
use sqlstate::SqlResult;

use super::{Driver, REPORT_INTERVAL};
use crate::archive::{Backups, DataFile, Layer, Manifest, RestorePoint};
use crate::block::Block;
use crate::protocol::{ActiveJobs, Call, Load, Position, Relocation, RestorePlan, Selection};
use crate::selection::scope::Scope;

const PARALLEL_LOADS: usize = 4;

/// The files of one layer that hold rows of the restored relations.
struct Stage<'a> {
    backup: &'a str,
    files: Vec<&'a DataFile>,
}

impl Driver<'_> {
    /// Runs the job's restore, or continues it. Returns the finished job.
    pub async fn restore(&self, point: &RestorePoint, scope: &Scope) -> SqlResult<Job> {
        self.supervise(self.run_restore(point, scope)).await
    }

    /// The id of the cluster that runs the job.
    pub async fn cluster_id(&self) -> SqlResult<u64> {
        Ok(self.call::<ActiveJobs>(Call::ListJobs(())).await?.cluster)
    }

    async fn run_restore(&self, point: &RestorePoint, scope: &Scope) -> SqlResult<Job> {
        let backups = self.archive.backups().await?;
        let chain = self.archive.whole_chain(&backups, &point.backup).await?;
        let (_, last) = chain.last().expect("a chain ends with the backup itself");
        let selection = self.select(point, scope, last, &backups).await?;
        let plan: RestorePlan = self.call(Call::PlanRestore(selection.clone())).await?;
        let stages = stages(&chain, &plan);
        let total = stages.iter().flat_map(|stage| &stage.files).map(|file| file.bytes).sum();
        let mut done = 0;
        for (number, stage) in stages.iter().enumerate() {
            let mut count = |file: &DataFile| {
                done += file.bytes;
                self.set_progress(done, total);
            };
            self.load_stage(stage, number as u64, &plan, point.at, &mut count).await?;
        }
        self.call(Call::Publish(selection)).await
    }

    async fn select(
        &self,
        point: &RestorePoint,
        scope: &Scope,
        manifest: &Manifest,
        backups: &Backups,
    ) -> SqlResult<Selection> {
        let files = manifest.files_of(Layer::CatalogBase).chain(manifest.files_of(Layer::CatalogHistory));
        let mut catalog = Vec::new();
        for file in files.collect::<Vec<_>>() {
            // The history of statistics can be long, and the request needs only one version of each row.
            let (block, at) = (self.archive.read_block(&point.backup, file).await?, Timestamp(point.at));
            catalog.push(self.env.blocking(move || Block::reduce_to(&block, at)).await?);
        }
        Ok(Selection {
            catalog,
            at: point.at,
            scope: scope.clone(),
            cluster_version: manifest.cluster_version,
            cluster: manifest.cluster,
            original: backups.original_of(manifest),
        })
    }

    /// Calls `on_loaded` for each file, including those that an earlier run has loaded.
    async fn load_stage(
        &self,
        stage: &Stage<'_>,
        number: u64,
        plan: &RestorePlan,
        at: u64,
        on_loaded: &mut (dyn FnMut(&DataFile) + Send),
    ) -> SqlResult<()> {
        let start = |files: usize| Position { stage: number, files: files as u64 };
        let mut loaded = (0..stage.files.len()).take_while(|file| start(*file) < plan.position).count();
        stage.files[..loaded].iter().for_each(|file| on_loaded(file));
        if loaded == stage.files.len() {
            return Ok(());
        }
        self.call::<Job>(Call::Advance(start(loaded))).await?;
        let load = |file: usize| self.load_file(stage.backup, stage.files[file], plan, start(file), at);
        let mut loads = stream::iter(loaded..stage.files.len()).map(load).buffered(PARALLEL_LOADS);
        let mut saved_at = self.env.now();
        while loads.next().await.transpose()?.is_some() {
            on_loaded(stage.files[loaded]);
            loaded += 1;
            if self.env.now().since(saved_at) >= REPORT_INTERVAL {
                self.call::<Job>(Call::Advance(start(loaded))).await?;
                saved_at = self.env.now();
            }
        }
        Ok(())
    }

    async fn load_file(
        &self,
        backup: &str,
        file: &DataFile,
        plan: &RestorePlan,
        position: Position,
        at: u64,
    ) -> SqlResult<()> {
        let block = self.archive.read_block(backup, file).await?;
        let relocations = relocations_in(file, plan).to_vec();
        let has_oids = relocations.iter().any(|it| it.oids.is_some() || it.kept_oids.is_some());
        let objects = if has_oids { plan.objects.clone() } else { Default::default() };
        let plan = RestorePlan { relocations, types: plan.types.clone(), position, objects };
        self.call(Call::Load(Load { block, at, plan })).await
    }
}

fn stages<'a>(chain: &[(&'a str, &'a Manifest)], plan: &RestorePlan) -> Vec<Stage<'a>> {
    let stage = |(backup, manifest): (&'a str, &'a Manifest), layer| Stage {
        backup,
        files: manifest.files_of(layer).filter(|file| !relocations_in(file, plan).is_empty()).collect(),
    };
    chain.iter().flat_map(|link| [stage(*link, Layer::Base), stage(*link, Layer::History)]).collect()
}

fn relocations_in<'p>(file: &DataFile, plan: &'p RestorePlan) -> &'p [Relocation] {
    let all = &plan.relocations[..];
    let from = &all[all.partition_point(|relocation| relocation.old_storage < file.first_storage)..];
    &from[..from.partition_point(|relocation| relocation.old_storage <= file.last_storage)]
}
