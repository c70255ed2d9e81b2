//! The statistics of each normalized statement: `pg_stat_statements`, `cairn.statements` and `cairn.statement_plans`.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry as Slot;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize};

use catalog::{Catalog, Deparser, SearchPath, TableDescriptor, TableUses};
use env::sync::{Mutex, MutexGuard, PerWorker};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use planner::optimise::IndexCandidate;
use planner::statistics::TableStatistics;
use types::Oid;

use crate::latency::add_counts;
use crate::proto::{Commits, IndexAdvice, Plan, Report, ResetStatements, Statement};
use crate::{Latency, advice, plans, truncated};

const SHARDS: usize = 32;
const TEXT_BYTES_MAX: usize = 4096;
/// Of one statement. A new plan replaces the one that has been unused for longest.
const PLANS_MAX: usize = 4;
const TABLES_MAX: usize = 16;
const CANDIDATES_MAX: usize = 16;
/// Many periods are kept, so their texts are shorter.
const PERIOD_TEXT_BYTES_MAX: usize = 1024;
/// Each eviction scales the weights in its shard by this, so that statements that were frequent long ago are evicted too.
const DECAY: f64 = 0.99;

/// From this weight on, each worker counts the executions of a statement by itself.
const FREQUENT_WEIGHT: f64 = 4.0;
/// The most statements of one shard that a worker counts.
const PENDING_MAX: usize = 32;

/// The default of `pg_stat_statements.max`.
const ENTRIES_MAX: usize = 5000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct StatementKey {
    pub user: Oid,
    pub database: Oid,
    pub query_id: i64,
}

/// One execution of a statement.
pub struct Run<'a> {
    pub key: StatementKey,
    /// With its constants. It is normalized only if the statement is new.
    pub text: &'a str,
    pub plan: Option<RunPlan<'a>>,
    pub outcome: Outcome,
    pub micros: u64,
    pub rows: u64,
    pub retries: u64,
    /// Those that the statement has made. A procedure can make several.
    pub commits: Option<Commits>,
    pub ended_at: i64,
}

pub struct RunPlan<'a> {
    pub id: u64,
    pub plan: &'a planner::plan::Plan,
    pub tables: &'a TableUses,
    /// It is called only when the plan is first seen.
    pub catalog: &'a dyn Fn() -> Arc<Catalog>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Succeeded,
    Failed,
    /// A later fetch from a portal. Its time and rows belong to a call that has been counted.
    Continued,
}

pub struct StatementStatistics {
    shards: Box<[Shard]>,
    entries_max: AtomicUsize,
    evicted: AtomicU64,
    reset_at: AtomicI64,
}

type Entries = HashMap<StatementKey, Entry, FixedState>;

#[derive(Default)]
struct Shard {
    entries: Mutex<Entries>,
    /// Counts that are still to be added to `entries`, without texts. They are created and removed only under its lock.
    pending: PerWorker<Mutex<Entries>>,
}

impl Shard {
    /// Returns false if the statement or its plan is new.
    fn count_known(&self, run: &Run<'_>) -> bool {
        let pending = self.pending.local();
        if let Some(entry) = pending.lock().get_mut(&run.key).filter(|entry| entry.knows_plan_of(run)) {
            entry.count(run);
            return true;
        }
        let entries = &mut *self.entries.lock();
        let Some(entry) = entries.get_mut(&run.key).filter(|entry| entry.knows_plan_of(run)) else { return false };
        entry.count(run);
        if entry.weight >= FREQUENT_WEIGHT {
            let (blank, pending) = (entry.blank(run), &mut *pending.lock());
            if pending.len() == PENDING_MAX {
                add_pending(entries, pending);
            }
            pending.entry(run.key).or_insert(blank);
        }
        true
    }

    /// The entries with all their counts.
    fn settled(&self) -> MutexGuard<'_, Entries> {
        let mut entries = self.entries.lock();
        self.pending.iter().for_each(|pending| add_pending(&mut entries, &mut pending.lock()));
        entries
    }
}

