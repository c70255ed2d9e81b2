//! Passes raft's warnings and errors to the node's log. It reports some refusals in no other way.

use slog::{Drain, Level, Logger, Never, OwnedKVList, Record};

pub fn logger(range: u64) -> Logger {
    Logger::root(Warnings { range }, slog::o!())
}

struct Warnings {
    range: u64,
}

impl Drain for Warnings {
    type Ok = ();
    type Err = Never;

    fn log(&self, record: &Record<'_>, _: &OwnedKVList) -> Result<(), Never> {
        if record.level().is_at_least(Level::Warning) {
            tracing::warn!(target: "raft", range = %keyspace::RangeId(self.range), "{}", record.msg());
        }
        Ok(())
    }
}
