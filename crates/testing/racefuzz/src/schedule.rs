//! Runs the steps of a script in order, each until it has ended or the server reports it as blocked.
//!
//! The steps of a blocked session are postponed until it is free. Timing can change the interleaving, but not the
//! verdict on it: the model relies only on the recorded order of requests and responses.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::connection::{Connection, Error, HANG_TIMEOUT};
use crate::history::{History, Response, number};
use crate::script::{CONTROL, Effect, Request, Statement, Step};

/// The shortest and the longest time between two queries for the blockers of a request.
const POLL_MIN: Duration = Duration::from_millis(10);
const POLL_MAX: Duration = Duration::from_millis(40);

/// After this time the script goes on beside a request that neither ends nor is reported as blocked.
const SETTLE_MAX: Duration = Duration::from_secs(5);

pub struct Session {
    connection: Arc<Connection>,
    pid: usize,
    block: Block,
    /// The requests that are due, with their gates.
    queue: VecDeque<(Request, Option<usize>)>,
    /// The event of the running request.
    running: Option<usize>,
    /// The gate that the control session holds for that request.
    gate: Option<usize>,
    /// The sessions for which that request is known to wait.
    blockers: BTreeSet<usize>,
}

/// The state of a session's transaction block.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Block {
    None,
    Open,
    WithSavepoint,
    /// The session does nothing until it decides its transaction.
    Prepared,
}

impl Session {
    pub async fn new(connection: Connection) -> Result<Session, Error> {
        let pid = connection.command("SELECT pg_backend_pid()").await?.concat();
        Ok(Session {
            connection: Arc::new(connection),
            pid: pid.parse().map_err(|why| Error::new("read a process id", why))?,
            block: Block::None,
            queue: VecDeque::new(),
            running: None,
            gate: None,
            blockers: BTreeSet::new(),
        })
    }

    /// A transaction command is skipped if an error or the shrinker has removed its counterpart.
    fn accepts(&self, request: &Request) -> bool {
        match request {
            Request::Decide { .. } => self.block == Block::Prepared,
            _ if self.block == Block::Prepared => false,
            Request::Begin => self.block == Block::None,
            Request::Commit | Request::Rollback | Request::Prepare { .. } | Request::Savepoint => {
                self.block != Block::None
            }
            Request::RollbackToSavepoint => self.block == Block::WithSavepoint,
            Request::Statement(_) | Request::Routine(_) => true,
        }
    }

    /// Follows the state of the block, and rolls back after an error.
    fn end_request(&mut self, request: &Request, has_failed: bool) {
        self.running = None;
        self.blockers.clear();
        match (request, has_failed) {
            (Request::Prepare { .. }, false) => self.block = Block::Prepared,
            (Request::Commit | Request::Rollback | Request::Prepare { .. } | Request::Decide { .. }, _) => {
                self.block = Block::None
            }
            (Request::Statement(_) | Request::Routine(_), true) if self.block == Block::WithSavepoint => {
                self.queue.push_front((Request::RollbackToSavepoint, None));
            }
            (_, true) => self.queue.push_front((Request::Rollback, None)),
            (Request::Begin, false) => self.block = Block::Open,
            (Request::Savepoint, false) => self.block = Block::WithSavepoint,
            (_, false) => {}
        }
    }
}

pub struct Scheduler {
    sessions: Vec<Session>,
    history: History,
    /// The running requests, each of which returns its event.
    responses: JoinSet<(usize, Response)>,
    /// A request has got no response, so nothing more is sent.
    is_broken: bool,
}

impl Scheduler {
    pub fn new(sessions: Vec<Session>, history: History) -> Scheduler {
        Scheduler { sessions, history, responses: JoinSet::new(), is_broken: false }
    }

    /// Runs a statement in the control session.
    pub async fn control(&mut self, statement: Statement) {
        if !self.is_broken {
            let request = Request::Statement(statement);
            let response = self.sessions[CONTROL].connection.send_alone(&request.sql()).await;
            self.record_control(request, response);
        }
    }

    fn record_control(&mut self, request: Request, response: Response) {
        self.is_broken |= response.is_missing();
        let event = self.history.send(CONTROL, request);
        self.history.receive(event, response);
    }

    /// Runs the steps, and then lets every session finish and commit.
    pub async fn interleave(&mut self, steps: &[Step]) {
        let commits = (1..self.sessions.len()).flat_map(|session| {
            [Request::Commit, Request::Decide { session, commits: true }].map(|request| Step::Send {
                session,
                request,
                gate: None,
            })
        });
        for step in steps.iter().cloned().chain(commits) {
            match step {
                Step::Send { session, request, gate } => self.sessions[session].queue.push_back((request, gate)),
                Step::Resume { session } => self.release_gate(session).await,
            }
            self.advance().await;
        }
        while !self.is_broken && !self.responses.is_empty() {
            if let Some(session) = self.sessions.iter().position(|session| session.gate.is_some()) {
                self.release_gate(session).await;
            } else if !self.receive(HANG_TIMEOUT).await {
                self.is_broken = true;
            }
            self.advance().await;
        }
    }

