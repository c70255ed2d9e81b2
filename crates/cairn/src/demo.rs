//! `cairn demo`: three real processes on this machine, sample data, a shell; everything is removed when it ends, for
//! whatever reason.

use std::io::Write;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::Failure;
use crate::connect::{self, Config};
use crate::shell;

/// Run three nodes on this machine with sample data and a SQL shell, and remove them afterwards
#[derive(clap::Args)]
pub struct Arguments {
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=9))]
    nodes: u32,
    /// Run this instead of the shell, then stop; may be given several times
    #[arg(short = 'c', long = "command", value_name = "SQL")]
    commands: Vec<String>,
    /// Keep running without a shell until Ctrl-C
    #[arg(long)]
    no_shell: bool,
}

const SAMPLE: &str = include_str!("demo.sql");

/// Time the nodes have to stop by themselves.
const TIMEOUT: Duration = Duration::from_secs(10);

/// How long the shell waits for three replicas of everything.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(30);

/// A node that is gone may not hold up the shell for long; one that lives needs the time of an election.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);

pub fn run(arguments: Arguments) -> Result<(), Failure> {
    let terminal = Terminal::remember();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let result = runtime.block_on(async {
        let mut signals = Signals::new()?;
        let folder = Folder::new()?;
        let mut cluster = Cluster::default();
        let result = show(&mut cluster, &folder.0, arguments, &mut signals).await;
        if result.is_ok() {
            say(&format!("Stopping {} nodes and removing their data.", cluster.nodes.len()));
            // Not those that the shell has heard before.
            let mut signals = Signals::new()?;
            tokio::select! {
                () = cluster.stop() => {}
                _in_a_hurry = signals.any() => {}
            }
        }
        cluster.kill().await;
        result
    });
    terminal.restore();
    result
}

/// Returns `Ok` when the user ends the demo.
async fn show(
    cluster: &mut Cluster,
    folder: &Path,
    arguments: Arguments,
    signals: &mut Signals,
) -> Result<(), Failure> {
    let config = tokio::select! {
        started = cluster.start(folder, arguments.nodes) => started?,
        name = signals.any() => return Err(ended_by(name)),
    };
    if !arguments.commands.is_empty() {
        return tokio::select! {
            result = on_own_thread(move || shell::run_commands(config, &arguments.commands)) => result,
            name = signals.any() => Err(ended_by(name)),
        };
    }
    say(&banner(cluster));
    if arguments.no_shell {
        signals.any().await;
        return Ok(());
    }
    tokio::select! {
        result = on_own_thread(move || shell::interactive(config)) => result,
        name = signals.end() => Err(ended_by(name)),
    }
}

/// The shell waits for keys, which nothing can interrupt: it has a thread of its own, which ends with the process.
async fn on_own_thread(shell: impl FnOnce() -> Result<(), Failure> + Send + 'static) -> Result<(), Failure> {
    let (done, result) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || done.send(shell()));
    result.await.unwrap_or_else(|_| Err(Failure::new("the shell has failed")))
}

fn ended_by(signal: &str) -> Failure {
    Failure::new(format!("ended by {signal}; the nodes are stopped and their data is removed"))
}

/// The terminal may be gone, which is no reason to leave anything behind.
fn say(text: &str) {
    let _may_be_closed = writeln!(std::io::stdout(), "{text}");
}

/// What may end a demo from outside.
struct Signals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
}

impl Signals {
    fn new() -> Result<Signals, Failure> {
        Ok(Signals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }

    async fn any(&mut self) -> &'static str {
        tokio::select! {
            _ = self.interrupt.recv() => "SIGINT",
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.hangup.recv() => "SIGHUP",
        }
    }

    /// Ctrl-C is for the shell: it ends a statement, not the demo.
    async fn end(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.hangup.recv() => "SIGHUP",
        }
    }
}

/// How the terminal was before the shell's line editor took it over.
struct Terminal(Option<libc::termios>);

