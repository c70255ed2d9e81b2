//! `lo_import` and `lo_export`, which use files below the external directory of the session's node.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;
use std::sync::Arc;

use catalog::{Privileges, Securable};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Oid};

use super::access::Access;

/// So much of a file is in memory at a time.
const PIECE_BYTES: u64 = 1 << 20;

pub(super) async fn import(access: &Access<'_>, path: &str, wanted: Oid) -> SqlResult<Datum> {
    require_execute(access)?;
    access.require_read_write()?;
    let file = open(access, path, "open", |path| File::open(path)).await?;
    let mut object = access.create(wanted).await?;
    loop {
        let file = file.clone();
        let read = move || {
            let mut piece = Vec::new();
            Read::take(&*file, PIECE_BYTES).read_to_end(&mut piece).map(|_| piece)
        };
        let piece = access.ctx.shared.env.blocking(read).await.map_err(|error| failed("read", path, &error))?;
        if piece.is_empty() {
            return Ok(Datum::Oid(object.oid.0));
        }
        let end = object.metadata.size;
        object.write(end, &piece).await?;
    }
}

pub(super) async fn export(access: &Access<'_>, oid: Oid, path: &str) -> SqlResult<Datum> {
    require_execute(access)?;
    let size = access.find(oid, Privileges::SELECT).await?.size;
    let file = open(access, path, "create", |path| File::create(path)).await?;
    for start in (0..size).step_by(PIECE_BYTES as usize) {
        let (piece, file) = (access.store.read(oid, start..size.min(start + PIECE_BYTES)).await?, file.clone());
        let written = access.ctx.shared.env.blocking(move || (&*file).write_all(&piece)).await;
        written.map_err(|error| failed("write", path, &error))?;
    }
    Ok(Datum::Int4(1))
}

/// The binder does not see a call in a stored expression.
fn require_execute(access: &Access<'_>) -> SqlResult<()> {
    access.principal().require(&Securable::Routine(Oid(access.function.id.0)), Privileges::EXECUTE)
}

async fn open(access: &Access<'_>, path: &str, verb: &str, how: fn(&Path) -> io::Result<File>) -> SqlResult<Arc<File>> {
    let Some(directory) = access.cx.server().external_dir() else {
        return Err(SqlError::permission_denied("this node has no external directory")
            .with_hint("Start it with --external-dir, or use the client's lo_import and lo_export."));
    };
    let resolved = directory.file(path)?;
    // Opening a named pipe would block the thread.
    let open = move || match resolved.metadata() {
        Ok(metadata) if !metadata.is_file() => Err(io::Error::new(ErrorKind::InvalidInput, "not a regular file")),
        _ => how(&resolved),
    };
    access.ctx.shared.env.blocking(open).await.map(Arc::new).map_err(|error| failed(verb, path, &error))
}

fn failed(verb: &str, path: &str, error: &io::Error) -> SqlError {
    let state = match error.kind() {
        ErrorKind::NotFound => sqlstate::UNDEFINED_FILE,
        ErrorKind::PermissionDenied => sqlstate::INSUFFICIENT_PRIVILEGE,
        ErrorKind::InvalidInput => sqlstate::WRONG_OBJECT_TYPE,
        _ => sqlstate::IO_ERROR,
    };
    SqlError::new(state, format!("could not {verb} server file \"{path}\": {error}"))
}
