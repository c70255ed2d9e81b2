//! Waits that end with [`Error::Interrupted`] after SIGINT, SIGTERM or SIGHUP, so that destructors can clean up.

use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::error::{Error, Result};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

pub fn catch_signals() {
    extern "C" fn note(_signal: libc::c_int) {
        IS_INTERRUPTED.store(true, Ordering::Relaxed);
    }
    for signal in [libc::SIGINT, libc::SIGTERM, libc::SIGHUP] {
        // SAFETY: the handler only stores to an atomic.
        unsafe { libc::signal(signal, note as extern "C" fn(libc::c_int) as libc::sighandler_t) };
    }
}

pub fn check_interrupt() -> Result<()> {
    if IS_INTERRUPTED.load(Ordering::Relaxed) { Err(Error::Interrupted) } else { Ok(()) }
}

pub fn seconds(seconds: f64) -> Result<()> {
    let began = Instant::now();
    while let Ok(left) = Duration::try_from_secs_f64(seconds - began.elapsed().as_secs_f64()) {
        check_interrupt()?;
        std::thread::sleep(left.min(POLL_INTERVAL));
    }
    Ok(())
}

/// Calls `probe` until it returns a value, or for `timeout` seconds. The pauses grow, since a probe may be a query.
pub fn poll<T>(timeout: u64, mut probe: impl FnMut() -> Result<Option<T>>) -> Result<Option<T>> {
    let began = Instant::now();
    loop {
        check_interrupt()?;
        let value = probe()?;
        if value.is_some() || began.elapsed().as_secs() >= timeout {
            return Ok(value);
        }
        seconds((began.elapsed().as_secs_f64() / 20.0).clamp(0.002, 1.0))?;
    }
}

/// Like [`poll`], and fails after the timeout.
pub fn for_value<T>(what: impl Display, timeout: u64, probe: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    poll(timeout, probe)?.ok_or_else(|| Error::Failed(format!("waited {timeout} s in vain for {what}")))
}

pub fn until(what: impl Display, timeout: u64, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
    for_value(what, timeout, || Ok(holds()?.then_some(())))
}

/// Runs a future on `runtime`.
pub fn block_on<T, E: Into<Error>>(
    runtime: &tokio::runtime::Runtime,
    work: impl Future<Output = std::result::Result<T, E>>,
) -> Result<T> {
    let interruption = async {
        while check_interrupt().is_ok() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    runtime.block_on(async {
        tokio::select! {
            outcome = work => outcome.map_err(Into::into),
            () = interruption => Err(Error::Interrupted),
        }
    })
}

pub fn runtime() -> Result<tokio::runtime::Runtime> {
    Ok(tokio::runtime::Builder::new_current_thread().enable_all().build()?)
}
