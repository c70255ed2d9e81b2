//! SIGHUP: reopens the audit log, and reloads the certificates, the host rules and the configuration file. Changed settings
//! that need a restart are logged.

use std::sync::Arc;

use env::{Env, Knobs, Reloadable};
use security::Security;
use tokio::signal::unix::Signal;

use super::logs::AuditLog;
use super::settings::{Arguments, File, Settings};
use crate::verb::Failure;

/// The settings that take effect without a restart, by their names in the file.
const RELOADABLE: [(&str, fn(&Knobs) -> &Reloadable); 5] = [
    ("cluster-version-max", |knobs| &knobs.cluster_version_max),
    ("disk-reserve", |knobs| &knobs.disk_reserve),
    ("range-bytes-max", |knobs| &knobs.range_bytes_max),
    ("range-load-max", |knobs| &knobs.range_load_max),
    ("snapshot-rate", |knobs| &knobs.snapshot_rate),
];

pub struct Reload {
    pub arguments: Arguments,
    /// The configuration file as it was when the node started.
    pub at_start: File,
    pub audit_log: Option<Arc<AuditLog>>,
}

impl Reload {
    pub async fn on_hangup(self, mut hangups: Signal, env: Env, security: Arc<Security>) {
        while hangups.recv().await.is_some() {
            if let Some(audit_log) = &self.audit_log {
                audit_log.reopen();
            }
            let security = security.clone();
            env.blocking(move || security.reload()).await;
            if self.arguments.config.is_none() {
                tracing::info!("received SIGHUP: the node has no configuration file to reload");
                continue;
            }
            match reload(&self.arguments, &self.at_start, env.knobs()) {
                Ok(()) => tracing::info!("received SIGHUP: reloaded the configuration file"),
                Err(Failure(why)) => {
                    tracing::error!(why, "received SIGHUP: the configuration file is invalid; nothing changed")
                }
            }
        }
    }
}

/// Flags and environment variables still override the file. A setting that was removed from it returns to its default.
fn reload(arguments: &Arguments, at_start: &File, running: &Knobs) -> Result<(), Failure> {
    let file = File::of(arguments)?;
    let (before, after) = (serde_json::to_value(at_start)?, serde_json::to_value(&file)?);
    // No knob depends on the variables of `--like-postgres`, whose files may be gone by now. PGDATA may stand for --data.
    let environment = |name: &str| std::env::var_os(name).filter(|_| name == "PGDATA");
    let wanted = Settings::resolve(arguments.clone(), file, &environment)?.knobs;
    for (setting, knob) in RELOADABLE {
        let value = knob(&wanted).get();
        if knob(running).own() != value {
            knob(running).set(value);
            tracing::info!(setting, value, "a setting was changed");
        }
    }
    for (setting, value) in after.as_object().into_iter().flatten() {
        if before[setting] != *value && RELOADABLE.iter().all(|(name, _)| name != setting) {
            tracing::warn!(setting, "a changed setting takes effect only after a restart");
        }
    }
    Ok(())
}
