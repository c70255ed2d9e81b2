//! The resources that this process uses, as Linux reports them.

use std::fs;

use super::exposition::Exposition;

/// A figure that cannot be read is left out.
pub fn expose(out: &mut Exposition) {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    if let Some(kib) = number_after(&status, "VmRSS:") {
        out.gauge("process_resident_memory_bytes", "Memory of the process that is in RAM", kib << 10);
    }
    out.gauge(
        "process_memory_limit_bytes",
        "Memory of the machine, or the container's limit if it is lower",
        storage::memory_bytes(),
    );
    if let Some(seconds) = cpu_seconds() {
        out.counter("process_cpu_seconds", "Processor time of the process, in user and kernel mode", seconds);
    }
    if let Ok(files) = fs::read_dir("/proc/self/fd") {
        out.gauge("process_open_fds", "Open files and sockets", files.count());
    }
    let limits = fs::read_to_string("/proc/self/limits").unwrap_or_default();
    if let Some(count) = number_after(&limits, "Max open files") {
        out.gauge("process_max_fds", "The limit on open files and sockets", count);
    }
}

fn number_after(text: &str, label: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(label))?.split_whitespace().next()?.parse().ok()
}

fn cpu_seconds() -> Option<f64> {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is a valid timespec that the call fills in.
    let code = unsafe { libc::clock_gettime(libc::CLOCK_PROCESS_CPUTIME_ID, &raw mut time) };
    (code == 0).then(|| time.tv_sec as f64 + time.tv_nsec as f64 / 1e9)
}
