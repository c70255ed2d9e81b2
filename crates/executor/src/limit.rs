//! LIMIT, OFFSET and FETCH FIRST … WITH TIES.

use expr::{Datum, Expr, SortKey};

use super::sort::{SortedKey, compare_keys, sort_key};
use super::{BoxOperator, Context, Demand, NextBatch, Operator};
use catalog::SqlError;
use catalog::SqlResult;

pub struct Limit<'p> {
    input: BoxOperator<'p>,
    /// What the input is told of the rows that are left.
    wanted: Demand,
    demand: Demand,
    limit: Option<&'p Expr>,
    offset: Option<&'p Expr>,
    ties: Option<&'p [SortKey]>,
    state: State,
}

enum State {
    NotStarted,
    Running {
        skip: u64,
        /// `None`: no limit.
        left: Option<u64>,
        /// The sort key of the last row within the limit.
        last: Option<SortedKey>,
    },
    Done,
}

impl<'p> Limit<'p> {
    /// `wanted` is what the input was opened for.
    pub fn new(
        input: BoxOperator<'p>,
        wanted: Demand,
        limit: Option<&'p Expr>,
        offset: Option<&'p Expr>,
        ties: Option<&'p [SortKey]>,
        demand: &Demand,
    ) -> Limit<'p> {
        Limit { input, wanted, demand: demand.clone(), limit, offset, ties, state: State::NotStarted }
    }

    async fn start(&mut self, ctx: &Context) -> SqlResult<()> {
        let left =
            row_count(ctx, self.limit, sqlstate::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, "LIMIT must not be negative")
                .await?;
        let skip = row_count(
            ctx,
            self.offset,
            sqlstate::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE,
            "OFFSET must not be negative",
        )
        .await?
        .unwrap_or(0);
        self.state = if left == Some(0) { State::Done } else { State::Running { skip, left, last: None } };
        Ok(())
    }
}

/// The value of LIMIT or OFFSET; NULL is none.
pub async fn row_count(
    ctx: &Context,
    expr: Option<&Expr>,
    state: &'static str,
    negative: &str,
) -> SqlResult<Option<u64>> {
    let Some(expr) = expr else { return Ok(None) };
    match ctx.value(expr, &[]).await? {
        Datum::Null => Ok(None),
        Datum::Int8(count) => match u64::try_from(count) {
            Ok(count) => Ok(Some(count)),
            Err(_) => Err(SqlError::new(state, negative)),
        },
        other => unreachable!("the binder makes a bigint of LIMIT and OFFSET, not {other:?}"),
    }
}

impl Operator for Limit<'_> {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if matches!(self.state, State::NotStarted) {
                self.start(ctx).await?;
            }
            loop {
                let State::Running { skip, left, last } = &mut self.state else { return Ok(None) };
                let most = left.unwrap_or(u64::MAX).min(self.demand.rows() as u64).saturating_add(*skip);
                self.wanted.state(usize::try_from(most).unwrap_or(usize::MAX));
                let Some(mut rows) = self.input.next(ctx).await? else {
                    self.state = State::Done;
                    return Ok(None);
                };
                let skipped = (*skip).min(rows.len() as u64);
                *skip -= skipped;
                rows.drain(..skipped as usize);
                if rows.is_empty() {
                    continue;
                }
                let Some(left) = left else { return Ok(Some(rows)) };
                let within = (*left).min(rows.len() as u64) as usize;
                *left -= within as u64;
                if *left > 0 {
                    return Ok(Some(rows));
                }
                let Some(keys) = self.ties else {
                    rows.truncate(within);
                    self.state = State::Done;
                    return Ok(Some(rows));
                };
                // The limit was reached in this batch or before it: rows follow as long as they tie with the last one.
                if within > 0 {
                    *last = Some(sort_key(ctx, keys, &rows[within - 1]).await?);
                }
                let last = last.as_ref().unwrap_or_else(|| unreachable!("a limit above zero was reached at some row"));
                let mut keep = within;
                while keep < rows.len() {
                    let key = sort_key(ctx, keys, &rows[keep]).await?;
                    if compare_keys(keys, &key, last).is_ne() {
                        break;
                    }
                    keep += 1;
                }
                let more = keep == rows.len();
                rows.truncate(keep);
                if !more {
                    self.state = State::Done;
                }
                if !rows.is_empty() {
                    return Ok(Some(rows));
                }
            }
        })
    }
}
