//! Sorts many rows in short jobs, which can run in parallel.
//!
//! A sorted sample gives the bounds of *buckets* of about equal size. Each row is assigned to its bucket, and each bucket is sorted by
//! itself. Equal rows are told apart by their positions, so the sort is stable, and a frequent key fills several buckets.

use std::sync::Arc;

use sqlstate::SqlResult;

use super::{Entry, RowOrder, prefix_sort};
use crate::parallel::run_jobs;
use crate::{Batch, Context};

/// The rows of one job fit into the processor's cache.
const JOB_ROWS: usize = 8192;
const EAGER_JOB_ROWS: usize = 128;

const SAMPLES_PER_BUCKET: usize = 8;

/// A prime, whose multiples keep the sample from following a period of the rows.
const SAMPLE_SHIFT: usize = 7919;

struct Input {
    order: RowOrder,
    rows: Batch,
}

fn job_rows(ctx: &Context) -> usize {
    if ctx.fast_paths().are_eager() { EAGER_JOB_ROWS } else { JOB_ROWS }
}

/// False for rows that are sorted in one step.
pub fn is_needed(ctx: &Context, rows: usize) -> bool {
    rows > job_rows(ctx)
}

pub async fn sorted(ctx: &Context, order: &RowOrder, rows: &mut Batch) -> SqlResult<Vec<Entry>> {
    let (len, job_rows) = (rows.len(), job_rows(ctx));
    let input = Arc::new(Input { order: order.clone(), rows: std::mem::take(rows) });
    let bounds: Arc<[Entry]> = input.bounds(job_rows).into();
    let assign = |start: usize| {
        let (input, bounds) = (input.clone(), bounds.clone());
        move || Ok(Vec::from_iter((start..len.min(start + job_rows)).map(|row| input.assign(row, &bounds))))
    };
    let assigned = run_jobs(ctx, len, (0..len).step_by(job_rows).map(assign).collect()).await?;
    let mut sizes = vec![0; bounds.len() + 1];
    assigned.iter().flatten().for_each(|(_, bucket)| sizes[*bucket] += 1);
    let mut buckets = Vec::from_iter(sizes.into_iter().map(Vec::with_capacity));
    for (part, start) in assigned.into_iter().zip((0..).step_by(job_rows)) {
        ctx.yield_if_due().await?;
        part.into_iter()
            .zip(start..)
            .for_each(|((abbreviation, bucket), row)| buckets[bucket].push((abbreviation, row)));
    }
    let sort = |mut entries: Vec<Entry>| {
        let input = input.clone();
        move || {
            prefix_sort::sort(&input.order, &input.rows, &mut entries);
            Ok(entries)
        }
    };
    let mut entries = Vec::with_capacity(len);
    run_jobs(ctx, len, buckets.into_iter().map(sort).collect()).await?.into_iter().for_each(|it| entries.extend(it));
    *rows = Arc::into_inner(input).expect("the jobs have ended").rows;
    Ok(entries)
}

impl Input {
    fn entry(&self, row: usize) -> Entry {
        (self.order.abbreviation(self.rows.row(row)), row)
    }

    /// The first row of each bucket but the first.
    fn bounds(&self, bucket_rows: usize) -> Vec<Entry> {
        let step = bucket_rows / SAMPLES_PER_BUCKET;
        let sampled = (0..self.rows.len() / step).map(|number| number * step + number * SAMPLE_SHIFT % step);
        let mut sample = Vec::from_iter(sampled.map(|row| self.entry(row)));
        prefix_sort::sort(&self.order, &self.rows, &mut sample);
        sample.into_iter().step_by(SAMPLES_PER_BUCKET).skip(1).map(|(_, row)| self.entry(row)).collect()
    }

    /// The abbreviation of a row, and its bucket.
    fn assign(&self, row: usize, bounds: &[Entry]) -> (u64, usize) {
        let (abbreviation, _) = self.entry(row);
        let lower = bounds.partition_point(|bound| bound.0 < abbreviation);
        let later = &bounds[lower..];
        if later.first().is_none_or(|bound| bound.0 > abbreviation) {
            return (abbreviation, lower);
        }
        let is_reached = |bound: &Entry| {
            bound.0 == abbreviation
                && self.order.compare(self.rows.row(bound.1), self.rows.row(row)).then(bound.1.cmp(&row)).is_le()
        };
        (abbreviation, lower + later.partition_point(is_reached))
    }
}
