//! Runs the rounds of a group. Each is a process of its own, with new servers and namespaces.

use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Subcommand;
use rustix::process::{Pid, Signal, kill_process};

use super::groups::Group;
use crate::error::{Context, Error, Result, ensure};
use crate::report::{Report, commit_of};
use crate::scenarios::{Options, Scenario};
use crate::system::{job, wait};

/// These say where programs are or how they are built, and do not change a scenario.
const KEPT_VARIABLES: [&str; 3] = ["PG_BIN", "CAIRN_BUILD_CACHE", "CAIRN_ROCKSDB"];

pub struct Runner<'a> {
    pub binary: PathBuf,
    /// The commit of the binary before the first round.
    pub commit: String,
    pub options: &'a Options,
    pub base_port: Option<u16>,
}

impl Runner<'_> {
    /// Fails unless the scenario runs to its end. The report lists the checks that have failed.
    pub fn run(&self, group: &Group, round: u32) -> Result<Report> {
        let json = tempfile::NamedTempFile::new()?;
        let mut child = job::end_with_parent(&mut self.command(group, round, json.path())).spawn()?;
        let mut has_passed_on_signal = false;
        let status = loop {
            if let Some(status) = child.try_wait()? {
                break status;
            }
            if wait::check_interrupt().is_err() && !std::mem::replace(&mut has_passed_on_signal, true) {
                // The scenario then cleans up.
                let _may_have_ended = kill_process(Pid::from_child(&child), Signal::TERM);
            }
            std::thread::sleep(std::time::Duration::from_millis(100));
        };
        wait::check_interrupt()?;
        let report = Report::read(json.path()).context(format_args!("the scenario left no report ({status})"))?;
        if let Some(error) = report.error {
            return Err(Error::Failed(error));
        }
        ensure(commit_of(&self.binary)? == self.commit, "the binary has been replaced by that of another commit")?;
        Ok(report)
    }

    fn command(&self, group: &Group, round: u32, json: &Path) -> Command {
        // This file name stays valid if the program is rebuilt meanwhile.
        let mut command = Command::new("/proc/self/exe");
        command.arg("--binary").arg(&self.binary).arg("--json").arg(json);
        command.arg(format!("--seed={}", self.options.seed.wrapping_add(u64::from(round - 1))));
        command.args(self.base_port.map(|port| format!("--base-port={port}")));
        if let Some(out) = &self.options.out {
            command.arg("--out").arg(out);
        }
        for name in variables_that_change_scenarios() {
            command.env_remove(name);
        }
        command.args(group.arguments.split(' '));
        command
    }
}

/// The variables of the scenarios and of the nodes. A round must not inherit them, or its published command would be wrong.
fn variables_that_change_scenarios() -> Vec<String> {
    let scenarios = Scenario::augment_subcommands(clap::Command::new("testbed"));
    let arguments = scenarios.get_subcommands().flat_map(clap::Command::get_arguments);
    let of_scenarios = arguments.filter_map(|argument| Some(argument.get_env()?.to_str()?.to_owned()));
    let of_nodes =
        std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()).filter(|it| it.starts_with("CAIRN_"));
    of_scenarios.chain(of_nodes).filter(|name| !KEPT_VARIABLES.contains(&name.as_str())).collect()
}
