//! The steps in the life of a backup's folder: in progress, complete, and deleted.

use std::collections::BTreeSet;

use futures::{StreamExt, TryStreamExt, stream};
use sqlstate::{SqlError, SqlResult};

use super::format::{MANIFEST, Manifest, PROGRESS};
use super::{Archive, missing};
use crate::protocol::{BackupPlan, Packed, Written};

const PARALLEL_DELETES: usize = 8;

impl Archive {
    /// Writes the progress file before any data file, so a folder that has neither it nor a manifest is damaged.
    pub(crate) async fn begin(&self, name: &str, plan: &BackupPlan) -> SqlResult<()> {
        if !self.store.files(name).await?.is_empty() {
            let message = format!("backup \"{name}\" already exists in \"{}\"", self.name());
            return Err(SqlError::new(sqlstate::DUPLICATE_FILE, message));
        }
        self.save_progress(name, plan).await
    }

    pub(crate) async fn write_packed(&self, name: &str, packed: Packed) -> SqlResult<Written> {
        let Packed { block, file, rest } = packed;
        match file {
            Some(entry) => Ok(Written { file: Some(self.write_block(name, entry, block).await?), rest }),
            None => Ok(Written { file: None, rest }),
        }
    }

    pub(crate) async fn save_progress(&self, name: &str, plan: &BackupPlan) -> SqlResult<()> {
        let file = format!("{name}/{PROGRESS}");
        self.store.put(&file, self.encode_metadata(&file, plan.manifest.format_version(), plan)?).await
    }

    pub(crate) async fn is_in_progress(&self, name: &str) -> SqlResult<bool> {
        self.store.exists(&format!("{name}/{PROGRESS}")).await
    }

    /// Fails if the backup was deleted. The file of a delayed writer would make its folder reappear, and look damaged.
    pub(super) async fn require_folder(&self, name: &str) -> SqlResult<()> {
        match self.is_in_progress(name).await? || self.store.exists(&format!("{name}/{MANIFEST}")).await? {
            true => Ok(()),
            false => Err(missing(&self.store, &format!("{name}/{PROGRESS}"))),
        }
    }

    /// Makes the backup complete. If two runs of one job get here, the first manifest stays, and is returned.
    pub(crate) async fn complete(&self, name: &str, manifest: &Manifest) -> SqlResult<Manifest> {
        let file = format!("{name}/{MANIFEST}");
        if !self.store.exists(&file).await? {
            self.check_files(name, manifest).await?;
            self.store.put_once(&file, self.encode_metadata(&file, manifest.format_version(), manifest)?).await?;
        }
        let manifest = self.require_manifest(name).await?;
        let used: BTreeSet<&str> = manifest.files.iter().map(|file| file.name.as_str()).chain([MANIFEST]).collect();
        self.delete_files(name, &used).await?;
        Ok(manifest)
    }

    /// Frees the space of a failed backup. Its progress file stays until the next backup, because a write that is still
    /// in flight would otherwise make the folder look damaged.
    pub(crate) async fn discard(&self, name: &str) -> SqlResult<()> {
        self.delete_files(name, &[PROGRESS].into()).await
    }

    /// Deletes an abandoned backup. Its job may have completed it since the archive was listed.
    pub(crate) async fn delete_unless_complete(&self, name: &str) -> SqlResult<()> {
        if self.read_manifest(name).await?.is_some() { Ok(()) } else { self.delete(name).await }
    }

    /// Deletes a backup. After an interruption it counts as incomplete.
    pub(crate) async fn delete(&self, name: &str) -> SqlResult<()> {
        if !self.is_in_progress(name).await? {
            self.save_progress(name, &BackupPlan::default()).await?;
        }
        self.store.delete(&format!("{name}/{MANIFEST}")).await?;
        self.discard(name).await?;
        self.store.delete(&format!("{name}/{PROGRESS}")).await
    }

    async fn delete_files(&self, name: &str, kept: &BTreeSet<&str>) -> SqlResult<()> {
        let files = self.store.files(name).await?.into_keys();
        let files: Vec<String> = files.filter(|file| !kept.contains(file.as_str())).collect();
        let deletes = stream::iter(files).map(|file| async move { self.store.delete(&format!("{name}/{file}")).await });
        deletes.buffer_unordered(PARALLEL_DELETES).try_collect().await
    }
}

impl BackupPlan {
    /// True for the progress file that [`Archive::delete`] writes.
    pub(super) fn is_deletion(&self) -> bool {
        self.manifest.at == 0
    }
}
