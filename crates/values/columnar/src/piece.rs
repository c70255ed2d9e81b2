//! The work of a pipeline that another node does for a piece of its scan, and the result, in their binary forms.
//!
//! ```text
//! work   = body(program) stage… END [reduction]
//! result = (output… END) counts
//! ```
//!
//! The work has the leading stages of the pipeline, with the tables of their joins. If it has all of them, it may also begin the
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
use crate::{Chunk, KeyFilter, Stage};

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
    /// The layout of the scan, and the settings and times of the statement. Its filter is one of the stages instead.
    pub program: Program,
    pub stages: Vec<Arc<Stage>>,
    /// For the rows that have passed all stages of the pipeline.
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
    /// Leaves out the stages from the first one that has no binary form, or that brings the size above `bytes_max`.
    pub fn encode(&mut self, bytes_max: usize) -> Vec<u8> {
        let mut out = Vec::new();
        stored::put_body(&mut out, &self.program.encode());
        for (number, stage) in self.stages.iter().enumerate() {
            let start = out.len();
            if put_stage(&mut out, stage).is_err() || out.len() > bytes_max {
                out.truncate(start);
                self.stages.truncate(number);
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
        let (program, mut stages) = (Program::decode(stored::take_body(input)?)?.ok_or(Malformed)?, Vec::new());
        while let Some(stage) = take_stage(input)? {
            stages.push(Arc::new(stage));
        }
        let reduction = match take_u8(input)? {
            ROWS => None,
            GROUPS => Some(Reduction::Groups(Arc::new(Grouping::take_all(input)?))),
            FIRST_ROWS => {
                Some(Reduction::FirstRows { keys: take_list(input, take_sort_key)?.into(), limit: take_number(input)? })
            }
            _ => return Err(Malformed.into()),
        };
        Ok(checked(Work { program, stages, reduction }, |_| input.is_empty())?)
    }

    /// Reads the result of a piece, and adds its counts to those of the stages.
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
        let counts = checked(u64::take_all(input)?, |counts| counts.len() == counters(&self.stages).count())?;
        for (counter, count) in counters(&self.stages).zip(counts) {
            counter.fetch_add(count, Relaxed);
        }
        Ok(outputs)
    }

    /// The stages for one piece, which has counters of its own.
    pub fn stages_for_piece(&self) -> Vec<Arc<Stage>> {
        let own = |stage: &Arc<Stage>| match **stage {
            Stage::Count(_) => Arc::new(Stage::Count(Arc::default())),
            _ => stage.clone(),
        };
        self.stages.iter().map(own).collect()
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

    /// `stages` are those that have run.
    pub fn finish(mut self, stages: &[Arc<Stage>]) -> Vec<u8> {
        self.0.push(END);
        u64::put_all(&mut self.0, &Vec::from_iter(counters(stages).map(|counter| counter.load(Relaxed))));
        self.0
    }
}

fn counters(stages: &[Arc<Stage>]) -> impl Iterator<Item = &AtomicU64> {
    stages.iter().filter_map(|stage| if let Stage::Count(counter) = &**stage { Some(&**counter) } else { None })
}

fn put_stage(out: &mut Vec<u8>, stage: &Stage) -> Result<(), Unencodable> {
    match stage {
        Stage::KeyFilter(column, filter) => {
            out.push(KEY_FILTER);
            put_number(out, *column);
            filter.put(out);
        }
        Stage::Filter(condition) => {
            out.push(FILTER);
            codec::put(out, condition);
        }
        Stage::Project(exprs) => {
            out.push(PROJECT);
            put_list(out, exprs, codec::put);
        }
        Stage::Join(join) => {
            out.push(JOIN);
            join.put_all(out)?;
        }
        Stage::Divide(rows_max) => {
            out.push(DIVIDE);
            put_number(out, *rows_max);
        }
        Stage::Count(_) => out.push(COUNT),
    }
    Ok(())
}

/// `None` after the last.
fn take_stage(input: &mut &[u8]) -> Result<Option<Stage>, Malformed> {
    Ok(Some(match take_u8(input)? {
        END => return Ok(None),
        KEY_FILTER => Stage::KeyFilter(take_number(input)?, KeyFilter::take(input)?),
        FILTER => Stage::Filter(codec::take(input)?),
        PROJECT => Stage::Project(take_list(input, codec::take)?),
        JOIN => Stage::Join(Arc::new(Join::take_all(input)?)),
        DIVIDE => Stage::Divide(take_number(input)?),
        COUNT => Stage::Count(Arc::default()),
        _ => return Err(Malformed),
    }))
}
