//! Chooses the transactions and routines of each session, and interleaves them.
//!
//! A race needs one transaction to stop midway while others run, which a uniformly random order seldom gives. So a
//! script is a series of *episodes*. In each, one transaction is interrupted by whole transactions of the other sessions,
//! which may be interrupted in turn, or outlast it.

use super::generator::{Feature, Generator, Kind, SCHEMA};
use crate::script::{Effect, Form, Isolation, Request, Routine, Statement, Step};

/// No episode starts after this many steps.
const STEPS: usize = 50;

#[derive(Default)]
struct Plan {
    session: usize,
    is_read_committed: bool,
    has_cursor: bool,
    /// Statements that it may run again, with plans that the server has cached.
    repeatable: Vec<Statement>,
}

impl Plan {
    fn send(&self, request: Request) -> Step {
        Step::Send { session: self.session, request, gate: None }
    }
}

/// The steps of a transaction before and after its interruption.
struct Halves(Vec<Step>, Vec<Step>);

impl Generator {
    pub fn sessions(&mut self) -> (Vec<Isolation>, Vec<Step>) {
        use Isolation::{ReadCommitted, RepeatableRead, Serializable};
        let (mut levels, mut plans, mut steps) = (vec![ReadCommitted], Vec::new(), Vec::new());
        for session in 1..=self.pick(&[2, 3, 3]) {
            let level = self.pick(&[ReadCommitted, ReadCommitted, RepeatableRead, Serializable]);
            let is_read_committed = level == ReadCommitted;
            let plan = Plan { session, is_read_committed, has_cursor: self.percent(25), ..Plan::default() };
            if plan.has_cursor {
                let sql = "DECLARE numbers CURSOR WITH HOLD FOR SELECT generate_series(1, 200) i";
                steps.push(plan.send(Request::Statement(Statement::new(sql, Effect::Declare))));
            }
            levels.push(level);
            plans.push(plan);
        }
        while steps.len() < STEPS {
            let first = self.below(plans.len());
            plans.swap(0, first);
            self.move_focus();
            self.episode(&mut plans, &mut steps);
            // Later steps may repair or remove what is corrupt now.
            if self.percent(40) {
                steps.push(plans[0].send(Request::Statement(Statement::new("CHECK TABLE", Effect::None))));
            }
        }
        for copy in self.all(Kind::Copy, SCHEMA) {
            let query = Request::Statement(Statement::new(format!("SELECT * FROM {copy}"), Effect::Query));
            steps.extend(plans.iter().map(|plan| plan.send(query.clone())));
        }
        (levels, steps)
    }

    /// Interrupts a transaction of the first session. Mostly one side changes the schema, and the other side the rows.
    fn episode(&mut self, plans: &mut [Plan], steps: &mut Vec<Step>) {
        let (own_share, mut other_share) =
            self.pick(&[(0, 100), (0, 100), (0, 100), (85, 10), (85, 10), (0, 0), (40, 50)]);
        let Halves(before, after) = self.interrupted(&mut plans[0], own_share);
        steps.extend(before);
        let mut endings = vec![after];
        let mut free: Vec<&mut Plan> = plans[1..].iter_mut().collect();
        for _ in 0..self.pick(&[1, 2, 2, 3, 4]) {
            let Some(plan) = free.pop() else { break };
            if self.percent(20) {
                let Halves(before, after) = self.interrupted(plan, other_share);
                steps.extend(before);
                endings.insert(self.below(endings.len() + 1), after);
            } else {
                let request = self.request(plan, other_share, true);
                steps.push(plan.send(request));
                free.insert(0, plan);
            }
            other_share = other_share.min(15);
        }
        steps.extend(endings.into_iter().flatten());
    }

    fn interrupted(&mut self, plan: &mut Plan, ddl_share: usize) -> Halves {
        let is_block = self.percent(if plan.is_read_committed { 45 } else { 75 });
        let (mut before, mut after) = (Vec::new(), Vec::new());
        if is_block {
            before.push(plan.send(Request::Begin));
            let first = if !plan.is_read_committed && self.percent(55) {
                // This fixes the snapshot, and leaves the tables free for other sessions to change.
                Request::Statement(Statement::new("SELECT count(*) FROM log", Effect::Query))
            } else {
                self.request(plan, ddl_share, false)
            };
            before.push(plan.send(first));
        }
        let has_savepoint = is_block && self.percent(15);
        if has_savepoint {
            before.insert(1 + self.below(2), plan.send(Request::Savepoint));
        }
        if !is_block || self.percent(15) {
            let request = self.paused_request(plan, ddl_share, !is_block);
            before.push(Step::Send { session: plan.session, request, gate: self.gate.take() });
            after.push(Step::Resume { session: plan.session });
        }
        if is_block {
            for _ in 0..self.pick(&[0, 1, 1, 1, 2]) {
                let request = self.request(plan, ddl_share / 2, false);
                after.push(plan.send(request));
            }
            if has_savepoint {
                after.insert(self.below(after.len() + 1), plan.send(Request::RollbackToSavepoint));
            }
            let (session, commits) = (plan.session, self.percent(90));
            if self.has(Feature::TwoPhase) && self.percent(80) {
                after.push(plan.send(Request::Prepare { session }));
                if self.percent(70) {
                    before.append(&mut after);
                }
                after.push(plan.send(Request::Decide { session, commits }));
            } else {
                after.push(plan.send(if commits { Request::Commit } else { Request::Rollback }));
            }
        }
        Halves(before, after)
    }

