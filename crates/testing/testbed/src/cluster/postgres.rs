//! A scratch PostgreSQL server to compare with, alone or with synchronous standbys.

use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::{RawPid, Signal};

use super::session::Session;
use crate::error::{Context, Result, ensure};
use crate::system::job::{self, Job};
use crate::system::{is_root, wait};

/// PostgreSQL refuses to run as root.
const UNPRIVILEGED_USER: u32 = 65534;

const SETTINGS: &str = "--shared_buffers=1GB --work_mem=64MB --maintenance_work_mem=256MB --max_wal_size=4GB \
                        --checkpoint_timeout=30min --listen_addresses=127.0.0.1 --unix_socket_directories=";

/// Its servers are shut down on drop.
pub struct Postgres {
    /// The address of the primary. The standbys listen at the next ports.
    pub address: SocketAddr,
    programs: PathBuf,
    dir: PathBuf,
    servers: Vec<Job>,
}

impl Postgres {
    /// Starts `count` servers with their data in the new directory `dir`. One standby must acknowledge each commit.
    pub fn start(programs: &Path, dir: PathBuf, port: u16, count: u8) -> Result<Postgres> {
        std::fs::create_dir(&dir)?;
        if is_root() {
            chown(&dir, Some(UNPRIVILEGED_USER), Some(UNPRIVILEGED_USER))?;
        }
        let (address, programs) = ((Ipv4Addr::LOCALHOST, port).into(), std::path::absolute(programs)?);
        let mut postgres = Postgres { address, programs, dir, servers: Vec::new() };
        job::run(&mut postgres.program("initdb", 0, "-A trust -U root -E UTF8 --locale=C"))
            .or_unsupported("cannot set up PostgreSQL")?;
        postgres.start_server(0)?;
        for standby in 1..count {
            let flags = format!("-R -c fast -d {}?application_name=standby{standby}", postgres.url());
            job::run(&mut postgres.program("pg_basebackup", standby, &flags))?;
            postgres.start_server(standby)?;
        }
        if count > 1 {
            let session = Session::connect(&postgres.url())?;
            session.execute("ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'")?;
            session.execute("SELECT pg_reload_conf()")?;
            let in_quorum = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'";
            wait::until("PostgreSQL's standbys", 60, || Ok(session.value::<u8>(in_quorum)? == count - 1))?;
        }
        Ok(postgres)
    }

    /// Stops all servers without a checkpoint, and starts them again.
    pub fn crash_and_restart(&mut self) -> Result<()> {
        let count = self.servers.len() as u8;
        self.servers.drain(..).for_each(|mut server| server.terminate(Signal::QUIT));
        (0..count).try_for_each(|server| self.start_server(server))
    }

    pub fn url(&self) -> String {
        self.url_of(0)
    }

    pub fn pids(&self) -> Vec<RawPid> {
        self.servers.iter().map(Job::pid).collect()
    }

    fn port_of(&self, server: u8) -> u16 {
        self.address.port() + u16::from(server)
    }

    fn url_of(&self, server: u8) -> String {
        format!("postgresql://root@{}:{}/postgres", self.address.ip(), self.port_of(server))
    }

    /// One of PostgreSQL's programs, for the data directory of a server. `flags` are separated by spaces.
    fn program(&self, name: &str, server: u8, flags: &str) -> Command {
        let mut command = Command::new(self.programs.join(name));
        command.arg("-D").arg(self.dir.join(server.to_string())).args(flags.split(' ')).current_dir("/").env_clear();
        if is_root() {
            command.uid(UNPRIVILEGED_USER).gid(UNPRIVILEGED_USER);
        }
        command
    }

    fn start_server(&mut self, server: u8) -> Result<()> {
        let (flags, url) = (format!("-p {} {SETTINGS}", self.port_of(server)), self.url_of(server));
        self.servers.push(Job::start(&mut self.program("postgres", server, &flags))?);
        let job = &mut self.servers[usize::from(server)];
        wait::until("PostgreSQL to start", 60, || {
            let (is_running, output) = (job.is_running()?, job.output()?);
            ensure(is_running, &output)?;
            // If the port is taken, then the server that responds there is not this one.
            Ok(output.contains("ready to accept") && Session::connect(&url).is_ok())
        })
    }
}

impl Drop for Postgres {
    /// SIGKILL would leave their shared memory behind.
    fn drop(&mut self) {
        self.servers.iter_mut().for_each(|server| server.terminate(Signal::QUIT));
    }
}
