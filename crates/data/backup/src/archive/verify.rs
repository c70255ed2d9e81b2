//! Listing and verifying the backups of an archive. Neither needs a cluster.

use futures::{StreamExt, stream};
use keyspace::Timestamp;
use sqlstate::{SqlError, SqlResult};

use super::chain::{Backup, Backups};
use super::format::DataFile;
use super::{Archive, damaged, no_backups};
use crate::block::Block;

const PARALLEL_READS: usize = 4;

/// The most problems that one error lists.
const PROBLEMS_MAX: usize = 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSummary {
    pub name: String,
    /// `full`, `incremental`, `incomplete` or `unreadable`.
    pub kind: &'static str,
    /// The first and the last timestamp that it can restore.
    pub covers: Option<(Timestamp, Timestamp)>,
    pub bytes: Option<u64>,
    /// Why it cannot be restored.
    pub problem: Option<String>,
    /// The id of the cluster that made it.
    pub cluster: Option<String>,
}

impl BackupSummary {
    pub const COLUMNS: [&str; 7] =
        ["backup", "kind", "restorable_from", "restorable_to", "bytes", "problem", "cluster"];
}

impl Archive {
    /// Reads only the manifests.
    pub async fn list(&self) -> SqlResult<Vec<BackupSummary>> {
        Ok(summaries(&self.backups().await?))
    }

    /// Reads and decodes every file of every complete backup. The error names the files that are missing or damaged.
    pub async fn verify(&self) -> SqlResult<Vec<BackupSummary>> {
        let backups = self.backups().await?;
        let mut problems: Vec<SqlError> = Vec::new();
        for (name, backup) in &backups.all {
            if !matches!(backup, Backup::Incomplete(_)) {
                problems.extend(backups.chain(name).err().filter(|error| !problems.contains(error)));
            }
        }
        for (name, manifest) in backups.complete() {
            let checks: Vec<_> = manifest.files.iter().map(|entry| self.verify_file(name, entry)).collect();
            let results: Vec<SqlResult<()>> = stream::iter(checks).buffered(PARALLEL_READS).collect().await;
            problems.extend(results.into_iter().filter_map(Result::err));
        }
        match &problems[..] {
            [] if backups.complete().next().is_none() => Err(no_backups(&self.store)),
            [] => Ok(summaries(&backups)),
            [only] => Err(only.clone()),
            [first, others @ ..] => {
                let shown: Vec<&str> = others.iter().take(PROBLEMS_MAX).map(|it| it.0.message.as_str()).collect();
                Err(first.clone().with_detail(format!("Further problems ({}): {}.", others.len(), shown.join("; "))))
            }
        }
    }

    async fn verify_file(&self, name: &str, entry: &DataFile) -> SqlResult<()> {
        let block = self.read_block(name, entry).await?;
        let decoded = self.env.blocking(move || Block::decompress(&block).map(drop)).await;
        decoded.map_err(|_| damaged(&self.store, &format!("{name}/{}", entry.name), "it cannot be decoded"))
    }
}

fn summaries(backups: &Backups) -> Vec<BackupSummary> {
    let summary = |(name, backup): (&String, &Backup)| {
        let problem = backups.chain(name).err().map(|error| error.0.message);
        let unreadable =
            BackupSummary { name: name.clone(), kind: "unreadable", covers: None, bytes: None, problem, cluster: None };
        match backup {
            Backup::Complete(manifest) => BackupSummary {
                kind: manifest.kind(),
                covers: Some((Timestamp(manifest.since), Timestamp(manifest.at))),
                bytes: Some(manifest.bytes()),
                cluster: Some(manifest.cluster_name()),
                ..unreadable
            },
            Backup::Incomplete(plan) => {
                let cluster = (!plan.is_deletion()).then(|| plan.manifest.cluster_name());
                let problem = Some("it is still running, or has failed".to_owned());
                BackupSummary { kind: "incomplete", problem, cluster, ..unreadable }
            }
            Backup::Unreadable(_) => unreadable,
        }
    };
    backups.all.iter().map(summary).collect()
}
