//! The work of a pipeline that another node does for a piece of its scan, and the result, in their binary forms.
//!
//! ```text
//! work   = body(program) transform… END [reduction]
//! result = (output… END) counts
//! ```
//!
//! The work has the leading transforms of the pipeline, with the tables of their joins. If it has all of them, it may also begin the
//! work of the sink.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use functions::{SortKey, codec};
use sqlstate::SqlResult;
use types::stored::{self, Malformed, take_u8};

use crate::codec::{
    Fixed, Unencodable, checked, put_list, put_number, put_sort_key, take_list, take_number, take_sort_key,
};
use crate::groups::{Grouping, Partial};
use crate::join::Join;
use crate::program::Program;
use crate::{Chunk, KeyFilter, Transform};

const END: u8 = 0;

const KEY_FILTER: u8 = 1;
const FILTER: u8 = 2;
const PROJECT: u8 = 3;
const JOIN: u8 = 4;
const DIVIDE: u8 = 5;
const COUNT: u8 = 6;

const ROWS: u8 = 1;
const GROUPS: u8 = 2;
const FIRST_ROWS: u8 = 3;

pub struct Work {
    /// The layout of the scan, and the settings and times of the statement. Its filter is one of the transforms instead.
    pub program: Program,
    pub transforms: Vec<Arc<Transform>>,
    /// For the rows that have passed all transforms of the pipeline.
    pub reduction: Option<Reduction>,
}

#[derive(Clone)]
pub enum Reduction {
    /// The grouping must merge exactly.
    Groups(Arc<Grouping>),
    FirstRows {
        keys: Arc<[SortKey]>,
        limit: usize,
    },
}

/// A part of the result of a piece.
pub enum Output {
    /// They must be [compact](Chunk::compact).
    Rows(Chunk),
    /// The groups that so many rows have formed.
    Groups { groups: Partial, rows: usize },
}

impl Work {
    /// Leaves out the transforms from the first one that has no binary form, or that brings the size above `bytes_max`.
    pub fn encode(&mut self, bytes_max: usize) -> Vec<u8> {
        let mut out = Vec::new();
        stored::put_body(&mut out, &self.program.encode());
        for (number, transform) in self.transforms.iter().enumerate() {
            let start = out.len();
            if put_transform(&mut out, transform).is_err() || out.len() > bytes_max {
                out.truncate(start);
                self.transforms.truncate(number);
                self.reduction = None;
                break;
            }
        }
        out.push(END);
        match &self.reduction {
            None => out.push(ROWS),
            Some(Reduction::Groups(grouping)) => {
                out.push(GROUPS);
                grouping.put_all(&mut out);
            }
            Some(Reduction::FirstRows { keys, limit }) => {
                out.push(FIRST_ROWS);
                put_list(&mut out, keys, put_sort_key);
                put_number(&mut out, *limit);
            }
        }
        out
    }

    pub fn decode(mut bytes: &[u8]) -> SqlResult<Work> {
        let input = &mut bytes;
        let (program, mut transforms) = (Program::decode(stored::take_body(input)?)?.ok_or(Malformed)?, Vec::new());
        while let Some(transform) = take_transform(input)? {
            transforms.push(Arc::new(transform));
        }
        let reduction = match take_u8(input)? {
            ROWS => None,
            GROUPS => Some(Reduction::Groups(Arc::new(Grouping::take_all(input)?))),
            FIRST_ROWS => {
                Some(Reduction::FirstRows { keys: take_list(input, take_sort_key)?.into(), limit: take_number(input)? })
            }
            _ => return Err(Malformed.into()),
        };
        Ok(checked(Work { program, transforms, reduction }, |_| input.is_empty())?)
    }

    /// Reads the result of a piece, and adds its counts to those of the transforms.
    pub fn decode_result(&self, mut bytes: &[u8]) -> SqlResult<Vec<Output>> {
        let (input, mut outputs) = (&mut bytes, Vec::new());
        loop {
            outputs.push(match (take_u8(input)?, &self.reduction) {
                (END, _) => break,
                (ROWS, _) => Output::Rows(Chunk::take_all(input)?),
                (GROUPS, Some(Reduction::Groups(grouping))) => {
                    Output::Groups { rows: take_number(input)?, groups: Partial::take_all(input, grouping)? }
                }
                _ => return Err(Malformed.into()),
            });
        }
        let counts = checked(u64::take_all(input)?, |counts| counts.len() == counters(&self.transforms).count())?;
        for (counter, count) in counters(&self.transforms).zip(counts) {
            counter.fetch_add(count, Relaxed);
        }
        Ok(outputs)
    }

    /// The transforms for one piece, which has counters of its own.
    pub fn transforms_for_piece(&self) -> Vec<Arc<Transform>> {
        let own = |transform: &Arc<Transform>| match **transform {
            Transform::Count(_) => Arc::new(Transform::Count(Arc::default())),
            _ => transform.clone(),
        };
        self.transforms.iter().map(own).collect()
    }
}

/// The result of a piece, while it is being written.
#[derive(Default)]
pub struct ResultWriter(Vec<u8>);

impl ResultWriter {
    pub fn push(&mut self, output: &Output) -> Result<(), Unencodable> {
        match output {
            Output::Rows(rows) => {
                self.0.push(ROWS);
                rows.put_all(&mut self.0)
            }
            Output::Groups { groups, rows } => {
                self.0.push(GROUPS);
                put_number(&mut self.0, *rows);
                groups.put_all(&mut self.0)
            }
        }
    }

    pub fn bytes(&self) -> usize {
        self.0.len()
    }

    /// `transforms` are those that have run.
    pub fn finish(mut self, transforms: &[Arc<Transform>]) -> Vec<u8> {
        self.0.push(END);
        u64::put_all(&mut self.0, &Vec::from_iter(counters(transforms).map(|counter| counter.load(Relaxed))));
        self.0
    }
}

fn counters(transforms: &[Arc<Transform>]) -> impl Iterator<Item = &AtomicU64> {
    transforms
        .iter()
        .filter_map(|transform| if let Transform::Count(counter) = &**transform { Some(&**counter) } else { None })
}

fn put_transform(out: &mut Vec<u8>, transform: &Transform) -> Result<(), Unencodable> {
    match transform {
        Transform::KeyFilter(column, filter) => {
            out.push(KEY_FILTER);
            put_number(out, *column);
            filter.put(out);
        }
        Transform::Filter(condition) => {
            out.push(FILTER);
            codec::put(out, condition);
        }
        Transform::Project(exprs) => {
            out.push(PROJECT);
            put_list(out, exprs, codec::put);
        }
        Transform::Join(join) => {
            out.push(JOIN);
            join.put_all(out)?;
        }
        Transform::Divide(rows_max) => {
            out.push(DIVIDE);
            put_number(out, *rows_max);
        }
        Transform::Count(_) => out.push(COUNT),
    }
    Ok(())
}

/// `None` after the last.
fn take_transform(input: &mut &[u8]) -> Result<Option<Transform>, Malformed> {
    Ok(Some(match take_u8(input)? {
        END => return Ok(None),
        KEY_FILTER => Transform::KeyFilter(take_number(input)?, KeyFilter::take(input)?),
        FILTER => Transform::Filter(codec::take(input)?),
        PROJECT => Transform::Project(take_list(input, codec::take)?),
        JOIN => Transform::Join(Arc::new(Join::take_all(input)?)),
        DIVIDE => Transform::Divide(take_number(input)?),
        COUNT => Transform::Count(Arc::default()),
        _ => return Err(Malformed),
    }))
}
