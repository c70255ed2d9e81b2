//! WITH: queries whose rows are read from several places, and recursive ones.
//!
//! A CTE's rows are made as they are asked for and kept; each scan of it has a place of its own among them. An infinite
//! recursion under a LIMIT thus ends. As in PostgreSQL, CTEs that change rows run as far as they are read, and to their end
//! after the main query.

use std::sync::Arc;

use expr::{Row, SqlType};
use parking_lot::Mutex;

use super::hash_key::KeySet;
use super::write::StatementWrites;
use super::{BATCH_ROWS, BoxOperator, Context, Demand, HeldRows, NextBatch, OnNewer, Operator, Profile, open_for};
use catalog::SqlResult;
use planner::plan::{Cte, Node, Plan};

/// The CTEs and working tables that a part of a plan may read; cheap to clone.
#[derive(Clone, Default)]
pub struct Scope<'p> {
    entry: Option<Arc<Entry<'p>>>,
    /// Where operators leave what they have done, for EXPLAIN ANALYZE.
    profile: Option<&'p Profile>,
    pub(super) on_newer: OnNewer,
    pub(super) writes: StatementWrites,
}

struct Entry<'p> {
    id: usize,
    what: Source<'p>,
    outer: Scope<'p>,
}

enum Source<'p> {
    Cte(Arc<tokio::sync::Mutex<Stream<'p>>>),
    Working(Arc<Mutex<Arc<Vec<Row>>>>),
}

impl<'p> Scope<'p> {
    pub fn profiled(profile: &'p Profile) -> Scope<'p> {
        Scope { profile: Some(profile), ..Scope::default() }
    }

    pub fn with_on_newer(self, on_newer: OnNewer) -> Scope<'p> {
        Scope { on_newer, ..self }
    }

    /// The operator of `plan`, watched if that is wanted.
    pub fn measured(&self, plan: &'p Plan, operator: BoxOperator<'p>) -> BoxOperator<'p> {
        match self.profile {
            None => operator,
            Some(profile) => profile.watch(plan, operator),
        }
    }

    fn with(&self, id: usize, what: Source<'p>) -> Scope<'p> {
        let entry = Entry { id, what, outer: self.clone() };
        Scope {
            entry: Some(Arc::new(entry)),
            profile: self.profile,
            on_newer: self.on_newer,
            writes: self.writes.clone(),
        }
    }

    /// For a plan that reads these rows as its working table.
    pub fn with_rows(&self, id: usize, rows: Vec<Row>) -> Scope<'p> {
        self.with(id, Source::Working(Arc::new(Mutex::new(Arc::new(rows)))))
    }

    fn find(&self, id: usize, is_cte: bool) -> &Source<'p> {
        let mut scope = self;
        while let Some(entry) = &scope.entry {
            if entry.id == id && matches!(entry.what, Source::Cte(_)) == is_cte {
                return &entry.what;
            }
            scope = &entry.outer;
        }
        unreachable!("a plan reads CTE {id}, which is not in scope")
    }
}

/// A CTE's rows as far as they have been asked for.
struct Stream<'p> {
    operator: BoxOperator<'p>,
    /// That of the reader who needs more rows than there are.
    demand: Demand,
    rows: Option<HeldRows>,
    done: bool,
}

impl Stream<'_> {
    /// A batch of rows from `at` on; makes more if they are not there yet, for a reader who wants `most`.
    async fn read(&mut self, at: usize, most: usize, ctx: &Context) -> SqlResult<Option<Vec<Row>>> {
        self.demand.state(most);
        while !self.done && self.rows.as_ref().is_none_or(|rows| rows.len() <= at) {
            match self.operator.next(ctx).await? {
                Some(rows) => self.rows.get_or_insert_with(|| HeldRows::new(ctx)).extend(rows)?,
                None => self.done = true,
            }
        }
        let rows = self.rows.as_ref().map_or(&[][..], HeldRows::rows);
        let end = rows.len().min(at + BATCH_ROWS);
        Ok((at < end).then(|| rows[at..end].to_vec()))
    }
}

pub struct With<'p> {
    body: BoxOperator<'p>,
    /// CTEs that change rows, in order, until they have run.
    changing: Vec<Arc<tokio::sync::Mutex<Stream<'p>>>>,
    /// Set in the outermost WITH that changes rows, which ends the statement's writes.
    writes: Option<StatementWrites>,
    demand: Demand,
    /// The rest of the body's rows, if it was run ahead of the consumer, and how many of them were returned.
    ahead: Option<(HeldRows, usize)>,
}

