//! Hash joins and nested-loop joins.
//!
//! Both materialise the right input and stream the left one. A hash join pairs a left row with the right rows that have
//! the same key, a nested-loop join with all of them.

use catalog::SqlResult;
use expr::{Datum, Expr, Row};
use planner::plan::{self, JoinKind, Node};

use super::key_hint::{HINTED_KEYS_MAX, KeyHint};
use super::{open_for, virtual_scan};
use crate::deferred_error::DeferredError;
use crate::expressions::{Evaluator, Predicate};
use crate::hash_key::{KeyMap, has_null};
use crate::operator::BufferedInput;
use crate::plan_ref::node_part;
use crate::{Batch, BoxOperator, Context, Demand, HeldRows, NextBatch, Operator, PlanRef, Scope};

pub struct Join {
    node: PlanRef<plan::Join>,
    left: BufferedInput,
    right: BoxOperator,
    left_keys: Vec<PlanRef<Expr>>,
    right_keys: Vec<PlanRef<Expr>>,
    key_evaluator: Evaluator,
    left_hint: Option<KeyHint>,
    right_hint: Option<KeyHint>,
    condition: JoinCondition,
    demand: Demand,
    build: Option<BuildSide>,
    probe: Option<Probe>,
    error: DeferredError,
}

/// The materialised right input.
struct BuildSide {
    rows: HeldRows,
    /// `None` in a nested-loop join.
    index: Option<HashIndex>,
    /// For RIGHT and FULL joins: whether each row has been returned.
    returned: Vec<bool>,
    /// The next row to check for having had no match.
    unmatched_from: usize,
}

/// Links the rows of each key in input order.
struct HashIndex {
    /// The first and the last row of each key.
    chains: KeyMap<(usize, usize)>,
    next: Vec<Option<usize>>,
}

/// A left row that is being paired with right rows.
struct Probe {
    left: Row,
    candidate: Option<usize>,
    has_match: bool,
}

impl Join {
    pub fn open(plan: &PlanRef, scope: &Scope, demand: &Demand) -> SqlResult<Join> {
        let node = node_part!(plan, Node::Join(join) => join);
        let keys = node.map(|join| join.equal.as_slice());
        // An outer join needs all rows of the side that it preserves. A hint for the right side reads ahead on the left.
        let left_hint = KeyHint::new(&node.left, keys.iter().map(|key| &key.left))
            .filter(|_| matches!(node.kind, JoinKind::Inner | JoinKind::Right | JoinKind::Semi));
        let right_hint = KeyHint::new(&node.right, keys.iter().map(|key| &key.right)).filter(|_| {
            left_hint.is_none() && !matches!(node.kind, JoinKind::Right | JoinKind::Full) && node.left.is_repeatable()
        });
        let open_input = |input: PlanRef, hint: &Option<KeyHint>, demand: &Demand| match hint {
            Some(_) => Ok(scope.measured(&input, virtual_scan::open(&input, hint.clone(), demand))),
            None => open_for(&input, scope, demand),
        };
        Ok(Join {
            left: BufferedInput::new(open_input(plan.input(0), &left_hint, demand)?),
            right: open_input(plan.input(1), &right_hint, &Demand::default())?,
            left_hint,
            right_hint,
            left_keys: keys.each().map(|key| key.map(|key| &key.left)).collect(),
            right_keys: keys.each().map(|key| key.map(|key| &key.right)).collect(),
            key_evaluator: Evaluator::for_exprs(keys.iter().flat_map(|key| [&key.left, &key.right])),
            condition: JoinCondition::new(node.try_map(|join| join.condition.as_ref())),
            demand: demand.clone(),
            build: None,
            probe: None,
            error: DeferredError::default(),
            node,
        })
    }

    /// Reads the right input. If either input is small, the other one gets its keys as a hint.
    async fn start(&mut self, ctx: &Context) -> SqlResult<BuildSide> {
        if let Some(hint) = &self.right_hint
            && let Some(left) = self.left.peek_all(ctx, HINTED_KEYS_MAX).await?
        {
            hint.set(self.key_evaluator.batch(ctx, &self.left_keys, &left).await?.iter());
        }
        let build = self.build(ctx).await?;
        if let Some(hint) = self.left_hint.as_ref().filter(|_| build.rows.len() <= HINTED_KEYS_MAX) {
            let right = Batch::from(build.rows.rows().to_vec());
            hint.set(self.key_evaluator.batch(ctx, &self.right_keys, &right).await?.iter());
        }
        Ok(build)
    }

