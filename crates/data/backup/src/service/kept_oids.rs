//! Checks the loaded rows of a restore in which a node or a client of cluster version 7 may have taken part.
//!
//! Those neither replace another cluster's OIDs nor refuse them, so the node that publishes the rows reads them once more.

use std::collections::BTreeMap;

use catalog::{Catalog, LargeObject};
use keyspace::encoding::take_uint;
use keyspace::{IndexId, TableId, index_span};
use sqlstate::{SqlError, SqlResult};
use txn::{ExportRequest, TxnClient};

use crate::protocol::{Relocation, Selection};
use crate::relocation::{needs_new_oids, with_new_roles};
use crate::selection::{displaced_oids, foreign_oids};

/// Fails with 0A000 if a row names one of the `objects`, or a role, by an OID that should have been replaced.
pub(super) async fn check(
    txn: &TxnClient,
    selection: &Selection,
    [source, target]: [&Catalog; 2],
    relocations: &[Relocation],
    mut objects: BTreeMap<u32, u32>,
) -> SqlResult<()> {
    let is_older = selection.is_from_older_driver();
    if is_older {
        // The backup may be this cluster's own, so an OID passes if it has kept its meaning.
        let displaced = displaced_oids(source, target);
        objects.retain(|old, _| displaced.contains(old));
    }
    for relocation in relocations {
        if let Some(kept) = relocation.kept_oids.as_ref().filter(|_| !objects.is_empty()) {
            let is_wrong = |mut key: &[u8], row: &[u8]| {
                take_uint(&mut key).and_then(|_| needs_new_oids(key, row, kept, &objects)) != Some(false)
            };
            if has_row(txn, relocation, IndexId::PRIMARY, is_wrong).await? {
                return Err(if is_older { older_command() } else { foreign_oids(&kept.obstacle) });
            }
        }
        let has_old_roles = |_: &[u8], metadata: &[u8]| {
            LargeObject::from_bytes(metadata).is_ok_and(|it| with_new_roles(it.clone(), &relocation.roles) != it)
        };
        if is_older
            && !relocation.roles.is_empty()
            && has_row(txn, relocation, LargeObject::METADATA, has_old_roles).await?
        {
            return Err(older_command());
        }
    }
    Ok(())
}

async fn has_row(
    txn: &TxnClient,
    relocation: &Relocation,
    index: IndexId,
    matches: impl Fn(&[u8], &[u8]) -> bool + Send,
) -> SqlResult<bool> {
    let at = txn.timestamp().await?.at;
    let _protected = txn.protect_reads(at);
    let mut next = Some(ExportRequest::new(index_span(TableId(relocation.new_storage), index), None, at));
    while let Some(request) = next {
        let page = txn.export(request).await?;
        if page.versions.iter().any(|it| it.value.as_ref().is_some_and(|row| matches(&it.key, row))) {
            return Ok(true);
        }
        next = page.resume;
    }
    Ok(false)
}

fn older_command() -> SqlError {
    SqlError::not_supported("replacing the OIDs in restored rows with the cairn command of an older release")
        .with_detail("The rows name roles or objects by OIDs that have another meaning here.")
        .with_hint("Use a cairn command of the same release as the cluster.")
}
