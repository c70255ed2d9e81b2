//! EXPLAIN: prints a plan in PostgreSQL's layout and terms, as indented [`text`] or as [`json`].
//!
//! Projections and filters are not nodes of their own: a filter is a detail of the node below it, and a
//! projection is shown, with VERBOSE, as that node's output.

mod aliases;
pub mod json;
mod key_ranges;
mod text;
mod title;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use self::aliases::{Aliases, shown_inputs};
use self::title::{JoinMethod, Title};
use super::deparse::{aggregate, count, expression, list, sort_keys, symbol};
use super::index::Shards;
use super::*;
use catalog::{Deparser, SystemColumn};

/// The options of EXPLAIN.
pub struct ExplainStyle<'a> {
    /// Names the types, fields and labels that the plan refers to.
    pub catalog: Deparser<'a>,
    pub costs: bool,
    /// The output of each node.
    pub verbose: bool,
    pub timing: bool,
    /// For EXPLAIN ANALYZE: the figures of each node, or `None` if it never ran.
    pub actual: Option<&'a dyn Fn(&Plan) -> Option<Actual>>,
}

/// The measured figures of a node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Actual {
    pub rows: u64,
    /// How often it was started.
    pub loops: u64,
    /// The total of all loops, with the time of the inputs.
    pub time: Duration,
    /// The most that the node held at one time, and all that it wrote to temporary files.
    pub memory_bytes: usize,
    pub disk_bytes: usize,
    /// The node is a scan whose ranges did the first step of the aggregate or top-n above it.
    pub is_reduced: bool,
    /// The number of tasks among which a shuffle has divided the node, or 0.
    pub partitions: u64,
    /// If a pipeline ends with the node: the number of its tasks, how many of them other nodes have run, and the sum of their times.
    pub tasks: u64,
    pub remote_tasks: u64,
    pub task_time: Duration,
    /// The read requests of all loops and the entries that ranges read for them, with those of the inputs.
    pub requests: u64,
    pub entries: u64,
}

impl Actual {
    fn rows_per_loop(&self) -> f64 {
        self.rows as f64 / self.loops.max(1) as f64
    }

    fn ms_per_loop(&self) -> f64 {
        self.time.as_secs_f64() * 1000.0 / self.loops.max(1) as f64
    }

    fn task_ms(&self) -> f64 {
        self.task_time.as_secs_f64() * 1000.0
    }

    /// The sizes in kB that are to be shown. With TIMING OFF, which is meant to give reproducible output, memory is
    /// left out.
    fn sizes(&self, style: &ExplainStyle<'_>) -> impl Iterator<Item = (&'static str, u64)> {
        let memory = if style.timing { self.memory_bytes } else { 0 };
        let sizes = [("Peak Memory Usage", memory), ("Disk Usage", self.disk_bytes)].into_iter();
        sizes.filter(|(_, bytes)| *bytes > 0).map(|(name, bytes)| (name, bytes.div_ceil(1024) as u64))
    }
}

/// The lines of EXPLAIN's text format.
pub fn explain(plan: &Plan, style: &ExplainStyle<'_>) -> Vec<String> {
    text::lines(&show(plan, style), style)
}

/// The `Plan` object of EXPLAIN (FORMAT JSON).
pub fn explain_json(plan: &Plan, style: &ExplainStyle<'_>) -> json::Object {
    json::node(&show(plan, style), style, None)
}

/// A node with its title and details.
struct Shown<'p> {
    plan: &'p Plan,
    title: Title,
    details: Vec<Detail>,
    /// The label of a subplan, such as `CTE w`.
    subplan: Option<String>,
    inputs: Vec<Shown<'p>>,
}

fn show<'p>(plan: &'p Plan, style: &ExplainStyle<'_>) -> Shown<'p> {
    let mut relations = Aliases::default();
    let has_run = |plan: &Plan| style.actual.is_some_and(|actual| actual(plan).is_some());
    relations.gather(plan, &has_run);
    let qualified = relations.count > 1 || style.verbose;
    let mut viewer = Viewer {
        catalog: style.catalog,
        has_run: &has_run,
        verbose: style.verbose,
        qualified,
        relations,
        ctes: Vec::new(),
        names: RefCell::default(),
    };
    viewer.node(plan, Vec::new())
}

