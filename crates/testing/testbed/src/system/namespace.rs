//! Linux namespaces.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::ptr::null;

use super::{checked, job};
use crate::error::{Context, Result};

/// Where `ip netns` keeps named network namespaces.
const NAMED: &str = "/run/netns";

/// Gives this process a network and mounts of its own, if it may have them. The kernel then removes every bridge,
/// namespace and mount of a scenario when its processes end, even after SIGKILL. No other thread may exist yet.
pub fn isolate_self() -> Result<()> {
    let has_ip = job::run(&mut job::command("ip -V")).is_ok();
    // SAFETY: the call takes no pointers.
    if !has_ip || unsafe { libc::unshare(libc::CLONE_NEWNET | libc::CLONE_NEWNS) } != 0 {
        return Ok(());
    }
    // SAFETY: the path is a C string, and a change of propagation uses no other pointer.
    checked(unsafe { libc::mount(null(), c"/".as_ptr(), null(), libc::MS_REC | libc::MS_SLAVE, null()) })
        .context("cannot make the mounts private")?;
    std::fs::create_dir_all(NAMED)?;
    job::run(&mut job::command(&format!("mount -t tmpfs testbed {NAMED}")))?;
    job::run(&mut job::command("ip link set lo up")).map(drop)
}

pub fn path(name: &str) -> PathBuf {
    Path::new(NAMED).join(name)
}

/// Makes a command run in a named network namespace. `ip netns exec` would also copy all mounts, and so keep the disks of
/// other nodes mounted.
pub fn enter(name: &str, mut command: Command) -> Result<Command> {
    let namespace = File::open(path(name)).context(format_args!("cannot open the network namespace {name}"))?;
    // SAFETY: between fork and exec it makes one system call and allocates nothing.
    unsafe { command.pre_exec(move || checked(libc::setns(namespace.as_raw_fd(), libc::CLONE_NEWNET)).map(drop)) };
    Ok(command)
}

/// Makes a command run in a new network namespace, which ends with it.
pub fn in_scratch_network(mut command: Command) -> Command {
    // SAFETY: between fork and exec it makes one system call and allocates nothing.
    unsafe { command.pre_exec(|| checked(libc::unshare(libc::CLONE_NEWNET)).map(drop)) };
    command
}
