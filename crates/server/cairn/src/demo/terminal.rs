//! The signals that end a demo, and the terminal that it must leave as it found it.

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
pub struct Terminal(Option<libc::termios>);

impl Terminal {
    pub fn remember() -> Terminal {
        // SAFETY: a termios is plain numbers, for which zeros are valid, and the call fills it in.
        let mut state = unsafe { std::mem::zeroed() };
        // SAFETY: `state` is a valid termios.
        let is_terminal = unsafe { libc::tcgetattr(libc::STDIN_FILENO, &raw mut state) } == 0;
        Terminal(is_terminal.then_some(state))
    }

    pub fn restore(&self) {
        if let Some(state) = &self.0 {
            // SAFETY: `state` is what the terminal said before. If it is gone there is nothing to restore.
            unsafe { libc::tcsetattr(libc::STDIN_FILENO, libc::TCSANOW, state) };
        }
    }
}
