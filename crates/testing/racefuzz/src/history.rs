//! What the sessions of a round have sent and received, and its printed form.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::script::{CONTROL, Isolation, Request};

const PRINTED_ROWS_MAX: usize = 12;

/// The text of each value, by column name.
pub type Row = BTreeMap<String, Option<String>>;

pub fn number(row: &Row, column: &str) -> Option<usize> {
    row.get(column)?.as_ref()?.parse().ok()
}

/// Prints the values that are not NULL.
pub fn show(row: &Row) -> String {
    let mut values: Vec<_> = row.iter().filter_map(|(name, value)| Some((name.as_str(), value.as_ref()?))).collect();
    values.sort_by_key(|(name, _)| !matches!(*name, "id" | "v"));
    let values: Vec<String> = values.iter().map(|(name, value)| format!("{name}={value}")).collect();
    format!("({})", values.join(" "))
}

/// Bounds on when something happened, on a logical clock that ticks at each request and response.
#[derive(Clone, Copy, Debug)]
pub struct Interval {
    pub start: usize,
    pub end: usize,
}

impl Interval {
    pub const NEVER: Interval = Interval { start: usize::MAX, end: usize::MAX };

    pub fn precedes(self, other: Interval) -> bool {
        self.end < other.start
    }
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum Failure {
    #[error("ERROR {code}: {message}")]
    Sql { code: String, message: String },
    #[error("lost connection: {0}")]
    Disconnected(String),
    #[error("no response")]
    Hang,
}

/// Statements are identified by their position in the request.
#[derive(Clone, Debug, Default)]
pub struct Response {
    pub rows: BTreeMap<usize, Vec<Row>>,
    /// The last COMMIT of a routine that has succeeded.
    pub committed: Option<usize>,
    /// The statements of a routine that an EXCEPTION block has rolled back.
    pub caught: BTreeSet<usize>,
    pub failure: Option<Failure>,
}

impl Response {
    pub fn failed(failure: Failure) -> Response {
        Response { failure: Some(failure), ..Response::default() }
    }

    pub fn rows_of(&self, position: usize) -> &[Row] {
        self.rows.get(&position).map_or(&[], Vec::as_slice)
    }

    pub fn code(&self) -> Option<&str> {
        match &self.failure {
            Some(Failure::Sql { code, .. }) => Some(code),
            _ => None,
        }
    }

    pub fn is_missing(&self) -> bool {
        matches!(self.failure, Some(Failure::Hang | Failure::Disconnected(_)))
    }
}

#[derive(Clone, Debug)]
pub struct Event {
    pub session: usize,
    pub request: Request,
    pub time: Interval,
    /// The request cannot have passed its gate before this time.
    pub resumed: usize,
    /// The server has reported that the request waits for a lock.
    pub was_blocked: bool,
    pub response: Response,
}

#[derive(Clone, Debug)]
pub struct History {
    pub levels: Vec<Isolation>,
    /// In the order in which they were sent.
    pub events: Vec<Event>,
    clock: usize,
}

impl History {
    pub fn new(levels: Vec<Isolation>) -> History {
        History { levels, events: Vec::new(), clock: 0 }
    }

    /// Records a request that is about to be sent, and returns its position.
    pub fn send(&mut self, session: usize, request: Request) -> usize {
        self.clock += 1;
        let time = Interval { start: self.clock, end: usize::MAX };
        let response = Response::failed(Failure::Hang);
        self.events.push(Event { session, request, time, resumed: time.start, was_blocked: false, response });
        self.events.len() - 1
    }

    /// Records that the gate of a request is about to be released.
    pub fn resume(&mut self, event: usize) {
        self.clock += 1;
        self.events[event].resumed = self.clock;
    }

    pub fn receive(&mut self, event: usize, response: Response) {
        self.clock += 1;
        self.events[event].time.end = self.clock;
        self.events[event].response = response;
    }

    /// Whether the outcome of every request is known.
    pub fn is_complete(&self) -> bool {
        self.events.iter().all(|event| !event.response.is_missing() && event.response.code() != Some("40003"))
    }
}

fn session_name(session: usize) -> String {
    if session == CONTROL { "control".into() } else { format!("s{session}") }
}

impl fmt::Display for History {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (session, level) in self.levels.iter().enumerate().skip(1) {
            writeln!(out, "/* {} */ {};", session_name(session), level.command())?;
        }
        let events = self.events.iter().enumerate();
        let moments: BTreeSet<_> = events.flat_map(|(at, it)| [(it.time.start, at), (it.time.end, at)]).collect();
        for (moment, position) in moments {
            let Event { session, request, time, response, .. } = &self.events[position];
            let (name, overlaps) = (session_name(*session), time.end > time.start + 1);
            if moment == time.start {
                writeln!(out, "/* {position} {name} */ {};{}", request.sql(), if overlaps { " -- waits" } else { "" })?;
                continue;
            }
            if overlaps {
                writeln!(out, "-- {position} {name} ends")?;
            }
            write!(out, "{response}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Response {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, rows) in &self.rows {
            let shown: Vec<String> = rows.iter().take(PRINTED_ROWS_MAX).map(show).collect();
            let more = if rows.len() > shown.len() { " …" } else { "" };
            writeln!(out, "    -- {position}: {}{more}", shown.join(" "))?;
        }
        self.caught.iter().try_for_each(|position| writeln!(out, "    -- {position}: failed"))?;
        self.committed.iter().try_for_each(|position| writeln!(out, "    -- {position}: committed"))?;
        self.failure.iter().try_for_each(|failure| writeln!(out, "    -- {failure}"))
    }
}