impl<'p> With<'p> {
    pub fn open(ctes: &'p [Cte], body: &'p Plan, scope: &Scope<'p>, demand: &Demand) -> SqlResult<With<'p>> {
        let mut scope = scope.clone();
        let mut writes = None;
        if !scope.writes.is_shared() && ctes.iter().any(|cte| changes_rows(&cte.plan)) {
            scope.writes = StatementWrites::shared_by(ctes.iter().map(|cte| &cte.plan).chain([body]));
            writes = Some(scope.writes.clone());
        }
        let mut changing = Vec::new();
        for cte in ctes {
            let of_reader = Demand::stated();
            let operator = open_for(&cte.plan, &scope, &of_reader)?;
            let stream = Stream { operator, demand: of_reader, rows: None, done: false };
            let stream = Arc::new(tokio::sync::Mutex::new(stream));
            if changes_rows(&cte.plan) {
                changing.push(stream.clone());
            }
            scope = scope.with(cte.id, Source::Cte(stream));
        }
        Ok(With { body: open_for(body, &scope, demand)?, changing, writes, demand: demand.clone(), ahead: None })
    }

    /// Runs what is left of the CTEs that change rows, the last one first, and then enforces foreign keys.
    async fn finish_writes(&mut self, ctx: &Context) -> SqlResult<()> {
        while let Some(stream) = self.changing.pop() {
            let mut stream = stream.lock().await;
            stream.demand.state(usize::MAX);
            // An earlier CTE cannot read a later one, so nothing needs these rows.
            while !stream.done && stream.operator.next(ctx).await?.is_some() {}
        }
        match self.writes.take() {
            Some(writes) => writes.finish(ctx).await,
            None => Ok(()),
        }
    }
}

/// Only the top of a CTE can be INSERT, UPDATE or DELETE; a projection of RETURNING may stand above.
fn changes_rows(plan: &Plan) -> bool {
    match &plan.node {
        Node::Insert(_) | Node::Update(_) | Node::Delete(_) => true,
        Node::Project { input, .. } => changes_rows(input),
        Node::With { ctes, body } => changes_rows(body) || ctes.iter().any(|cte| changes_rows(&cte.plan)),
        _ => false,
    }
}

impl Operator for With<'_> {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            // A consumer that may stop early must not leave writes undone.
            if !self.changing.is_empty() && self.demand.rows() < usize::MAX {
                self.ahead = Some((super::collect(&mut *self.body, ctx).await?, 0));
                self.finish_writes(ctx).await?;
            }
            if let Some((held, returned)) = &mut self.ahead {
                let rows: Vec<Row> = held.rows()[*returned..].iter().take(BATCH_ROWS).cloned().collect();
                *returned += rows.len();
                return Ok((!rows.is_empty()).then_some(rows));
            }
            let rows = self.body.next(ctx).await?;
            if rows.is_none() {
                self.finish_writes(ctx).await?;
            }
            Ok(rows)
        })
    }

    fn changed(&self) -> Option<u64> {
        self.body.changed()
    }
}

pub struct CteScan<'p> {
    stream: Arc<tokio::sync::Mutex<Stream<'p>>>,
    demand: Demand,
    at: usize,
}

impl<'p> CteScan<'p> {
    pub fn open(id: usize, scope: &Scope<'p>, demand: &Demand) -> CteScan<'p> {
        let Source::Cte(stream) = scope.find(id, true) else { unreachable!("asked for a CTE") };
        CteScan { stream: stream.clone(), demand: demand.clone(), at: 0 }
    }
}

impl Operator for CteScan<'_> {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            let rows = self.stream.lock().await.read(self.at, self.demand.rows(), ctx).await?;
            self.at += rows.as_ref().map_or(0, Vec::len);
            Ok(rows)
        })
    }
}

/// `base UNION [ALL] step`, where `step` reads the rows that the round before has put out.
pub struct Recursive<'p> {
    step: &'p Plan,
    inner: Scope<'p>,
    demand: Demand,
    working: Arc<Mutex<Arc<Vec<Row>>>>,
    /// Of this round.
    operator: Option<BoxOperator<'p>>,
    /// What this round has put out: the working table of the next one.
    made: Vec<Row>,
    distinct: bool,
    types: Vec<SqlType>,
    seen: Option<KeySet>,
}

impl<'p> Recursive<'p> {
    pub fn open(
        id: usize,
        base: &'p Plan,
        step: &'p Plan,
        distinct: bool,
        scope: &Scope<'p>,
        demand: &Demand,
    ) -> SqlResult<Recursive<'p>> {
        let working = Arc::new(Mutex::new(Arc::new(Vec::new())));
        let inner = scope.with(id, Source::Working(working.clone()));
        let operator = Some(open_for(base, scope, demand)?);
        let types = base.fields.iter().map(|field| field.ty).collect();
        let demand = demand.clone();
        Ok(Recursive { step, inner, demand, working, operator, made: Vec::new(), distinct, types, seen: None })
    }
}

impl Operator for Recursive<'_> {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            while let Some(operator) = &mut self.operator {
                ctx.breathe().await?;
                let Some(mut rows) = operator.next(ctx).await? else {
                    let made = std::mem::take(&mut self.made);
                    self.operator =
                        if made.is_empty() { None } else { Some(open_for(self.step, &self.inner, &self.demand)?) };
                    *self.working.lock() = Arc::new(made);
                    continue;
                };
                if self.distinct {
                    let seen = self.seen.get_or_insert_with(|| KeySet::new(ctx, self.types.iter().copied()));
                    let mut kept = Vec::with_capacity(rows.len());
                    for row in rows {
                        if seen.insert(&row)? {
                            kept.push(row);
                        }
                    }
                    rows = kept;
                }
                if !rows.is_empty() {
                    self.made.extend(rows.iter().cloned());
                    return Ok(Some(rows));
                }
            }
            Ok(None)
        })
    }
}

/// The rows of the round before.
pub struct WorkingTable {
    source: Arc<Mutex<Arc<Vec<Row>>>>,
    rows: Option<Arc<Vec<Row>>>,
    at: usize,
}

impl WorkingTable {
    pub fn open(id: usize, scope: &Scope<'_>) -> WorkingTable {
        let Source::Working(source) = scope.find(id, false) else { unreachable!("asked for a working table") };
        WorkingTable { source: source.clone(), rows: None, at: 0 }
    }
}

impl Operator for WorkingTable {
    fn next<'a>(&'a mut self, _ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            let rows = self.rows.get_or_insert_with(|| self.source.lock().clone());
            let end = rows.len().min(self.at + BATCH_ROWS);
            let batch = rows[self.at..end].to_vec();
            self.at = end;
            Ok(Some(batch).filter(|batch| !batch.is_empty()))
        })
    }
}