    fn request(&mut self, plan: &mut Plan, ddl_share: usize, is_alone: bool) -> Request {
        if self.percent(18) {
            return Request::Routine(self.routine(plan, ddl_share, is_alone));
        }
        self.is_alone = is_alone;
        let table = self.table();
        Request::Statement(match self.below(100) {
            _ if self.percent(ddl_share) => self.statement(100),
            0..5 => {
                let (name, statement) = (format!("plan{}", self.next_number()), self.repeatable_dml(table));
                let execute = Statement::new(format!("EXECUTE {name}"), statement.effect);
                plan.repeatable.push(execute.clone());
                execute.after(&format!("PREPARE {name} AS {}", statement.sql))
            }
            5..12 => {
                let statement = self.repeatable_dml(table);
                plan.repeatable.push(statement.clone());
                statement
            }
            12..27 if !plan.repeatable.is_empty() => self.pick(&plan.repeatable),
            _ => self.dml(),
        })
    }

    /// A routine that pauses between two statements, or a statement that pauses at a row if it can.
    fn paused_request(&mut self, plan: &Plan, ddl_share: usize, is_alone: bool) -> Request {
        if self.percent(25 + ddl_share / 2) {
            (self.is_alone, self.may_pause) = (is_alone, true);
            let statement = self.statement(ddl_share);
            self.may_pause = false;
            return Request::Statement(statement);
        }
        let (mut routine, gate) = (self.routine(plan, ddl_share, is_alone), self.next_number());
        self.gate = Some(gate);
        let pause = Statement::new(format!("PERFORM pg_advisory_xact_lock_shared({gate})"), Effect::Pause);
        routine.body.insert(self.below(routine.body.len()), pause);
        Request::Routine(routine)
    }

    fn routine(&mut self, plan: &Plan, ddl_share: usize, is_alone: bool) -> Routine {
        self.is_alone = false;
        let form = self.pick(&[Form::Block, Form::Block, Form::Function, Form::Procedure]);
        let commits = form != Form::Function && is_alone && self.percent(40);
        let mut body = Vec::new();
        for position in 0..=self.below(3) {
            if plan.has_cursor && self.percent(70) {
                body.push(Statement::new("FETCH numbers", Effect::Fetch));
            }
            body.push(self.statement(ddl_share / (1 + 2 * position)));
            if commits {
                body.push(Statement::new("COMMIT", Effect::Commit));
            }
        }
        Routine { name: format!("routine{}", self.next_number()), form, catches: self.percent(25), body }
    }

    fn statement(&mut self, ddl_share: usize) -> Statement {
        if !self.percent(ddl_share) {
            return self.dml();
        }
        loop {
            if let Some(statement) = self.schema_change() {
                return statement;
            }
        }
    }

    fn schema_change(&mut self) -> Option<Statement> {
        let table = self.table();
        match self.pick(&self.features.clone()) {
            Feature::Indexes => self.change_index(table),
            Feature::ForeignKeys => self.change_foreign_key(table),
            Feature::Checks => self.change_check(table),
            Feature::Keys => self.change_key(table),
            Feature::Exclusions => self.change_exclusion(table),
            Feature::Columns => self.change_column(table),
            Feature::Storage => Some(self.change_storage(table)),
            Feature::Partitions => self.change_partition(table),
            Feature::Domains => self.change_domain(table),
            Feature::Enums => self.change_enum(table),
            Feature::Composites => self.change_composite(),
            Feature::Triggers => self.change_trigger(table),
            Feature::Views => self.change_view(table),
            Feature::Sequences => Some(self.change_sequence()),
            Feature::Swaps => Some(self.swap_names()),
            Feature::Metadata => self.change_metadata(table),
            Feature::Inheritance if !self.partitioned[table] => self.change_child(table),
            Feature::EventTriggers if self.percent(40) => self.change_event_trigger(),
            Feature::Inheritance | Feature::EventTriggers | Feature::TwoPhase => self.change_column(table),
        }
    }
}
