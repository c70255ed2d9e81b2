//! Helper programs that end by themselves, and never outlive this process.

use std::fs::File;
use std::io::{Seek, Write};
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use rustix::process::{Pid, RawPid, Signal, kill_process, set_parent_process_death_signal};

use super::wait;
use crate::error::{Context, Result, ensure};

/// Only a guard against a program that hangs.
const TIMEOUT_SECONDS: u64 = 24 * 3600;

/// A running program. It is killed on drop.
pub struct Job {
    child: Child,
    program: String,
    /// Its standard output and standard error.
    output: File,
}

impl Job {
    pub fn start(command: &mut Command) -> Result<Job> {
        Job::with_input(command, "")
    }

    pub fn with_input(command: &mut Command, input: &str) -> Result<Job> {
        let (mut stdin, output) = (tempfile::tempfile()?, tempfile::tempfile()?);
        stdin.write_all(input.as_bytes())?;
        stdin.rewind()?;
        command.stdin(stdin).stdout(output.try_clone()?).stderr(output.try_clone()?).process_group(0);
        let program = command.get_program().display().to_string();
        let child = end_with_parent(command).spawn().context(format_args!("cannot run {program}"))?;
        Ok(Job { child, program, output })
    }

    /// What it has printed so far.
    pub fn output(&self) -> Result<String> {
        let mut bytes = vec![0; self.output.metadata()?.len() as usize];
        self.output.read_exact_at(&mut bytes, 0)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    pub fn pid(&self) -> RawPid {
        self.child.id().cast_signed()
    }

    pub fn is_running(&mut self) -> Result<bool> {
        Ok(self.child.try_wait()?.is_none())
    }

    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        if self.is_running()? {
            kill_process(Pid::from_child(&self.child), signal)?;
        }
        Ok(())
    }

    /// Sends a signal that ends it, and waits for that, also after an interruption.
    pub fn terminate(&mut self, signal: Signal) {
        if self.signal(signal).is_ok() {
            let _status = self.child.wait();
        }
    }

    /// Waits for its end. Returns whether it succeeded, and its output.
    pub fn outcome(mut self) -> Result<(bool, String)> {
        let began = Instant::now();
        while self.is_running()? {
            let waited = began.elapsed();
            ensure(waited.as_secs() < TIMEOUT_SECONDS, format_args!("{} does not end", self.program))?;
            // Benchmarks time programs, so a pause is a small part of the time so far.
            wait::seconds((waited.as_secs_f64() / 200.0).clamp(0.001, 0.1))?;
        }
        Ok((self.child.wait()?.success(), self.output()?))
    }

    /// Waits for its end, and returns its output if it succeeded.
    pub fn finish(self) -> Result<String> {
        let program = self.program.clone();
        let (has_succeeded, output) = self.outcome()?;
        ensure(has_succeeded, format_args!("{program} failed: {}", output.trim_end()))?;
        Ok(output)
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        let _has_ended_already = self.child.kill();
        let _status = self.child.wait();
    }
}

/// Runs a program to its end, and returns its output if it succeeded.
pub fn run(command: &mut Command) -> Result<String> {
    Job::start(command)?.finish()
}

/// Runs a short step of cleaning up, also after an interruption. There may be nothing to clean up, so it may fail.
pub fn run_regardless(command: &mut Command) {
    let _may_fail = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status();
}

/// A program and its arguments, none of which contains a space.
pub fn command(words: &str) -> Command {
    let mut words = words.split(' ');
    let mut command = Command::new(words.next().unwrap_or_default());
    command.args(words);
    command
}

/// The kernel kills the program when the *thread* that starts it ends, so only the main thread may start programs.
pub fn end_with_parent(command: &mut Command) -> &mut Command {
    // SAFETY: between fork and exec it makes one system call and allocates nothing.
    unsafe { command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::KILL))?)) }
}
