//! Measures the candidates of the index in the order of their lower bounds, until enough rows have passed and no candidate can
//! beat them, or be within the bound on the distance. The more rows the filter rejects, the more clusters are read.

use std::collections::BTreeSet;
use std::sync::Arc;

use env::Reservation;
use keyspace::Key;
use sqlstate::SqlResult;

use super::ranking::{Ranking, key_bytes};
use crate::approximation::Approximation;
use crate::scan::request::Request;
use crate::vector_index::{Candidates, SearchSettings};
use crate::{BATCH_ROWS, Context};

/// The least number of index entries that are read for each wanted row, and for each rejected one.
const ENTRIES_PER_WANTED: usize = 128;
const ENTRIES_PER_REJECTED: usize = 32;

/// The fewest rows that a request measures, if so many can matter.
const REQUEST_ROWS_MIN: usize = 32;

/// The candidates that are kept for each row of a request. If they run out, the search starts again with so many times as many.
const CAPACITY_FACTOR: usize = 8;

/// The share of accepted rows is judged from so many rows on. It is extrapolated to at least so many wanted ones, so that a search
/// that finds none uses little of its budget.
const SAMPLE_ROWS_MIN: usize = 16;
const WANTED_ROWS_MIN: usize = 16;

/// An exact plan loads all vectors that are stored outside their rows, which takes so many times as long.
const LARGE_VALUE_FACTOR: f64 = 8.0;

pub struct IndexSearch {
    settings: SearchSettings,
    /// The coordinates of the vector that is searched for.
    target: Vec<f32>,
    /// The consumer wants no row with this score or a higher one.
    bound: Option<f32>,
    approximation: Option<Arc<Approximation>>,
    /// The rows that the LIMIT needed at first.
    wanted: usize,
    candidates: Option<Candidates>,
    capacity: usize,
    seen: BTreeSet<Key>,
    /// The distances of all rows that have passed, in the terms of the candidates' bounds.
    scores: Vec<f32>,
    held: Reservation,
}

impl IndexSearch {
    pub fn new(
        ctx: &Context,
        settings: SearchSettings,
        target: Vec<f32>,
        bound: Option<f32>,
        approximation: Option<Arc<Approximation>>,
    ) -> IndexSearch {
        IndexSearch {
            settings,
            target,
            bound,
            wanted: approximation.as_ref().map_or(0, |it| it.lacking.rows()),
            approximation,
            candidates: None,
            capacity: 0,
            seen: BTreeSet::new(),
            scores: Vec::new(),
            held: ctx.reservation(),
        }
    }

    /// Finds the `count` best rows, including those that were `returned`. Returns false if that takes more than the settings allow, or
    /// more than the exact plan.
    pub async fn find(
        &mut self,
        ctx: &Context,
        request: &Request<'_>,
        ranking: &mut Ranking,
        count: usize,
        returned: usize,
    ) -> SqlResult<bool> {
        let space = ranking.rows.format.space;
        let needed = count.saturating_mul(space.oversampling());
        if returned >= SAMPLE_ROWS_MIN.max(self.wanted.saturating_mul(2))
            && self.is_over_budget(ctx, request, self.seen.len())
        {
            return Ok(false);
        }
        loop {
            ctx.yield_if_due().await?;
            let rejected = self.seen.len() - self.scores.len();
            let is_over_budget = rejected >= SAMPLE_ROWS_MIN && self.is_over_budget(ctx, request, rejected);
            let candidates = match &mut self.candidates {
                Some(candidates) => candidates,
                none => {
                    self.capacity = self.capacity.max(needed).max(REQUEST_ROWS_MIN).saturating_mul(CAPACITY_FACTOR);
                    let (settings, target) = (&self.settings, &self.target);
                    let opened = Candidates::open(ctx, &ranking.rows, settings, target, self.capacity, self.bound);
                    none.insert(opened.await?)
                }
            };
            let cutoff = if self.scores.len() >= needed {
                Some(*self.scores.select_nth_unstable_by(needed - 1, f32::total_cmp).1)
            } else if self.settings.are_exceeded(self.seen.len(), self.held.bytes(), candidates.share_read())
                // The search is near its end if all candidates within the bound are known.
                || is_over_budget && (self.bound.is_none() || candidates.has_dropped(self.bound))
            {
                return Ok(false);
            } else {
                self.bound
            };
            let entries = needed.saturating_mul(ENTRIES_PER_WANTED).saturating_add(rejected * ENTRIES_PER_REJECTED);
            let read = candidates.read(ctx, &ranking.rows, entries, cutoff).await;
            if candidates.is_outdated(ctx) {
                self.candidates = None;
                continue;
            }
            read?;
            let rows = needed.max(self.seen.len()).clamp(REQUEST_ROWS_MIN, BATCH_ROWS);
            let mut keys = candidates.take(&ranking.rows.format, rows, cutoff);
            if keys.is_empty() {
                if !candidates.has_dropped(cutoff) {
                    return Ok(true);
                }
                self.candidates = None;
            }
            keys.retain(|key| self.seen.insert(key.clone()));
            self.held.grow(keys.iter().map(key_bytes).sum())?;
            // The keys of one range are then read in one call.
            keys.sort_unstable();
            let stored = ranking.rows.fetch(ctx, keys).await?;
            let measured = ranking.measure(ctx, request, stored).await?;
            for (row, value) in measured {
                let score = space.coordinates(&value).map(|point| space.score(&point, &self.target));
                if self.bound.is_none_or(|bound| score.is_some_and(|score| score < bound)) && ranking.add(row)? {
                    self.scores.extend(score);
                }
            }
        }
    }

    /// Whether the exact plan is faster than the rest of the search, judging by the result of so many `tried` rows.
    fn is_over_budget(&self, ctx: &Context, request: &Request<'_>, tried: usize) -> bool {
        let Some(approximation) = &self.approximation else { return false };
        let found = match request.limit {
            Some(_) => self.scores.len(),
            None => self.wanted.saturating_sub(approximation.lacking.rows()),
        };
        let is_outside = 4 * self.target.len() >= ctx.txn().knobs().large_value_bytes;
        let budget = approximation.budget * if is_outside { LARGE_VALUE_FACTOR } else { 1.0 };
        approximation.is_incomplete()
            || tried as f64 * self.wanted.max(WANTED_ROWS_MIN) as f64 > budget * (found + 1) as f64
    }
}
