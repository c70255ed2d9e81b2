//! The event trigger, the extension script and the job within which a session's statement runs.

use std::sync::Arc;

use env::sync::Mutex;
use types::{Oid, Row};

#[derive(Default)]
pub struct DdlScope {
    pub event: Scoped<EventData>,
    pub script: Scoped<RunningScript>,
    /// The job whose ALTER TABLE CONCURRENTLY the session runs.
    pub rewrite_job: Scoped<jobs::Job>,
}

/// The results of the functions `pg_event_trigger_…`.
#[derive(Default)]
pub struct EventData {
    pub commands: Vec<Row>,
    pub dropped: Option<Vec<Row>>,
    /// The table, and the reasons as bits.
    pub rewrite: Option<(Oid, i32)>,
}

pub struct RunningScript {
    pub extension: Oid,
    /// The arguments of its calls of `pg_extension_config_dump`.
    pub dumped: Mutex<Vec<(Oid, String)>>,
}

/// A value that holds for the duration of a call.
pub struct Scoped<T>(Mutex<Option<Arc<T>>>);

/// Restores the value of the enclosing call when dropped.
#[must_use]
pub struct Entered<'a, T> {
    scoped: &'a Scoped<T>,
    outer: Option<Arc<T>>,
}

impl<T> Scoped<T> {
    pub fn get(&self) -> Option<Arc<T>> {
        self.0.lock().clone()
    }

    pub fn enter(&self, value: Arc<T>) -> Entered<'_, T> {
        Entered { scoped: self, outer: self.0.lock().replace(value) }
    }
}

impl<T> Default for Scoped<T> {
    fn default() -> Scoped<T> {
        Scoped(Mutex::new(None))
    }
}

impl<T> Drop for Entered<'_, T> {
    fn drop(&mut self) {
        *self.scoped.0.lock() = self.outer.take();
    }
}
