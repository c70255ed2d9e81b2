//! Prepares an in-memory node for a test: creates its user and runs its scripts, before any other client is admitted.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::Stdio;

use node::Process;
use postgres_protocol::escape::escape_identifier;
use tokio::process::Command;

use crate::verb::Failure;

const ROOT: &str = "root";

pub struct Init {
    pub user: Option<String>,
    pub scripts: Vec<PathBuf>,
}

impl Init {
    pub fn is_given(&self) -> bool {
        self.user.is_some() || !self.scripts.is_empty()
    }

    /// The URL with which the user connects to `address`.
    pub fn url(&self, address: &str) -> String {
        let user: String = url::form_urlencoded::byte_serialize(self.user().as_bytes()).collect();
        format!("postgresql://{}@{address}/cairn", user.replace('+', "%20"))
    }

    pub async fn run(&self, process: &Process) -> Result<(), Failure> {
        if !self.is_given() {
            return Ok(());
        }
        let port = process.open_setup_port().await?;
        if self.user() != ROOT {
            let create = format!("CREATE ROLE {} SUPERUSER LOGIN", escape_identifier(self.user()));
            if !shell(&format!("postgresql://{ROOT}@{}/cairn", port.address), "-c", OsStr::new(&create)).await? {
                return Err(Failure::new("the role of --init-user could not be created"));
            }
        }
        for script in &self.scripts {
            if !shell(&self.url(&port.address), "-f", script.as_os_str()).await? {
                return Err(Failure::new(format!("--init-sql {} failed", script.display())));
            }
        }
        process.admit_clients();
        Ok(())
    }

    fn user(&self) -> &str {
        self.user.as_deref().unwrap_or(ROOT)
    }
}

/// Returns true on success. The shell is a process of its own, so that the ready line stays the node's only output.
async fn shell(url: &str, flag: &str, value: &OsStr) -> Result<bool, Failure> {
    let mut command = Command::new(std::env::current_exe()?);
    // These variables may be meant for another server.
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"PG")) {
        command.env_remove(name);
    }
    command.args(["sql", url, "--stop-on-error", flag]).arg(value).stdout(Stdio::null()).kill_on_drop(true);
    Ok(command.status().await?.success())
}
