//! A throw-away PostgreSQL 15 server on loopback, which admits the superuser `root` without a password.
#![expect(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "it finds a port and waits for a real process"
)]

use std::fs::File;
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;

/// Where Debian's package puts the server. `CAIRN_POSTGRES_BIN` names another directory, as `make test` does for its exact version.
const BINARIES: &str = "/usr/lib/postgresql/15/bin";

/// The user and group `nobody`. PostgreSQL refuses to run as root.
const UNPRIVILEGED: u32 = 65534;

pub struct Postgres {
    /// That of the database `postgres`.
    pub url: String,
    pub port: u16,
    server: Child,
    settings: Vec<String>,
    binaries: PathBuf,
    folder: TempDir,
}

impl Postgres {
    /// Each setting is `name=value`.
    pub fn start(settings: &[&str]) -> Postgres {
        Postgres::start_from(path_of(""), settings)
    }

    /// A server of another version, whose programs are in `binaries`.
    pub fn start_from(binaries: PathBuf, settings: &[&str]) -> Postgres {
        let folder = tempfile::tempdir().expect("a folder can be made");
        if is_root() {
            std::os::unix::fs::chown(&folder, Some(UNPRIVILEGED), Some(UNPRIVILEGED)).expect("root can give it away");
        }
        let flags = ["-D", "data", "-U", "root", "-A", "trust", "-E", "UTF8", "--locale=C.UTF-8", "--no-sync"];
        let initdb = program(&binaries.join("initdb"), folder.path()).args(flags).output();
        let initdb = initdb.expect("PostgreSQL 15 is installed: apt-get install postgresql-15");
        assert!(initdb.status.success(), "{initdb:?}");

        let port = free_address().rsplit_once(':').and_then(|(_, port)| port.parse().ok()).expect("HOST:PORT");
        let own = ["listen_addresses=127.0.0.1", "unix_socket_directories=", "fsync=off", &format!("port={port}")];
        let settings: Vec<String> = own.iter().chain(settings).map(|setting| format!("--{setting}")).collect();
        let server = launch(&binaries, folder.path(), &settings, port);
        Postgres { url: url(port, "postgres"), port, server, settings, binaries, folder }
    }

    pub fn url_of(&self, database: &str) -> String {
        url(self.port, database)
    }

    /// Ends the server as a crash would, and starts it on the same port.
    pub fn restart(&mut self) {
        self.stop();
        self.server = launch(&self.binaries, self.folder.path(), &self.settings, self.port);
    }

    /// An immediate shutdown, because an orderly one waits for replication clients.
    fn stop(&mut self) {
        if let Ok(None) = self.server.try_wait() {
            let _may_have_ended = kill_process(Pid::from_child(&self.server), Signal::QUIT);
            let _status = self.server.wait();
        }
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.stop();
    }
}

fn url(port: u16, database: &str) -> String {
    format!("postgresql://root@127.0.0.1:{port}/{database}")
}

fn is_root() -> bool {
    geteuid().is_root()
}

/// The path of one of PostgreSQL's programs, such as `psql`.
pub fn path_of(name: &str) -> PathBuf {
    std::env::var_os("CAIRN_POSTGRES_BIN").map_or_else(|| BINARIES.into(), PathBuf::from).join(name)
}

/// The major and minor version of those programs.
pub fn version() -> (u32, u32) {
    let output = Command::new(path_of("postgres")).arg("--version").output().expect("PostgreSQL is installed");
    let line = String::from_utf8_lossy(&output.stdout);
    let numbers = |word: &str| {
        let (major, minor) = word.split_once('.')?;
        Some((major.parse().ok()?, minor.parse().ok()?))
    };
    line.split_whitespace().find_map(numbers).expect("the line names a release")
}

fn program(path: &Path, folder: &Path) -> Command {
    let mut command = Command::new(path);
    command.current_dir(folder).env_clear().stdin(Stdio::null());
    // Without this variable, the PROJ of conda-forge takes every grid file for installed, and some transformations of PostGIS fail.
    command.envs(
        path.ancestors()
            .nth(2)
            .map(|prefix| ("PROJ_DATA", prefix.join("share/proj")))
            .filter(|(_, data)| data.is_dir()),
    );
    if is_root() {
        command.uid(UNPRIVILEGED).gid(UNPRIVILEGED);
    }
    command
}

/// Returns when the server accepts sessions.
fn launch(binaries: &Path, folder: &Path, settings: &[String], port: u16) -> Child {
    let log = folder.join("log");
    let output = File::create(&log).expect("the log can be written");
    let server = program(&binaries.join("postgres"), folder).args(["-D", "data"]).args(settings).stderr(output).spawn();
    let mut server = server.expect("the server starts");
    while !program(&binaries.join("pg_isready"), folder)
        .args(["-qd", &url(port, "postgres")])
        .status()
        .is_ok_and(|it| it.success())
    {
        let has_ended = server.try_wait().expect("a child can be waited for").is_some();
        assert!(!has_ended, "PostgreSQL did not start: {}", std::fs::read_to_string(&log).unwrap_or_default());
        std::thread::sleep(Duration::from_millis(20));
    }
    server
}

/// An address that stays free for a minute. Closing a connection leaves its port in TIME_WAIT: the kernel then gives it to
/// no other test, while a server with SO_REUSEADDR may bind it.
pub fn free_address() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("it is bound");
    let _client = TcpStream::connect(address).expect("the listener takes a connection");
    drop(listener.accept().expect("the connection has arrived"));
    address.to_string()
}
