//! EXPLAIN, and EXPLAIN ANALYZE, which runs the statement and keeps its rows to itself.

use std::sync::Arc;
use std::time::Duration;

use expr::{Datum, EvalContext, SqlType};
use parking_lot::Mutex;
use txn::Waits;

use super::Session;
use super::answer::Answer;
use super::block::Block;
use super::ddl::{Analysed, Change};
use super::extended::NamedStatement;
use super::prepared::{Planned, Prepared, planned_part};
use super::run::{Columns, Limit, Outcome};
use super::utility::text_field;
use catalog::SqlError;
use catalog::SqlResult;
use executor::Profile;
use planner::plan::explain::json::{Object, Value, document};
use planner::plan::explain::{Actual, explain_json};
use planner::plan::{ExplainStyle, Field, Node, Plan, explain};
use syntax::ast::{Explain, ExplainFormat, Expr, Statement, Utility};

/// The part of a statement that has a plan.
struct Explained<'s> {
    prepared: Arc<Prepared>,
    promised: Option<Arc<Planned>>,
    /// EXECUTE: its parameters are these, not the client's.
    args: Option<&'s [Expr]>,
}

impl Session {
    pub(crate) async fn explain(
        &mut self,
        statement: &Explain,
        within: &Prepared,
        params: &[Datum],
        answer: &mut Answer<'_>,
        limit: &Limit,
    ) -> SqlResult<Outcome> {
        check_options(statement)?;
        let Some(Explained { prepared, promised, args }) = self.explained(&statement.statement, within)? else {
            let nothing = match statement.format {
                ExplainFormat::Json => "[\n  \"Utility Statement\"\n]",
                _ => "Utility statements have no plan structure",
            };
            return send(answer, statement, vec![nothing.to_owned()]).await;
        };
        let env = self.server.config.env.clone();
        let (open, catalog) = self.start_prepared(&prepared, limit).await?;
        let before = open.txn.waits();
        let began = env.now();
        let mut planned = self.plan(&prepared, &catalog)?;
        let mut summary = Summary::default();
        let wants_times = statement.summary.unwrap_or(statement.analyze);
        summary.planning = wants_times.then(|| ms(env.now().since(began)));
        let (profile, analysis) = (Profile::default(), Mutex::new(None));
        if statement.analyze {
            let began = env.now();
            if let Statement::Ddl(create) = &statement.statement {
                self.change_catalog(&Change::Statement(create), &within.source, Some(&analysis), limit).await?;
            } else {
                let mut started = self.plan_and_enter(&prepared, promised.as_deref(), open, catalog, limit).await?;
                let params = match args {
                    Some(args) => self.arguments(args, within, &started, limit).await?,
                    None => params.to_vec(),
                };
                self.run_plan(&mut started, &params, answer, Some(&profile), limit).await?;
                planned = started.planned;
            }
            summary.execution = wants_times.then(|| ms(env.now().since(began)));
            self.add_waits(&mut summary, before, statement.timing);
        }
        let lines = match analysis.into_inner() {
            Some(Analysed { plan, profile }) => describe(query_of(&plan), statement, &profile, &summary),
            None => describe(&planned.plan, statement, &profile, &summary),
        };
        send(answer, statement, lines).await
    }

    /// `None` for a statement that has no plan.
    fn explained<'s>(&self, statement: &'s Statement, within: &Prepared) -> SqlResult<Option<Explained<'s>>> {
        if let Statement::Utility(utility) = statement
            && let Utility::Execute { name, args } = &**utility
        {
            let NamedStatement { prepared, promised, .. } = self.named(name.as_str(), args)?;
            return Ok(Some(Explained { prepared, promised, args: Some(args) }));
        }
        let prepared = planned_part(statement).map(|part| Arc::new(within.part(part)));
        Ok(prepared.map(|prepared| Explained { prepared, promised: None, args: None }))
    }

    /// What the statement has waited, and how often it ran again: its transaction had these figures before it.
    fn add_waits(&self, summary: &mut Summary, (waits_before, restarts_before): (Waits, u64), timing: bool) {
        let Some(open) = self.block.as_ref().and_then(Block::open) else { return };
        let (mut waits, restarts) = open.txn.waits();
        waits += self.spent.waits;
        let in_this = |total: Duration, before: Duration| ms(total.saturating_sub(before));
        let locks = in_this(waits.locks, waits_before.locks);
        let writers = in_this(waits.writers, waits_before.writers);
        summary.waits = (timing && locks + writers > 0.0).then_some((locks, writers));
        summary.restarts = restarts + self.spent.restarts - restarts_before;
    }
}