impl Terminal {
    fn remember() -> Terminal {
        // SAFETY: a termios is plain numbers, for which zeros are valid, and the call fills it in.
        let mut state = unsafe { std::mem::zeroed() };
        // SAFETY: `state` is a valid termios.
        let is_terminal = unsafe { libc::tcgetattr(libc::STDIN_FILENO, &raw mut state) } == 0;
        Terminal(is_terminal.then_some(state))
    }

    fn restore(&self) {
        if let Some(state) = &self.0 {
            // SAFETY: `state` is what the terminal said before. If it is gone there is nothing to restore.
            unsafe { libc::tcsetattr(libc::STDIN_FILENO, libc::TCSANOW, state) };
        }
    }
}

fn banner(cluster: &Cluster) -> String {
    let node = |(at, node): (usize, &Node)| {
        let pid = node.child.id().unwrap_or_default();
        format!("  node {}  pid {pid:7}  postgresql://root@{}/cairn  http://{}\n", at + 1, node.sql, node.http)
    };
    format!(
        "Cairn: {} nodes on this machine. They stop and their data go when this ends.

{}
Things to try:
  SELECT * FROM customers ORDER BY id LIMIT 5;
  SELECT c.city, count(*), sum(o.total) FROM customers c JOIN orders o ON o.customer = c.id GROUP BY 1 ORDER BY 3 DESC;
  BEGIN; CREATE TABLE notes (id serial PRIMARY KEY, body text); INSERT INTO notes (body) VALUES ('gone'); ROLLBACK;
  SELECT * FROM cairn.nodes;
  kill -9 one of the processes above in another terminal, and go on here.
",
        cluster.nodes.len(),
        cluster.nodes.iter().enumerate().map(node).collect::<String>(),
    )
}

#[derive(Default)]
struct Cluster {
    nodes: Vec<Node>,
}

impl Cluster {
    /// The result names all nodes, because any of them may be killed.
    async fn start(&mut self, folder: &Path, count: u32) -> Result<Config, Failure> {
        let progress = ProgressBar::new(u64::from(count) + 1)
            .with_style(ProgressStyle::with_template("{bar:20} {msg}").expect("the template is well formed"));
        for number in 1..=count {
            progress.set_message(format!("starting node {number} of {count}"));
            let join = self.nodes.first().map(|first| first.rpc.clone());
            self.nodes.push(Node::spawn(folder, number, join.as_deref())?);
            let node = self.nodes.last_mut().expect("there is one now");
            node.until_ready(folder, number).await?;
            progress.inc(1);
        }
        progress.set_message("loading sample data");
        let config = self.config()?;
        let client = connect::connect(&config).await?;
        client.batch_execute(SAMPLE).await.map_err(|error| connect::describe(&error))?;
        progress.set_message("copying it to every node");
        self.until_replicated(&client).await?;
        progress.finish_and_clear();
        Ok(config)
    }

