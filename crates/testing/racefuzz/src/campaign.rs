//! Runs rounds with consecutive seeds, and shrinks those that fail.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use crate::connection::Error;
use crate::database::Database;
use crate::history::History;
use crate::script::{CONTROL, Script};
use crate::shrink::shrink;
use crate::violation::{Symptom, Violation};
use crate::{generate, model};

#[derive(Clone, Debug)]
pub struct Options {
    /// The gateways of one cluster, or one PostgreSQL server.
    pub urls: Vec<String>,
    /// Commands that configure each session.
    pub settings: String,
    /// The seed of the first round.
    pub seed: u64,
    /// The families of schema changes in every round. If it is empty, each round chooses some.
    pub features: Vec<generate::Feature>,
    pub length: Length,
    pub max_findings: usize,
    /// The most scripts that are run to shrink one finding.
    pub shrink_attempts: usize,
    pub ignored: Vec<Symptom>,
}

#[derive(Clone, Copy, Debug)]
pub enum Length {
    Rounds(usize),
    Time(Duration),
}

/// A finished round, which prints as a script.
pub struct Round {
    pub seed: u64,
    pub violation: Option<Violation>,
    history: History,
}

/// Counts of what the concurrent sessions have done.
#[derive(Debug, Default)]
pub struct Report {
    pub rounds: usize,
    /// Rounds whose rows were not checked, because the outcome of a request is unknown.
    pub inconclusive: usize,
    pub findings: usize,
    pub requests: usize,
    pub blocked: usize,
    /// Failed requests, by SQLSTATE.
    pub errors: BTreeMap<String, usize>,
}

/// Calls `observe` after each round.
pub async fn run(options: &Options, mut observe: impl FnMut(&Round)) -> Result<Report, Error> {
    let database = Database::create(&options.urls, &options.settings).await?;
    let report = run_rounds(&database, options, &mut observe).await;
    let removed = database.remove().await;
    report.and_then(|report| removed.map(|()| report))
}

async fn run_rounds(database: &Database, options: &Options, observe: &mut impl FnMut(&Round)) -> Result<Report, Error> {
    let (start, mut report) = (Instant::now(), Report::default());
    let goes_on = |report: &Report| match options.length {
        Length::Rounds(rounds) => report.rounds < rounds,
        Length::Time(time) => start.elapsed() < time,
    };
    while goes_on(&report) && report.findings < options.max_findings {
        let seed = options.seed.wrapping_add(report.rounds as u64);
        let play = async |script: &Script| {
            let history = database.run(script).await?;
            let violations = model::check(&history, database.product);
            let violation = violations.into_iter().find(|violation| !options.ignored.contains(&violation.symptom));
            Ok::<_, Error>(Round { seed, violation, history })
        };
        let script = generate::script(seed, &options.features);
        let mut round = play(&script).await?;
        report.add(&round);
        // Each repetition of a hang would take minutes.
        if round.symptom().is_some_and(|symptom| symptom != Symptom::Hang) {
            let fails = async |candidate: &Script| match play(candidate).await {
                Ok(shorter) if shorter.symptom() == round.symptom() => {
                    round = shorter;
                    true
                }
                _ => false,
            };
            shrink(script, options.shrink_attempts, fails).await;
        }
        observe(&round);
    }
    Ok(report)
}

impl Round {
    fn symptom(&self) -> Option<Symptom> {
        self.violation.as_ref().map(|violation| violation.symptom)
    }
}

impl Report {
    fn add(&mut self, round: &Round) {
        self.rounds += 1;
        self.inconclusive += usize::from(!round.history.is_complete());
        self.findings += usize::from(round.violation.is_some());
        for event in round.history.events.iter().filter(|event| event.session != CONTROL) {
            self.requests += 1;
            self.blocked += usize::from(event.was_blocked);
            if let Some(code) = event.response.code() {
                *self.errors.entry(code.to_owned()).or_default() += 1;
            }
        }
    }

    pub fn failed(&self) -> usize {
        self.errors.values().sum()
    }
}

impl fmt::Display for Round {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.violation {
            Some(Violation { symptom, event, detail }) => {
                writeln!(out, "-- seed {}: {symptom:?} in step {event}: {detail}", self.seed)?;
            }
            None => writeln!(out, "-- seed {}: no finding", self.seed)?,
        }
        write!(out, "{}", self.history)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { rounds, inconclusive, findings, requests, blocked, errors } = self;
        let errors: Vec<String> = errors.iter().map(|(code, count)| format!("{code}: {count}")).collect();
        writeln!(out, "-- {requests} requests, {blocked} blocked, {} failed ({})", self.failed(), errors.join(", "))?;
        write!(out, "-- {rounds} rounds, {inconclusive} inconclusive, {findings} findings")
    }
}
