//! The committed changes of some tables, as whole transactions in commit order.
//!
//! A stream advances in *rounds*. A round takes a timestamp, reads the changes up to it from all ranges, and sorts them by
//! their commit timestamps, which are unique. Reading forbids later commits at or below that timestamp, so it is then
//! *resolved*. The stream keeps no state but that position, so it can continue on any node.
//!
//! ```text
//!             position @10             the round reads up to @20
//!   range 1 ───────┼───── a@12 ────────── b@17 ───┼─── e@23
//!   range 2 ───────┼─────────── c@15 ──── d@17 ───┼───
//! ```
//!
//! This round yields the transactions `{a}`, `{c}` and `{b, d}`, and resolves `@20`. The next round finds `e`.
//!
//! A transaction appears as the net effect of each of its [`phases`] on each row, which its change notes refine.
//! `docs/internals/changes.md` describes the design.

mod additions;
mod catalog_notes;
mod constraints;
mod departures;
mod event;
mod exclusions;
mod graph;
mod lineage;
mod moves;
mod order;
mod pairs;
mod phases;
mod rewrite;
mod round;
mod schema;
mod sorter;
mod source;
mod style;
mod transaction;
mod view;

use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::Duration;

use keyspace::Timestamp;
use sqlstate::SqlResult;
use txn::CatalogTimestamp;

pub(crate) use self::event::{Change, Event, Selection, Truncated};
pub(crate) use self::pairs::RowPairs;
pub(crate) use self::round::Round;
use self::round::RoundBuilder;
use self::schema::Schema;
pub(crate) use self::source::{TableScan, TableSource};
pub use self::style::TextStyle;
use crate::service::Service;

/// The age of a timestamp when it is read. A transaction that is still open then has to commit at a later one.
const SETTLE: Duration = Duration::from_millis(400);

/// The additional pause after a round without changes.
const IDLE_PAUSE: Duration = Duration::from_millis(500);

const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The most history in one round, which bounds its temporary file.
const ROUND_MS_MAX: u64 = 3_600_000;

pub(crate) struct ChangeStream {
    service: Arc<Service>,
    selection: Arc<dyn Selection>,
    id: u64,
    /// Everything at or below it was in earlier rounds.
    position: Timestamp,
    /// The schema at `position`, once it is loaded.
    schema: Option<Arc<Schema>>,
    /// The pause before the next round; `None` while the stream is catching up.
    pause: Option<Duration>,
}

impl ChangeStream {
    /// The caller protects the history from `position` on. `name` is unique among the streams of the cluster.
    pub fn new(service: &Arc<Service>, name: &str, selection: Arc<dyn Selection>, position: Timestamp) -> ChangeStream {
        let id = foldhash::fast::FixedState::default().hash_one(name);
        ChangeStream { service: service.clone(), selection, id, position, schema: None, pause: Some(Duration::ZERO) }
    }

    pub fn position(&self) -> Timestamp {
        self.position
    }

    /// Continues at a later position.
    pub fn skip_to(&mut self, position: Timestamp) {
        assert!(position > self.position, "a stream does not go back");
        (self.position, self.schema) = (position, None);
    }

    /// Waits for the next round, which may be empty. It continues to wait while the cluster is unavailable.
    pub async fn next_round(&mut self) -> SqlResult<Round> {
        loop {
            match self.try_next_round().await {
                Err(error) if jobs::is_transient(&error) => tracing::debug!(%error, "a change stream is waiting"),
                outcome => return outcome,
            }
            self.service.env.sleep(RETRY_PAUSE).await;
        }
    }

    async fn try_next_round(&mut self) -> SqlResult<Round> {
        self.service.env.sleep(self.pause.unwrap_or_default()).await;
        let until = self.service.txn.timestamp().await?;
        self.service.env.sleep(self.pause.map_or(Duration::ZERO, |_| SETTLE)).await;
        let round = self.read_until(until).await?;
        let pause = if round.is_empty() { IDLE_PAUSE } else { Duration::ZERO };
        self.pause = (round.resolved() == until.at).then_some(pause);
        Ok(round)
    }

    /// Reads a round that ends at `until`, or earlier if that is far ahead.
    pub async fn read_until(&mut self, until: CatalogTimestamp) -> SqlResult<Round> {
        let (service, after) = (&*self.service, self.position);
        let first = match &self.schema {
            Some(schema) => schema.clone(),
            None => Arc::new(Schema::new(service.catalog_at(after).await?, &self.selection)?),
        };
        let mut end = Timestamp::new(after.unix_ms() + ROUND_MS_MAX, 0);
        if end < until.at {
            // Nothing commits within a jump of the oracle, which may be months long.
            end = service.txn.oracle().jumps().await?.skip(end);
        }
        let mut at = until.at.min(end).max(after);
        let mut schemas = vec![first];
        if until.unsettled || until.catalog > after {
            at = schema::read_versions(service, &self.selection, self.id, (after, at), &mut schemas).await?;
        }
        let last = schemas.last().cloned();
        let round = RoundBuilder::new(service, schemas, self.selection.notes()).read(self.id, after, at).await?;
        (self.position, self.schema) = (at, last);
        Ok(round)
    }
}