    /// From then on the cluster survives the loss of any one node, which the banner suggests trying.
    async fn until_replicated(&self, client: &tokio_postgres::Client) -> Result<(), Failure> {
        const MISSING: &str = "SELECT count(*) FROM cairn.ranges WHERE cardinality(voters) < 3";
        let deadline = tokio::time::Instant::now() + REPLICATION_TIMEOUT;
        while self.nodes.len() >= 3 && tokio::time::Instant::now() < deadline {
            let missing = client.query_one(MISSING, &[]).await.map_err(|error| connect::describe(&error))?;
            if missing.get::<_, i64>(0) == 0 {
                break;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }

    fn config(&self) -> Result<Config, Failure> {
        let addresses: Vec<&str> = self.nodes.iter().map(|node| node.sql.as_str()).collect();
        let url =
            format!("postgresql://root@{}/cairn?connect_timeout={}", addresses.join(","), CONNECT_TIMEOUT.as_secs());
        // The user's PG* variables are meant for other servers.
        Config::of_url(&url)
    }

    /// Asks all nodes to stop, and waits. A node that takes too long is left to [`Cluster::kill`].
    async fn stop(&mut self) {
        for pid in self.nodes.iter().filter_map(|node| i32::try_from(node.child.id()?).ok()) {
            // SAFETY: a signal to a child of ours that has not been waited for, so the number is still its own.
            unsafe { libc::kill(pid, libc::SIGTERM) };
        }
        let all = async {
            for node in &mut self.nodes {
                let _status = node.child.wait().await;
            }
        };
        let _some_are_left = tokio::time::timeout(TIMEOUT, all).await;
    }

    /// When it returns no process is left that writes to the folder.
    async fn kill(&mut self) {
        for node in &mut self.nodes {
            let _ended_already = node.child.kill().await;
        }
    }
}

struct Node {
    child: Child,
    sql: String,
    rpc: String,
    http: String,
}

impl Node {
    fn spawn(folder: &Path, number: u32, join: Option<&str>) -> Result<Node, Failure> {
        let preferred = 15432 + 10 * (number as u16 - 1);
        let [sql, rpc, http] = [preferred, preferred + 1, preferred + 2].map(free_address);
        let (sql, rpc, http) = (sql?, rpc?, http?);
        let log = std::fs::File::create(log_of(folder, number))?;
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("start").arg("--data").arg(folder.join(format!("node{number}"))).args([
            "--sql-addr",
            &sql,
            "--rpc-addr",
            &rpc,
            "--http-addr",
            &http,
        ]);
        // The user's CAIRN_* variables are meant for other nodes.
        let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        for name in names.filter(|name| name.starts_with("CAIRN_") && name != "CAIRN_LOG") {
            command.env_remove(name);
        }
        if let Some(join) = join {
            command.args(["--join", join]);
        }
        // A Ctrl-C in the shell is for the shell's statement, not for the nodes.
        command.process_group(0).kill_on_drop(true);
        let parent = std::process::id();
        // SAFETY: between fork and exec it makes two system calls and allocates nothing.
        unsafe { command.pre_exec(move || end_with(parent)) };
        let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log).spawn()?;
        Ok(Node { child, sql, rpc, http })
    }

    async fn until_ready(&mut self, folder: &Path, number: u32) -> Result<(), Failure> {
        let stdout = self.child.stdout.take().ok_or_else(|| Failure::new("the node's output cannot be read"))?;
        let mut line = String::new();
        BufReader::new(stdout).read_line(&mut line).await?;
        if line.starts_with("ready: ") {
            return Ok(());
        }
        let log = std::fs::read_to_string(log_of(folder, number)).unwrap_or_default();
        let last = log.lines().last().unwrap_or("nothing");
        Err(Failure::new(format!("node {number} did not start; it said: {}", last.trim_start_matches("cairn: "))))
    }
}

fn log_of(folder: &Path, number: u32) -> PathBuf {
    folder.join(format!("node{number}.log"))
}

/// For a new process: it is killed when the thread that started it ends, which is the main one, however that comes.
fn end_with(parent: u32) -> std::io::Result<()> {
    // SAFETY: it takes a number.
    if unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) } != 0 {
        return Err(std::io::Error::last_os_error());
    }
    // SAFETY: it takes nothing and cannot fail.
    let is_orphan = u32::try_from(unsafe { libc::getppid() }) != Ok(parent);
    if is_orphan { Err(std::io::Error::from_raw_os_error(libc::ESRCH)) } else { Ok(()) }
}

/// The address if it is free, else a free one.
fn free_address(port: u16) -> Result<String, Failure> {
    let listener = TcpListener::bind(("127.0.0.1", port)).or_else(|_| TcpListener::bind(("127.0.0.1", 0)))?;
    Ok(listener.local_addr()?.to_string())
}

/// A folder that is removed on drop.
struct Folder(PathBuf);

impl Folder {
    fn new() -> Result<Folder, Failure> {
        let path = std::env::temp_dir().join(format!("cairn-demo-{}", std::process::id()));
        std::fs::create_dir_all(&path)?;
        Ok(Folder(path))
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.0) {
            let _may_be_closed = writeln!(std::io::stderr(), "cairn: could not remove {}: {error}", self.0.display());
        }
    }
}
