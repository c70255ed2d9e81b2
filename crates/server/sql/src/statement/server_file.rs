//! A file below the external directory of the session's node. The caller checks the privilege for it.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;
use std::sync::Arc;

use env::{BoxFuture, Env};
use sqlstate::{SqlError, SqlResult};

use super::StatementContext;

/// So much of a file is in memory at a time.
pub const PIECE_BYTES: u64 = 1 << 20;

pub struct ServerFile {
    env: Env,
    /// As the statement has written it.
    path: String,
    file: Arc<File>,
    reading: Option<BoxFuture<'static, io::Result<Vec<u8>>>>,
}

impl ServerFile {
    pub async fn open(cx: &StatementContext, path: &str) -> SqlResult<ServerFile> {
        ServerFile::new(cx, path, "open", |path| File::open(path)).await
    }

    pub async fn create(cx: &StatementContext, path: &str) -> SqlResult<ServerFile> {
        ServerFile::new(cx, path, "create", |path| File::create(path)).await
    }

    async fn new(
        cx: &StatementContext,
        path: &str,
        verb: &str,
        how: fn(&Path) -> io::Result<File>,
    ) -> SqlResult<ServerFile> {
        let Some(directory) = cx.server().external_dir() else {
            return Err(SqlError::permission_denied("this node has no external directory")
                .with_hint("Start it with --external-dir, or use psql's \\copy, \\lo_import and \\lo_export."));
        };
        let resolved = directory.file(path)?;
        // Opening a named pipe would block the thread.
        let open = move || match resolved.metadata() {
            Ok(metadata) if !metadata.is_file() => Err(io::Error::new(ErrorKind::InvalidInput, "not a regular file")),
            _ => how(&resolved),
        };
        let file = cx.env().blocking(open).await.map_err(|error| failed(verb, path, &error))?;
        Ok(ServerFile { env: cx.env().clone(), path: path.to_owned(), file: Arc::new(file), reading: None })
    }

    /// The next piece; `None` at the end. If the future is dropped, the next call returns it.
    pub async fn read(&mut self) -> SqlResult<Option<Vec<u8>>> {
        let file = self.file.clone();
        let read = move || {
            let mut piece = Vec::new();
            Read::take(&*file, PIECE_BYTES).read_to_end(&mut piece).map(|_| piece)
        };
        let piece = self.reading.get_or_insert_with(|| self.env.blocking(read)).await;
        self.reading = None;
        piece.map(|piece| (!piece.is_empty()).then_some(piece)).map_err(|error| failed("read", &self.path, &error))
    }

    pub async fn write(&mut self, piece: Vec<u8>) -> SqlResult<()> {
        let file = self.file.clone();
        self.env.blocking(move || (&*file).write_all(&piece)).await.map_err(|error| failed("write", &self.path, &error))
    }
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
