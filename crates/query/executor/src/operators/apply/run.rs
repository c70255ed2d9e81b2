//! One run of a subquery, which may begin before its outer row's turn.

use env::Reservation;
use sqlstate::SqlResult;

use crate::{Batch, BoxOperator, Context, Demand, NextBatch, Operator};

/// The operators of a subquery, which serve one run after another.
pub struct Tree {
    pub root: BoxOperator,
    pub demand: Demand,
    /// The [`Scope::runs`](crate::Scope::runs) with which it was opened.
    pub runs: usize,
    pub is_reusable: bool,
}

/// Returns the same rows as its tree.
pub struct Run {
    /// The rows that were computed ahead of the consumer.
    ahead: Batch,
    _held: Option<Reservation>,
    /// Once the run is complete, this is reset or absent.
    tree: Option<Tree>,
    /// `ahead` has all that the consumer can need.
    is_complete: bool,
}

/// How many rows a run computes ahead of its consumer.
#[derive(Clone, Copy)]
pub struct Lead {
    pub rows: usize,
    /// These rows are enough to decide the subquery's value.
    pub is_final: bool,
}

impl Run {
    pub fn new(tree: Tree) -> Run {
        Run { ahead: Batch::default(), _held: None, tree: Some(tree), is_complete: false }
    }

    pub async fn start(ctx: &Context, mut tree: Tree, lead: Lead) -> SqlResult<Run> {
        let (mut ahead, mut held, mut has_ended) = (Batch::default(), ctx.reservation(), false);
        while ahead.len() < lead.rows && !has_ended {
            let batch = tree.root.next(ctx).await?.unwrap_or_default();
            has_ended = batch.is_empty();
            held.grow(batch.bytes())?;
            ahead.append(batch);
        }
        tree.demand.set(usize::MAX);
        let mut run = Run { ahead, _held: Some(held), ..Run::new(tree) };
        if has_ended || lead.is_final {
            run.complete();
        }
        Ok(run)
    }

    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Tells the operators that the consumer reads all further rows.
    pub fn demand_all(&self) {
        self.tree.iter().for_each(|tree| tree.demand.set(usize::MAX));
    }

    /// Ends a run that has not failed. Returns its tree if that can run again.
    pub fn finish(mut self) -> Option<Tree> {
        self.complete();
        self.tree
    }

    /// Releases what the operators hold, once they have no more rows that the consumer needs.
    pub fn complete(&mut self) {
        if !std::mem::replace(&mut self.is_complete, true) {
            self.tree.take_if(|tree| !(tree.is_reusable && tree.root.reset()));
        }
    }
}

impl Operator for Run {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        match (std::mem::take(&mut self.ahead).non_empty(), &mut self.tree) {
            (None, Some(tree)) if !self.is_complete => tree.root.next(ctx),
            (rows, _) => NextBatch::Ready(Ok(rows)),
        }
    }
}
