//! The result of checking a history.

use std::collections::BTreeMap;
use std::fmt;

use crate::{Call, Outcome};

/// Consistency levels, from weak to strong. Each forbids all anomalies that the earlier ones forbid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    ReadUncommitted,
    ReadCommitted,
    /// PostgreSQL's REPEATABLE READ.
    SnapshotIsolation,
    Serializable,
    /// Serializable in an order in which each process sees what it did before.
    StrongSession,
    /// Serializable in an order that agrees with real time.
    StrictSerializable,
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Level::ReadUncommitted => "read uncommitted",
            Level::ReadCommitted => "read committed",
            Level::SnapshotIsolation => "snapshot isolation",
            Level::Serializable => "serializability",
            Level::StrongSession => "strong session serializability",
            Level::StrictSerializable => "strict serializability",
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    pub name: &'static str,
    /// The weakest level that forbids it.
    pub level: Level,
    /// A readable explanation of the anomaly.
    pub why: String,
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (breaks {}): {}", self.name, self.level, self.why)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub ok: u64,
    pub fail: u64,
    pub info: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub workload: &'static str,
    pub counts: Counts,
    /// The first few anomalies of each name, with explanations.
    pub anomalies: Vec<Anomaly>,
    /// The count of anomalies of each name.
    pub found: BTreeMap<&'static str, u64>,
    /// The weakest level that is violated.
    pub breaks: Option<Level>,
    /// Why the check is incomplete, if it is.
    pub unknown: Option<String>,
}

/// The most explanations that are kept for one name.
const EXPLAINED: u64 = 3;

impl Verdict {
    pub(crate) fn of<O>(workload: &'static str, calls: &[Call<'_, O>]) -> Verdict {
        let mut counts = Counts::default();
        for call in calls {
            match call.outcome {
                Outcome::Ok => counts.ok += 1,
                Outcome::Fail => counts.fail += 1,
                Outcome::Info => counts.info += 1,
            }
        }
        Verdict { counts, ..Verdict::unknown(workload, None) }
    }

    pub(crate) fn unknown(workload: &'static str, unknown: Option<String>) -> Verdict {
        let counts = Counts::default();
        Verdict { workload, counts, anomalies: Vec::new(), found: BTreeMap::new(), breaks: None, unknown }
    }

    pub(crate) fn add(&mut self, name: &'static str, level: Level, why: impl FnOnce() -> String) {
        let count = self.found.entry(name).or_default();
        *count += 1;
        if *count <= EXPLAINED {
            self.anomalies.push(Anomaly { name, level, why: why() });
        }
        self.breaks = Some(self.breaks.map_or(level, |weakest| weakest.min(level)));
    }

    /// True if the check is complete and has found no anomaly.
    pub fn is_valid(&self) -> bool {
        self.holds(Level::StrictSerializable)
    }

    /// True if the history satisfies `level`.
    pub fn holds(&self, level: Level) -> bool {
        self.unknown.is_none() && self.breaks.is_none_or(|weakest| weakest > level)
    }

    /// The count of operations that were checked.
    pub fn judged(&self) -> u64 {
        self.counts.ok + self.counts.fail + self.counts.info
    }
}

/// One line, followed by the explanations of the anomalies.
impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Counts { ok, fail, info } = self.counts;
        let verdict = match (self.breaks, &self.unknown) {
            (Some(level), _) => format!("INVALID, breaks {level}"),
            (None, Some(why)) => format!("UNKNOWN, {why}"),
            (None, None) => "valid".to_owned(),
        };
        write!(f, "{}: {verdict} ({ok} ok, {fail} failed, {info} of unknown outcome)", self.workload)?;
        for (name, count) in &self.found {
            write!(f, "\n  {count} × {name}")?;
        }
        for anomaly in &self.anomalies {
            write!(f, "\n{anomaly}")?;
        }
        Ok(())
    }
}
