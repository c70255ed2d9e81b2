//! A stable sort that can be cancelled, and that lets other tasks run.

use std::cmp::Ordering;

use crate::context::Context;
use sqlstate::SqlResult;

/// The number of items that are sorted or merged between two checks for cancellation.
const RUN: usize = 8192;

/// Sorts runs with the standard sort, and merges them pairwise.
pub async fn sorted<T: Send>(
    ctx: &Context,
    mut items: Vec<T>,
    order: impl Fn(&T, &T) -> Ordering + Send + Sync,
) -> SqlResult<Vec<T>> {
    if items.len() <= RUN {
        items.sort_by(&order);
        return Ok(items);
    }
    let mut runs: Vec<Vec<T>> = Vec::new();
    let mut rest = items.into_iter();
    while rest.len() > 0 {
        ctx.yield_if_due().await?;
        let mut run: Vec<T> = rest.by_ref().take(RUN).collect();
        run.sort_by(&order);
        runs.push(run);
    }
    drop(rest);
    while runs.len() > 1 {
        let mut pairs = std::mem::take(&mut runs).into_iter();
        while let Some(first) = pairs.next() {
            runs.push(merged(ctx, first, pairs.next().unwrap_or_default(), &order).await?);
        }
    }
    Ok(runs.pop().unwrap_or_default())
}

async fn merged<T: Send>(
    ctx: &Context,
    first: Vec<T>,
    second: Vec<T>,
    order: &(impl Fn(&T, &T) -> Ordering + Sync),
) -> SqlResult<Vec<T>> {
    let mut out = Vec::with_capacity(first.len() + second.len());
    let (mut first, mut second) = (first.into_iter(), second.into_iter());
    while first.len() > 0 && second.len() > 0 {
        if out.len().is_multiple_of(RUN) {
            ctx.yield_if_due().await?;
        }
        let second_is_less = order(&second.as_slice()[0], &first.as_slice()[0]).is_lt();
        out.extend(if second_is_less { second.next() } else { first.next() });
    }
    out.extend(first.chain(second));
    Ok(out)
}
