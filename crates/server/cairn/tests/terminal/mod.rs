//! A process on a pseudo-terminal of its own, as an interactive user would run it.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::{AsRawFd, FromRawFd};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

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
        let (mut master, mut slave) = (0, 0);
        let none = std::ptr::null_mut();
        let size = libc::winsize { ws_row: 50, ws_col: 200, ws_xpixel: 0, ws_ypixel: 0 };
        // SAFETY: two valid places for two numbers, and a valid size; the rest may be left out.
        let code = unsafe { libc::openpty(&raw mut master, &raw mut slave, none, none.cast(), &raw const size) };
        assert_eq!(code, 0, "a terminal can be had");
        for side in [master, slave] {
            // SAFETY: a flag of a file of ours. Without it the process would keep its own terminal open.
            unsafe { libc::fcntl(side, libc::F_SETFD, libc::FD_CLOEXEC) };
        }
        // SAFETY: both descriptors were just opened, and have no other owner.
        let (keyboard, slave) = unsafe { (File::from_raw_fd(master), File::from_raw_fd(slave)) };
        let other = || slave.try_clone().expect("it can be shared");
        command.stdin(other()).stdout(other()).stderr(other()).env("TERM", "xterm");
        if command.get_envs().all(|(name, _)| name != "PAGER") {
            command.env("PAGER", "cat");
        }
        let own_session = || {
            // SAFETY: two system calls; standard input is the terminal by now.
            let code = unsafe { libc::setsid() + libc::ioctl(0, libc::TIOCSCTTY, 0) };
            if code < 0 { Err(std::io::Error::last_os_error()) } else { Ok(()) }
        };
        // SAFETY: it allocates nothing.
        let child = unsafe { command.pre_exec(own_session) }.spawn().expect("it starts");
        let mut output = keyboard.try_clone().expect("it can be shared");
        let (show, screen) = channel();
        let is_closed = Arc::new(AtomicBool::new(false));
        let is_over = is_closed.clone();
        let reader = std::thread::spawn(move || {
            let mut block = [0; 4096];
            while !is_over.load(Ordering::Relaxed) {
                let mut poll = libc::pollfd { fd: output.as_raw_fd(), events: libc::POLLIN, revents: 0 };
                // SAFETY: one valid pollfd.
                if unsafe { libc::poll(&raw mut poll, 1, 50) } == 0 {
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
