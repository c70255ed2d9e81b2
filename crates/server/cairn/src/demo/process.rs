//! One node of the demo: a `cairn start` process that can be killed and started again.

use std::fs::File;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, getppid, kill_process, set_parent_process_death_signal};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use super::network::Network;
use crate::verb::Failure;

pub struct Node {
    pub number: u32,
    pub sql: String,
    pub http: String,
    /// The RPC address that the other nodes use: that of the node's relay.
    pub relay: String,
    rpc: String,
    data: PathBuf,
    child: Option<Child>,
}

impl Node {
    /// Chooses the addresses of a node, without starting it.
    pub async fn new(folder: &Path, number: u32, network: &Network) -> Result<Node, Failure> {
        let preferred = 15432 + 10 * (number as u16 - 1);
        let [sql, rpc, http] = [preferred, preferred + 1, preferred + 2].map(free_address);
        let (sql, rpc, http) = (sql?, rpc?, http?);
        let relay = network.open_relay(number, rpc.clone()).await?;
        Ok(Node { number, sql, http, relay, rpc, data: folder.join(format!("node{number}")), child: None })
    }

    /// A node that has data ignores `join`.
    pub fn spawn(&mut self, join: &[String], network: &Network) -> Result<(), Failure> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("start").arg("--data").arg(&self.data);
        command.args(["--sql-addr", &self.sql, "--http-addr", &self.http]);
        command.args(["--rpc-addr", &self.rpc, "--advertise-rpc", &self.relay]);
        if let Some(region) = network.region_of(self.number) {
            command.args(["--locality", &format!("region={region}")]);
        }
        if !join.is_empty() {
            command.args(["--join", &join.join(",")]);
        }
        // The user's CAIRN_* variables are meant for other nodes.
        let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        for name in names.filter(|name| name.starts_with("CAIRN_") && name != "CAIRN_LOG") {
            command.env_remove(name);
        }
        // A Ctrl-C in the shell is for the shell's statement, not for the nodes.
        command.process_group(0).kill_on_drop(true);
        let parent = std::process::id();
        // SAFETY: between fork and exec it makes two system calls and allocates nothing.
        unsafe { command.pre_exec(move || end_with(parent)) };
        let log = File::options().create(true).append(true).open(self.log())?;
        let child = self.child.insert(command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log).spawn()?);
        network.identify(self.number, child.id());
        Ok(())
    }

    /// Call it at most once after [`Node::spawn`].
    pub async fn until_ready(&mut self) -> Result<(), Failure> {
        let mut line = String::new();
        if let Some(stdout) = self.child.as_mut().and_then(|child| child.stdout.as_mut()) {
            BufReader::new(stdout).read_line(&mut line).await?;
        }
        if line.starts_with("ready: ") {
            return Ok(());
        }
        let log = std::fs::read_to_string(self.log()).unwrap_or_default();
        let last = log.lines().last().unwrap_or("nothing").trim_start_matches("cairn: ");
        Err(Failure::new(format!("node {} did not start; it said: {last}", self.number)))
    }

    /// `None` if the process has ended, for whatever reason.
    pub fn pid(&mut self) -> Option<u32> {
        let child = self.child.as_mut()?;
        child.try_wait().ok()?.is_none().then(|| child.id())?
    }

    /// Asks the node to stop, and waits until it has.
    pub async fn stop(&mut self) {
        let Some(child) = &mut self.child else { return };
        if let Some(pid) = child.id().and_then(|pid| Pid::from_raw(pid.cast_signed())) {
            let _may_have_ended = kill_process(pid, Signal::TERM);
        }
        let _status = child.wait().await;
    }

    /// Sends SIGKILL, and waits until the process has ended.
    pub async fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ended_already = child.kill().await;
        }
    }

    /// Kills the node and deletes its data.
    pub async fn discard(mut self) {
        self.kill().await;
        let _may_not_exist = std::fs::remove_dir_all(&self.data);
    }

    fn log(&self) -> PathBuf {
        self.data.with_extension("log")
    }
}

/// Has the calling process killed when the thread that started it ends. That is the demo's main thread.
fn end_with(parent: u32) -> std::io::Result<()> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let is_orphan = getppid() != Pid::from_raw(parent.cast_signed());
    if is_orphan { Err(Errno::SRCH.into()) } else { Ok(()) }
}

/// The address if it is free, else a free one.
fn free_address(port: u16) -> Result<String, Failure> {
    let listener = TcpListener::bind(("127.0.0.1", port)).or_else(|_| TcpListener::bind(("127.0.0.1", 0)))?;
    Ok(listener.local_addr()?.to_string())
}
