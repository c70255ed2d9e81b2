//! Restores a backup: loads its chain layer by layer into new storage, and then publishes the catalog.

use futures::stream::{self, StreamExt};
use jobs::Job;
use keyspace::Timestamp;
use sqlstate::SqlResult;

use super::phases::{Loading, Phase, phases};
use super::{Driver, REPORT_INTERVAL};
use crate::archive::{Backups, DataFile, Delta, Layer, Manifest, RestorePoint};
use crate::block::Block;
use crate::protocol::{ActiveJobs, Call, LinkStorages, Load, Position, RestorePlan, Selection};
use crate::selection::scope::Scope;
use crate::upgrade;

const PARALLEL_LOADS: usize = 4;

/// The links that one transaction creates.
const LINKS_PER_REQUEST: usize = 32;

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
        upgrade::check_cluster(&self.call(Call::ListJobs(())).await?)?;
        scope.check()?;
        let backups = self.archive.backups().await?;
        let chain = self.archive.whole_chain(&backups, &point.backup).await?;
        let selection = self.select(point, scope, &chain, &backups).await?;
        let plan: RestorePlan = self.call(Call::PlanRestore(selection.clone())).await?;
        let phases = phases(&chain, &plan.relocations, point.at);
        let bytes = |phase: &Phase<'_>| -> u64 {
            match phase {
                Phase::Load(loading) => loading.files.iter().map(|file| file.bytes).sum(),
                Phase::Link(_) => 0,
            }
        };
        let (total, mut done): (u64, u64) = (phases.iter().map(bytes).sum(), 0);
        for (number, phase) in phases.iter().enumerate() {
            let mut count = |file: &DataFile| {
                done += file.bytes;
                self.set_progress(done, total);
            };
            match phase {
                Phase::Load(loading) => self.load_phase(loading, number as u64, &plan, &mut count).await?,
                Phase::Link(deltas) => self.link_phase(deltas, number as u64, &plan).await?,
            }
        }
        self.call(Call::Publish(selection)).await
    }

    async fn select(
        &self,
        point: &RestorePoint,
        scope: &Scope,
        chain: &[(&str, &Manifest)],
        backups: &Backups,
    ) -> SqlResult<Selection> {
        let manifest = chain.last().expect("a chain ends with the backup itself").1;
        let files = manifest.files_of(Layer::CatalogBase).chain(manifest.files_of(Layer::CatalogHistory));
        let mut catalog = Vec::new();
        for file in files.collect::<Vec<_>>() {
            // The history of statistics can be long, and the request needs only one version of each row.
            let (block, at) = (self.archive.read_block(&point.backup, file).await?, Timestamp(point.at));
            catalog.push(self.env.blocking(move || Block::reduce_to(&block, at)).await?);
        }
        let deltas = chain.iter().flat_map(|(_, it)| &it.deltas);
        Ok(Selection {
            catalog,
            at: point.at,
            scope: scope.clone(),
            cluster_version: manifest.cluster_version,
            cluster: manifest.cluster,
            original: backups.original_of(manifest),
            excluded: manifest.excluded.clone(),
            deltas: if scope.is_cluster() { deltas.cloned().collect() } else { Vec::new() },
        })
    }

    /// Calls `on_loaded` for each file, including those that an earlier run has loaded.
    async fn load_phase(
        &self,
        phase: &Loading<'_>,
        number: u64,
        plan: &RestorePlan,
        on_loaded: &mut (dyn FnMut(&DataFile) + Send),
    ) -> SqlResult<()> {
        let start = |files: usize| Position { phase: number, files: files as u64 };
        let mut loaded = (0..phase.files.len()).take_while(|file| start(*file) < plan.position).count();
        phase.files[..loaded].iter().for_each(|file| on_loaded(file));
        if loaded == phase.files.len() {
            return Ok(());
        }
        self.call::<Job>(Call::Advance(start(loaded))).await?;
        let load = |file: usize| self.load_file(phase, plan, start(file));
        let mut loads = stream::iter(loaded..phase.files.len()).map(load).buffered(PARALLEL_LOADS);
        let mut saved_at = self.env.now();
        while loads.next().await.transpose()?.is_some() {
            on_loaded(phase.files[loaded]);
            loaded += 1;
            if self.env.now().since(saved_at) >= REPORT_INTERVAL {
                self.call::<Job>(Call::Advance(start(loaded))).await?;
                saved_at = self.env.now();
            }
        }
        Ok(())
    }

    async fn load_file(&self, phase: &Loading<'_>, plan: &RestorePlan, position: Position) -> SqlResult<()> {
        let file = phase.files[position.files as usize];
        let block = self.archive.read_block(phase.backup, file).await?;
        let (relocations, deltas) = phase.rows.of_file(file);
        let has_oids = relocations.iter().any(|it| it.oids.is_some() || it.kept_oids.is_some());
        let objects = if has_oids { plan.objects.clone() } else { Default::default() };
        let plan = RestorePlan { relocations, types: plan.types.clone(), position, objects };
        self.call(Call::Load(Load { block, at: phase.at, plan, after: phase.after, deltas, is_first: phase.is_first }))
            .await
    }

    async fn link_phase(&self, deltas: &[Delta], phase: u64, plan: &RestorePlan) -> SqlResult<()> {
        if phase < plan.position.phase {
            return Ok(());
        }
        self.call::<Job>(Call::Advance(Position { phase, files: 0 })).await?;
        for part in deltas.chunks(LINKS_PER_REQUEST) {
            self.call::<()>(Call::Link(LinkStorages { phase, deltas: part.to_vec() })).await?;
        }
        Ok(())
    }
}