    async fn build(&mut self, ctx: &Context) -> SqlResult<BuildSide> {
        let mut rows = HeldRows::new(ctx);
        let mut index = (!self.right_keys.is_empty()).then(|| HashIndex {
            chains: KeyMap::new(ctx, self.right_keys.iter().map(|key| key.ty())),
            next: Vec::new(),
        });
        while let Some(batch) = self.right.next(ctx).await? {
            ctx.yield_if_due().await?;
            if let Some(index) = &mut index {
                let keys = self.key_evaluator.batch(ctx, &self.right_keys, &batch).await?;
                keys.iter().try_for_each(|key| index.push(key))?;
            }
            rows.extend(batch.into_rows())?;
        }
        let preserves_right = matches!(self.node.kind, JoinKind::Right | JoinKind::Full);
        let returned = vec![false; if preserves_right { rows.len() } else { 0 }];
        Ok(BuildSide { rows, index, returned, unmatched_from: 0 })
    }

    /// Joins left rows until the batch is full or the demand is met.
    async fn fill(&mut self, ctx: &Context, output: &mut Batch) -> SqlResult<()> {
        let (kind, right_width) = (self.node.kind, self.node.right.fields.len());
        let build = self.build.as_mut().expect("the right side is read first");
        while !output.is_full() {
            ctx.step().await?;
            let Some(probe) = &mut self.probe else {
                if self.left.is_drained() && output.len() >= self.demand.rows() {
                    break;
                }
                let Some(left) = self.left.next_row(ctx).await? else { break };
                let key = self.key_evaluator.row(ctx, &self.left_keys, &left).await?;
                self.probe = Some(Probe { candidate: build.first_candidate(&key), left, has_match: false });
                continue;
            };
            let Some(candidate) = probe.candidate else {
                output.extend(left_only(kind, std::mem::take(&mut probe.left), probe.has_match, right_width));
                self.probe = None;
                continue;
            };
            probe.candidate = build.candidate_after(candidate);
            let Some(joined) = self.condition.join(ctx, &probe.left, &build.rows.rows()[candidate]).await? else {
                continue;
            };
            probe.has_match = true;
            if let Some(returned) = build.returned.get_mut(candidate) {
                *returned = true;
            }
            match kind.returns_right() {
                true => output.push(joined),
                false => probe.candidate = None,
            }
        }
        Ok(())
    }
}

impl HashIndex {
    /// Adds the next row. A key with a NULL equals no other.
    fn push(&mut self, key: &[Datum]) -> SqlResult<()> {
        let row = self.next.len();
        self.next.push(None);
        if !has_null(key)
            && let ((_, last), false) = self.chains.entry(key, || Ok((row, row)))?
        {
            self.next[std::mem::replace(last, row)] = Some(row);
        }
        Ok(())
    }
}

impl BuildSide {
    fn first_candidate(&mut self, key: &[Datum]) -> Option<usize> {
        match &mut self.index {
            Some(index) => index.chains.get(key).map(|(first, _)| *first),
            None => (!self.rows.rows().is_empty()).then_some(0),
        }
    }

    fn candidate_after(&self, row: usize) -> Option<usize> {
        match &self.index {
            Some(index) => index.next[row],
            None => Some(row + 1).filter(|next| *next < self.rows.len()),
        }
    }

    /// The next rows that matched no left row, null-extended on the left.
    fn unmatched(&mut self, left_width: usize) -> Option<Batch> {
        let mut batch = Batch::default();
        while !batch.is_full() && self.unmatched_from < self.returned.len() {
            if !self.returned[self.unmatched_from] {
                let right = self.rows.rows()[self.unmatched_from].iter().cloned();
                batch.push(std::iter::repeat_n(Datum::Null, left_width).chain(right).collect());
            }
            self.unmatched_from += 1;
        }
        batch.non_empty()
    }
}

impl Operator for Join {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if self.build.is_none() {
                self.build = Some(self.start(ctx).await?);
            }
            self.error.raise()?;
            let mut output = Batch::default();
            let outcome = self.fill(ctx, &mut output).await;
            let joined = self.error.batch(output, outcome)?;
            Ok(joined.or_else(|| self.build.as_mut()?.unmatched(self.node.left.fields.len())))
        })
    }
}

/// The optional condition of a join, over the left row followed by the right row.
pub struct JoinCondition(Option<Predicate>);

impl JoinCondition {
    pub fn new(condition: Option<PlanRef<Expr>>) -> JoinCondition {
        JoinCondition(condition.map(Predicate::new))
    }

    /// The concatenation of the two rows, if it satisfies the condition.
    pub async fn join(&mut self, ctx: &Context, left: &[Datum], right: &[Datum]) -> SqlResult<Option<Row>> {
        let joined = [left, right].concat();
        Ok(match &mut self.0 {
            Some(condition) => condition.holds(ctx, &joined).await?.then_some(joined),
            None => Some(joined),
        })
    }
}

/// The row that a left row yields by itself, after all its matches have been looked for.
pub fn left_only(kind: JoinKind, mut left: Row, has_match: bool, right_width: usize) -> Option<Row> {
    match (kind, has_match) {
        (JoinKind::Semi, true) | (JoinKind::Anti, false) => Some(left),
        (JoinKind::Left | JoinKind::Full, false) => {
            left.resize(left.len() + right_width, Datum::Null);
            Some(left)
        }
        _ => None,
    }
}