fn add_pending(entries: &mut Entries, pending: &mut Entries) {
    for (key, counts) in pending.drain() {
        let entry = entries.get_mut(&key).expect("an entry is settled before it is removed");
        entry.weight += counts.weight;
        entry.statement.add(counts.statement);
    }
}

struct Entry {
    /// Grows with each execution. The entry with the least is evicted first.
    weight: f64,
    statement: Statement,
    /// The counts that [`StatementStatistics::take_recent`] has returned.
    taken: Option<Box<Statement>>,
    /// Of all its plans.
    candidates: Vec<IndexCandidate>,
}

impl Default for StatementStatistics {
    fn default() -> StatementStatistics {
        StatementStatistics::new(0)
    }
}

impl StatementStatistics {
    pub fn new(now: i64) -> StatementStatistics {
        StatementStatistics {
            shards: (0..SHARDS).map(|_| Shard::default()).collect(),
            entries_max: AtomicUsize::new(ENTRIES_MAX),
            evicted: AtomicU64::new(0),
            reset_at: AtomicI64::new(now),
        }
    }

    pub fn record(&self, run: &Run<'_>) {
        let shard = self.shard_of(run.key);
        if shard.count_known(run) {
            return;
        }
        // The texts are made without the lock.
        let text = syntax::normalize(run.text);
        let plan = run.plan.as_ref().map(|plan| plan.describe(&text, run.ended_at));
        let candidates = run.plan.as_ref().map(|it| IndexCandidate::of_plan(it.plan)).unwrap_or_default();
        let entries = &mut *shard.settled();
        if !entries.contains_key(&run.key) {
            self.evict(entries, self.shard_entries_max() - 1);
        }
        let entry = entries.entry(run.key).or_insert_with(|| Entry::new(run, &text));
        if let Some(plan) = plan.filter(|_| !entry.knows_plan_of(run)) {
            entry.add_plan(plan);
            entry.add_candidates(candidates);
        }
        entry.count(run);
    }

    /// Counts the commit of a transaction block for its first statement that writes, which stands for the kind of transaction.
    pub fn record_block(&self, first_write: StatementKey, commits: Commits) {
        let shard = self.shard_of(first_write);
        let count = |entries: &mut Entries| {
            entries.get_mut(&first_write).map(|entry| entry.statement.blocks.get_or_insert_default().add(commits))
        };
        let is_counted = count(&mut shard.pending.local().lock()).is_some();
        if !is_counted {
            count(&mut shard.entries.lock());
        }
    }

    /// Looks for missing indexes in the plan of a slow execution. It may have failed, or have other estimates than the first
    /// plan of its shape.
    pub fn examine_slow(&self, key: StatementKey, plan: &planner::plan::Plan) {
        let candidates = IndexCandidate::of_plan(plan);
        if let Some(entry) = self.shard_of(key).entries.lock().get_mut(&key) {
            entry.add_candidates(candidates);
        }
    }

    fn shard_of(&self, key: StatementKey) -> &Shard {
        &self.shards[key.query_id.cast_unsigned() as usize % SHARDS]
    }

    pub fn set_entries_max(&self, count: usize) {
        if self.entries_max.swap(count, Relaxed) > count {
            self.shards.iter().for_each(|shard| self.evict(&mut shard.settled(), self.shard_entries_max()));
        }
    }

    fn shard_entries_max(&self) -> usize {
        (self.entries_max.load(Relaxed) / SHARDS).max(1)
    }

    fn evict(&self, entries: &mut Entries, kept: usize) {
        while entries.len() > kept {
            entries.values_mut().for_each(|entry| entry.weight *= DECAY);
            let lightest = entries.iter().min_by(|(_, a), (_, b)| a.weight.total_cmp(&b.weight)).map(|(key, _)| *key);
            entries.remove(&lightest.expect("there are entries"));
            self.evicted.fetch_add(1, Relaxed);
        }
    }

