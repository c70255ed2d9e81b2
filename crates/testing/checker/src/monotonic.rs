//! Each transaction reads the highest value and inserts the next one. Its commit timestamp is recorded too, if the
//! database exposes it.
//!
//! * `fork`: two acknowledged inserts have the same value;
//! * `gap`: a read of all rows misses a value below the highest;
//! * `disorder`: the commit timestamps are not in the order of the inserted values;
//! * `went-back`: a read finds a lower maximum than was known to exist before it began.

use crate::checked::Checked;
use crate::text::{Words, maybe, write_list};
use crate::{Call, Level, Operation, Verdict};

/// An inserted value, with its commit timestamp if that is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Row {
    pub value: u32,
    pub timestamp: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MonotonicOp {
    /// Inserts the highest value plus one. It is `None` until the result is known.
    Add(Option<Row>),
    /// Reads the highest value, or 0 if there is none.
    Highest(Option<u32>),
    /// Reads all values, in ascending order.
    Read(Option<Vec<u32>>),
}

impl std::fmt::Display for Row {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}@{}", self.value, maybe(self.timestamp))
    }
}

impl Row {
    fn parse(text: &str) -> Option<Row> {
        let (value, timestamp) = text.split_once('@')?;
        let timestamp = if timestamp == "-" { None } else { Some(timestamp.parse().ok()?) };
        Some(Row { value: value.parse().ok()?, timestamp })
    }
}

impl Operation for MonotonicOp {
    const WORKLOAD: &'static str = "monotonic";

    fn write(&self, out: &mut String) {
        match self {
            MonotonicOp::Add(row) => out.push_str(&format!("add {}", maybe(*row))),
            MonotonicOp::Highest(value) => out.push_str(&format!("highest {}", maybe(*value))),
            MonotonicOp::Read(None) => out.push_str("read"),
            MonotonicOp::Read(Some(rows)) => {
                out.push_str("read ");
                write_list(out, rows);
            }
        }
    }

    fn parse(text: &str) -> Option<MonotonicOp> {
        let mut words = Words::of(text);
        let op = match words.word()? {
            "add" => match words.word()? {
                "-" => MonotonicOp::Add(None),
                row => MonotonicOp::Add(Some(Row::parse(row)?)),
            },
            "highest" => MonotonicOp::Highest(words.maybe_number()?),
            "read" if words.is_over() => MonotonicOp::Read(None),
            "read" => MonotonicOp::Read(Some(words.numbers()?)),
            _ => return None,
        };
        words.end(op)
    }
}

impl Checked for MonotonicOp {
    fn check_calls(calls: &[Call<'_, MonotonicOp>], verdict: &mut Verdict) {
        check_adds(calls, verdict);
        check_real_time(calls, verdict);
        for call in calls.iter().filter(|call| call.is_ok()) {
            if let MonotonicOp::Read(Some(rows)) = call.op {
                check_rows(call, rows, verdict);
            }
        }
    }
}

/// The highest value that an operation proves to exist.
fn proven(op: &MonotonicOp) -> Option<u32> {
    match op {
        MonotonicOp::Add(row) => row.map(|row| row.value),
        MonotonicOp::Highest(value) => *value,
        MonotonicOp::Read(rows) => rows.as_ref().map(|rows| rows.iter().copied().max().unwrap_or(0)),
    }
}

fn check_adds(calls: &[Call<'_, MonotonicOp>], verdict: &mut Verdict) {
    let mut added: Vec<(Row, &Call<'_, MonotonicOp>)> = Vec::new();
    for call in calls.iter().filter(|call| call.is_ok()) {
        if let MonotonicOp::Add(Some(row)) = call.op {
            added.push((*row, call));
        }
    }
    added.sort_by_key(|(row, _)| row.value);
    for pair in added.windows(2) {
        let [(one, by), (other, other_by)] = pair else { continue };
        if one.value == other.value {
            let why = || format!("both inserted {}\n  {by}\n  {other_by}", one.value);
            verdict.add("fork", Level::SnapshotIsolation, why);
        } else if let (Some(before), Some(after)) = (one.timestamp, other.timestamp)
            && before >= after
        {
            verdict.add("disorder", Level::StrictSerializable, || {
                format!("{} was inserted at {before}, {} at {after}\n  {by}\n  {other_by}", one.value, other.value)
            });
        }
    }
}

fn check_real_time(calls: &[Call<'_, MonotonicOp>], verdict: &mut Verdict) {
    let mut ended: Vec<&Call<'_, MonotonicOp>> = calls.iter().filter(|call| call.is_ok()).collect();
    ended.sort_unstable_by_key(|call| call.acknowledged());
    let mut ended = ended.into_iter().peekable();
    let mut best: Option<(u32, &Call<'_, MonotonicOp>)> = None;
    for call in calls.iter().filter(|call| call.is_ok()) {
        while let Some(before) = ended.next_if(|before| before.precedes(call)) {
            if let Some(value) = proven(before.op).filter(|value| best.is_none_or(|(highest, _)| *value > highest)) {
                best = Some((value, before));
            }
        }
        let (Some((known, by)), Some(found)) = (best, proven(call.op)) else { continue };
        // An insert is above the maximum that its transaction read.
        let least = known + u32::from(matches!(call.op, MonotonicOp::Add(_)));
        if found < least {
            let why = || format!("{known} was there before this began\n  {by}\n  {call}");
            verdict.add("went-back", Level::StrictSerializable, why);
        }
    }
}

fn check_rows(call: &Call<'_, MonotonicOp>, rows: &[u32], verdict: &mut Verdict) {
    for pair in rows.windows(2) {
        let (one, other) = (pair[0], pair[1]);
        if other == one {
            verdict.add("fork", Level::SnapshotIsolation, || format!("{one} is there twice\n  {call}"));
        } else if other != one + 1 {
            verdict.add("gap", Level::Serializable, || format!("after {one} comes {other}\n  {call}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check_text;

    fn check_calls(events: &[&str]) -> Vec<&'static str> {
        let mut text = "# cairn history 1: monotonic\n".to_owned();
        for (number, event) in events.iter().enumerate() {
            let (verb, _) = event.split_once(' ').unwrap();
            let asked = if verb == "read" { verb.to_owned() } else { format!("{verb} -") };
            text += &format!("{} 0 0 invoke {asked}\n{} 0 0 ok {event}\n", 2 * number, 2 * number + 1);
        }
        check_text(&text).unwrap().found.into_keys().collect()
    }

    #[test]
    fn numbers_go_up() {
        assert!(check_calls(&["add 1@10", "highest 1", "add 2@20", "read [1 2]"]).is_empty());
        assert!(check_calls(&["highest 0", "add 1@-", "read [1]"]).is_empty());
    }

    #[test]
    fn and_never_down() {
        assert_eq!(check_calls(&["add 1@10", "highest 0"]), ["went-back"]);
        assert_eq!(check_calls(&["add 1@10", "add 1@11"]), ["fork", "went-back"]);
        assert_eq!(check_calls(&["read [1 3]"]), ["gap"]);
        assert_eq!(check_calls(&["read [1 2 2]"]), ["fork"]);
        assert_eq!(check_calls(&["add 1@10", "add 2@9"]), ["disorder"]);
    }
}
