//! What COPY FROM needs of the session that runs it.

use bytes::Bytes;
use env::BoxFuture;
use sqlstate::{Notice, SqlResult};
use types::EvalContext;

/// The client, or a file of the server.
pub trait Source: Send {
    /// The next data; `None` at the end. If the future is dropped, the next call returns it.
    fn receive(&mut self) -> BoxFuture<'_, SqlResult<Option<Bytes>>>;
}

pub trait Session: Sync {
    /// The session's present settings and catalog, for a thread that parses.
    fn parse_scope(&self) -> Box<dyn ParseScope>;

    /// Queues notices for the client, from any thread.
    fn notifier(&self) -> Box<dyn Fn(Notice) + Send + Sync>;

    fn show_progress(&self, progress: Progress);
}

pub trait ParseScope: Send {
    fn eval(&self) -> EvalContext<'_>;
}

#[derive(Clone, Copy, Default)]
pub struct Progress {
    pub bytes: u64,
    pub rows: u64,
    /// The lines that the WHERE clause has rejected.
    pub rows_excluded: u64,
}
