//! Measures the processor time and the context switches of the threads of running processes, by their names.

use std::collections::BTreeMap;
use std::path::Path;

use rustix::process::RawPid;

/// What each thread has used, by its name and id.
pub struct Threads(BTreeMap<(String, String), Usage>);

#[derive(Clone, Copy, Default)]
pub struct Usage {
    pub cpu_seconds: f64,
    /// Both the voluntary and the involuntary ones.
    pub context_switches: f64,
}

impl Threads {
    pub fn read(pids: &[RawPid]) -> Threads {
        let tasks = pids.iter().flat_map(|pid| std::fs::read_dir(format!("/proc/{pid}/task"))).flatten().flatten();
        let threads = tasks.filter_map(|task| {
            let name = std::fs::read_to_string(task.path().join("comm")).ok()?;
            Some(((name.trim_end().to_owned(), task.file_name().into_string().ok()?), Usage::read(&task.path())?))
        });
        Threads(threads.collect())
    }

    /// What the threads of each name have used since `earlier`. Threads that have ended are missing.
    pub fn since(self, earlier: &Threads) -> BTreeMap<String, Usage> {
        let mut by_name = BTreeMap::<String, Usage>::new();
        for (thread, now) in self.0 {
            let before = earlier.0.get(&thread).copied().unwrap_or_default();
            let sum = by_name.entry(thread.0).or_default();
            sum.cpu_seconds += now.cpu_seconds - before.cpu_seconds;
            sum.context_switches += now.context_switches - before.context_switches;
        }
        by_name
    }
}

impl Usage {
    /// `task` is a thread's directory in /proc.
    fn read(task: &Path) -> Option<Usage> {
        let read = |file: &str| std::fs::read_to_string(task.join(file)).ok();
        let nanoseconds: f64 = read("schedstat")?.split(' ').next()?.parse().ok()?;
        let switches = |line: &str| line.split_once("voluntary_ctxt_switches:")?.1.trim().parse::<f64>().ok();
        let context_switches = read("status")?.lines().filter_map(switches).sum();
        Some(Usage { cpu_seconds: nanoseconds / 1e9, context_switches })
    }
}
