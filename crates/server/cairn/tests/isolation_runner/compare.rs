//! Compares two outputs of one spec, permutation by permutation.
//!
//! A range that responds a little later changes where a step is seen to wait. A database that detects a conflict at
//! another point than PostgreSQL fails another step of the same pair of transactions. [`Similarity`] distinguishes these
//! harmless differences from real ones.

use std::collections::BTreeMap;

use super::spec::Spec;

/// How alike two outputs of a permutation are, best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Similarity {
    /// To the letter.
    Equal,
    /// Every step has the same output, but some were seen to wait or to end at another point.
    Waits,
    /// Both sides have a serialization failure, but in different steps. The sessions that failed on neither side have
    /// the same output.
    OtherStep,
    /// Expected to fail to serialize, and did not.
    NoFailure,
    Different,
}

impl Similarity {
    /// True if the outputs differ only in where steps wait and in which step gets the 40001.
    pub fn is_alike(self) -> bool {
        self <= Similarity::OtherStep
    }
}

/// The likeness of each permutation of `expected` (one that is missing in `got` is different).
pub fn compare(spec: &Spec, expected: &str, got: &str) -> Vec<Similarity> {
    let got = permutations(got);
    let pairs = permutations(expected).into_iter().enumerate();
    pairs
        .map(|(at, expected)| got.get(at).map_or(Similarity::Different, |got| similarity(spec, expected, got)))
        .collect()
}

/// The best of several expected outputs: the one with the most permutations alike, then the most equal.
pub fn best(spec: &Spec, expected: &[String], got: &str) -> (usize, Vec<Similarity>) {
    let all = expected.iter().map(|expected| compare(spec, expected, got)).enumerate();
    let rank = |list: &[Similarity]| {
        let count = |is: fn(Similarity) -> bool| list.iter().filter(|similarity| is(**similarity)).count();
        (count(Similarity::is_alike), count(|similarity| similarity == Similarity::Equal))
    };
    all.max_by_key(|(at, list)| (rank(list), std::cmp::Reverse(*at))).unwrap_or_default()
}

fn permutations(text: &str) -> Vec<&str> {
    let mark = "starting permutation:";
    let mut starts: Vec<usize> = text.match_indices(mark).map(|(at, _)| at).collect();
    starts.push(text.len());
    starts.windows(2).map(|pair| text[pair[0]..pair[1]].trim_end()).collect()
}

fn similarity(spec: &Spec, expected: &str, got: &str) -> Similarity {
    if expected == got {
        return Similarity::Equal;
    }
    let (expected, got) = (Outcomes::read(spec, expected), Outcomes::read(spec, got));
    if expected == got {
        return Similarity::Waits;
    }
    let failed = |outcomes: &Outcomes| -> Vec<bool> {
        (0..spec.sessions.len()).map(|session| outcomes.fails_to_serialize(session)).collect()
    };
    let (must_fail, fails) = (failed(&expected), failed(&got));
    let is_same = (0..spec.sessions.len())
        .filter(|session| !must_fail[*session] && !fails[*session])
        .all(|session| expected.steps.get(&session) == got.steps.get(&session));
    match (must_fail.contains(&true), fails.contains(&true)) {
        (true, true) if is_same => Similarity::OtherStep,
        (true, false) => Similarity::NoFailure,
        _ => Similarity::Different,
    }
}

/// The outputs of each session's steps in their order, regardless of when they were reported.
#[derive(Default, PartialEq, Eq)]
struct Outcomes {
    /// By session: each step and its output.
    steps: BTreeMap<usize, Vec<(String, String)>>,
    /// Before the first step; notices.
    others: Vec<String>,
}

impl Outcomes {
    fn read(spec: &Spec, text: &str) -> Outcomes {
        let mut outcomes = Outcomes::default();
        let mut current: Option<usize> = None;
        let mut rest = text;
        while !rest.is_empty() {
            if let Some((session, name, after)) = step_line(spec, rest) {
                rest = after;
                // A step that is reported as waiting has no output yet.
                if let Some(after) = rest.strip_prefix(" <waiting ...>") {
                    rest = after;
                    current = None;
                } else {
                    outcomes.steps.entry(session).or_default().push((name.to_owned(), String::new()));
                    current = Some(session);
                }
                rest = rest.strip_prefix('\n').unwrap_or(rest);
                continue;
            }
            let end = rest.find('\n').map_or(rest.len(), |end| end + 1);
            let (line, after) = rest.split_at(end);
            rest = after;
            let printed = current.and_then(|session| outcomes.steps.get_mut(&session)?.last_mut());
            match printed {
                Some((_, printed)) if !line.contains(": NOTICE:  ") => printed.push_str(line.trim_end()),
                _ => outcomes.others.push(line.trim_end().to_owned()),
            }
        }
        outcomes.others.retain(|line| !line.is_empty());
        outcomes.others.sort();
        outcomes
    }

    fn fails_to_serialize(&self, session: usize) -> bool {
        let mut printed = self.steps.get(&session).into_iter().flatten();
        printed.any(|(_, printed)| printed.contains("could not serialize access"))
    }
}

/// A line that begins or ends a step: its session, its name, and what follows its SQL.
fn step_line<'t>(spec: &'t Spec, text: &'t str) -> Option<(usize, &'t str, &'t str)> {
    let rest = text.strip_prefix("step ")?;
    for (at, session) in spec.sessions.iter().enumerate() {
        for step in &session.steps {
            let Some(rest) = rest.strip_prefix(step.name.as_str()).and_then(|rest| rest.strip_prefix(": ")) else {
                continue;
            };
            let after = rest.strip_prefix("<... completed>").or_else(|| rest.strip_prefix(step.sql.as_str()));
            if let Some(after) = after {
                return Some((at, &step.name, after));
            }
        }
    }
    None
}
