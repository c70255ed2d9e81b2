//! # Linearizable registers
//!
//! Each key holds a number or nothing. Each operation must appear to take effect at one instant between its invocation
//! and its completion. A history is linearizable if that of each key is, so the keys are checked separately, by Wing
//! and Gong's search with Lowe's memoization.
//!
//! The search walks over the key's invocations and completions in time order. At an invocation it tries to linearize
//! the operation now. At the completion of an operation that is not linearized yet, it backtracks. Visited states are
//! memoized as the set of linearized operations and the value. An operation with an unknown outcome never completes, so
//! it may be linearized at the very end.
//!
//! A few hundred operations per key and a dozen processes are checked quickly. But the problem is NP-complete, so the
//! search stops after a limited number of steps with the verdict "unknown".

use std::collections::BTreeMap;

use crate::checked::Checked;
use crate::text::{Words, maybe};
use crate::{Call, Level, Operation, Outcome, Set, Verdict};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegisterOp {
    /// `value` is `None` until the result is known.
    Read {
        key: u32,
        value: Option<Option<u32>>,
    },
    Write {
        key: u32,
        value: u32,
    },
    Delete {
        key: u32,
    },
    /// `swapped` is `None` until the result is known, and false if the register had another value.
    Cas {
        key: u32,
        from: u32,
        to: u32,
        swapped: Option<bool>,
    },
}

impl RegisterOp {
    fn key(self) -> u32 {
        let (RegisterOp::Read { key, .. }
        | RegisterOp::Write { key, .. }
        | RegisterOp::Delete { key }
        | RegisterOp::Cas { key, .. }) = self;
        key
    }
}

impl Operation for RegisterOp {
    const WORKLOAD: &'static str = "register";

    fn write(&self, out: &mut String) {
        out.push_str(&match self {
            RegisterOp::Read { key, value: None } => format!("read {key}"),
            RegisterOp::Read { key, value: Some(value) } => format!("read {key} {}", maybe(*value)),
            RegisterOp::Write { key, value } => format!("write {key} {value}"),
            RegisterOp::Delete { key } => format!("delete {key}"),
            RegisterOp::Cas { key, from, to, swapped } => format!("cas {key} {from} {to} {}", maybe(*swapped)),
        });
    }

    fn parse(text: &str) -> Option<RegisterOp> {
        let mut words = Words::of(text);
        let (verb, key) = (words.word()?, words.number()?);
        let op = match verb {
            "read" if words.is_over() => RegisterOp::Read { key, value: None },
            "read" => RegisterOp::Read { key, value: Some(words.maybe_number()?) },
            "write" => RegisterOp::Write { key, value: words.number()? },
            "delete" => RegisterOp::Delete { key },
            "cas" => {
                RegisterOp::Cas { key, from: words.number()?, to: words.number()?, swapped: words.maybe_number()? }
            }
            _ => return None,
        };
        words.end(op)
    }
}

impl Checked for RegisterOp {
    fn check_calls(calls: &[Call<'_, RegisterOp>], verdict: &mut Verdict) {
        let mut keys: BTreeMap<u32, Vec<&Call<'_, RegisterOp>>> = BTreeMap::new();
        for call in calls {
            // A read without a response constrains nothing.
            let says = match call.outcome {
                Outcome::Ok => true,
                Outcome::Fail => false,
                Outcome::Info => !matches!(call.op, RegisterOp::Read { .. }),
            };
            if says {
                keys.entry(call.op.key()).or_default().push(call);
            }
        }
        for (key, calls) in keys {
            match Search::new(&calls).run() {
                Found::Order => {}
                Found::TooHard => {
                    let why = format!("key {key}: no order was found in {STEPS_MAX} steps, and none was excluded");
                    verdict.unknown.get_or_insert(why);
                }
                Found::None { longest } => {
                    verdict.add("not-linearizable", Level::StrictSerializable, || explain(key, &calls, &longest));
                }
            }
        }
    }
}

type Value = Option<u32>;

/// The value after this operation; `None` if it cannot have happened on `value`.
fn apply(call: &Call<'_, RegisterOp>, value: Value) -> Option<Value> {
    match *call.op {
        RegisterOp::Read { value: seen, .. } => seen.is_none_or(|seen| seen == value).then_some(value),
        RegisterOp::Write { value: new, .. } => Some(Some(new)),
        RegisterOp::Delete { .. } => Some(None),
        RegisterOp::Cas { from, to, swapped, .. } => {
            let fits = value == Some(from);
            match swapped {
                Some(swapped) if swapped != fits => None,
                _ => Some(if fits { Some(to) } else { value }),
            }
        }
    }
}

const STEPS_MAX: u64 = 5_000_000;

enum Found {
    Order,
    /// No linearization exists. These are the operations of the longest partial one, in its order.
    None {
        longest: Vec<usize>,
    },
    TooHard,
}

/// An invocation or a completion, in a linked list from which linearized operations are removed. Entry 0 is the head.
#[derive(Clone, Copy)]
struct Entry {
    call: usize,
    /// For an invocation, the entry of its completion.
    end: Option<usize>,
    before: usize,
    after: usize,
}

struct Search<'a> {
    calls: &'a [&'a Call<'a, RegisterOp>],
    entries: Vec<Entry>,
    happened: Box<[u64]>,
    tried: Set<(Box<[u64]>, Value)>,
    /// The stack for backtracking: the invocation of each linearized operation, and the value before it.
    chosen: Vec<(usize, Value)>,
    longest: Vec<usize>,
}

