//! The backups of an archive, and the chain of them that a restore reads.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use external::Store;
use futures::{StreamExt, TryStreamExt, stream};
use keyspace::Timestamp;
use sqlstate::{SqlError, SqlResult};

use super::format::{MANIFEST, Manifest, PROGRESS};
use super::{Archive, damaged, missing, no_backups};
use crate::protocol::BackupPlan;
use crate::time::{format_timestamp, is_backup_name};

const PARALLEL_READS: usize = 8;

pub(crate) enum Backup {
    Complete(Manifest),
    /// It is still running, or has failed.
    Incomplete(BackupPlan),
    /// Its manifest is missing, damaged or too new.
    Unreadable(SqlError),
}

/// All backups of an archive.
pub(crate) struct Backups {
    pub(super) store: Store,
    /// By name, which is oldest first.
    pub all: BTreeMap<String, Backup>,
}

/// A backup and a timestamp that it covers.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RestorePoint {
    #[prost(string, tag = "1")]
    pub backup: String,
    #[prost(fixed64, tag = "2")]
    pub at: u64,
}

impl Archive {
    pub(crate) async fn backups(&self) -> SqlResult<Backups> {
        let mut names = self.store.folders().await?;
        names.retain(|name| is_backup_name(name));
        let read = stream::iter(names).map(|name| self.read_backup(name)).buffered(PARALLEL_READS);
        let found: Vec<Option<(String, Backup)>> = read.try_collect().await?;
        Ok(Backups { store: self.store.clone(), all: found.into_iter().flatten().collect() })
    }

    /// `None` for an empty folder.
    async fn read_backup(&self, name: String) -> SqlResult<Option<(String, Backup)>> {
        let backup = match self.read_state(&name).await {
            Err(error) if error.state() == sqlstate::IO_ERROR => return Err(error),
            Err(error) => Some(Backup::Unreadable(error)),
            Ok(backup) => backup,
        };
        Ok(backup.map(|backup| (name, backup)))
    }

    async fn read_state(&self, name: &str) -> SqlResult<Option<Backup>> {
        if let Some(manifest) = self.read_manifest(name).await? {
            return Ok(Some(Backup::Complete(manifest)));
        }
        if let Some(plan) = self.read_metadata(&format!("{name}/{PROGRESS}")).await? {
            return Ok(Some(Backup::Incomplete(plan)));
        }
        if self.store.files(name).await?.is_empty() {
            return Ok(None);
        }
        // The backup may have completed between the two reads.
        self.require_manifest(name).await.map(|manifest| Some(Backup::Complete(manifest)))
    }

    pub(super) async fn read_manifest(&self, name: &str) -> SqlResult<Option<Manifest>> {
        self.read_metadata(&format!("{name}/{MANIFEST}")).await
    }

    pub(super) async fn require_manifest(&self, name: &str) -> SqlResult<Manifest> {
        self.read_manifest(name).await?.ok_or_else(|| missing(&self.store, &format!("{name}/{MANIFEST}")))
    }

    /// Fails unless each file of the backup exists and has the right size.
    pub(crate) async fn check_files(&self, name: &str, manifest: &Manifest) -> SqlResult<()> {
        let sizes = self.store.files(name).await?;
        for entry in &manifest.files {
            let file = format!("{name}/{}", entry.name);
            let size = *sizes.get(&entry.name).ok_or_else(|| missing(&self.store, &file))?;
            if size != entry.bytes {
                return Err(damaged(&self.store, &file, &format!("it has {size} bytes instead of {}", entry.bytes)));
            }
        }
        Ok(())
    }

    /// Like [`Backups::chain`], and checks that no file of the chain is missing.
    pub(crate) async fn whole_chain<'b>(&self, backups: &'b Backups, name: &'b str) -> SqlResult<Vec<Link<'b>>> {
        let chain = backups.chain(name)?;
        for (name, manifest) in &chain {
            self.check_files(name, manifest).await?;
        }
        Ok(chain)
    }
}

/// The name and the manifest of a complete backup.
pub(crate) type Link<'b> = (&'b str, &'b Manifest);

