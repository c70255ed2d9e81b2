//! The operating system: processes, namespaces, signals and waiting.

pub mod connections;
pub mod daemon;
pub mod job;
pub mod namespace;
pub mod procfs;
pub mod quota;
pub mod threads;
pub mod wait;

use std::path::{Path, PathBuf};

/// Turns the result of a system call into an error if it is negative.
pub fn checked(code: libc::c_int) -> std::io::Result<libc::c_int> {
    if code < 0 { Err(std::io::Error::last_os_error()) } else { Ok(code) }
}

pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Removes a file that may not exist.
pub fn remove_file(path: &Path) -> std::io::Result<()> {
    std::fs::remove_file(path)
        .or_else(|error| if error.kind() == std::io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// The build cache that all clones share, as in the Makefile.
pub fn build_cache() -> PathBuf {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let user_cache =
        || variable("XDG_CACHE_HOME").unwrap_or_else(|| variable("HOME").unwrap_or_default().join(".cache"));
    variable("CAIRN_BUILD_CACHE").unwrap_or_else(|| user_cache().join("cairn"))
}
