//! Obtains the keys of an encrypted data directory from a file or a command, at a start and at each SIGHUP.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use node::{Home, StoreKeys};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::signal::unix::Signal;

use crate::verb::Failure;

const TIMEOUT: Duration = Duration::from_secs(60);
const TEXT_BYTES_MAX: u64 = 64 << 10;

#[derive(Clone, clap::Args)]
pub struct KeySource {
    /// File with the key of an encrypted data directory, as from `openssl rand -hex 32`. Earlier keys may follow on
    /// further lines
    #[arg(long, env = "CAIRN_ENCRYPTION_KEY_FILE", value_name = "FILE")]
    pub encryption_key_file: Option<PathBuf>,
    /// Shell command that prints what --encryption-key-file would contain
    #[arg(long, env = "CAIRN_ENCRYPTION_KEY_COMMAND", hide_env_values = true, value_name = "COMMAND")]
    pub encryption_key_command: Option<String>,
}

impl KeySource {
    pub fn is_given(&self) -> bool {
        self.encryption_key_file.is_some() || self.encryption_key_command.is_some()
    }

    /// `None` if neither flag is given.
    pub async fn load(&self) -> Result<Option<StoreKeys>, Failure> {
        let (origin, keys) = match (&self.encryption_key_file, &self.encryption_key_command) {
            (None, None) => return Ok(None),
            (Some(path), None) => (path.display().to_string(), tokio::time::timeout(TIMEOUT, from_file(path)).await),
            (None, Some(command)) => {
                ("its command".to_owned(), tokio::time::timeout(TIMEOUT, from_command(command)).await)
            }
            (Some(_), Some(_)) => {
                return Err(Failure::new("--encryption-key-file and --encryption-key-command exclude each other"));
            }
        };
        let keys = keys.unwrap_or_else(|_| Err(Failure(format!("it took more than {} s", TIMEOUT.as_secs()))));
        keys.map(Some).map_err(|Failure(why)| Failure(format!("cannot read the encryption key from {origin}: {why}")))
    }

    /// Switches the store to the source's first key at each signal.
    pub async fn rotate_on(self, mut hangups: Signal, home: Arc<dyn Home>) {
        while hangups.recv().await.is_some() {
            if let Err(Failure(why)) = self.rotate(home.clone()).await {
                tracing::error!(why, "the encryption key was not rotated");
            }
        }
    }

    async fn rotate(&self, home: Arc<dyn Home>) -> Result<(), Failure> {
        let Some(keys) = self.load().await? else { return Ok(()) };
        let key = keys.id();
        tokio::task::spawn_blocking(move || home.rotate_key(&keys)).await??;
        tracing::info!(key, "reloaded the encryption key");
        Ok(())
    }
}

async fn from_file(path: &Path) -> Result<StoreKeys, Failure> {
    let file = tokio::fs::File::open(path).await?;
    if file.metadata().await?.permissions().mode() & 0o007 != 0 {
        return Err(Failure::new("a key must not be accessible to all users; run chmod 600 on it"));
    }
    read_text(file).await?.parse().map_err(Failure)
}

async fn from_command(command: &str) -> Result<StoreKeys, Failure> {
    let mut shell = tokio::process::Command::new("/bin/sh");
    let mut child =
        shell.args(["-c", command]).stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let text = read_text(child.stdout.take().expect("the output is piped")).await?;
    let status = child.wait().await?;
    if status.success() { text.parse().map_err(Failure) } else { Err(Failure(format!("it ended with {status}"))) }
}

async fn read_text(input: impl AsyncRead + Unpin) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    input.take(TEXT_BYTES_MAX).read_to_end(&mut bytes).await?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
