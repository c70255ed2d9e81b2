//! EXPLAIN, and EXPLAIN ANALYZE, which runs the statement and discards its rows.

mod fast_paths;
mod fragments;
mod serialization;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use catalog::Deparser;
use env::FastPath;
use executor::{PlanRef, Profile};
use planner::plan::explain::json::{Object, Value, document};
use planner::plan::explain::{Actual, explain_json};
use planner::plan::{ExplainStyle, Field, Plan, explain};
use sqlstate::{SqlError, SqlResult};
use statement_cache::planned_part;
use syntax::ast::{Explain, ExplainFormat, Statement, Utility};
use txn::{Footprint, ReadCounts};
use types::{Datum, SqlType};

use self::fast_paths::Uses;
use self::fragments::Fragment;
use self::serialization::Serialization;
use super::fields::text_field;
use super::prepare;
use super::schema_change::{self, Analysis, Change};
use crate::statement::execution::Consumer;
use crate::statement::snapshot::StatementSnapshot;
use crate::statement::{Command, Execution, Prepared, Request, StatementContext, history, newer_relations, runner};

pub async fn run(cx: &StatementContext, statement: &Explain, command: Command<'_>) -> SqlResult<Execution> {
    check_options(statement)?;
    let Some((prepared, params, mut snapshot)) = explained(cx, statement, command).await? else {
        let nothing = match statement.format {
            ExplainFormat::Json => "[\n  \"Utility Statement\"\n]",
            _ => "Utility statements have no plan structure",
        };
        return Ok(result(statement, vec![nothing.to_owned()]));
    };
    let waits = snapshot.open.txn.waits();
    cx.session().transaction().retries.baseline.get_or_insert(waits);
    let (request, began) = (Request::new(&prepared, &params), cx.env().now());
    let invocation = newer_relations::plan(cx, request, &mut snapshot).await?;
    let planned = invocation.planned.clone();
    planned.check_privileges()?;
    let elapsed = |since| statement.summary.unwrap_or(statement.analyze).then(|| ms(cx.env().now().since(since)));
    let mut summary = Summary {
        planning: elapsed(began),
        memory_kb: statement.memory.then(|| planned.bytes.div_ceil(1024) as u64),
        ..Summary::default()
    };
    let (mut plan, mut profile) = (PlanRef::within(planned, |planned| &planned.plan), Profile::default());
    if statement.fast_paths && !statement.analyze {
        summary.fast_paths = Some(fast_paths::expected(&snapshot.executor(cx), &invocation.planned)?);
    }
    if statement.distributed {
        let params = invocation.planned.params.len();
        let ctx = runner::executor_context(cx, &snapshot, invocation);
        summary.fragments = Fragment::all(cx, &ctx, &plan, params).await?;
    }
    if statement.analyze {
        let (began, reads_before) = (cx.env().now(), snapshot.open.txn.reads().counts());
        let uses = statement.fast_paths.then(|| Uses::of(cx.fast_paths()));
        if let Statement::Ddl(create) = &statement.statement {
            let analysis = Analysis::default();
            schema_change::run(cx, Change::Statement(create), Some(command), Some(&analysis)).await?;
            if let Some((ran, figures)) = analysis.into_inner() {
                // Of CREATE TABLE AS, PostgreSQL shows the query and not how its rows are written.
                (plan, profile) = (if ran.node.is_write() { ran.input(0) } else { ran }, figures);
            }
        } else {
            let invocation = runner::admit(cx, request, &mut snapshot).await?;
            plan = PlanRef::within(invocation.planned.clone(), |planned| &planned.plan);
            let mut execution = runner::open(cx, &snapshot, invocation, Consumer::Profiling(&profile)).await?;
            summary.serialization = statement.serialize.map(|format| Serialization::new(format, statement.timing));
            while let Some(rows) = cx.guard(execution.next(usize::MAX)).await? {
                if let Some(serialization) = &mut summary.serialization {
                    serialization.add(cx, plan.result_fields(), &rows)?;
                }
            }
        }
        summary.execution = elapsed(began);
        summary.fast_paths = uses.map(|uses| uses.taken_since(cx.fast_paths()));
        let reads = snapshot.open.txn.reads().counts().since(reads_before);
        if statement.timing || statement.buffers {
            summary.reads = Some(reads).filter(|reads| reads.requests > 0);
            summary.commit = cx.guard(snapshot.open.txn.expected_footprint()).await?;
        }
        summary.add_waits(cx, &snapshot, statement.timing);
    }
    let path = cx.search_path(&snapshot.catalog);
    Ok(result(statement, describe(Deparser::new(&snapshot.catalog, &path), &plan, statement, &profile, &summary)))
}

