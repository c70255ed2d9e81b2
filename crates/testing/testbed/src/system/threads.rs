//! Measures the processor time of the threads of running processes, by their names.

use std::collections::BTreeMap;

use rustix::process::RawPid;

/// The seconds that each thread has used, by its name and id.
pub struct ThreadTimes(BTreeMap<(String, String), f64>);

impl ThreadTimes {
    pub fn read(pids: &[RawPid]) -> ThreadTimes {
        let tasks = pids.iter().flat_map(|pid| std::fs::read_dir(format!("/proc/{pid}/task"))).flatten().flatten();
        let times = tasks.filter_map(|task| {
            let read = |file: &str| std::fs::read_to_string(task.path().join(file)).ok();
            let nanoseconds: f64 = read("schedstat")?.split(' ').next()?.parse().ok()?;
            Some(((read("comm")?.trim_end().to_owned(), task.file_name().into_string().ok()?), nanoseconds / 1e9))
        });
        ThreadTimes(times.collect())
    }

    /// The seconds that the threads of each name have used since `earlier`. Threads that have ended are missing.
    pub fn since(self, earlier: &ThreadTimes) -> BTreeMap<String, f64> {
        let mut by_name = BTreeMap::new();
        for (thread, seconds) in self.0 {
            let used = seconds - earlier.0.get(&thread).unwrap_or(&0.0);
            *by_name.entry(thread.0).or_default() += used;
        }
        by_name
    }
}
