//! Finds and runs first scripts. Each runs in a process of its own, so that the ready line stays the node's only output.

use std::cmp::Reverse;
use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use node::SetupPort;
use rustix::fs::{Access, access};
use tokio::process::Command;

use crate::verb::Failure;

/// Where scripts run, and as which role.
pub struct Connection<'a> {
    pub port: &'a SetupPort,
    pub user: &'a str,
    pub database: &'a str,
    /// The value of `POSTGRES_PASSWORD` for the scripts. No login needs it.
    pub password: &'a str,
}

/// The scripts in `folder`, in the order of their names.
pub fn list(folder: &Path) -> Result<Vec<PathBuf>, Failure> {
    let entries = std::fs::read_dir(folder).and_then(|entries| entries.collect::<io::Result<Vec<_>>>());
    let entries = entries.map_err(|error| unreadable(folder, &error))?;
    let mut scripts = Vec::new();
    for entry in entries {
        let (name, path) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
        let ends_in = |suffixes: &[&str]| suffixes.iter().any(|suffix| name.ends_with(*suffix));
        // Editors and Kubernetes leave hidden files beside the scripts.
        if name.starts_with('.') {
            continue;
        }
        if ends_in(&[".sql.xz", ".sql.zst"]) {
            let advice = "decompress it, or compress it with gzip";
            return Err(Failure::new(format!("the compression of {} is not supported; {advice}", path.display())));
        }
        if ends_in(&[".sql", ".sql.gz", ".sh"]) {
            scripts.push((name, path));
        } else {
            tracing::warn!(file = %path.display(), "skipping a file that is not .sql, .sql.gz or .sh");
        }
    }
    scripts.sort_by_cached_key(|(name, _)| sort_key(name));
    Ok(scripts.into_iter().map(|(_, path)| path).collect())
}

/// The image sorts in the C library's `en_US`, where case and punctuation only break ties.
fn sort_key(name: &str) -> (String, Reverse<String>, String) {
    let letters: String = name.chars().filter(|it| it.is_alphanumeric()).collect();
    (letters.to_lowercase(), Reverse(letters), name.to_owned())
}

impl Connection<'_> {
    /// Runs `cairn sql` with `-c` or `-f`. Returns true on success.
    pub async fn run_sql(&self, flag: &str, value: &OsStr) -> Result<bool, Failure> {
        let mut command = self.command(std::env::current_exe()?);
        command.args(["sql", "--stop-on-error", flag]).arg(value).stdout(Stdio::null());
        Ok(command.status().await?.success())
    }

    /// Runs a script with psql if that is installed, because Cairn's shell lacks some of its commands. Returns true on success.
    pub async fn run_psql(&self, script: &Path) -> Result<bool, Failure> {
        let mut command = self.command("psql");
        command.args(["--no-psqlrc", "--no-password", "--set", "ON_ERROR_STOP=1", "--file"]).arg(script);
        match command.stdin(Stdio::null()).stdout(Stdio::null()).status().await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.run_sql("-f", script.as_os_str()).await,
            status => Ok(status.map_err(|error| Failure::new(format!("cannot start psql: {error}")))?.success()),
        }
    }

    /// Executes the script if it is a program, and otherwise lets bash read it and stop at the first error. `scratch` is a
    /// private directory. Returns true on success.
    pub async fn run_shell(&self, script: &Path, scratch: &Path) -> Result<bool, Failure> {
        let saved = std::fs::read(script).map_err(|error| unreadable(script, &error))?;
        let text = as_unix_text(&saved);
        let mut path = script.to_owned();
        if text != saved {
            path = scratch.join(script.file_name().unwrap_or_default());
            std::fs::write(&path, text)?;
        }
        let is_program = saved.starts_with(b"#!") && access(&path, Access::EXEC_OK).is_ok();
        let mut command = self.command(if is_program { path.as_path() } else { Path::new("bash") });
        if !is_program {
            command.args(["-Eeo", "pipefail", "-c", ". \"$0\""]).arg(&path);
        }
        let prelude = scratch.join(".prelude");
        std::fs::write(&prelude, include_str!("prelude.sh"))?;
        command.env("BASH_ENV", prelude).stdin(Stdio::null()).stdout(io::stderr());
        let not_started =
            |error: io::Error| Failure::new(format!("cannot start the interpreter of {}: {error}", script.display()));
        Ok(command.status().await.map_err(not_started)?.success())
    }

    fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        // These variables may be meant for another server.
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"PG")) {
            command.env_remove(name);
        }
        for (name, value) in
            [("POSTGRES_USER", self.user), ("POSTGRES_DB", self.database), ("POSTGRES_PASSWORD", self.password)]
        {
            command.env(name, value).env_remove(format!("{name}_FILE"));
        }
        command.env("PGHOST", &self.port.host).env("PGPORT", self.port.port.to_string());
        command.env("PGUSER", self.user).env("PGDATABASE", self.database).kill_on_drop(true);
        command
    }
}

/// Removes a byte order mark and the carriage returns of line endings, both of which bash would take for text.
fn as_unix_text(saved: &[u8]) -> Vec<u8> {
    let lines = saved.strip_prefix("\u{feff}".as_bytes()).unwrap_or(saved).split(|byte| *byte == b'\n');
    lines.map(|line| line.strip_suffix(b"\r").unwrap_or(line)).collect::<Vec<_>>().join(&b'\n')
}

fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::new(format!("cannot read {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_sort_as_in_the_image() {
        let expected =
            ["01_a.sql", "01-b.sql", "10_x.sql", "1_y.sql", "a.sql", "A.sql", "b.sql", "init2.sql", "init.sql"];
        let mut names = expected;
        names.reverse();
        names.sort_by_key(|name| sort_key(name));
        assert_eq!(names, expected);
    }
}