/// Begins the part of the statement that has a plan, and returns it with its parameters.
async fn explained(
    cx: &StatementContext,
    Explain { statement, generic_plan, .. }: &Explain,
    command: Command<'_>,
) -> SqlResult<Option<(Arc<Prepared>, Vec<Datum>, StatementSnapshot)>> {
    if let Statement::Utility(utility) = statement
        && let Utility::Execute { name, args } = &**utility
    {
        let named = prepare::find(cx, name.as_str(), args)?;
        let snapshot = history::begin_prepared(cx, &named.prepared).await?;
        let params = prepare::evaluate(cx, &snapshot, args, named.param_types(), command).await?;
        return Ok(Some((named.prepared.declaring(named.param_types()), params, snapshot)));
    }
    let Some(part) = planned_part(statement) else { return Ok(None) };
    let prepared = Arc::new(match *generic_plan && command.params.is_empty() {
        // Its parameters are its own, also within a routine.
        true => Prepared::new(command.prepared.source.clone(), part, Vec::new()),
        false => command.prepared.part(part),
    });
    let snapshot = history::begin_prepared(cx, &prepared).await?;
    Ok(Some((prepared, command.params.to_vec(), snapshot)))
}

/// The lines below the plan. Times are in milliseconds.
#[derive(Default)]
struct Summary {
    fragments: Vec<Fragment>,
    fast_paths: Option<BTreeSet<FastPath>>,
    reads: Option<ReadCounts>,
    /// What the transaction's commit would touch after this statement.
    commit: Option<Footprint>,
    /// The time spent waiting for locks, and for in-flight writes.
    waits: Option<(f64, f64)>,
    restarts: u64,
    planning: Option<f64>,
    memory_kb: Option<u64>,
    serialization: Option<Serialization>,
    execution: Option<f64>,
}

fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}