impl Backups {
    pub fn complete(&self) -> impl DoubleEndedIterator<Item = Link<'_>> {
        self.all.iter().filter_map(|(name, backup)| match backup {
            Backup::Complete(manifest) => Some((name.as_str(), manifest)),
            _ => None,
        })
    }

    pub fn incomplete(&self) -> impl Iterator<Item = (&str, &BackupPlan)> {
        self.all.iter().filter_map(|(name, backup)| match backup {
            Backup::Incomplete(plan) => Some((name.as_str(), plan)),
            _ => None,
        })
    }

    /// Fails if the latest backup is unreadable, because using an older one instead would silently lose data.
    pub fn latest(&self) -> SqlResult<Link<'_>> {
        let latest = self.all.iter().rfind(|(_, backup)| !matches!(backup, Backup::Incomplete(_)));
        let (name, _) = latest.ok_or_else(|| no_backups(&self.store))?;
        Ok((name.as_str(), self.manifest(name)?))
    }

    pub(super) fn restore_point(&self, as_of: Option<Timestamp>) -> SqlResult<RestorePoint> {
        match as_of {
            Some(as_of) => self.covering(as_of),
            None => self.latest().map(|(name, manifest)| RestorePoint { backup: name.to_owned(), at: manifest.at }),
        }
    }

    pub(super) fn manifest(&self, name: &str) -> SqlResult<&Manifest> {
        match self.all.get(name) {
            Some(Backup::Complete(manifest)) => Ok(manifest),
            Some(Backup::Unreadable(error)) => Err(error.clone()),
            Some(Backup::Incomplete(_)) | None => Err(missing(&self.store, &format!("{name}/{MANIFEST}"))),
        }
    }

    /// The full backup and the increments that lead to a backup, in that order.
    pub fn chain<'b>(&'b self, name: &'b str) -> SqlResult<Vec<Link<'b>>> {
        let mut link = (name, self.manifest(name)?);
        let mut chain = vec![link];
        while let (name, child @ Manifest { parent: Some(parent), .. }) = link {
            link = (parent.as_str(), self.manifest(parent)?);
            if (link.1.cluster, link.1.at) != (child.cluster, child.since) || child.since >= child.at {
                let why = format!("it does not continue backup \"{parent}\"");
                return Err(damaged(&self.store, &format!("{name}/{MANIFEST}"), &why));
            }
            chain.push(link);
        }
        chain.reverse();
        Ok(chain)
    }

    /// Times are shown in milliseconds, so a time in the millisecond in which a backup begins or ends means that bound.
    fn covering(&self, as_of: Timestamp) -> SqlResult<RestorePoint> {
        let point = |(name, manifest): Link<'_>| {
            let is_shown_as = |bound: &u64| as_of == Timestamp::new(Timestamp(*bound).unix_ms(), 0);
            let at = [manifest.at, manifest.since].into_iter().find(is_shown_as).unwrap_or(as_of.0);
            (manifest.since..=manifest.at).contains(&at).then(|| RestorePoint { backup: name.to_owned(), at })
        };
        // An original and its copy may cover the same time. Prefer the cluster that owned the archive later, even if it
        // has been replaced since.
        let latest: BTreeMap<u64, u64> = self.complete().map(|(_, it)| (it.cluster, it.at)).collect();
        let points = self.complete().filter_map(|link| Some((latest[&link.1.cluster], point(link)?)));
        if let Some((_, point)) = points.min_by_key(|(owned_until, _)| Reverse(*owned_until)) {
            return Ok(point);
        }
        self.all.values().try_for_each(|backup| match backup {
            Backup::Unreadable(error) => Err(error.clone()),
            _ => Ok(()),
        })?;
        let earlier = self.complete().rfind(|(_, manifest)| manifest.at < as_of.0).map(|(_, manifest)| manifest.at);
        let later = self.complete().find(|(_, manifest)| manifest.since > as_of.0).map(|(_, manifest)| manifest.since);
        let nearest: Vec<String> = earlier.into_iter().chain(later).map(|at| format_timestamp(Timestamp(at))).collect();
        if nearest.is_empty() {
            return Err(no_backups(&self.store));
        }
        let message = format!("no backup in \"{}\" covers {}", self.store.name(), format_timestamp(as_of));
        let error = SqlError::invalid_parameter(message)
            .with_detail(format!("The nearest time that can be restored is {}.", nearest.join(" or ")));
        Err(if later.is_none() { error.with_hint("Take another backup to cover the time since then.") } else { error })
    }
}