/// A column that is computed by a longer expression is shown by its name.
const NAME_BYTES_MAX: usize = 4096;

struct Viewer<'a> {
    catalog: Deparser<'a>,
    has_run: &'a dyn Fn(&Plan) -> bool,
    verbose: bool,
    /// Columns are shown with their tables' names.
    qualified: bool,
    relations: Aliases,
    ctes: Vec<(usize, String)>,
    /// The column names of the nodes that have been asked for them, by address.
    names: RefCell<BTreeMap<*const Plan, Vec<String>>>,
}

/// A labelled detail of a node: `Filter: (a > 1)`.
type Detail = (&'static str, Vec<String>);

fn one(text: String) -> Vec<String> {
    vec![text]
}

impl Viewer<'_> {
    /// `above`: details that nodes which are not shown add to the next one.
    fn node<'p>(&mut self, plan: &'p Plan, mut above: Vec<Detail>) -> Shown<'p> {
        stacker::maybe_grow(64 << 10, 1 << 20, || match &plan.node {
            Node::Project { input, .. } => {
                if self.verbose && !above.iter().any(|(name, _)| *name == "Output") {
                    above.insert(0, ("Output", self.names(plan)));
                }
                self.node(input, above)
            }
            Node::Filter { input, condition } => {
                above.push(("Filter", one(expression(self.catalog, condition, &self.names(input)))));
                self.node(input, above)
            }
            Node::Barrier { input } => self.node(input, above),
            _ => self.own(plan, above),
        })
    }

    fn own<'p>(&mut self, plan: &'p Plan, above: Vec<Detail>) -> Shown<'p> {
        if let Node::With { ctes, .. } = &plan.node {
            self.ctes.extend(ctes.iter().map(|cte| (cte.id, cte.name.clone())));
        }
        let (title, mut details) = self.describe(plan);
        let (output, above): (Vec<Detail>, Vec<Detail>) = above.into_iter().partition(|(name, _)| *name == "Output");
        if !output.is_empty() {
            details.splice(0..0, output);
        } else if self.verbose && !plan.fields.is_empty() && !matches!(plan.node, Node::With { .. }) {
            details.insert(0, ("Output", self.names(plan)));
        }
        details.extend(above);
        Shown { plan, title, details, subplan: None, inputs: self.inputs(plan) }
    }

    fn inputs<'p>(&mut self, plan: &'p Plan) -> Vec<Shown<'p>> {
        let Node::With { ctes, body } = &plan.node else {
            let shown = shown_inputs(plan, self.has_run);
            let mut inputs: Vec<Shown<'p>> = shown.into_iter().map(|input| self.node(input, Vec::new())).collect();
            if let (Node::Limit { .. }, [_, exact]) = (&plan.node, &mut inputs[..]) {
                exact.subplan = Some("Exact Search".to_owned());
            }
            return inputs;
        };
        let mut inputs = Vec::with_capacity(ctes.len() + 1);
        for cte in ctes {
            let shown = self.node(&cte.plan, Vec::new());
            inputs.push(Shown { subplan: Some(format!("CTE {}", cte.name)), ..shown });
        }
        inputs.push(self.node(body, Vec::new()));
        inputs
    }

    /// A node's title and details.
    fn describe(&self, plan: &Plan) -> (Title, Vec<Detail>) {
        let mut details = Vec::new();
        let title = match &plan.node {
            Node::Values { rows } if rows.len() == 1 => Title::of("Result"),
            Node::Values { rows } if rows.is_empty() => {
                details.push(("One-Time Filter", one("false".to_owned())));
                Title::of("Result")
            }
            Node::Values { .. } => Title::of("Values Scan").on("\"*VALUES*\"", "Alias", "*VALUES*"),
            Node::Scan(scan) => self.scan(scan, &[], &mut details),
            Node::VirtualScan { table, keys, filter, columns, .. } => {
                let names = self.table_columns(table, columns);
                if !keys.is_empty() {
                    details.push(("Key", one(key_ranges::view_condition(self.catalog, table, keys))));
                }
                details.extend(filter.iter().map(|filter| ("Filter", one(expression(self.catalog, filter, &names)))));
                Title::of("Catalog Scan").on_table(&table.name, self.relations.name(&table.name, columns))
            }
            Node::FunctionScan { calls, .. } => {
                if self.verbose {
                    let call =
                        |call: &SetCall| format!("{}({})", call.function.name(), list(self.catalog, &call.args, &[]));
                    details.push(("Function Call", one(calls.iter().map(call).collect::<Vec<_>>().join(", "))));
                }
                let first = calls.first().map_or("?", |call| call.function.name());
                Title::of("Function Scan").on(first, "Function Name", first)
            }
            Node::ProjectSet { .. } => Title::of("ProjectSet"),
            Node::Join(join) => self.join(join, &mut details),
            Node::LookupJoin { input, kind, scan, condition } => {
                let outer = self.names(input);
                let scan_title = self.scan(scan, &outer, &mut details);
                let mut both = outer;
                both.extend(self.table_columns(&scan.table, &scan.columns));
                details.extend(
                    condition.iter().map(|condition| ("Join Filter", one(expression(self.catalog, condition, &both)))),
                );
                scan_title.of_lookup(*kind)
            }
            Node::Apply(apply) => self.apply(apply, &mut details),
            Node::Aggregate { input, keys, aggregates, ordered, grouping_sets } => {
                let names = self.names(input);
                if !keys.is_empty() {
                    details.push(("Group Key", keys.iter().map(|key| expression(self.catalog, key, &names)).collect()));
                }
                if let Some(sets) = grouping_sets {
                    let set = |set: &Vec<usize>| {
                        format!("({})", list(self.catalog, set.iter().map(|key| &keys[*key]), &names))
                    };
                    details.push(("Grouping Sets", sets.iter().map(set).collect()));
                }
                if self.verbose && !aggregates.is_empty() {
                    details.push((
                        "Aggregates",
                        aggregates.iter().map(|one| aggregate(self.catalog, one, &names)).collect(),
                    ));
                }
                let (text, strategy) = match (keys.is_empty(), ordered) {
                    (true, _) => ("Aggregate", "Plain"),
                    (false, true) => ("GroupAggregate", "Sorted"),
                    (false, false) => ("HashAggregate", "Hashed"),
                };
                Title::of("Aggregate").written(text).with("Strategy", strategy).with("Partial Mode", "Simple")
            }
            Node::Window { ordered, .. } => {
                details.extend(ordered.then(|| ("Presorted", one("true".to_owned()))));
                Title::of("WindowAgg")
            }
            Node::Sort { input, keys, limit, presorted } => {
                let names = self.names(input);
                let key = |key| sort_keys(self.catalog, std::slice::from_ref(key), &names);
                details.push(("Sort Key", keys.iter().map(key).collect()));
                if *presorted > 0 {
                    details.push(("Presorted Key", keys[..*presorted].iter().map(key).collect()));
                }
                details.extend(limit.iter().map(|limit| ("Top-N", one(count(self.catalog, limit)))));
                Title::of(if *presorted > 0 { "Incremental Sort" } else { "Sort" })
            }
            Node::Limit { limit, offset, with_ties, .. } => {
                details.extend(limit.iter().map(|limit| ("Count", one(count(self.catalog, limit)))));
                details.extend(offset.iter().map(|offset| ("Offset", one(count(self.catalog, offset)))));
                Title::of("Limit").written(if with_ties.is_some() { "Limit with Ties" } else { "Limit" })
            }
            Node::Distinct { input, on, ordered } => {
                let names = self.names(input);
                let columns = |on: &Vec<Expr>| on.iter().map(|expr| expression(self.catalog, expr, &names)).collect();
                details.extend(on.iter().map(|on| ("On", columns(on))));
                Title::of(if *ordered { "Unique" } else { "Distinct" })
            }
            Node::SetOperation { kind: SetKind::Union, all: true, .. } => Title::of("Append"),
            Node::SetOperation { kind, all, .. } => {
                let command = match kind {
                    SetKind::Union => "Union",
                    SetKind::Intersect => "Intersect",
                    SetKind::Except => "Except",
                };
                let command = format!("{command}{}", if *all { " All" } else { "" });
                let title = Title::of("SetOp").written(format!("HashSetOp {command}"));
                title.with("Strategy", "Hashed").with("Command", command)
            }
            Node::Append(append) => {
                let condition =
                    append.partitioning.as_deref().and_then(|it| key_ranges::partition_condition(self.catalog, it));
                details.extend(condition.map(|condition| ("Partition Cond", one(condition))));
                if !append.order.is_empty() {
                    let names = self.names(plan);
                    let key = |key| sort_keys(self.catalog, std::slice::from_ref(key), &names);
                    details.push(("Sort Key", append.order.iter().map(key).collect()));
                }
                Title::of(if append.order.is_empty() { "Append" } else { "Merge Append" })
            }
            Node::Sample { sample, .. } => {
                let method = if sample.method == SampleMethod::System { "system" } else { "bernoulli" };
                let seed =
                    sample.seed.iter().map(|seed| format!(" REPEATABLE ({})", expression(self.catalog, seed, &[])));
                let sampling = format!(
                    "{method} ({}){}",
                    expression(self.catalog, &sample.percent, &[]),
                    seed.collect::<String>()
                );
                details.push(("Sampling", one(sampling)));
                Title::of("Sample Scan")
            }
            Node::Modify(modify) => {
                let (operation, labelled) = modify.explain();
                details.extend(labelled.into_iter().map(|(label, text)| (label, one(text))));
                Title::of_change(operation, &modify.table.name)
            }
            Node::Recursive { .. } => Title::of("Recursive Union"),
            Node::WorkingTable { .. } => Title::of("WorkTable Scan"),
            Node::With { .. } => Title::of("With"),
            Node::InitPlan { slot, .. } => Title::of("InitPlan").written(format!("InitPlan (returns ${})", slot + 1)),
            Node::CteScan { id } => {
                let name = self.ctes.iter().find(|(known, _)| known == id).map_or("?", |(_, name)| name);
                Title::of("CTE Scan").on(name, "CTE Name", name).with("Alias", name)
            }
            Node::LockRows { targets, .. } => {
                let tables: Vec<&str> = targets.iter().map(|target| target.table.name.as_str()).collect();
                Title::of("LockRows").written(format!("LockRows of {}", tables.join(", ")))
            }
            Node::Project { .. } | Node::Filter { .. } | Node::Barrier { .. } => {
                unreachable!("they have no lines of their own")
            }
        };
        (title, details)
    }

    /// `outer`: the names that key ranges may refer to.
    fn scan(&self, scan: &Scan, outer: &[String], details: &mut Vec<Detail>) -> Title {
        let names = self.table_columns(&scan.table, &scan.columns);
        let index = scan.table.index(scan.index);
        if index.is_some() && !matches!(scan.ranges, KeyRanges::All | KeyRanges::Ctids(_)) {
            let label = if matches!(scan.ranges, KeyRanges::Nearest(_)) { "Order By" } else { "Index Cond" };
            details.push((label, one(key_ranges::condition(self.catalog, scan, outer))));
        }
        details.extend(scan.filter.iter().map(|filter| ("Filter", one(expression(self.catalog, filter, &names)))));
        if let Some(Expr::Const { value: types::Datum::Int8(limit), .. }) = &scan.limit_hint {
            details.push(("Limit Hint", one(limit.to_string())));
        }
        let label = if index.is_some_and(|index| index.buckets.is_some()) { "Buckets" } else { "Shards" };
        match scan.shards() {
            Shards::One => {}
            Shards::Listed => details.push((label, one("from the directory".to_owned()))),
            Shards::All(count) => details.push((label, one(count.to_string()))),
        }
        let is_primary = scan.table.primary().is_some_and(|primary| primary.id == scan.index);
        let is_whole = matches!(scan.ranges, KeyRanges::All);
        let (node, by) = match index {
            None => ("Seq Scan", None),
            Some(_) if matches!(scan.ranges, KeyRanges::Union(_)) => ("Index Union Scan", None),
            Some(_) if matches!(scan.ranges, KeyRanges::Intersection(_)) => ("Index Intersection Scan", None),
            Some(_) if matches!(scan.ranges, KeyRanges::Inverted(_)) => ("Inverted Index Scan", None),
            Some(_) if matches!(scan.ranges, KeyRanges::Nearest(_)) => ("Nearest Neighbour Scan", None),
            Some(_) if matches!(scan.ranges, KeyRanges::Ctids(_)) => ("Tid Scan", None),
            Some(index) if is_primary && is_whole && (!scan.reverse || index.name.is_empty()) => ("Seq Scan", None),
            Some(index) if index.is_home_storage() => ("Tenant Scan", None),
            Some(index) if index.name.is_empty() => ("Row Id Scan", None),
            Some(index) if is_primary || !scan.is_covered() => ("Index Scan", Some(&*index.name)),
            Some(index) => ("Index Only Scan", Some(&*index.name)),
        };
        let alias = self.relations.name(&scan.table.name, &scan.columns);
        Title::of(node).towards(scan.reverse, by.is_some()).using(by).on_table(&scan.table.name, alias)
    }

    fn join(&self, join: &Join, details: &mut Vec<Detail>) -> Title {
        let (left, right) = (self.names(&join.left), self.names(&join.right));
        let method = match join.equal.iter().any(|key| key.is_sorted) {
            _ if join.equal.is_empty() => JoinMethod::NestedLoop,
            true => JoinMethod::Merge,
            false => JoinMethod::Hash,
        };
        if !join.equal.is_empty() {
            let label = if method == JoinMethod::Merge { "Merge Cond" } else { "Hash Cond" };
            let key = |key: &JoinKey| {
                format!(
                    "({} {} {})",
                    expression(self.catalog, &key.left, &left),
                    symbol(key.equals),
                    expression(self.catalog, &key.right, &right)
                )
            };
            details.push((label, one(join.equal.iter().map(key).collect::<Vec<_>>().join(" AND "))));
        }
        let both: Vec<String> = left.into_iter().chain(right).collect();
        details.extend(
            join.condition.iter().map(|condition| ("Join Filter", one(expression(self.catalog, condition, &both)))),
        );
        Title::of_join(method, join.kind)
    }

    fn apply(&self, apply: &Apply, details: &mut Vec<Detail>) -> Title {
        let outer = self.names(&apply.outer);
        if !apply.bindings.is_empty() {
            let binding =
                |(slot, expr): &(usize, Expr)| format!("${} = {}", slot + 1, expression(self.catalog, expr, &outer));
            details.push(("For Each", apply.bindings.iter().map(binding).collect()));
        }
        let what = match &apply.kind {
            ApplyKind::Scalar => "value",
            ApplyKind::Exists => "exists",
            ApplyKind::Array => "array",
            ApplyKind::Compare { left, operators, all } => {
                let word = if *all { "ALL" } else { "ANY" };
                let symbols: Vec<&str> = operators.iter().map(|operator| symbol(*operator)).collect();
                details.push((
                    "Compare",
                    one(format!("({}) {} {word}", list(self.catalog, left, &outer), symbols.join(", "))),
                ));
                "compare"
            }
            ApplyKind::Lateral { left_join, condition } => {
                let both: Vec<String> = outer.iter().cloned().chain(self.names(&apply.inner)).collect();
                details.extend(
                    condition.iter().map(|condition| ("Join Filter", one(expression(self.catalog, condition, &both)))),
                );
                if *left_join { "lateral left join" } else { "lateral" }
            }
        };
        details.extend(apply.guard.iter().map(|guard| ("Only If", one(expression(self.catalog, guard, &outer)))));
        Title::of("Subquery").written(format!("Subquery ({what})")).with("Strategy", what)
    }

    fn table_columns(&self, table: &Table, columns: &[ColumnId]) -> Vec<String> {
        let relation = self.relations.name(&table.name, columns);
        let name = |id: &ColumnId| {
            let column = column_name(table, *id);
            if self.qualified { format!("{relation}.{column}") } else { column.to_owned() }
        };
        columns.iter().map(name).collect()
    }

    /// The names by which expressions over a plan refer to its columns.
    fn names(&self, plan: &Plan) -> Vec<String> {
        let address = std::ptr::from_ref(plan);
        if let Some(names) = self.names.borrow().get(&address) {
            return names.clone();
        }
        let names = deeper(|| self.derive_names(plan));
        self.names.borrow_mut().insert(address, names.clone());
        names
    }

    fn derive_names(&self, plan: &Plan) -> Vec<String> {
        match &plan.node {
            Node::Scan(scan) => self.table_columns(&scan.table, &scan.columns),
            Node::VirtualScan { table, columns, .. } => self.table_columns(table, columns),
            Node::Filter { input, .. }
            | Node::Barrier { input }
            | Node::Sort { input, .. }
            | Node::Sample { input, .. }
            | Node::Limit { input, .. }
            | Node::Distinct { input, .. }
            | Node::LockRows { input, .. } => self.names(input),
            Node::Project { input, exprs } => {
                let names = self.names(input);
                // Expressions over expressions could double in length at each level.
                let name = |(expr, field): (&Expr, &Field)| match expression(self.catalog, expr, &names) {
                    text if text.len() > NAME_BYTES_MAX => field.name.clone(),
                    text => text,
                };
                exprs.iter().zip(&plan.fields).map(name).collect()
            }
            Node::Join(join) => match join.kind {
                JoinKind::Semi | JoinKind::Anti => self.names(&join.left),
                _ => self.names(&join.left).into_iter().chain(self.names(&join.right)).collect(),
            },
            Node::LookupJoin { input, kind, scan, .. } => {
                let mut names = self.names(input);
                if !matches!(kind, JoinKind::Semi | JoinKind::Anti) {
                    names.extend(self.table_columns(&scan.table, &scan.columns));
                }
                names
            }
            Node::Apply(apply) => {
                let mut names = self.names(&apply.outer);
                match apply.kind {
                    ApplyKind::Lateral { .. } => names.extend(self.names(&apply.inner)),
                    _ => names.push("(SubPlan)".to_owned()),
                }
                names
            }
            Node::Aggregate { input, keys, aggregates, .. } => {
                let names = self.names(input);
                let mut out: Vec<String> = keys.iter().map(|key| expression(self.catalog, key, &names)).collect();
                out.extend(aggregates.iter().map(|one| aggregate(self.catalog, one, &names)));
                out.extend(plan.fields.iter().skip(out.len()).map(|_| "GROUPING SET".to_owned()));
                out
            }
            Node::Window { input, calls, .. } => {
                let mut names = self.names(input);
                let calls: Vec<String> = calls.iter().map(|call| window_name(self.catalog, call, &names)).collect();
                names.extend(calls);
                names
            }
            Node::Append(append) if !append.inputs.is_empty() => self.names(&append.inputs[0]),
            Node::SetOperation { left, .. } => self.names(left),
            Node::With { body, .. } | Node::InitPlan { body, .. } => self.names(body),
            _ => plan.fields.iter().map(|field| field.name.clone()).collect(),
        }
    }
}

fn window_name(catalog: Deparser<'_>, call: &WindowCall, names: &[String]) -> String {
    match &call.function {
        WindowFunction::Aggregate(one) => format!("{} OVER (?)", aggregate(catalog, one, names)),
        WindowFunction::Builtin(function) => {
            let name = functions::by_id(*function).map_or("?", |entry| entry.name);
            format!("{name}({}) OVER (?)", list(catalog, &call.args, names))
        }
    }
}

fn column_name(table: &Table, column: ColumnId) -> &str {
    match SystemColumn::of(column) {
        Some(column) => column.name(),
        None => table.column(column).map_or("?", |column| &column.name),
    }
}

/// The average size of a row, as PostgreSQL estimates it without statistics.
fn width_of(plan: &Plan) -> usize {
    let width = |field: &Field| match field.ty.entry() {
        Some(entry) if entry.len > 0 => entry.len as usize,
        _ => 32,
    };
    plan.fields.iter().map(width).sum()
}
