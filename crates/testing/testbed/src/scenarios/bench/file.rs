//! Reads and runs a benchmark that is a SQL file. `sql-tests/benchmarks/README.md` describes the format.

use std::str::FromStr;

use super::comparison::Comparison;
use super::server::{CLIENTS, Server};
use super::sides::{Off, Setup};
use crate::cluster::Node;
use crate::error::{Context, Error, Result, ensure};

/// A part of a file that gets new servers.
#[derive(Clone)]
pub struct Case {
    pub name: String,
    pub setup: Setup,
    /// Each with the lines that follow its directive.
    steps: Vec<(Step, String)>,
}

/// A step that measures has the name of its row. The text of any other step is a script that prepares.
#[derive(Clone)]
enum Step {
    Setup,
    Leader(Node),
    Restart,
    Clients(usize),
    Pgbench(String),
    Time(String),
    Once(String),
    Rate(String),
    Show(String),
}

/// A file without `-- case:` is one case with the file's `name`.
pub fn parse(name: &str, text: &str) -> Result<Vec<Case>> {
    // The first element is the beginning that all cases share.
    let mut cases = vec![Case { name: name.to_owned(), setup: Setup::default(), steps: Vec::new() }];
    for (number, line) in (1..).zip(text.lines()) {
        let directive = line.strip_prefix("-- ").and_then(|comment| comment.split_once(':'));
        let last = cases.len() - 1;
        match directive.filter(|(word, _)| word.chars().all(|letter| letter.is_ascii_lowercase())) {
            Some(("case", name)) => {
                let mut case = Case { name: name.trim().to_owned(), ..cases[0].clone() };
                case.steps.push((Step::Setup, String::new()));
                cases.push(case);
            }
            Some((word, value)) => cases[last].direct(word, value.trim()).context(format_args!("line {number}"))?,
            None => match cases[last].steps.last_mut() {
                Some((_, text)) => text.extend([line, "\n"]),
                None => cases[last].steps.push((Step::Setup, format!("{line}\n"))),
            },
        }
    }
    Ok(cases.split_off(usize::from(cases.len() > 1)))
}

fn number<T: FromStr>(value: &str) -> Result<T> {
    value.parse().map_err(|_| Error::Failed(format!("{value:?} is not a valid number")))
}

impl Case {
    fn direct(&mut self, word: &str, value: &str) -> Result<()> {
        let (setup, words) = (&mut self.setup, value.split_whitespace().map(str::to_owned));
        let mut add = |step| self.steps.push((step, String::new()));
        match word {
            "nodes" => setup.nodes = Some(number(value)?),
            "flags" => setup.flags.extend(words),
            "delay" => setup.delay_ms = Some(number(value)?),
            "gateway" => setup.gateway = Some(number(value)?),
            "role" if value == "root" => setup.is_superuser = true,
            "off" if value.starts_with("--") => setup.off = Some(Off::Flags(words.collect())),
            "off" if value.contains('=') => setup.off = Some(Off::Setting(value.to_owned())),
            "setup" => add(Step::Setup),
            "leader" => add(Step::Leader(number(value)?)),
            "restart" => add(Step::Restart),
            "clients" => add(Step::Clients(number(value)?)),
            "pgbench" => add(Step::Pgbench(value.to_owned())),
            "time" => add(Step::Time(value.to_owned())),
            "once" => add(Step::Once(value.to_owned())),
            "rate" => add(Step::Rate(value.to_owned())),
            "show" => add(Step::Show(value.to_owned())),
            _ => ensure(false, format_args!("\"{word}: {value}\" is not a valid directive"))?,
        }
        Ok(())
    }

    pub fn run(&self, comparison: &mut Comparison) -> Result<()> {
        let (options, mut clients, mut flags) = (comparison.options, CLIENTS, "-M prepared");
        let variables = [format!("shrink={}", options.shrink), format!("data={}", comparison.bed.dir().display())];
        let row = |name: &str| if name.is_empty() { self.name.clone() } else { name.to_owned() };
        for (step, text) in &self.steps {
            let psql = |server: &Server| server.psql(text, &variables);
            let sorted = |server: &Server| {
                let (milliseconds, mut lines) = psql(server)?;
                lines.sort_unstable();
                Ok((milliseconds, lines))
            };
            match step {
                Step::Setup => {}
                Step::Leader(node) => {
                    comparison.sides.clusters.iter().try_for_each(|it| it.pin_leaders("true", u64::from(*node)))?;
                }
                Step::Restart => comparison.sides.restart()?,
                Step::Clients(count) => clients = *count,
                Step::Pgbench(given) => flags = given,
                Step::Time(name) => {
                    comparison.timed(&row(name), options.rounds, sorted)?;
                }
                Step::Once(name) => {
                    comparison.with_memory(&row(name), || comparison.timed(&row(name), 1, sorted))?;
                }
                Step::Rate(name) => {
                    let flags = format!("{flags} -D {}", variables.join(" -D "));
                    comparison
                        .rate(&row(name), |server, seconds| server.pgbench(seconds, clients, &flags, Some(text)))?;
                }
                Step::Show(name) => {
                    for server in comparison.sides.both() {
                        println!("{}, {}: {}", row(name), server.name, psql(server).context(server.name)?.1.join("; "));
                    }
                }
            }
            let measures = matches!(step, Step::Time(_) | Step::Once(_) | Step::Rate(_) | Step::Show(_));
            if !measures && !text.trim().is_empty() {
                comparison.sides.distinct().into_iter().try_for_each(|it| psql(it).map(drop).context(it.name))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_file_of_the_repository_is_valid() {
        let folder = format!("{}/../../../{}", env!("CARGO_MANIFEST_DIR"), super::super::FOLDER);
        let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        let files: Vec<_> = paths.filter(|path| path.extension().is_some_and(|it| it == "sql")).collect();
        assert!(!files.is_empty());
        for path in files {
            parse("", &std::fs::read_to_string(&path).unwrap()).context(path.display()).unwrap();
        }
        let error = parse("", "-- A comment: free\n-- tim: a").err().unwrap();
        assert_eq!(error.to_string(), "line 2: \"tim: a\" is not a valid directive");
    }
}
