//! Hash indexes over the buffered rows of a CTE, for a filter that looks rows up in each run of a subquery.
//!
//! An index grows with the buffer, so the CTE is still computed only as far as it is read. It only omits rows that the filter
//! would reject, and the filter tests the others. If it does not fit into memory, the filter gets all rows.

use functions::Expr;
use planner::plan::JoinKey;
use planner::plan::expression::{is_row_free, is_volatile, reads_settings};
use planner::plan::failure::{can_fail, equate_alike};
use sqlstate::SqlResult;
use types::key_index::KeyIndex;
use types::{Datum, Row};

use crate::eval::may_wait;
use crate::hash_key::has_null;
use crate::spill::{LastBlock, Meter, Spool, WorkMemory};
use crate::{BATCH_ROWS, Context, PlanRef};

/// The equalities of a filter that an index can serve.
pub struct Probe {
    /// It identifies the index.
    condition: PlanRef<Expr>,
    /// The two sides of each equality: one over a row of the CTE, and one without columns.
    keys: Vec<PlanRef<Expr>>,
    values: Vec<PlanRef<Expr>>,
}

impl Probe {
    pub fn of(condition: PlanRef<Expr>) -> Option<Probe> {
        let terms = condition.map(|condition| match condition {
            Expr::And(terms) => &terms[..],
            only => std::slice::from_ref(only),
        });
        let equalities = terms.each().filter_map(|term| sides(&term, 0, 1).or_else(|| sides(&term, 1, 0)));
        let (keys, values): (Vec<_>, Vec<_>) = equalities.unzip();
        (!keys.is_empty() && !is_volatile(&condition)).then_some(Probe { condition, keys, values })
    }

    /// The key to look up. `None` if computing it fails, which is for the filter to report.
    pub fn wanted_key(&self, ctx: &Context) -> Option<Row> {
        self.values.iter().map(|value| value.eval(&[], &ctx.eval()).ok()).collect()
    }
}

/// The operands of an equality at these positions, if the first can be the key of an index and the second its value.
fn sides(term: &PlanRef<Expr>, key: usize, value: usize) -> Option<(PlanRef<Expr>, PlanRef<Expr>)> {
    let operand = |position: usize| {
        term.try_map(|term| match term {
            Expr::Call { function, args, .. } if JoinKey::hashes(*function) => args.get(position),
            _ => None,
        })
    };
    let (key, value) = (operand(key)?, operand(value)?);
    let is_fixed = !is_row_free(&key) && !can_fail(&key) && !key.any(&mut |part| matches!(part, Expr::Param { .. }));
    let hash_alike = equate_alike(key.ty().collation, value.ty().collation) && !key.ty().is_row();
    (is_fixed && is_row_free(&value) && hash_alike && !may_wait(term) && !reads_settings(term)).then_some((key, value))
}

/// The indexes of one CTE, by their conditions. `None` stands for one that did not fit.
#[derive(Default)]
pub struct CteIndexes(Vec<(PlanRef<Expr>, Option<CteIndex>)>);

impl CteIndexes {
    /// The index for `probe`, over all of `rows`.
    pub async fn updated(&mut self, ctx: &Context, probe: &Probe, rows: &Spool) -> SqlResult<Option<&mut CteIndex>> {
        let known = self.0.iter().position(|(condition, _)| std::ptr::eq::<Expr>(&**condition, &*probe.condition));
        let position = known.unwrap_or_else(|| {
            self.0.push((probe.condition.clone(), Some(CteIndex::new(ctx, probe))));
            self.0.len() - 1
        });
        let slot = &mut self.0[position].1;
        if let Some(index) = slot.as_mut()
            && !index.extend(ctx, probe, rows).await?
        {
            *slot = None;
        }
        Ok(slot.as_mut())
    }
}

/// Finds the positions of the rows with a key, in ascending order.
pub struct CteIndex {
    numbers: KeyIndex,
    /// By the number of a key: its first and its last row.
    chains: Vec<(usize, usize)>,
    /// By row: the next row with the same key.
    next: Vec<Option<usize>>,
    memory: WorkMemory,
}

impl CteIndex {
    fn new(ctx: &Context, probe: &Probe) -> CteIndex {
        let numbers = KeyIndex::new(probe.keys.iter().map(|key| key.ty()).collect());
        CteIndex { numbers, chains: Vec::new(), next: Vec::new(), memory: WorkMemory::new(ctx, &Meter::default()) }
    }

    /// Adds the rows that are new. Returns false if the index does not fit into memory.
    async fn extend(&mut self, ctx: &Context, probe: &Probe, rows: &Spool) -> SqlResult<bool> {
        let mut last_block = LastBlock::default();
        while self.next.len() < rows.len() {
            ctx.yield_if_due().await?;
            for position in (self.next.len()..rows.len()).take(BATCH_ROWS) {
                let row = rows.row_near(position, &mut last_block)?;
                self.add(&probe.keys.iter().map(|key| key.eval(row, &ctx.eval())).collect::<SqlResult<Row>>()?);
            }
            if !self.memory.fits(self.numbers.bytes() + size_of_val(&self.chains[..]) + size_of_val(&self.next[..])) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn add(&mut self, key: &[Datum]) {
        let position = self.next.len();
        self.next.push(None);
        if !has_null(key) {
            match self.numbers.insert(key) {
                (_, true) => self.chains.push((position, position)),
                (number, false) => self.next[std::mem::replace(&mut self.chains[number].1, position)] = Some(position),
            }
        }
    }

    /// The next row with `key`, after the row `last` that has it.
    pub fn next_match(&mut self, key: &[Datum], last: Option<usize>) -> Option<usize> {
        match last {
            Some(last) => self.next[last],
            None => self.numbers.find(key).map(|number| self.chains[number].0),
        }
    }
}
