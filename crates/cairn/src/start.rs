//! `cairn start`: one node, until it is told to stop.

mod file_limit;
mod reload;
mod settings;

use std::io::{IsTerminal, Write};
use std::time::Duration;

use env::{Env, Os};
use node::{Listeners, Node};
use sd_notify::NotifyState;
use tokio::signal::unix::{SignalKind, signal};

use crate::Failure;
pub use settings::Arguments;
use settings::{File, Settings};

pub fn run(arguments: Arguments) -> Result<(), Failure> {
    init_logs();
    let file = File::of(&arguments)?;
    let mut settings = Settings::resolve(arguments.clone(), file.clone())?;
    settings.listeners.max_connections = file_limit::raise_for(settings.listeners.max_connections);
    // Deep expressions are bound and evaluated recursively.
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().thread_stack_size(8 << 20).build()?;
    runtime.block_on(serve(settings, arguments, file))
}

/// `arguments` and `file` are what `settings` were made from.
async fn serve(settings: Settings, arguments: Arguments, file: File) -> Result<(), Failure> {
    let Settings { data, listeners, config, knobs, insecure } = settings;
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let environment = Env::new(std::sync::Arc::new(Os::new()), knobs);
    tokio::spawn(reload::on_hangup(signal(SignalKind::hangup())?, arguments, file, environment.clone()));
    let listeners = Listeners::bind(&listeners).await?;
    if !listeners.is_loopback() && !insecure {
        return Err(Failure::new(
            "an address is reachable from other machines, and this version has no TLS or privileges: use loopback addresses, or pass --insecure",
        ));
    }
    let sql_address = listeners.addresses().sql.clone();
    let starting = async {
        let process = listeners.start(&data, config, environment).await?;
        tokio::select! {
            () = until_ready(process.node()) => Ok::<_, node::NodeError>(process),
            error = process.node().failed() => end_without_disk(error),
        }
    };
    let process = tokio::select! {
        process = starting => process?,
        _ = terminate.recv() => return Ok(()),
        _ = interrupt.recv() => return Ok(()),
    };
    let mut stdout = std::io::stdout();
    writeln!(stdout, "ready: postgresql://root@{sql_address}/cairn")?;
    stdout.flush()?;
    tell_systemd(&[NotifyState::Ready, NotifyState::Status(&format!("Takes clients at {sql_address}"))]);
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
        error = process.node().failed() => end_without_disk(error),
    }
    tracing::info!("stopping");
    tell_systemd(&[NotifyState::Stopping, NotifyState::Status("Hands its duties over to other nodes")]);
    tokio::select! {
        () = process.stop() => Ok(()),
        error = process.node().failed() => end_without_disk(error),
        _ = terminate.recv() => crate::end(0),
        _ = interrupt.recv() => crate::end(0),
        () = tokio::time::sleep(Duration::from_secs(30)) => {
            // Not by returning: the runtime would wait for the very work that is stuck.
            eprintln!("cairn: the node did not stop within 30 s and was ended; nothing that was acknowledged is lost");
            crate::end(1)
        }
    }
}

/// Says meanwhile why clients have to wait.
async fn until_ready(node: &Node) {
    let mut told = None;
    loop {
        let why = node.ready().err();
        if let Some(why) = why.as_deref().filter(|_| why != told) {
            tell_systemd(&[NotifyState::Status(&format!("Not ready: {why}"))]);
        }
        told = why;
        tokio::select! {
            _ready = node.until_ready() => return,
            () = tokio::time::sleep(Duration::from_secs(1)) => {}
        }
    }
}

/// If it started this process and waits to hear of it (`Type=notify`).
fn tell_systemd(what: &[NotifyState]) {
    if let Err(error) = sd_notify::notify(what) {
        tracing::warn!(%error, "systemd does not hear of the state of this node");
    }
}

/// What is in memory and what is on disk may differ: nothing more may be answered.
fn end_without_disk(error: impl std::fmt::Display) -> ! {
    eprintln!("cairn: {error}; the node stops. Nothing that was acknowledged is lost.");
    crate::end(1);
}

/// For people on a terminal, JSON otherwise; `CAIRN_LOG` filters as in `CAIRN_LOG=info,ranges=debug`.
fn init_logs() {
    let filter = tracing_subscriber::EnvFilter::try_from_env("CAIRN_LOG")
        .unwrap_or_else(|_| tracing_subscriber::EnvFilter::new("info"));
    let logs = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    if std::io::stderr().is_terminal() {
        logs.init();
    } else {
        logs.json().init();
    }
}