const HEAD: usize = 0;

impl<'a> Search<'a> {
    fn new(calls: &'a [&'a Call<'a, RegisterOp>]) -> Search<'a> {
        let mut times: Vec<(u64, usize, bool)> = Vec::with_capacity(2 * calls.len());
        for (number, call) in calls.iter().enumerate() {
            let end = if call.is_ok() { u64::from(call.acknowledged()) } else { u64::MAX };
            times.push((u64::from(call.invoked), number, false));
            times.push((end, number, true));
        }
        times.sort_unstable();
        let nowhere = Entry { call: usize::MAX, end: None, before: 0, after: 1 };
        let mut entries = vec![nowhere];
        let mut begins = vec![0; calls.len()];
        for (_, call, is_end) in times {
            let place = entries.len();
            entries.push(Entry { call, end: None, before: place - 1, after: place + 1 });
            if is_end {
                entries[begins[call]].end = Some(place);
            } else {
                begins[call] = place;
            }
        }
        // A sentinel, so that every entry has a successor.
        entries.push(Entry { before: entries.len() - 1, ..nowhere });
        let happened = vec![0; calls.len().div_ceil(64)].into();
        Search { calls, entries, happened, tried: Set::default(), chosen: Vec::new(), longest: Vec::new() }
    }

    fn run(mut self) -> Found {
        let mut value = None;
        let mut at = self.entries[HEAD].after;
        let tail = self.entries.len() - 1;
        for _ in 0..STEPS_MAX {
            if self.entries[HEAD].after == tail {
                return Found::Order;
            }
            let entry = self.entries[at];
            if entry.end.is_some() {
                match apply(self.calls[entry.call], value).filter(|after| self.is_new(entry.call, *after)) {
                    Some(after) => {
                        self.chosen.push((at, value));
                        self.take_out(at);
                        value = after;
                        at = self.entries[HEAD].after;
                    }
                    None => at = entry.after,
                }
            } else {
                if self.chosen.len() > self.longest.len() || self.longest.is_empty() {
                    self.longest = self.chosen.iter().map(|(begin, _)| self.entries[*begin].call).collect();
                }
                let Some((begin, before)) = self.chosen.pop() else {
                    return Found::None { longest: self.longest };
                };
                self.put_back(begin);
                value = before;
                at = self.entries[begin].after;
            }
        }
        Found::TooHard
    }

    /// Marks the operation as linearized, unless the resulting state has been visited before.
    fn is_new(&mut self, call: usize, value: Value) -> bool {
        self.happened[call / 64] |= 1 << (call % 64);
        let is_new = self.tried.insert((self.happened.clone(), value));
        if !is_new {
            self.happened[call / 64] &= !(1 << (call % 64));
        }
        is_new
    }

    fn take_out(&mut self, begin: usize) {
        let end = self.entries[begin].end.expect("only begins are chosen");
        for place in [begin, end] {
            let Entry { before, after, .. } = self.entries[place];
            self.entries[before].after = after;
            self.entries[after].before = before;
        }
    }

    fn put_back(&mut self, begin: usize) {
        let end = self.entries[begin].end.expect("only begins are chosen");
        for place in [end, begin] {
            let Entry { before, after, .. } = self.entries[place];
            self.entries[before].after = place;
            self.entries[after].before = place;
        }
        let call = self.entries[begin].call;
        self.happened[call / 64] &= !(1 << (call % 64));
    }
}

/// Describes the longest partial linearization, and why no remaining operation can follow it.
fn explain(key: u32, calls: &[&Call<'_, RegisterOp>], longest: &[usize]) -> String {
    const SHOWN: usize = 6;
    let mut value = None;
    for call in longest {
        value = apply(calls[*call], value).expect("it was applied before");
    }
    let open = || calls.iter().enumerate().filter(|(number, _)| !longest.contains(number)).map(|(_, call)| *call);
    let first_end = open().map(|call| call.acknowledged()).min().unwrap_or(u32::MAX);
    let mut text = format!("key {key}: {} operations have an order, the last of them is", longest.len());
    for call in longest.iter().rev().take(SHOWN).rev() {
        text += &format!("\n    {}", calls[*call]);
    }
    text += &format!("\n  then it holds {}, and one of these would have to be next, and none fits:", maybe(value));
    for call in open().filter(|call| call.invoked < first_end).take(SHOWN) {
        text += &format!("\n    {call}");
    }
    text
}

#[cfg(test)]
mod tests {
    use crate::{Verdict, check_text};

    fn check_calls(events: &[&str]) -> Verdict {
        let lines = events.iter().enumerate().map(|(index, event)| {
            let (process, rest) = event.split_once(' ').unwrap();
            format!("{index} {process} 0 {rest}\n")
        });
        check_text(&format!("# cairn history 1: register\n{}", lines.collect::<String>())).unwrap()
    }

    #[test]
    fn concurrent_operations_have_any_order() {
        let write = ["0 invoke write 1 5", "1 invoke read 1"];
        for seen in ["-", "5"] {
            assert!(check_calls(&[write[0], write[1], &format!("1 ok read 1 {seen}"), "0 ok write 1 5"]).is_valid());
        }
        let cas = ["0 invoke write 1 5", "1 invoke cas 1 5 6 -", "1 ok cas 1 5 6 true", "0 ok write 1 5"];
        assert!(check_calls(&[&cas[..], &["0 invoke read 1", "0 ok read 1 6"]].concat()).is_valid());
        assert!(!check_calls(&[&cas[..], &["0 invoke read 1", "0 ok read 1 5"]].concat()).is_valid());
    }

    #[test]
    fn a_deleted_register_holds_nothing() {
        let deleted = ["0 invoke write 1 5", "0 ok write 1 5", "0 invoke delete 1", "0 ok delete 1", "0 invoke read 1"];
        assert!(check_calls(&[&deleted[..], &["0 ok read 1 -"]].concat()).is_valid());
        assert!(!check_calls(&[&deleted[..], &["0 ok read 1 5"]].concat()).is_valid());
    }

    #[test]
    fn a_stale_read_is_seen_and_told() {
        let verdict = check_calls(&[
            "0 invoke write 1 5",
            "0 ok write 1 5",
            "0 invoke write 1 6",
            "0 ok write 1 6",
            "1 invoke read 1",
            "1 ok read 1 5",
        ]);
        assert_eq!(verdict.found["not-linearizable"], 1);
        let text = verdict.to_string();
        assert!(text.contains("then it holds 6") && text.contains("read 1 5"), "{text}");
    }

    #[test]
    fn what_nobody_knows_may_happen_late_or_never() {
        let lost = ["0 invoke write 1 5", "0 info write 1 5", "1 invoke read 1", "1 ok read 1 -"];
        assert!(check_calls(&lost).is_valid());
        let late = [&lost[..], &["1 invoke read 1", "1 ok read 1 5"]].concat();
        assert!(check_calls(&late).is_valid());
        let back = [&late[..], &["1 invoke read 1", "1 ok read 1 -"]].concat();
        assert!(!check_calls(&back).is_valid());
        let failed = ["0 invoke write 1 5", "0 fail write 1 5", "1 invoke read 1", "1 ok read 1 5"];
        assert!(!check_calls(&failed).is_valid());
    }

    #[test]
    fn a_swap_that_failed_says_what_was_not_there() {
        let write = ["0 invoke write 1 5", "0 ok write 1 5", "0 invoke cas 1 5 6 -"];
        assert!(check_calls(&[&write[..], &["0 ok cas 1 5 6 true"]].concat()).is_valid());
        assert!(!check_calls(&[&write[..], &["0 ok cas 1 5 6 false"]].concat()).is_valid());
    }

    #[test]
    fn keys_are_judged_one_by_one() {
        let one = ["0 invoke write 1 5", "0 ok write 1 5", "0 invoke write 2 7", "0 ok write 2 7"];
        let reads = ["1 invoke read 1", "1 ok read 1 5", "1 invoke read 2", "1 ok read 2 5"];
        let verdict = check_calls(&[&one[..], &reads].concat());
        assert!(verdict.to_string().contains("key 2"), "{verdict}");
        assert_eq!(verdict.found.len(), 1);
    }
}
