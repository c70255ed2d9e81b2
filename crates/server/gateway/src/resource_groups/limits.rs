//! The definition of a resource group, and its stored form: `priority=low concurrency=4 memory=1024kB`.

use env::TaskPriority;
use settings::{SettingId, Value};
use sqlstate::{SqlError, SqlResult};

/// The default has no limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupLimits {
    pub priority: TaskPriority,
    pub concurrency: Option<usize>,
    pub memory_bytes: Option<usize>,
}

impl GroupLimits {
    pub fn set(&mut self, option: &str, text: &str) -> SqlResult<()> {
        let invalid = |hint: &'static str| {
            let message = format!("invalid {option} of a resource group: \"{text}\"");
            SqlError::invalid_parameter(message).with_hint(hint)
        };
        match option {
            "priority" => {
                let named = |priority: &TaskPriority| priority.name().eq_ignore_ascii_case(text);
                let found = [TaskPriority::Normal, TaskPriority::Low].into_iter().find(named);
                self.priority = found.ok_or_else(|| invalid("Available values: normal, low."))?;
            }
            "concurrency" => {
                let count = text.parse::<usize>().ok().filter(|count| *count > 0);
                self.concurrency = Some(count.ok_or_else(|| invalid("Give a positive number, or NULL for no limit."))?);
            }
            "memory" => match Value::parse(SettingId::of("statement_memory").definition(), text) {
                Ok(Value::Integer(kilobytes)) => self.memory_bytes = Some((kilobytes as usize) << 10),
                _ => return Err(invalid("Give a size from '64kB' to '2047GB', or NULL for no limit.")),
            },
            _ => return Err(invalid("The options are priority, concurrency and memory.")),
        }
        Ok(())
    }

    pub fn to_stored(self) -> String {
        let mut options = vec![format!("priority={}", self.priority.name())];
        options.extend(self.concurrency.map(|count| format!("concurrency={count}")));
        options.extend(self.memory_bytes.map(|bytes| format!("memory={}kB", bytes >> 10)));
        options.join(" ")
    }

    pub fn from_stored(stored: &str) -> Option<GroupLimits> {
        let mut limits = GroupLimits::default();
        for assignment in stored.split(' ') {
            let (option, text) = assignment.split_once('=')?;
            limits.set(option, text).ok()?;
        }
        Some(limits)
    }
}
