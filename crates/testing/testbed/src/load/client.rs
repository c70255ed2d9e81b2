//! Command lines of client programs such as psql.

use std::ffi::OsStr;
use std::process::Command;

/// A program that uses libpq. It ignores the user's PG* variables and ~/.postgresql, which are meant for other servers.
pub fn client(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    let inherited = ["PATH", "LD_LIBRARY_PATH"].into_iter().filter_map(|name| Some((name, std::env::var_os(name)?)));
    command.env_clear().envs(inherited).env("HOME", "/nonexistent");
    command
}

/// A psql that discards all results and stops at the first error.
pub fn psql(url: &str) -> Command {
    let mut command = client("psql");
    command.args(["-Xq", "-v", "ON_ERROR_STOP=1", "-o", "/dev/null", "-d", url]);
    command
}
