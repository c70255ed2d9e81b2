//! EXPLAIN, and EXPLAIN ANALYZE, which runs the statement and keeps its rows to itself.

use std::sync::Arc;
use std::time::Duration;

use expr::{Datum, EvalContext, SqlType};

use super::Session;
use super::answer::Answer;
use super::prepared::{Planned, Prepared};
use super::run::{Columns, Limit, Outcome, TRIES_MAX};
use super::utility::text_field;
use crate::catalog::Catalog;
use crate::exec::{self, Profile, Scope};
use crate::parse::ast::{Ddl, Explain, ExplainFormat, Statement, Utility};
use crate::plan::explain::json::{Object, Value, document};
use crate::plan::explain::{Actual, explain_json};
use crate::plan::{ExplainStyle, Field, Plan, explain};
use crate::{Retry, SqlError, SqlResult};

impl Session {
    pub(super) async fn explain(
        &mut self,
        statement: &Explain,
        within: &Arc<Prepared>,
        params: &[Datum],
        answer: &mut Answer<'_>,
        limit: &Limit,
    ) -> SqlResult<Outcome> {
        check_options(statement)?;
        let (open, mut catalog) = self.start_statement_at(statement.statement.system_time(), limit).await?;
        let (waits_before, restarts_before) = open.txn.waits();
        let env = self.server.config.env.clone();
        let planning = env.now();
        let planned = loop {
            let Some(planned) = self.plan_explained(&statement.statement, within, &catalog)? else {
                let nothing = match statement.format {
                    ExplainFormat::Json => "[\n  \"Utility Statement\"\n]",
                    _ => "Utility statements have no plan structure",
                };
                return send(answer, statement, vec![nothing.to_owned()]).await;
            };
            let entered = if statement.analyze { self.enter(&planned, &open, limit).await? } else { None };
            match entered {
                None => break planned,
                Some(changed) => catalog = changed,
            }
        };
        let planning = env.now().since(planning);
        let mut profile = Profile::default();
        let mut execution = None;
        if statement.analyze {
            let started = env.now();
            let ctx = self.context_of(&planned, &open, catalog, params);
            let mut tries = 0;
            loop {
                let work = async {
                    let on_newer = exec::OnNewer::after(tries, open.txn.isolation());
                    let mut root = exec::open(&planned.plan, &Scope::profiled(&profile).with_on_newer(on_newer))?;
                    while root.next(&ctx).await?.is_some() {}
                    SqlResult::Ok(())
                };
                match limit.run(work).await {
                    Err(error) if error.0.retry == Retry::Statement && tries < TRIES_MAX => {
                        tries += 1;
                        // The figures of a first try would be counted again.
                        profile = Profile::default();
                        self.restart_statement(&open, limit).await?;
                    }
                    result => break result?,
                }
            }
            execution = Some(env.now().since(started));
        }
        let mut summary = Summary::default();
        if statement.analyze {
            let (mut waits, restarts) = open.txn.waits();
            waits += self.spent.waits;
            let in_this = |total: Duration, before: Duration| ms(total.saturating_sub(before));
            let locks = in_this(waits.locks, waits_before.locks);
            let writers = in_this(waits.writers, waits_before.writers);
            summary.waits = (statement.timing && locks + writers > 0.0).then_some((locks, writers));
            summary.restarts = restarts + self.spent.restarts - restarts_before;
        }
        if statement.summary.unwrap_or(statement.analyze) {
            (summary.planning, summary.execution) = (Some(ms(planning)), execution.map(ms));
        }
        send(answer, statement, describe(&planned.plan, statement, &profile, &summary)).await
    }

    /// `None` for a statement that has no plan.
    fn plan_explained(
        &mut self,
        statement: &Statement,
        within: &Arc<Prepared>,
        catalog: &Arc<Catalog>,
    ) -> SqlResult<Option<Arc<Planned>>> {
        let planned = match statement {
            Statement::Query(_) | Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) => {
                let validity = self.validity(catalog);
                self.make_plan(statement, within, catalog, validity)?
            }
            Statement::Ddl(ddl) => match &**ddl {
                Ddl::CreateTableAs(create) => {
                    let query = Statement::Query(Box::new(create.query.query.clone()));
                    let validity = self.validity(catalog);
                    self.make_plan(&query, within, catalog, validity)?
                }
                _ => return Ok(None),
            },
            Statement::Utility(utility) => match &**utility {
                Utility::Execute { name, .. } => {
                    let found = self.statements.get(name.as_str());
                    let found = found.ok_or_else(|| super::utility::no_such_statement(name.as_str()))?;
                    let prepared = found.prepared.clone();
                    return self.plan(&prepared, catalog).map(Some);
                }
                Utility::DeclareCursor(declare) => {
                    let query = Statement::Query(declare.query.clone());
                    let validity = self.validity(catalog);
                    self.make_plan(&query, within, catalog, validity)?
                }
                _ => return Ok(None),
            },
            _ => return Ok(None),
        };
        Ok(Some(Arc::new(planned)))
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
pub(super) fn plan_field(statement: &Explain) -> Field {
    let ty = if statement.format == ExplainFormat::Json { SqlType::JSON } else { SqlType::TEXT };
    Field { ty, ..text_field("QUERY PLAN") }
}

fn check_options(statement: &Explain) -> SqlResult<()> {
    if let Some(option) = &statement.unknown {
        return Err(SqlError::new("42601", format!("unrecognized EXPLAIN option \"{}\"", option.name)));
    }
    if statement.wal && !statement.analyze {
        return Err(SqlError::new("22023", "EXPLAIN option WAL requires ANALYZE"));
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