    pub async fn finish(self) -> History {
        for (number, session) in self.sessions.iter().enumerate() {
            if session.block == Block::Prepared && session.running.is_none() {
                session.connection.send_alone(&Request::Decide { session: number, commits: false }.sql()).await;
            }
            if self.is_broken {
                session.connection.cancel().await;
            } else {
                // Otherwise the end of the session would drop its tables while the next round drops their types.
                session.connection.send_alone("DISCARD TEMP").await;
            }
        }
        self.history
    }

    /// Sends requests, one at a time, until every session is blocked or has none that is due.
    async fn advance(&mut self) {
        loop {
            self.settle().await;
            let mut idle = self.sessions.iter_mut().enumerate().filter(|(_, session)| session.running.is_none());
            let next = idle.find_map(|(number, session)| Some((number, session.queue.pop_front()?)));
            let Some((session, (request, gate))) = next.filter(|_| !self.is_broken) else { return };
            if self.sessions[session].accepts(&request) {
                self.send(session, request, gate).await;
            }
        }
    }

    async fn send(&mut self, session: usize, request: Request, gate: Option<usize>) {
        if let Some(gate) = gate {
            self.control(Statement::new(format!("SELECT pg_advisory_lock({gate})"), Effect::Verify)).await;
        }
        let (connection, sql) = (self.sessions[session].connection.clone(), request.sql());
        let event = self.history.send(session, request);
        self.sessions[session].running = Some(event);
        self.sessions[session].gate = gate;
        self.responses.spawn(async move { (event, connection.send(&sql).await) });
    }

    async fn release_gate(&mut self, session: usize) {
        let Some(gate) = self.sessions[session].gate.take() else { return };
        if let Some(event) = self.sessions[session].running {
            self.history.resume(event);
        }
        self.control(Statement::new(format!("SELECT 1 WHERE NOT pg_advisory_unlock({gate})"), Effect::Verify)).await;
        self.forget_waits_for(CONTROL);
    }

    /// Waits until each running request is blocked, and the server has broken any deadlock.
    async fn settle(&mut self) {
        let start = Instant::now();
        while !self.is_broken && !self.unsettled().is_empty() && start.elapsed() < SETTLE_MAX {
            if !self.receive(start.elapsed().clamp(POLL_MIN, POLL_MAX)).await {
                for session in self.unsettled() {
                    self.find_blockers(session).await;
                }
            }
        }
    }

    /// The running sessions that are not known to wait, directly or through others, only for idle ones.
    fn unsettled(&self) -> BTreeSet<usize> {
        let mut unsettled: BTreeSet<usize> =
            (0..self.sessions.len()).filter(|session| self.sessions[*session].running.is_some()).collect();
        while let Some(settled) = unsettled.iter().copied().find(|session| {
            let blockers = &self.sessions[*session].blockers;
            !blockers.is_empty() && blockers.is_disjoint(&unsettled)
        }) {
            unsettled.remove(&settled);
        }
        unsettled
    }

    async fn find_blockers(&mut self, session: usize) {
        let sql = format!("SELECT unnest(pg_blocking_pids({})) AS pid", self.sessions[session].pid);
        let response = self.sessions[CONTROL].connection.send_alone(&sql).await;
        if response.failure.is_some() {
            return self.record_control(Request::Statement(Statement::new(sql, Effect::Query)), response);
        }
        let pids = response.rows_of(0).iter().filter_map(|row| number(row, "pid"));
        let reported = pids.filter_map(|pid| self.sessions.iter().position(|other| other.pid == pid));
        // A prepared transaction has no process id, so any slow request is taken to wait for it.
        let is_prepared = |other: &usize| self.sessions[*other].block == Block::Prepared;
        let prepared = (0..self.sessions.len()).filter(|other| is_prepared(other) && !is_prepared(&session));
        let blockers: BTreeSet<usize> = reported.filter(|other| self.keeps_locks(*other)).chain(prepared).collect();
        if let Some(event) = self.sessions[session].running {
            self.history.events[event].was_blocked |= !blockers.is_empty();
        }
        self.sessions[session].blockers = blockers;
    }

    /// A session's locks may still be reported just after its COMMIT has returned.
    fn keeps_locks(&self, session: usize) -> bool {
        match session {
            CONTROL => self.sessions.iter().any(|other| other.gate.is_some()),
            _ => self.sessions[session].running.is_some() || self.sessions[session].block != Block::None,
        }
    }

    /// Records the next response. Returns false if none arrives in time.
    async fn receive(&mut self, limit: Duration) -> bool {
        let Ok(Some(joined)) = timeout(limit, self.responses.join_next()).await else { return false };
        let (event, response) = joined.expect("sending a request does not panic");
        let (session, has_failed) = (self.history.events[event].session, response.failure.is_some());
        self.is_broken |= response.is_missing();
        self.history.receive(event, response);
        let request = &self.history.events[event].request;
        self.sessions[session].end_request(request, has_failed);
        if has_failed || !matches!(request, Request::Statement(_)) || !self.keeps_locks(session) {
            self.forget_waits_for(session);
        }
        self.release_gate(session).await;
        true
    }

    fn forget_waits_for(&mut self, holder: usize) {
        for session in self.sessions.iter_mut().filter(|session| session.blockers.contains(&holder)) {
            session.blockers.clear();
        }
    }
}
