//! The outcome of each transfer, in memory and in a file that a later check can read.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use checker::Outcome;

use crate::Error;

/// By transfer id.
pub type Outcomes = BTreeMap<i64, Outcome>;

pub struct Log {
    outcomes: Outcomes,
    file: Option<(File, PathBuf)>,
}

impl Log {
    pub fn appending_to(path: Option<&Path>) -> Result<Log, Error> {
        let open = |path: &Path| match File::options().create(true).append(true).open(path) {
            Ok(file) => Ok((file, path.to_owned())),
            Err(error) => Err(Error::on_file("write", path, &error)),
        };
        Ok(Log { outcomes: Outcomes::new(), file: path.map(open).transpose()? })
    }

    pub fn add(&mut self, id: i64, outcome: Outcome) -> Result<(), Error> {
        self.outcomes.insert(id, outcome);
        let Some((file, path)) = &mut self.file else { return Ok(()) };
        let word = match outcome {
            Outcome::Ok => "ok",
            Outcome::Fail => "fail",
            Outcome::Info => "info",
        };
        // One write for each line, because several runs may append to the file at once.
        let line = format!("{} {word} {id}\n", unix_ms());
        file.write_all(line.as_bytes()).map_err(|error| Error::on_file("write", path, &error))
    }

    pub fn outcomes(&self) -> &Outcomes {
        &self.outcomes
    }
}

pub fn unix_ms() -> u64 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

/// An incomplete last line, which a killed client may leave, is ignored.
pub fn read(path: &Path) -> Result<Outcomes, Error> {
    let text = std::fs::read_to_string(path).map_err(|error| Error::on_file("read", path, &error))?;
    let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    let malformed = |number| Error::Failed(format!("line {number} of {} is not a logged transfer", path.display()));
    (1..).zip(lines).map(|(number, line): (u64, _)| parse(line).ok_or_else(|| malformed(number))).collect()
}

fn parse(line: &str) -> Option<(i64, Outcome)> {
    let mut words = line.split_whitespace().skip(1);
    let outcome = match words.next()? {
        "ok" => Outcome::Ok,
        "fail" => Outcome::Fail,
        "info" => Outcome::Info,
        _ => return None,
    };
    Some((words.next()?.parse().ok()?, outcome))
}
