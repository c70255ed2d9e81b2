//! # Rows in columns, and what the ranges run over them
//!
//! A range runs a push-down [`program`] a row at a time, and a [`fragment`] of a plan a column at a time.
//!
//! A [`Block`] holds some thousand consecutive index entries as compressed [`Column`]s. Expressions are evaluated over a
//! *selection* of its rows, to vectors. Integers, dates, times and small numerics are vectors of 64-bit *words*, which have
//! typed loops. Whatever has no such loop, or overflows in it, is left to [`functions::Expr::eval`], which therefore
//! defines all results and errors.

mod block;
mod column;
mod evaluator;
pub mod fragment;
mod json_field;
mod keys;
mod patch;
mod pattern;
pub mod program;
mod source;
mod vector;
mod words;

pub use self::block::{BLOCK_ROWS_MAX, Block, BlockBuilder};
pub use self::column::Column;
pub(crate) use self::evaluator::Evaluator;
pub use self::keys::BlockKeys;
pub use self::patch::{ChangedRow, Patch};
pub use self::source::ColumnSource;
pub(crate) use self::vector::Vector;
pub(crate) use self::words::Words;

/// The position of a row in its block.
pub(crate) type RowIndex = u16;

/// The `items` whose flag is true.
pub(crate) fn selected<T: Copy>(items: &[T], flags: impl Iterator<Item = bool>) -> Vec<T> {
    let (mut kept, mut count) = (items.to_vec(), 0);
    // Without a branch, which the processor could not predict.
    for (item, flag) in items.iter().zip(flags) {
        kept[count] = *item;
        count += usize::from(flag);
    }
    kept.truncate(count);
    kept
}
