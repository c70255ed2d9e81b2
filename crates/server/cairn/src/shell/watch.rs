//! `\watch`: repeats a statement until it fails or Ctrl-C is pressed.

use std::time::Duration;

use super::Shell;
use super::input::Input;
use super::output::Format;

#[derive(Debug, PartialEq)]
pub struct Schedule {
    interval: Duration,
    count: u64,
}

impl Schedule {
    /// Takes `[[i=]SECONDS] [c=COUNT]`, as psql does.
    pub fn parse(arguments: &str) -> Result<Schedule, String> {
        let mut schedule = Schedule { interval: Duration::from_secs(2), count: u64::MAX };
        for word in arguments.split_whitespace() {
            let invalid = || format!("\\watch takes an interval in seconds and c=COUNT, not {word:?}");
            match word.split_once('=').unwrap_or(("i", word)) {
                ("i" | "interval", seconds) => {
                    let interval = seconds.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
                    schedule.interval = interval.ok_or_else(invalid)?;
                }
                ("c" | "count", count) => {
                    schedule.count = count.parse().ok().filter(|it| *it > 0).ok_or_else(invalid)?
                }
                _ => return Err(invalid()),
            }
        }
        Ok(schedule)
    }
}

impl Shell {
    pub(super) fn watch(&mut self, statement: &str, Schedule { interval, count }: Schedule) {
        let (was_paged, had_failed) = (std::mem::take(&mut self.layout.is_paged), std::mem::take(&mut self.has_failed));
        for done in 1..=count {
            if self.layout.format == Format::Table {
                let now = jiff::Timestamp::now().strftime("%Y-%m-%d %H:%M:%S UTC");
                println!("{now} (every {} s)", interval.as_secs_f64());
            }
            self.execute(statement, &mut Input::empty());
            let interrupt = &mut self.interrupt;
            let pause = async { tokio::time::timeout(interval, interrupt.recv()).await };
            if self.has_failed || done == count || self.runtime.block_on(pause).is_ok() {
                break;
            }
        }
        self.layout.is_paged = was_paged;
        self.has_failed |= had_failed;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schedule_has_an_interval_and_a_count() {
        assert_eq!(Schedule::parse("0.5 c=3"), Ok(Schedule { interval: Duration::from_millis(500), count: 3 }));
        for invalid in ["-1", "NaN", "1e99", "c=0", "x=1", "soon"] {
            assert!(Schedule::parse(invalid).is_err(), "{invalid}");
        }
    }
}