    pub fn reset(&self, which: &ResetStatements) {
        let matches = |key: &StatementKey| {
            [0, key.user.0].contains(&which.user)
                && [0, key.database.0].contains(&which.database)
                && [0, key.query_id].contains(&which.query_id)
        };
        self.shards.iter().for_each(|shard| shard.settled().retain(|key, _| !matches(key)));
        if (which.user, which.database, which.query_id) == (0, 0, 0) {
            self.evicted.store(0, Relaxed);
            self.reset_at.store(which.at, Relaxed);
        }
    }

    /// What the statements have counted since the last call, without their plans and blocks.
    pub fn take_recent(&self) -> Vec<Statement> {
        let mut statements = Vec::new();
        for shard in &self.shards {
            statements.extend(shard.settled().values_mut().filter_map(Entry::take_recent));
        }
        statements
    }

    pub fn index_advice(&self, table: &TableDescriptor, statistics: &TableStatistics) -> Vec<IndexAdvice> {
        let mut found = Vec::new();
        for shard in &self.shards {
            for entry in shard.settled().values() {
                let missing = entry.candidates.iter().filter(|it| it.table == table.oid && !it.exists_in(table));
                found.extend(missing.filter_map(|candidate| advice::judge(candidate, &entry.statement, statistics)));
            }
        }
        found
    }

    pub fn report(&self, with_plan_texts: bool) -> Report {
        let mut statements = Vec::new();
        for shard in &self.shards {
            statements.extend(shard.settled().values().map(|entry| entry.statement.clone()));
        }
        if !with_plan_texts {
            statements.iter_mut().flat_map(|statement| &mut statement.plans).for_each(|plan| plan.text = String::new());
        }
        let (statements_evicted, statements_reset_at) = (self.evicted.load(Relaxed), self.reset_at.load(Relaxed));
        Report { statements, statements_evicted, statements_reset_at, ..Report::default() }
    }
}

impl RunPlan<'_> {
    /// `statement` is normalized, so an apostrophe in it is a part of a name.
    pub fn describe(&self, statement: &str, now: i64) -> Plan {
        let scanned = || self.plan.nodes().filter_map(|node| Some(&node.scan()?.table));
        let tables = || self.tables.own().iter().map(|(table, _)| table).chain(scanned());
        let columns = tables().flat_map(|table| table.columns.iter().map(|column| column.name.as_str()));
        let mut names = tables().map(|table| table.name.as_str()).chain(columns).chain([statement]);
        let (catalog, path) = ((self.catalog)(), SearchPath::default());
        let text = plans::text(Deparser::new(&catalog, &path), self.plan, !names.any(|name| name.contains('\'')));
        Plan { id: self.id, text, first_seen: now, ..Plan::default() }
    }
}

impl Entry {
    fn new(run: &Run<'_>, text: &str) -> Entry {
        let statement = Statement {
            user: run.key.user.0,
            database: run.key.database.0,
            query_id: run.key.query_id,
            text: truncated(text, TEXT_BYTES_MAX).to_owned(),
            min_micros: u64::MAX,
            latency_buckets: vec![0; Latency::BUCKETS],
            first_run: run.ended_at,
            ..Statement::default()
        };
        Entry { weight: 0.0, statement, taken: None, candidates: Vec::new() }
    }

    /// An entry for the same statement and plans, without counts and texts.
    fn blank(&self, run: &Run<'_>) -> Entry {
        let mut blank = Entry::new(run, "");
        let plan = |known: &Plan| Plan { id: known.id, first_seen: known.first_seen, ..Plan::default() };
        blank.statement.plans = self.statement.plans.iter().map(plan).collect();
        blank.statement.tables.clone_from(&self.statement.tables);
        blank
    }

