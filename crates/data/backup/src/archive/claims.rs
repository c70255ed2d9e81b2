//! The evidence that a cluster still uses an archive which a restored copy of it has inherited.
//!
//! A lost cluster leaves no claim, so a claim shows that the owner is not simply its replacement. It is an empty file whose name
//! has both clusters. It needs no clocks.

use std::collections::BTreeSet;

use bytes::Bytes;
use sqlstate::SqlResult;

use super::Archive;
use super::chain::Backups;
use super::format::CLAIMS;
use crate::time::is_backup_name;

/// The names of the files of all claims.
pub(crate) struct Claims(BTreeSet<String>);

impl Claims {
    pub(super) fn contains(&self, claimant: u64, owner: u64) -> bool {
        self.0.contains(&file_name(claimant, owner))
    }
}

impl Archive {
    pub(crate) async fn claims(&self) -> SqlResult<Claims> {
        Ok(Claims(self.store.files(CLAIMS).await?.into_keys().collect()))
    }

    /// Leaves a claim if `cluster` has backups here, and another cluster has inherited the archive.
    pub(crate) async fn claim(&self, backups: &Backups, cluster: u64) -> SqlResult<()> {
        let Some((_, owner)) = backups.complete().next_back() else { return Ok(()) };
        let is_former_owner = owner.cluster != cluster && backups.complete().any(|(_, it)| it.cluster == cluster);
        if !is_former_owner || owner.inherited.is_none() {
            return Ok(());
        }
        self.store.put_once(&format!("{CLAIMS}/{}", file_name(cluster, owner.cluster)), Bytes::new()).await
    }

    /// Like [`Archive::claim`], but reads only the latest manifest unless that may need a claim.
    pub(crate) async fn claim_if_inherited(&self, cluster: u64) -> SqlResult<()> {
        let names: BTreeSet<String> = self.store.folders().await?.into_iter().filter(|it| is_backup_name(it)).collect();
        for name in names.iter().rev() {
            let Some(owner) = self.read_manifest(name).await? else { continue };
            if owner.cluster != cluster && owner.inherited.is_some() {
                self.claim(&self.backups().await?, cluster).await?;
            }
            break;
        }
        Ok(())
    }
}

fn file_name(claimant: u64, owner: u64) -> String {
    format!("{claimant:016x}-{owner:016x}")
}
