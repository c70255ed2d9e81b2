//! Limits the processor time of processes by control groups, of version 1 or 2.

use std::fs::File;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::thread::{CpuSet, sched_getaffinity};

use super::job::{self, Job};
use super::procfs::Stat;
use crate::error::{Context, Result};

const VERSION_1: &str = "/sys/fs/cgroup/cpu";
const VERSION_2: &str = "/sys/fs/cgroup";

/// A short period keeps a throttled node from missing its heartbeats.
const PERIOD_MICROSECONDS: u64 = 10_000;

/// The kernel accepts no smaller quota.
const QUOTA_MICROSECONDS_MIN: u64 = 1000;

/// A control group. It is removed on drop, so its processes must have ended.
pub struct Quota {
    folder: PathBuf,
}

impl Quota {
    pub fn create(name: &str) -> Result<Quota> {
        let root = if Path::new(VERSION_1).join("cpu.cfs_quota_us").exists() { VERSION_1 } else { VERSION_2 };
        let folder = Path::new(root).join(format!("cairn-testbed-{}-{name}", std::process::id()));
        std::fs::create_dir(&folder).or_unsupported("cannot create a control group")?;
        Ok(Quota { folder })
    }

    /// `share` is in thousandths of a core. `None` lifts the limit.
    pub fn limit(&self, share: Option<u32>) -> Result<()> {
        let share = share.map(u64::from);
        let period = PERIOD_MICROSECONDS.max((1000 * QUOTA_MICROSECONDS_MIN).div_ceil(share.unwrap_or(1000)));
        let quota = |none: &str| share.map_or_else(|| none.to_owned(), |share| (share * period / 1000).to_string());
        let write = |file: &str, text: String| {
            std::fs::write(self.folder.join(file), text).or_unsupported("cannot limit a control group")
        };
        if self.folder.starts_with(VERSION_1) {
            write("cpu.cfs_period_us", period.to_string())?;
            write("cpu.cfs_quota_us", quota("-1"))
        } else {
            write("cpu.max", format!("{} {period}", quota("max")))
        }
    }

    /// The list of the group's processes, for [`Quota::enter`].
    pub fn members(&self) -> Result<File> {
        Ok(File::options().write(true).open(self.folder.join("cgroup.procs"))?)
    }

    /// Makes a command run in the group from its start.
    pub fn enter(mut members: File, command: &mut Command) {
        // SAFETY: between fork and exec it makes one system call and allocates nothing.
        unsafe { command.pre_exec(move || members.write_all(b"0")) };
    }
}

impl Drop for Quota {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir(&self.folder) {
            eprintln!("testbed: cannot remove {}: {error}", self.folder.display());
        }
    }
}

/// A busy loop on each core, which runs only when nothing else wants to. Waking a halted virtual core is slow, and that time
/// would count against the quotas.
pub struct Spinners(Vec<Job>);

impl Spinners {
    pub fn start() -> Result<Spinners> {
        let cores = sched_getaffinity(None)?;
        let spin = |core| {
            Job::start(job::command(&format!("taskset -c {core} chrt --idle 0 sh -c")).arg("while :; do :; done"))
        };
        (0..CpuSet::MAX_CPU).filter(|core| cores.is_set(*core)).map(spin).collect::<Result<_>>().map(Spinners)
    }

    /// For how long an average core has had nothing else to do.
    pub fn idle_seconds(&self) -> f64 {
        let stats = self.0.iter().filter_map(|job| Stat::read(job.pid()));
        stats.map(|stat| stat.cpu_seconds).sum::<f64>() / self.0.len() as f64
    }
}
