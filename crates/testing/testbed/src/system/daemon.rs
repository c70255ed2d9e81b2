//! A long-running process, known by a file so that a later invocation finds it too.
//!
//! The file holds the process id and the start time. So a process that has reused the id is never signalled.

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, RawPid, Signal, WaitOptions, kill_process, setsid, waitpid};

use super::job;
use super::procfs::{self, Stat};
use crate::error::{Context, Error, Result, ensure};

const KILL_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifetime {
    /// It ends with this process, however that ends.
    Attached,
    /// It also stays in the session of this process. With automatic grouping, Linux compares the priorities of threads only
    /// within a session.
    InSession,
    Detached,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Running,
    Paused,
    Dead,
}

pub struct Daemon {
    file: PathBuf,
}

impl Daemon {
    pub fn at(file: PathBuf) -> Daemon {
        Daemon { file }
    }

    pub fn spawn(&self, command: &mut Command, lifetime: Lifetime) -> Result<()> {
        if lifetime != Lifetime::Detached {
            job::end_with_parent(command);
        }
        command.stdin(Stdio::null());
        if lifetime == Lifetime::InSession {
            command.process_group(0);
        } else {
            // SAFETY: between fork and exec it makes one system call and allocates nothing.
            unsafe { command.pre_exec(|| Ok(setsid().map(drop)?)) };
        }
        let program = command.get_program().display().to_string();
        let pid = command.spawn().context(format_args!("cannot run {program}"))?.id().cast_signed();
        let stat = Stat::read(pid).ok_or_else(|| Error::Failed(format!("/proc does not list {program}")))?;
        Ok(std::fs::write(&self.file, format!("{pid} {}\n", stat.start_time))?)
    }

    /// `None` once it has ended. Until its last thread has, its ports and files are still in use.
    fn stat(&self) -> Option<Stat> {
        let text = std::fs::read_to_string(&self.file).ok()?;
        let (pid, start_time) = text.trim().split_once(' ')?;
        let stat = Stat::read(pid.parse().ok()?).filter(|stat| start_time.parse() == Ok(stat.start_time))?;
        if stat.state != 'Z' || stat.threads > 1 {
            return Some(stat);
        }
        // It reaps the process if it is our child.
        let _may_be_no_child = waitpid(Some(Pid::from_raw(stat.pid)?), WaitOptions::NOHANG);
        None
    }

    pub fn pid(&self) -> Option<RawPid> {
        self.stat().map(|stat| stat.pid)
    }

    pub fn is_alive(&self) -> bool {
        self.stat().is_some()
    }

    pub fn state(&self) -> State {
        self.stat().map_or(State::Dead, |stat| if stat.state == 'T' { State::Paused } else { State::Running })
    }

    /// Does nothing if it has ended.
    pub fn signal(&self, signal: Signal) {
        if let Some(pid) = self.pid().and_then(Pid::from_raw) {
            let _may_have_ended = kill_process(pid, signal);
        }
    }

    /// Cannot be interrupted, because cleaning up relies on it.
    pub fn ends_within(&self, timeout: Duration) -> bool {
        let began = Instant::now();
        while self.is_alive() && began.elapsed() < timeout {
            std::thread::sleep(Duration::from_millis(5));
        }
        !self.is_alive()
    }

    pub fn kill(&self) -> Result<()> {
        self.signal(Signal::KILL);
        ensure(self.ends_within(KILL_TIMEOUT), format_args!("the process of {} survives SIGKILL", self.file.display()))
    }

    /// The processor time that it has used, in seconds.
    pub fn cpu_seconds(&self) -> Result<f64> {
        Ok(self.stat().ok_or_else(|| self.has_ended())?.cpu_seconds)
    }

    pub fn resident_mib(&self) -> Result<f64> {
        Ok(self.status("VmRSS:").ok_or_else(|| self.has_ended())? as f64 / 1024.0)
    }

    pub fn is_traced(&self) -> bool {
        self.status("TracerPid:").is_some_and(|tracer| tracer != 0)
    }

    fn status(&self, name: &str) -> Option<u64> {
        procfs::status(self.pid()?, name)
    }

    fn has_ended(&self) -> Error {
        Error::Failed(format!("the process of {} has ended", self.file.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_with_the_same_id_and_another_start_time_is_left_alone() {
        let folder = tempfile::tempdir().unwrap();
        let [own, stale] = ["own", "stale"].map(|name| Daemon::at(folder.path().join(name)));
        own.spawn(&mut job::command("sleep 600"), Lifetime::Attached).unwrap();
        std::fs::write(&stale.file, format!("{} 1", own.pid().unwrap())).unwrap();
        stale.kill().unwrap();
        assert_eq!((own.state(), stale.state()), (State::Running, State::Dead));
        own.kill().unwrap();
        assert_eq!(own.state(), State::Dead);
    }
}