/// Of CREATE TABLE AS, PostgreSQL shows the query and not how its rows are written.
fn query_of(plan: &Plan) -> &Plan {
    match &plan.node {
        Node::Insert(insert) => &insert.input,
        _ => plan,
    }
}

/// What is said below the plan. Times are in milliseconds.
#[derive(Default)]
struct Summary {
    /// For locks, and for writers that were announced.
    waits: Option<(f64, f64)>,
    restarts: u64,
    planning: Option<f64>,
    execution: Option<f64>,
}

fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}

/// The answer's rows: the plan, with what its operators have done if they have run, and the summary.
fn describe(plan: &Plan, statement: &Explain, profile: &Profile, summary: &Summary) -> Vec<String> {
    let actual = |plan: &Plan| {
        let figures = profile.of(plan)?;
        let time = statement.timing.then_some(figures.time);
        Some(Actual { rows: figures.rows, loops: figures.loops, time })
    };
    let style = ExplainStyle {
        costs: statement.costs,
        verbose: statement.verbose,
        actual: if statement.analyze { Some(&actual) } else { None },
    };
    match statement.format {
        ExplainFormat::Json => {
            let mut object = vec![("Plan", Value::Object(explain_json(plan, &style)))];
            summary.add_to(&mut object, statement.analyze);
            vec![document(object)]
        }
        _ => {
            let mut lines = explain(plan, &style);
            summary.write(&mut lines);
            lines
        }
    }
}

impl Summary {
    fn write(&self, lines: &mut Vec<String>) {
        let waits = self.waits.iter();
        lines.extend(waits.map(|(locks, writers)| format!("Waits: locks={locks:.3} ms writers={writers:.3} ms")));
        if self.restarts > 0 {
            lines.push(format!("Restarts: {}", self.restarts));
        }
        lines.extend(self.planning.iter().map(|ms| format!("Planning Time: {ms:.3} ms")));
        lines.extend(self.execution.iter().map(|ms| format!("Execution Time: {ms:.3} ms")));
    }

    fn add_to(&self, object: &mut Object, analyze: bool) {
        let time = |ms: f64| Value::Real(ms, 3);
        if let Some((locks, writers)) = self.waits {
            object.extend([("Lock Wait Time", time(locks)), ("Writer Wait Time", time(writers))]);
        }
        if self.restarts > 0 {
            object.push(("Restarts", Value::Count(self.restarts)));
        }
        object.extend(self.planning.map(|ms| ("Planning Time", time(ms))));
        if analyze {
            object.push(("Triggers", Value::Objects(Vec::new())));
        }
        object.extend(self.execution.map(|ms| ("Execution Time", time(ms))));
    }
}

/// The answer's only column.
pub(crate) fn plan_field(statement: &Explain) -> Field {
    let ty = if statement.format == ExplainFormat::Json { SqlType::JSON } else { SqlType::TEXT };
    Field { ty, ..text_field("QUERY PLAN") }
}

fn check_options(statement: &Explain) -> SqlResult<()> {
    if let Some(option) = &statement.unknown {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, format!("unrecognized EXPLAIN option \"{}\"", option.name)));
    }
    if statement.wal && !statement.analyze {
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "EXPLAIN option WAL requires ANALYZE"));
    }
    if !matches!(statement.format, ExplainFormat::Text | ExplainFormat::Json) {
        return Err(SqlError::not_supported("EXPLAIN in another format than TEXT and JSON"));
    }
    Ok(())
}

async fn send(answer: &mut Answer<'_>, statement: &Explain, lines: Vec<String>) -> SqlResult<Outcome> {
    let fields = vec![plan_field(statement)];
    let rows = lines.into_iter().map(|line| vec![Datum::text(line)]).collect();
    answer.rows(&fields, rows, &EvalContext::detached()).await?;
    Ok(Outcome { tag: "EXPLAIN".to_owned(), columns: Columns::Own(fields) })
}
