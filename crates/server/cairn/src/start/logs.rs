//! The server log on standard error, and the audit log.
//!
//! Audit events are those of the tracing target `audit`. All of them go to the file of `--audit-log`, and the warnings
//! among them also to the server log.

use std::fs::{File, OpenOptions};
use std::io::{self, IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tracing::{Level, Metadata};
use tracing_subscriber::fmt::writer::MakeWriterExt;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, fmt};

use crate::verb::Failure;

pub struct AuditLog {
    path: PathBuf,
    file: Mutex<File>,
}

/// The server log is text on a terminal and JSON otherwise. `CAIRN_LOG` filters it, as in `CAIRN_LOG=info,ranges=debug`.
pub fn init(audit_path: Option<&Path>) -> Result<Option<Arc<AuditLog>>, Failure> {
    let audit = audit_path.map(AuditLog::open).transpose()?.map(Arc::new);
    let filter = EnvFilter::try_from_env("CAIRN_LOG").unwrap_or_else(|_| EnvFilter::new("info"));
    let filter = filter.add_directive(if audit.is_some() { "audit=info" } else { "audit=warn" }.parse()?);
    let stderr = io::stderr.with_filter(|event| !is_audit(event) || *event.level() <= Level::WARN);
    let server_log = fmt::layer().with_writer(stderr);
    let server_log = if io::stderr().is_terminal() { server_log.boxed() } else { server_log.json().boxed() };
    let audit_log = audit.clone().map(|file| {
        let lines = fmt::layer().json().flatten_event(true).with_target(false).with_level(false);
        lines.log_internal_errors(true).with_writer(file.with_filter(is_audit))
    });
    tracing_subscriber::registry().with(filter).with(server_log).with(audit_log).init();
    Ok(audit)
}

fn is_audit(event: &Metadata<'_>) -> bool {
    event.target() == "audit"
}

impl AuditLog {
    fn open(path: &Path) -> Result<AuditLog, Failure> {
        let file = append_to(path)
            .map_err(|error| Failure::new(format!("cannot open the audit log {}: {error}", path.display())))?;
        Ok(AuditLog { path: path.to_owned(), file: Mutex::new(file) })
    }

    /// Continues in a new file after the old one has been renamed.
    pub fn reopen(&self) {
        match append_to(&self.path) {
            Ok(file) => *self.file() = file,
            Err(error) => tracing::error!(%error, "cannot reopen the audit log; the previous file stays in use"),
        }
    }

    fn file(&self) -> MutexGuard<'_, File> {
        self.file.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn append_to(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)
}

impl Write for &AuditLog {
    /// Writes the whole line under the lock, so that lines never interleave.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.file().write_all(line).map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