    fn take_recent(&mut self) -> Option<Statement> {
        let (now, taken) = (&self.statement, &mut **self.taken.get_or_insert_default());
        if (now.calls, now.errors, now.total_micros) == (taken.calls, taken.errors, taken.total_micros) {
            return None;
        }
        let take = |total: u64, before: &mut u64| total - std::mem::replace(before, total);
        taken.latency_buckets.resize(Latency::BUCKETS, 0);
        let buckets = now.latency_buckets.iter().zip(&mut taken.latency_buckets);
        let earlier_commits = std::mem::replace(&mut taken.commits, now.commits).unwrap_or_default();
        Some(Statement {
            text: truncated(&now.text, PERIOD_TEXT_BYTES_MAX).to_owned(),
            latency_buckets: buckets.map(|(total, before)| take(*total, before)).collect(),
            calls: take(now.calls, &mut taken.calls),
            errors: take(now.errors, &mut taken.errors),
            retries: take(now.retries, &mut taken.retries),
            rows: take(now.rows, &mut taken.rows),
            total_micros: take(now.total_micros, &mut taken.total_micros),
            square_micros: now.square_micros - std::mem::replace(&mut taken.square_micros, now.square_micros),
            commits: now.commits.map(|all| all.since(earlier_commits)).filter(|recent| recent.count > 0),
            blocks: None,
            tables: now.tables.clone(),
            plans: Vec::new(),
            ..*now
        })
    }

    fn knows_plan_of(&self, run: &Run<'_>) -> bool {
        run.plan.as_ref().is_none_or(|plan| self.statement.plans.iter().any(|known| known.id == plan.id))
    }

    fn add_candidates(&mut self, candidates: Vec<IndexCandidate>) {
        for candidate in candidates {
            self.candidates.retain(|known| !known.is_same_index(&candidate));
            if self.candidates.len() < CANDIDATES_MAX {
                self.candidates.push(candidate);
            }
        }
    }

    fn add_plan(&mut self, plan: Plan) {
        let plans = &mut self.statement.plans;
        plans.sort_by_key(|plan| std::cmp::Reverse(plan.last_seen));
        plans.truncate(PLANS_MAX - 1);
        plans.push(plan);
    }

    fn count(&mut self, run: &Run<'_>) {
        let Run { micros, ended_at, .. } = *run;
        let statement = &mut self.statement;
        self.weight += 1.0;
        statement.retries += run.retries;
        statement.add_commits(run.commits);
        statement.last_run = ended_at;
        match run.outcome {
            Outcome::Failed => {
                statement.errors += 1;
                return;
            }
            Outcome::Continued => {}
            Outcome::Succeeded => {
                statement.calls += 1;
                statement.min_micros = statement.min_micros.min(micros);
                statement.latency_buckets[Latency::bucket_of(micros)] += 1;
            }
        }
        statement.rows += run.rows;
        statement.total_micros += micros;
        statement.max_micros = statement.max_micros.max(micros);
        statement.square_micros += (micros as f64).powi(2);
        let Some(used) = &run.plan else { return };
        let tables = used.tables.own().iter().take(TABLES_MAX).map(|(table, _)| table.oid.0);
        statement.tables.clear();
        statement.tables.extend(tables);
        if let Some(plan) = statement.plans.iter_mut().find(|plan| plan.id == used.id) {
            plan.calls += u64::from(run.outcome == Outcome::Succeeded);
            plan.total_micros += micros;
            plan.last_seen = ended_at;
        }
    }
}

/// Adds up the entries that several nodes have for the same statement.
pub fn merge(reports: Vec<Report>) -> Vec<Statement> {
    let mut merged = BTreeMap::new();
    for statement in reports.into_iter().flat_map(|report| report.statements) {
        match merged.entry((statement.user, statement.database, statement.query_id)) {
            Slot::Vacant(slot) => {
                slot.insert(statement);
            }
            Slot::Occupied(slot) => slot.into_mut().add(statement),
        }
    }
    merged.into_values().collect()
}

