//! Pairs left rows with the right rows that have their keys.

use planner::plan;
use sqlstate::{SqlError, SqlResult};
use types::Datum;

use super::JoinCondition;
use super::condition::padding;
use crate::{Batch, Context};

/// The right rows of a join, by position.
pub trait Candidates: Send {
    fn first_candidate(&mut self, key: &[Datum]) -> Option<usize>;

    /// The next row that may have the key which was looked up last.
    fn candidate_after(&self, row: usize) -> Option<usize>;

    /// The values of a candidate; `None` if it has another key after all.
    fn values(&mut self, row: usize) -> SqlResult<Option<&[Datum]>>;

    fn mark_returned(&mut self, row: usize);
}

/// The left rows that are being joined.
#[derive(Default)]
pub struct Probe {
    pub rows: Batch,
    /// The keys of the rows before the first whose key fails, and that error.
    pub keys: Batch,
    pub failure: Option<SqlError>,
    pub position: usize,
    /// For the row at `position`, once it has been looked up: its next candidate, and whether one has matched.
    pub current: Option<(Option<usize>, bool)>,
    /// The number of rows at which the output is full.
    pub output_max: usize,
}

impl Probe {
    /// Joins the rows before `end`, until the output is full.
    pub async fn join(
        &mut self,
        ctx: &Context,
        node: &plan::Join,
        end: usize,
        table: &mut impl Candidates,
        condition: &mut JoinCondition,
        output: &mut Batch,
    ) -> SqlResult<()> {
        let (kind, left_width) = (node.kind, node.left.width());
        while self.position < end && output.len() < self.output_max {
            ctx.step().await?;
            let (left, carried) = self.rows.row(self.position).split_at(left_width);
            let (next, has_match) =
                self.current.get_or_insert_with(|| (table.first_candidate(self.keys.row(self.position)), false));
            if let Some(candidate) = *next {
                *next = table.candidate_after(candidate);
                if let Some(right) = table.values(candidate)?
                    && (condition.is_absent() || condition.holds(ctx, left, right).await?)
                {
                    *has_match = true;
                    match kind.returns_right() {
                        true => output.push_parts(&[left, right, carried]),
                        false => *next = None,
                    }
                    table.mark_returned(candidate);
                }
            }
            if next.is_none() {
                if let Some(nulls) = padding(kind, *has_match, node.right.width()) {
                    let nulls = std::iter::repeat_n(Datum::Null, nulls);
                    output.push(left.iter().cloned().chain(nulls).chain(carried.iter().cloned()));
                }
                (self.position, self.current) = (self.position + 1, None);
            }
        }
        Ok(())
    }
}
