//! A transaction of reads and appends, and its text form.

use crate::Operation;
use crate::text::{Words, write_result};

/// One step of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Append {
        key: u32,
        value: u32,
    },
    /// `seen` is `None` until it is known.
    Read {
        key: u32,
        seen: Option<Vec<u32>>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Txn(pub Vec<Step>);

impl Operation for Txn {
    const WORKLOAD: &'static str = "append";

    fn write(&self, out: &mut String) {
        for (position, step) in self.0.iter().enumerate() {
            if position > 0 {
                out.push_str("; ");
            }
            match step {
                Step::Append { key, value } => out.push_str(&format!("append {key} {value}")),
                Step::Read { key, seen } => {
                    out.push_str(&format!("read {key}"));
                    write_result(out, seen.as_deref());
                }
            }
        }
    }

    fn parse(text: &str) -> Option<Txn> {
        let steps = text.split(';').filter(|step| !step.trim().is_empty());
        Some(Txn(steps.map(Step::parse).collect::<Option<_>>()?))
    }
}

impl Step {
    fn parse(text: &str) -> Option<Step> {
        let mut words = Words::of(text);
        match words.word()? {
            "append" => {
                let (key, value) = (words.number()?, words.number()?);
                words.end(Step::Append { key, value })
            }
            "read" => {
                let key = words.number()?;
                let seen = if words.is_over() { None } else { Some(words.numbers()?) };
                words.end(Step::Read { key, seen })
            }
            _ => None,
        }
    }
}
