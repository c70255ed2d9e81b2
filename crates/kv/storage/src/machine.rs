//! The resources of this machine, by which the engine sizes itself.

use std::fs;
use std::num::NonZero;
use std::path::Path;

use rustix::process::{Resource, getrlimit};

/// The memory that is assumed if it cannot be determined.
const MEMORY_UNKNOWN: u64 = 2 << 30;

/// The memory that this process may use: the machine's, or the limit of its container or service if that is lower.
pub fn memory_bytes() -> usize {
    let memory = physical_memory().into_iter().chain(cgroup_memory()).min().unwrap_or(MEMORY_UNKNOWN);
    usize::try_from(memory).unwrap_or(usize::MAX)
}

pub(crate) fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, NonZero::get)
}

/// The count of files that this process may have open.
pub(crate) fn open_files_limit() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

fn physical_memory() -> Option<u64> {
    let system = rustix::system::sysinfo();
    system.totalram.checked_mul(system.mem_unit.into())
}

/// The lowest limit of this process's control group and its ancestors, under cgroup v2 or v1.
fn cgroup_memory() -> Option<u64> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    let own = groups.lines().find_map(|line| line.strip_prefix("0::/")).unwrap_or_default();
    let root = Path::new("/sys/fs/cgroup");
    let files = Path::new(own).ancestors().map(|group| root.join(group).join("memory.max"));
    let limit = |file| fs::read_to_string(file).ok()?.trim().parse::<u64>().ok();
    let own_v1 = groups.lines().find_map(|line| Some(line.split_once(":memory:/")?.1)).unwrap_or_default();
    let files_v1 =
        Path::new(own_v1).ancestors().map(|group| root.join("memory").join(group).join("memory.limit_in_bytes"));
    files.chain(files_v1).filter_map(limit).min()
}
