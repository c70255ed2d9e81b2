//! `lo_import` and `lo_export`, which use files below the external directory of the session's node.

use catalog::{Privileges, Securable};
use sqlstate::SqlResult;
use types::{Datum, Oid};

use super::access::Access;
use crate::statement::server_file::{PIECE_BYTES, ServerFile};

pub(super) async fn import(access: &Access<'_>, path: &str, wanted: Oid) -> SqlResult<Datum> {
    require_execute(access)?;
    access.require_read_write()?;
    let mut file = ServerFile::open(access.cx, path).await?;
    let mut object = access.create(wanted).await?;
    while let Some(piece) = file.read().await? {
        let end = object.metadata.size;
        object.write(end, &piece).await?;
    }
    Ok(Datum::Oid(object.oid.0))
}

pub(super) async fn export(access: &Access<'_>, oid: Oid, path: &str) -> SqlResult<Datum> {
    require_execute(access)?;
    let size = access.find(oid, Privileges::SELECT).await?.size;
    let mut file = ServerFile::create(access.cx, path).await?;
    for start in (0..size).step_by(PIECE_BYTES as usize) {
        file.write(access.store.read(oid, start..size.min(start + PIECE_BYTES)).await?).await?;
    }
    Ok(Datum::Int4(1))
}

/// The binder does not see a call in a stored expression.
fn require_execute(access: &Access<'_>) -> SqlResult<()> {
    access.principal().require(&Securable::Routine(Oid(access.function.id.0)), Privileges::EXECUTE)
}