/// The result rows: the plan, with run-time figures if it has run, and the summary.
fn describe(
    catalog: Deparser<'_>,
    plan: &Plan,
    statement: &Explain,
    profile: &Profile,
    summary: &Summary,
) -> Vec<String> {
    let shown = |actual: Actual| if statement.buffers { actual } else { Actual { requests: 0, entries: 0, ..actual } };
    let actual = |plan: &Plan| profile.of(plan).map(shown);
    let style = ExplainStyle {
        catalog,
        costs: statement.costs,
        verbose: statement.verbose,
        timing: statement.timing,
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
    /// Adds the waits and restarts of all attempts at the statement.
    fn add_waits(&mut self, cx: &StatementContext, snapshot: &StatementSnapshot, timing: bool) {
        let (mut waits, restarts) = snapshot.open.txn.waits();
        let retries = &cx.session().transaction().retries;
        let (before, restarts_before) = retries.baseline.unwrap_or_default();
        waits += retries.aborted.0;
        let locks = ms(waits.locks.saturating_sub(before.locks));
        let writers = ms(waits.writers.saturating_sub(before.writers));
        self.waits = (timing && locks + writers > 0.0).then_some((locks, writers));
        self.restarts = restarts + retries.aborted.1 - restarts_before;
    }

    fn fast_path_names(&self) -> Option<Vec<String>> {
        self.fast_paths.as_ref().map(|paths| paths.iter().map(|path| path.name().to_owned()).collect())
    }

    fn write(&self, lines: &mut Vec<String>) {
        self.fragments.iter().for_each(|fragment| fragment.write(lines));
        if let Some(names) = self.fast_path_names() {
            lines.push(format!("Fast Paths: {}", if names.is_empty() { "none".to_owned() } else { names.join(", ") }));
        }
        lines.extend(self.reads.iter().map(|ReadCounts { requests, bytes, entries }| {
            format!("Range Reads: requests={requests} bytes={bytes} entries={entries}")
        }));
        lines.extend(self.commit.map(|Footprint { ranges, nodes }| format!("Commit: ranges={ranges} nodes={nodes}")));
        let waits = self.waits.iter();
        lines.extend(waits.map(|(locks, writers)| format!("Waits: locks={locks:.3} ms writers={writers:.3} ms")));
        if self.restarts > 0 {
            lines.push(format!("Restarts: {}", self.restarts));
        }
        if let Some(kb) = self.memory_kb {
            lines.extend(["Planning:".to_owned(), format!("  Memory: used={kb}kB  allocated={kb}kB")]);
        }
        lines.extend(self.planning.iter().map(|ms| format!("Planning Time: {ms:.3} ms")));
        lines.extend(self.serialization.as_ref().map(Serialization::line));
        lines.extend(self.execution.iter().map(|ms| format!("Execution Time: {ms:.3} ms")));
    }

    fn add_to(&self, object: &mut Object, analyze: bool) {
        let time = |ms: f64| Value::Real(ms, 3);
        if !self.fragments.is_empty() {
            object.push(("Fragments", Value::Objects(self.fragments.iter().map(Fragment::to_json).collect())));
        }
        object.extend(self.fast_path_names().map(|names| ("Fast Paths", Value::Texts(names))));
        if let Some(ReadCounts { requests, bytes, entries }) = self.reads {
            object.extend([("Range Requests", Value::Count(requests)), ("Range Bytes", Value::Count(bytes))]);
            object.push(("Range Entries", Value::Count(entries)));
        }
        if let Some(Footprint { ranges, nodes }) = self.commit {
            object.push(("Commit Ranges", Value::Count(ranges.into())));
            object.push(("Commit Nodes", Value::Count(nodes.into())));
        }
        if let Some((locks, writers)) = self.waits {
            object.extend([("Lock Wait Time", time(locks)), ("Writer Wait Time", time(writers))]);
        }
        if self.restarts > 0 {
            object.push(("Restarts", Value::Count(self.restarts)));
        }
        if let Some(kb) = self.memory_kb {
            object.push((
                "Planning",
                Value::Object(vec![("Memory Used", Value::Count(kb)), ("Memory Allocated", Value::Count(kb))]),
            ));
        }
        object.extend(self.planning.map(|ms| ("Planning Time", time(ms))));
        if analyze {
            object.push(("Triggers", Value::Objects(Vec::new())));
        }
        object.extend(self.serialization.as_ref().map(|it| ("Serialization", Value::Object(it.to_json()))));
        object.extend(self.execution.map(|ms| ("Execution Time", time(ms))));
    }
}

/// The only result column.
pub(crate) fn plan_field(statement: &Explain) -> Field {
    let ty = if statement.format == ExplainFormat::Json { SqlType::JSON } else { SqlType::TEXT };
    Field { ty, ..text_field("QUERY PLAN") }
}

fn check_options(statement: &Explain) -> SqlResult<()> {
    let invalid = |message: &str| Err(SqlError::invalid_parameter(message));
    if statement.generic_plan && statement.analyze {
        return invalid("EXPLAIN options ANALYZE and GENERIC_PLAN cannot be used together");
    }
    if statement.serialize.is_some() && !statement.analyze {
        return invalid("EXPLAIN option SERIALIZE requires ANALYZE");
    }
    if let Some(option) = &statement.unknown {
        if let ("format" | "serialize", Some(value)) = (option.name.as_str(), &option.value) {
            return invalid(&format!(
                "unrecognized value for EXPLAIN option \"{}\": \"{}\"",
                option.name,
                value.to_text()
            ));
        }
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, format!("unrecognized EXPLAIN option \"{}\"", option.name)));
    }
    if statement.wal && !statement.analyze {
        return Err(SqlError::invalid_parameter("EXPLAIN option WAL requires ANALYZE"));
    }
    if !matches!(statement.format, ExplainFormat::Text | ExplainFormat::Json) {
        return Err(SqlError::not_supported("EXPLAIN in another format than TEXT and JSON"));
    }
    Ok(())
}

fn result(statement: &Explain, lines: Vec<String>) -> Execution {
    let rows = lines.into_iter().map(|line| vec![Datum::text(line)]).collect();
    Execution::with_rows("EXPLAIN", vec![plan_field(statement)], rows)
}
