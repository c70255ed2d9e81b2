//! Plan fragments: a scan's filters followed by a partial aggregate, a top-n or a projection, which a range runs over the
//! [blocks](crate) of a whole page.
//!
//! ```text
//! fragment = [OWN_WRITES body(block)] (FORMAT | PARTITIONED partition) body(program) reduction key_filter…
//! result   = uint(rows that passed the filter) uint(tuples) tuple…
//! ```
//!
//! A fragment travels in place of a [`Program`], and the range responds with one entry whose value is the result. The
//! gateway reduces the results of all pages once more.

mod partition;
mod reducer;

pub use self::partition::Partition;
pub use self::reducer::Reducer;
use functions::{Aggregate, Expr, SortKey, codec};
use keyspace::{PackedWrite, Span};
use types::Datum;
use types::stored::{self, Malformed, take_u8};

use crate::block::Block;
use crate::codec::{put_call, put_list, put_sort_key, take_call, take_list, take_number, take_sort_key};
use crate::key_filter::KeyFilter;
use crate::patch::ChangedRow;
use crate::program::Program;

/// The first bytes, which no version of a program has.
const FORMAT: u8 = 0x80;
const PARTITIONED: u8 = 0x81;
const OWN_WRITES: u8 = 0x82;

const AGGREGATE: u8 = 1;
const TOP_N: u8 = 2;
const ROWS: u8 = 3;

/// The byte of a wanted column. A node that does not know the hint takes any byte but zero as wanted.
const WANTED: u8 = 1;
const WANTED_ONCE: u8 = 2;

#[derive(Clone, Debug)]
pub struct Fragment {
    /// Decodes and filters the rows. Its output columns are not used.
    pub program: Program,
    /// Each with the position of its column. The program's filter sees only the rows that pass them.
    pub key_filters: Vec<(usize, KeyFilter)>,
    /// Of the rows that pass the filter, only these are reduced.
    pub partition: Option<Partition>,
    pub reduction: Reduction,
    /// A hint, which only [`Reduction::Rows`] carries: the rows are not likely to be read again.
    pub is_one_off: bool,
    /// The reader's buffered writes, as [`PackedWrite`]s. They replace the stored rows of their keys.
    pub own_writes: Option<keyspace::Block>,
}

/// The expressions are over the row of the program's layout.
#[derive(Clone, Debug)]
pub enum Reduction {
    /// A tuple for each group: its keys, then the partial state of each call. The calls have no DISTINCT or ORDER BY.
    Aggregate { keys: Vec<Expr>, calls: Vec<Aggregate> },
    /// The first `limit` rows by `keys`. Rows with equal keys keep the order of the scan.
    TopN { keys: Vec<SortKey>, limit: usize },
    /// All rows, with NULL in the columns that are not wanted.
    Rows { is_wanted: Vec<bool> },
}

impl Reduction {
    pub fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        match self {
            Reduction::Aggregate { keys, calls } => {
                let of_calls = calls.iter_mut().flat_map(|call| call.args.iter_mut().chain(&mut call.filter));
                keys.iter_mut().chain(of_calls).collect()
            }
            Reduction::TopN { keys, .. } => keys.iter_mut().map(|key| &mut key.expr).collect(),
            Reduction::Rows { .. } => Vec::new(),
        }
    }
}

impl Fragment {
    /// The number of values in a tuple of the result.
    pub fn width(&self) -> usize {
        match &self.reduction {
            Reduction::Aggregate { keys, calls } => keys.len() + calls.len(),
            Reduction::TopN { .. } | Reduction::Rows { .. } => self.program.layout.width,
        }
    }

