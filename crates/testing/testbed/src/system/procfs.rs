//! Reads the state of processes and of this machine from /proc.

use rustix::process::RawPid;

/// Fields of /proc/PID/stat.
pub struct Stat {
    pub pid: RawPid,
    parent: RawPid,
    pub state: char,
    pub cpu_seconds: f64,
    /// The processor time of the children that have ended.
    children_cpu_seconds: f64,
    pub threads: u64,
    pub start_time: u64,
}

impl Stat {
    pub fn read(pid: RawPid) -> Option<Stat> {
        let text = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        // The second field is the program's name in parentheses, and may contain anything.
        let fields: Vec<&str> = text.rsplit_once(") ")?.1.split(' ').collect();
        let number = |field: usize| fields.get(field - 3)?.parse::<u64>().ok();
        let ticks_per_second = rustix::param::clock_ticks_per_second() as f64;
        Some(Stat {
            pid,
            parent: number(4)?.try_into().ok()?,
            state: fields.first()?.chars().next()?,
            cpu_seconds: (number(14)? + number(15)?) as f64 / ticks_per_second,
            children_cpu_seconds: (number(16)? + number(17)?) as f64 / ticks_per_second,
            threads: number(20)?,
            start_time: number(22)?,
        })
    }
}

/// The processor time of some processes and their children, including the children that have ended.
pub fn cpu_seconds_with_children(pids: &[RawPid]) -> f64 {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let all = entries.filter_map(|entry| Stat::read(entry.file_name().to_str()?.parse().ok()?));
    let family = all.filter(|stat| pids.contains(&stat.pid) || pids.contains(&stat.parent));
    family.map(|stat| stat.cpu_seconds + stat.children_cpu_seconds).sum()
}

/// A number in /proc/PID/status.
pub fn status(pid: RawPid, name: &str) -> Option<u64> {
    line_after(&format!("/proc/{pid}/status"), name)?.split_whitespace().next()?.parse().ok()
}

/// The bytes that have crossed the loopback interface of this process's network namespace.
pub fn loopback_bytes() -> Option<u64> {
    line_after("/proc/self/net/dev", "lo:")?.split_whitespace().next()?.parse().ok()
}

/// Describes the cores that this process may use, and the machine's memory.
pub fn hardware() -> String {
    let cpu = |name| Some(line_after("/proc/cpuinfo", name)?.split_once(':')?.1.trim().to_owned());
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let kind = if cpu("flags").is_some_and(|flags| flags.contains("hypervisor")) { "virtual cores" } else { "cores" };
    let model = cpu("model name").unwrap_or_else(|| std::env::consts::ARCH.to_owned());
    let kib = line_after("/proc/meminfo", "MemTotal:").and_then(|line| line.split_whitespace().next()?.parse().ok());
    let memory = kib.map_or_else(String::new, |kib: f64| format!(", {:.0} GiB", kib / 1024.0 / 1024.0));
    format!("{cores} {kind} of {model}{memory}")
}

/// The rest of the first line of a file that begins with `label`.
fn line_after(path: &str, label: &str) -> Option<String> {
    let text = std::fs::read_to_string(path).ok()?;
    text.lines().find_map(|line| line.trim_start().strip_prefix(label)).map(str::to_owned)
}
