//! A fuzzing run: rounds of generated statements, each on an empty schema and with a seed of its own.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use crate::compare::Verdict;
use crate::generate::Round;
use crate::pair::{Pair, Reference};
use crate::session::{Error, database_setup};
use crate::shrink::{Case, shrink};
use crate::statement::{Kind, Statement};

const STATEMENTS_PER_ROUND: usize = 200;

pub struct Options {
    /// URL of the server under test.
    pub cairn: String,
    /// Commands that configure its session, such as a small memory budget.
    pub settings: String,
    pub reference: Reference,
    /// Whether statements use what PostgreSQL 16 to 18 added.
    pub additions: bool,
    /// See [`Round::with_tenants`].
    pub tenants: bool,
    /// Seed of the first round.
    pub seed: u64,
    pub statements: usize,
    /// No round starts after this time.
    pub time_limit: Option<Duration>,
    pub max_findings: usize,
    /// The number of statements that may run to shrink one finding.
    pub shrink_budget: usize,
}

/// Counts of the generated statements by verdict. The queries that compare tables after a write are not counted.
#[derive(Debug, Default)]
pub struct Report {
    pub statements: usize,
    pub succeeded: usize,
    /// Statements that raised equivalent errors on both servers, by SQLSTATE.
    pub failed: BTreeMap<String, usize>,
    /// Statements that raised 0A000, by message.
    pub unsupported: BTreeMap<String, usize>,
    pub inconclusive: usize,
    pub findings: usize,
}

/// A difference. It prints as a script for psql, with both outcomes in comments.
pub struct Finding {
    seed: u64,
    case: Case,
}

/// Runs the fuzzer. After each round, `observe` receives the totals so far and the round's finding.
pub async fn run(options: &Options, mut observe: impl FnMut(&Report, Option<&Finding>)) -> Result<Report, Error> {
    let mut pair = Pair::create(&options.cairn, &options.settings, &options.reference).await?;
    let mut report = Report::default();
    let mut seed = options.seed;
    let start = Instant::now();
    let has_time = || options.time_limit.is_none_or(|limit| start.elapsed() < limit);
    while report.statements < options.statements && report.findings < options.max_findings && has_time() {
        pair.reset().await?;
        let length = STATEMENTS_PER_ROUND.min(options.statements - report.statements);
        if let Some(mut case) =
            run_round(&mut pair, Round::new(seed, options.additions).with_tenants(options.tenants), length, &mut report)
                .await
        {
            let shrunk = shrink(&mut pair, &mut case, options.shrink_budget).await;
            report.findings += 1;
            observe(&report, Some(&Finding { seed, case }));
            shrunk?;
        } else {
            observe(&report, None);
        }
        seed = seed.wrapping_add(1);
    }
    pair.drop_databases().await?;
    Ok(report)
}

/// Runs one round until its first finding, or until the databases legitimately diverge.
async fn run_round(pair: &mut Pair, mut round: Round, length: usize, report: &mut Report) -> Option<Case> {
    let mut script = Vec::new();
    for _ in 0..length {
        let step = round.next_step();
        let comparison = pair.execute(&step.statement).await;
        report.count(&comparison.verdict, comparison.subject.code());
        let diverged = comparison.diverged(&step.statement);
        script.push(step.statement);
        match comparison.verdict {
            Verdict::Differs(_) => return Some(Case { script, comparison }),
            _ if diverged => break,
            Verdict::Succeeded => {
                if let Some(case) = verify(pair, &mut script, round.apply(step.change)).await {
                    return Some(case);
                }
            }
            _ => {}
        }
    }
    let commit = round.in_transaction().then(|| Statement::new(Kind::End, "COMMIT"));
    verify(pair, &mut script, commit.into_iter().chain([Statement::new(Kind::Check, "CHECK TABLE")])).await
}

async fn verify(
    pair: &mut Pair,
    script: &mut Vec<Statement>,
    checks: impl IntoIterator<Item = Statement>,
) -> Option<Case> {
    for check in checks {
        let comparison = pair.execute(&check).await;
        script.push(check);
        if matches!(comparison.verdict, Verdict::Differs(_)) {
            return Some(Case { script: std::mem::take(script), comparison });
        }
    }
    None
}

impl Report {
    fn count(&mut self, verdict: &Verdict, code: Option<&str>) {
        self.statements += 1;
        match verdict {
            Verdict::Succeeded => self.succeeded += 1,
            Verdict::Failed => *self.failed.entry(code.unwrap_or_default().to_owned()).or_default() += 1,
            Verdict::Unsupported(message) => *self.unsupported.entry(message.clone()).or_default() += 1,
            Verdict::Inconclusive => self.inconclusive += 1,
            Verdict::Differs(_) => {}
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "-- {} statements, {} findings", self.statements, self.findings)?;
        writeln!(out, "-- {:7} gave the same result", self.succeeded)?;
        writeln!(out, "-- {:7} gave the same error: {:?}", self.failed.values().sum::<usize>(), self.failed)?;
        write!(out, "-- {:7} gave an error that depends on the plan", self.inconclusive)?;
        self.unsupported.iter().try_for_each(|(message, count)| write!(out, "\n-- {count:7} gave 0A000: {message}"))
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Case { script, comparison } = &self.case;
        writeln!(out, "-- seed {}: {:?}", self.seed, comparison.verdict)?;
        writeln!(out, "{}", database_setup())?;
        if script.iter().any(|statement| statement.kind == Kind::Begin) {
            writeln!(out, "\\set ON_ERROR_ROLLBACK on")?;
        }
        script.iter().try_for_each(|statement| writeln!(out, "{statement}"))?;
        writeln!(out, "-- Cairn:     {}", comparison.subject)?;
        comparison.reference.iter().try_for_each(|reference| writeln!(out, "-- reference: {reference}"))
    }
}