    /// In key order.
    pub fn own_writes_in(&self, span: &Span) -> Vec<ChangedRow<'_>> {
        let Some(entries) = self.own_writes.as_ref().map(keyspace::Block::entries) else { return Vec::new() };
        let writes = entries.within(span).map(|position| entries.get(position));
        writes.map(|(key, write)| (key, PackedWrite::decode(write).value)).collect()
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        if let Some(writes) = &self.own_writes {
            out.push(OWN_WRITES);
            stored::put_body(&mut out, writes.bytes());
        }
        out.push(if self.partition.is_some() { PARTITIONED } else { FORMAT });
        if let Some(Partition { keys, number, count }) = &self.partition {
            put_list(&mut out, keys, codec::put);
            stored::put_uint(&mut out, u64::from(*number));
            stored::put_uint(&mut out, u64::from(*count));
        }
        stored::put_body(&mut out, &self.program.encode());
        match &self.reduction {
            Reduction::Aggregate { keys, calls } => {
                out.push(AGGREGATE);
                put_list(&mut out, keys, codec::put);
                put_list(&mut out, calls, put_call);
            }
            Reduction::TopN { keys, limit } => {
                out.push(TOP_N);
                put_list(&mut out, keys, put_sort_key);
                stored::put_uint(&mut out, *limit as u64);
            }
            Reduction::Rows { is_wanted } => {
                out.push(ROWS);
                let wanted = if self.is_one_off { WANTED_ONCE } else { WANTED };
                out.extend(is_wanted.iter().map(|is_wanted| if *is_wanted { wanted } else { 0 }));
            }
        }
        for (column, filter) in &self.key_filters {
            stored::put_uint(&mut out, *column as u64);
            filter.put(&mut out);
        }
        out
    }

    /// True if these bytes are a fragment, and not a program.
    pub fn is_in(bytes: &[u8]) -> bool {
        matches!(bytes.first(), Some(&(FORMAT | PARTITIONED | OWN_WRITES)))
    }

    /// `None` if the bytes are not a fragment, but perhaps a program.
    pub fn decode(mut bytes: &[u8]) -> Result<Option<Fragment>, Malformed> {
        let mut own_writes = None;
        if let Some(rest) = bytes.strip_prefix(&[OWN_WRITES]) {
            bytes = rest;
            own_writes =
                Some(keyspace::Block::decode(stored::take_body(&mut bytes)?.to_vec().into()).ok_or(Malformed)?);
        }
        let Some((format @ (&FORMAT | &PARTITIONED), mut input)) = bytes.split_first() else { return Ok(None) };
        let input = &mut input;
        let mut partition = None;
        if *format == PARTITIONED {
            let keys = take_list(input, codec::take)?;
            partition = Some(Partition { keys, number: take_number(input)?, count: take_number(input)? });
        }
        let program = Program::decode(stored::take_body(input)?)?.ok_or(Malformed)?;
        let mut is_one_off = false;
        let mut reduction = match take_u8(input)? {
            AGGREGATE => {
                Reduction::Aggregate { keys: take_list(input, codec::take)?, calls: take_list(input, take_call)? }
            }
            TOP_N => Reduction::TopN { keys: take_list(input, take_sort_key)?, limit: take_number(input)? },
            ROWS => {
                let flags = input.split_off(..program.layout.width).ok_or(Malformed)?;
                is_one_off = flags.contains(&WANTED_ONCE);
                Reduction::Rows { is_wanted: flags.iter().map(|flag| *flag != 0).collect() }
            }
            _ => return Err(Malformed),
        };
        let mut key_filters: Vec<(usize, KeyFilter)> = Vec::new();
        while !input.is_empty() {
            key_filters.push((take_number(input)?, KeyFilter::take(input)?));
        }
        let mut is_out_of_range = |node: &Expr| match node {
            Expr::Column { index, .. } => *index >= program.layout.width,
            _ => matches!(node, Expr::Param { .. } | Expr::Let { .. }),
        };
        if key_filters.iter().any(|(column, _)| *column >= program.layout.width)
            || partition.iter().flat_map(|partition| &partition.keys).any(|key| key.any(&mut is_out_of_range))
            || reduction.exprs_mut().iter().any(|expr| expr.any(&mut is_out_of_range))
        {
            return Err(Malformed);
        }
        Ok(Some(Fragment { program, key_filters, partition, reduction, is_one_off, own_writes }))
    }
}

/// The tuples of a result that have not been read yet.
pub struct Tuples<'r> {
    /// The number of rows that passed the filter.
    pub rows_passed: u64,
    left: usize,
    input: &'r [u8],
}

impl<'r> Tuples<'r> {
    pub fn new(mut input: &'r [u8]) -> Result<Tuples<'r>, Malformed> {
        let (rows_passed, left) = (stored::take_uint(&mut input)?, take_number(&mut input)?);
        if left as u64 > rows_passed { Err(Malformed) } else { Ok(Tuples { rows_passed, left, input }) }
    }

    /// The number of the next tuples, up to `count_max`, and their values. `None` at the end.
    pub fn take(&mut self, width: usize, count_max: usize) -> Result<Option<(usize, Vec<Datum>)>, Malformed> {
        if self.left == 0 {
            return if self.input.is_empty() { Ok(None) } else { Err(Malformed) };
        }
        let count = self.left.min(count_max);
        let mut values = Vec::new();
        stored::take_many(&mut self.input, count * width, &mut values)?;
        self.left -= count;
        Ok(Some((count, values)))
    }

    /// Like [`Tuples::take`], but in columns.
    pub fn take_block(&mut self, width: usize, count_max: usize) -> Result<Option<Block>, Malformed> {
        if self.left == 0 {
            return if self.input.is_empty() { Ok(None) } else { Err(Malformed) };
        }
        let count = self.left.min(count_max);
        self.left -= count;
        Block::of_tuples(width, count, &mut self.input).map(Some)
    }
}
