//! The signals that end a demo, and the terminal that it must leave as it found it.

use std::io::stdin;

use rustix::termios::{OptionalActions, Termios, tcgetattr, tcsetattr};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::verb::Failure;

/// The signals that end a demo.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
}

impl Signals {
    pub fn new() -> Result<Signals, Failure> {
        Ok(Signals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }

    pub async fn any(&mut self) -> &'static str {
        tokio::select! {
            _ = self.interrupt.recv() => "SIGINT",
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.hangup.recv() => "SIGHUP",
        }
    }

    /// Ctrl-C is for the shell: it ends a statement, not the demo.
    pub async fn end(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.hangup.recv() => "SIGHUP",
        }
    }
}

/// The state of the terminal before the shell's line editor changed it.
pub struct Terminal(Option<Termios>);

impl Terminal {
    pub fn remember() -> Terminal {
        Terminal(tcgetattr(stdin()).ok())
    }

    pub fn restore(&self) {
        if let Some(state) = &self.0 {
            let _may_be_gone = tcsetattr(stdin(), OptionalActions::Now, state);
        }
    }
}
