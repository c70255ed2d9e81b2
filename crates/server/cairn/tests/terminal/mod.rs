//! A process on a pseudo-terminal of its own, as an interactive user would run it.

use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{ioctl_tiocsctty, setsid};
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};

pub struct Terminal {
    pub child: Child,
    keyboard: File,
    screen: Receiver<Vec<u8>>,
    /// The output that the test has not consumed yet.
    shown: String,
    reader: JoinHandle<()>,
    is_closed: Arc<AtomicBool>,
}

impl Terminal {
    pub fn run(command: &mut Command) -> Terminal {
        // Without CLOEXEC the process would keep its own terminal open.
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let keyboard = File::from(openpt(flags).expect("a terminal can be opened"));
        unlockpt(&keyboard).expect("it can be unlocked");
        let slave = ioctl_tiocgptpeer(&keyboard, flags).expect("its other side can be opened");
        let size = Winsize { ws_row: 50, ws_col: 200, ws_xpixel: 0, ws_ypixel: 0 };
        tcsetwinsize(&slave, size).expect("it can be resized");
        let other = || slave.try_clone().expect("it can be shared");
        command.stdin(other()).stdout(other()).stderr(other()).env("TERM", "xterm");
        if command.get_envs().all(|(name, _)| name != "PAGER") {
            command.env("PAGER", "cat");
        }
        let terminal = other();
        let own_session = move || Ok(setsid().and_then(|_| ioctl_tiocsctty(&terminal))?);
        // SAFETY: it allocates nothing.
        let child = unsafe { command.pre_exec(own_session) }.spawn().expect("it starts");
        let mut output = keyboard.try_clone().expect("it can be shared");
        let (show, screen) = channel();
        let is_closed = Arc::new(AtomicBool::new(false));
        let is_over = is_closed.clone();
        let reader = std::thread::spawn(move || {
            let mut block = [0; 4096];
            while !is_over.load(Ordering::Relaxed) {
                let timeout = Timespec { tv_sec: 0, tv_nsec: 50_000_000 };
                if poll(&mut [PollFd::new(&output, PollFlags::IN)], Some(&timeout)) == Ok(0) {
                    continue;
                }
                let Ok(length @ 1..) = output.read(&mut block) else { return };
                // Discard the remaining output.
                let _unheard = show.send(block[..length].to_vec());
            }
        });
        Terminal { child, keyboard, screen, shown: String::new(), reader, is_closed }
    }

    /// As when a window is closed.
    pub fn hang_up(self) -> Child {
        let Terminal { child, keyboard, reader, is_closed, .. } = self;
        is_closed.store(true, Ordering::Relaxed);
        drop(keyboard);
        reader.join().expect("it ends");
        child
    }

    pub fn type_in(&mut self, keys: &str) {
        self.keyboard.write_all(keys.as_bytes()).expect("the terminal is open");
    }

    /// Waits until `text` is shown, and returns all output up to it.
    #[track_caller]
    pub fn wait_for(&mut self, text: &str) -> String {
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            if let Some(at) = self.shown.find(text) {
                let rest = self.shown.split_off(at + text.len());
                return std::mem::replace(&mut self.shown, rest);
            }
            let left = deadline.saturating_duration_since(Instant::now());
            let Ok(block) = self.screen.recv_timeout(left) else { panic!("no {text:?} in {:?}", self.shown) };
            self.shown.push_str(&String::from_utf8_lossy(&block));
        }
    }
}
