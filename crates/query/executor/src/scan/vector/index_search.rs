//! Measures the candidates of the index in the order of their lower bounds, until enough rows have passed and no candidate can
//! beat them. The more rows the filter rejects, the more clusters are read.

use std::collections::BTreeSet;

use env::Reservation;
use keyspace::Key;
use sqlstate::SqlResult;

use super::ranking::{Ranking, key_bytes};
use crate::scan::request::Request;
use crate::vector_index::{Candidates, SearchSettings};
use crate::{BATCH_ROWS, Context};

/// The least number of index entries that are read for each wanted row, and for each rejected one.
const ENTRIES_PER_WANTED: usize = 128;
const ENTRIES_PER_REJECTED: usize = 32;

/// The fewest rows that a request measures, if so many can matter.
const REQUEST_ROWS_MIN: usize = 32;

pub struct IndexSearch {
    settings: SearchSettings,
    /// The coordinates of the vector that is searched for.
    target: Vec<f32>,
    candidates: Option<Candidates>,
    seen: BTreeSet<Key>,
    /// The distances of all rows that have passed, in the terms of the candidates' bounds.
    scores: Vec<f32>,
    held: Reservation,
}

impl IndexSearch {
    pub fn new(ctx: &Context, settings: SearchSettings, target: Vec<f32>) -> IndexSearch {
        let (seen, scores, held) = (BTreeSet::new(), Vec::new(), ctx.reservation());
        IndexSearch { settings, target, candidates: None, seen, scores, held }
    }

    /// Finds the `count` best rows, including those that were returned. Returns false if that takes more than the settings allow.
    pub async fn find(
        &mut self,
        ctx: &Context,
        request: &Request<'_>,
        ranking: &mut Ranking,
        count: usize,
    ) -> SqlResult<bool> {
        let space = ranking.rows.format.space;
        let needed = count.saturating_mul(space.oversampling());
        loop {
            ctx.yield_if_due().await?;
            let candidates = match &mut self.candidates {
                Some(candidates) => candidates,
                none => none.insert(Candidates::open(ctx, &ranking.rows, &self.settings, &self.target).await?),
            };
            let cutoff = if self.scores.len() >= needed {
                Some(*self.scores.select_nth_unstable_by(needed - 1, f32::total_cmp).1)
            } else if self.settings.are_exceeded(self.seen.len(), self.held.bytes(), candidates.share_read()) {
                return Ok(false);
            } else {
                None
            };
            let rejected = self.seen.len() - self.scores.len();
            let entries = needed.saturating_mul(ENTRIES_PER_WANTED).saturating_add(rejected * ENTRIES_PER_REJECTED);
            let read = candidates.read(ctx, &ranking.rows, entries, cutoff.is_none()).await;
            if candidates.is_outdated(ctx) {
                self.candidates = None;
                continue;
            }
            read?;
            let rows = needed.max(self.seen.len()).clamp(REQUEST_ROWS_MIN, BATCH_ROWS);
            let mut keys = candidates.take(&ranking.rows.format, rows, cutoff);
            if keys.is_empty() {
                return Ok(true);
            }
            keys.retain(|key| self.seen.insert(key.clone()));
            self.held.grow(keys.iter().map(key_bytes).sum())?;
            let stored = ranking.rows.fetch(ctx, keys).await?;
            let measured = ranking.measure(ctx, request, stored).await?;
            for (row, value) in measured {
                if ranking.add(row)? {
                    self.scores.extend(space.coordinates(&value).map(|point| space.score(&point, &self.target)));
                }
            }
        }
    }
}
