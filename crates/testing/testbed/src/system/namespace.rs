//! Linux namespaces.

use std::fs::File;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::mount::{MountPropagationFlags, mount_change};
use rustix::thread::{LinkNameSpaceType, UnshareFlags, move_into_link_name_space, unshare_unsafe};

use super::job;
use crate::error::{Context, Result};

/// Where `ip netns` keeps named network namespaces.
const NAMED: &str = "/run/netns";

/// Gives this process a network and mounts of its own, if it may have them. The kernel then removes every bridge,
/// namespace and mount of a scenario when its processes end, even after SIGKILL. No other thread may exist yet.
pub fn isolate_self() -> Result<()> {
    let has_ip = job::run(&mut job::command("ip -V")).is_ok();
    // SAFETY: the table of file descriptors stays shared.
    if !has_ip || unsafe { unshare_unsafe(UnshareFlags::NEWNET | UnshareFlags::NEWNS) }.is_err() {
        return Ok(());
    }
    mount_change("/", MountPropagationFlags::REC | MountPropagationFlags::DOWNSTREAM)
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
    let join = move || Ok(move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?);
    // SAFETY: between fork and exec it makes one system call and allocates nothing.
    unsafe { command.pre_exec(join) };
    Ok(command)
}

/// Makes a command run in a new network namespace, which ends with it.
pub fn in_scratch_network(mut command: Command) -> Command {
    // SAFETY: between fork and exec it makes one system call and allocates nothing.
    unsafe { command.pre_exec(|| Ok(unshare_unsafe(UnshareFlags::NEWNET)?)) };
    command
}
