//! Groups the successful statements of a history into transactions, and lists the snapshots that each may have used.

use crate::history::{Event, History, Interval, Row};
use crate::script::{Change, Effect, Isolation, Request};

/// A statement that has succeeded, and was not rolled back to a savepoint.
pub struct Operation<'h> {
    pub event: usize,
    pub effect: &'h Effect,
    pub rows: &'h [Row],
    pub time: Interval,
}

pub struct Transaction<'h> {
    pub session: usize,
    /// Its position among the transactions of the session.
    pub ordinal: usize,
    pub level: Isolation,
    pub start: usize,
    pub operations: Vec<Operation<'h>>,
    pub commit: Option<Interval>,
}

impl Transaction<'_> {
    pub fn changes_schema(&self) -> bool {
        self.operations.iter().any(|operation| matches!(operation.effect, Effect::Schema(_)))
    }
}

/// The earliest time at which a transaction can take its place in the serial order.
#[derive(Clone, Copy)]
pub enum Order {
    AtCommit,
    AtStart,
}

pub struct Timeline<'h> {
    order: Order,
    /// The transactions of each session, in order.
    sessions: Vec<Vec<Transaction<'h>>>,
    /// All schema changes that were sent, with their times. One that has failed may have been visible for a while.
    pub attempts: Vec<(&'h Change, Interval)>,
}

impl<'h> Timeline<'h> {
    pub fn of(history: &'h History, order: Order) -> Timeline<'h> {
        let mut builders: Vec<Builder> = history.levels.iter().copied().enumerate().map(Builder::new).collect();
        let mut attempts = Vec::new();
        for (position, event) in history.events.iter().enumerate() {
            builders[event.session].add(position, event);
            for statement in event.request.statements() {
                if let Effect::Schema(change) = &statement.effect {
                    attempts.push((change, event.time));
                }
            }
        }
        Timeline { order, sessions: builders.into_iter().map(|builder| builder.ended).collect(), attempts }
    }

    pub fn transactions(&self) -> impl Iterator<Item = &Transaction<'h>> {
        self.sessions.iter().flatten()
    }

    pub fn committed(&self) -> impl Iterator<Item = &Transaction<'h>> {
        self.transactions().filter(|transaction| transaction.commit.is_some())
    }

    /// The sets of committed transactions that a snapshot can contain if `reader` takes it within `window`. Each has a
    /// prefix of every session's commits, and respects the order in which commits were acknowledged and requested.
    pub fn cuts(&self, reader: &Transaction, window: Interval) -> Vec<Vec<&Transaction<'h>>> {
        let earliest = |transaction: &Transaction, commit: &Interval| match self.order {
            // In either order, writes are invisible until their COMMIT is sent.
            Order::AtStart if commit.start <= window.end => transaction.start,
            Order::AtStart | Order::AtCommit => commit.start,
        };
        // Each partial cut narrows the window to the times at which it is possible.
        let mut cuts = vec![(Vec::new(), window)];
        for (session, transactions) in self.sessions.iter().enumerate() {
            let is_own = session == reader.session;
            let candidates = if is_own { &transactions[..reader.ordinal] } else { transactions };
            let commits: Vec<_> = candidates.iter().filter_map(|it| Some((it, it.commit?))).collect();
            let shortest = if is_own { commits.len() } else { 0 };
            for (cut, window) in std::mem::take(&mut cuts) {
                for (inside, outside) in (shortest..=commits.len()).map(|length| commits.split_at(length)) {
                    let start =
                        inside.last().map_or(window.start, |(it, commit)| earliest(it, commit).max(window.start));
                    let end = outside.first().map_or(window.end, |(_, commit)| commit.end.min(window.end));
                    if start <= end {
                        let longer = cut.iter().copied().chain(inside.iter().map(|(it, _)| *it)).collect();
                        cuts.push((longer, Interval { start, end }));
                    }
                }
            }
        }
        cuts.into_iter().map(|(cut, _)| cut).collect()
    }
}

/// Follows the requests of one session.
struct Builder<'h> {
    ended: Vec<Transaction<'h>>,
    open: Transaction<'h>,
    is_in_block: bool,
    /// The number of operations before the latest savepoint.
    savepoint: usize,
}

impl<'h> Builder<'h> {
    fn new((session, level): (usize, Isolation)) -> Builder<'h> {
        let open = Transaction { session, ordinal: 0, level, start: 0, operations: Vec::new(), commit: None };
        Builder { ended: Vec::new(), open, is_in_block: false, savepoint: 0 }
    }

    fn add(&mut self, position: usize, event: &'h Event) {
        let has_succeeded = event.response.failure.is_none();
        if !self.is_in_block {
            self.open.start = event.time.start;
        }
        match event.request {
            Request::Begin => self.is_in_block = has_succeeded,
            Request::Commit | Request::Decide { commits: true, .. } => self.end(has_succeeded.then_some(event.time)),
            Request::Prepare { .. } if has_succeeded => {}
            Request::Rollback | Request::Prepare { .. } | Request::Decide { .. } => self.end(None),
            Request::Savepoint => self.savepoint = self.open.operations.len(),
            Request::RollbackToSavepoint => self.open.operations.truncate(self.savepoint),
            Request::Statement(_) | Request::Routine(_) => self.add_statements(position, event),
        }
    }

    fn add_statements(&mut self, position: usize, event: &'h Event) {
        let (response, mut time) = (&event.response, event.time);
        for (index, statement) in event.request.statements().iter().enumerate() {
            if response.failure.is_some() && response.committed < Some(index) {
                return;
            }
            match &statement.effect {
                Effect::Pause => time.start = event.resumed,
                Effect::Commit => {
                    self.end(Some(time));
                    self.open.start = time.start;
                }
                Effect::None | Effect::Query | Effect::Verify => {}
                _ if response.caught.contains(&index) => {}
                effect => {
                    self.open.operations.push(Operation {
                        event: position,
                        effect,
                        rows: response.rows_of(index),
                        time,
                    });
                }
            }
        }
        if !self.is_in_block {
            self.end(Some(time));
        }
    }

    fn end(&mut self, commit: Option<Interval>) {
        self.is_in_block = false;
        let operations = std::mem::take(&mut self.open.operations);
        if !operations.is_empty() {
            self.ended.push(Transaction { ordinal: self.ended.len(), operations, commit, ..self.open });
        }
    }
}