impl Statement {
    fn add(&mut self, other: Statement) {
        self.calls += other.calls;
        self.errors += other.errors;
        self.retries += other.retries;
        self.rows += other.rows;
        self.add_commits(other.commits);
        if let Some(blocks) = other.blocks {
            self.blocks.get_or_insert_default().add(blocks);
        }
        self.total_micros += other.total_micros;
        self.square_micros += other.square_micros;
        self.min_micros = self.min_micros.min(other.min_micros);
        self.max_micros = self.max_micros.max(other.max_micros);
        add_counts(&mut self.latency_buckets, &other.latency_buckets);
        self.first_run = self.first_run.min(other.first_run);
        if other.last_run > self.last_run {
            (self.last_run, self.tables) = (other.last_run, other.tables);
        }
        for plan in other.plans {
            let Some(known) = self.plans.iter_mut().find(|known| known.id == plan.id) else {
                self.plans.push(plan);
                continue;
            };
            known.calls += plan.calls;
            known.total_micros += plan.total_micros;
            known.first_seen = known.first_seen.min(plan.first_seen);
            known.last_seen = known.last_seen.max(plan.last_seen);
        }
    }

    fn add_commits(&mut self, commits: Option<Commits>) {
        if let Some(commits) = commits {
            self.commits.get_or_insert_default().add(commits);
        }
    }

    pub fn mean_micros(&self) -> f64 {
        self.total_micros as f64 / self.calls.max(1) as f64
    }

    /// The population standard deviation.
    pub fn deviation_micros(&self) -> f64 {
        (self.square_micros / self.calls.max(1) as f64 - self.mean_micros().powi(2)).max(0.0).sqrt()
    }

    pub fn p99_micros(&self) -> f64 {
        Latency::quantile_micros(&self.latency_buckets, 0.99).max(self.min_micros as f64).min(self.max_micros as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(query_id: i64, micros: u64) -> Run<'static> {
        let key = StatementKey { user: Oid(10), database: Oid(5), query_id };
        let commits = Some(Commits { count: 1, in_one_range: 0, ranges: 3, nodes: 2 });
        Run {
            key,
            text: "select 1",
            plan: None,
            outcome: Outcome::Succeeded,
            micros,
            rows: 1,
            retries: 0,
            commits,
            ended_at: 0,
        }
    }

    #[test]
    fn rare_statements_do_not_evict_a_frequent_one() {
        let statistics = StatementStatistics::default();
        statistics.set_entries_max(100);
        for rare in 2..5000 {
            statistics.record(&run(1, 10));
            statistics.record(&run(rare, 10));
        }
        let report = statistics.report(false);
        assert!(report.statements.len() <= 100 && report.statements_evicted > 4000);
        assert!(report.statements.iter().any(|statement| (statement.query_id, statement.calls) == (1, 4998)));
    }

    #[test]
    fn each_execution_is_in_one_period() {
        let statistics = StatementStatistics::default();
        for calls in [10, 3] {
            (0..calls).for_each(|_| statistics.record(&run(1, 7)));
            let [recent] = &statistics.take_recent()[..] else { panic!("one statement") };
            assert_eq!((recent.calls, recent.total_micros, recent.latency_buckets[0]), (calls, 7 * calls, calls));
            assert_eq!(recent.commits.map(|commits| (commits.count, commits.ranges)), Some((calls, 3 * calls)));
            assert!(statistics.take_recent().is_empty());
        }
    }

    #[test]
    fn the_entries_of_two_nodes_add_up() {
        let report = |micros| {
            let statistics = StatementStatistics::default();
            statistics.record(&run(1, micros));
            statistics.report(false)
        };
        let [sum] = &merge(vec![report(10), report(30)])[..] else { panic!("one statement") };
        assert_eq!((sum.calls, sum.min_micros, sum.max_micros), (2, 10, 30));
        assert_eq!((sum.mean_micros(), sum.deviation_micros()), (20.0, 10.0));
        assert_eq!(sum.commits, Some(Commits { count: 2, in_one_range: 0, ranges: 6, nodes: 4 }));
    }
}
