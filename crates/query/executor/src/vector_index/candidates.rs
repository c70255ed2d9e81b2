//! The rows that may be near a target: those of the log and of the nearest leaves, each with a lower bound of its score.
//!
//! The tree is searched with a beam, one request for each level. The nodes that were passed over are kept, so that the beam can
//! widen until it has read everything.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use env::Reservation;
use keyspace::{Key, Timestamp};
use sqlstate::SqlResult;
use txn::Isolation;

use super::format::{Section, VectorFormat};
use super::node::{Node, NodeId, ROOT};
use super::rank::{TAKEN, score_rank};
use super::rows::IndexedRows;
use super::settings::SearchSettings;
use super::space::rotated;
use crate::Context;

/// The fewest nodes that are read of an inner level. Otherwise it is half as many as leaves.
const INNER_BEAM_MIN: usize = 4;

const REQUEST_NODES_MAX: usize = 128;

/// The memory that a queued member takes.
const MEMBER_BYTES: usize = 16;

pub struct Candidates {
    target: Vec<f32>,
    read_at: Timestamp,
    /// The levels below the root, the leaves first.
    levels: Vec<Level>,
    /// The number of leaves to read.
    beam: usize,
    leaves_in_tree: u64,
    /// The leaves that were read, and pages of the log in the same form.
    leaves: Vec<Leaf>,
    /// The number of members that came from the tree.
    entries: usize,
    /// The number of members of `leaves` that have not been taken.
    queued: usize,
    /// The rows without coordinates, which come last. At first it has only those of the log.
    unplaced: Vec<Key>,
    has_read_unplaced: bool,
    held: Reservation,
}

struct Leaf {
    node: Node,
    /// For each member the rank of its bound, or [`TAKEN`], and its offset. They are unordered, because few are ever taken.
    bounds: Vec<(u32, u32)>,
}

#[derive(Clone, Default)]
struct Level {
    unread: BinaryHeap<Reverse<(u32, NodeId)>>,
    read: usize,
}

/// A number as an integer in the order of ORDER BY. It is below `u64::MAX`.
#[inline]
pub fn rank(number: f64) -> u64 {
    match number {
        _ if number.is_nan() => u64::MAX - 1,
        _ if number < 0.0 => !number.to_bits(),
        _ => number.to_bits() | (1 << 63),
    }
}

impl Candidates {
    /// Reads the root and the log.
    pub async fn open(
        ctx: &Context,
        rows: &IndexedRows,
        settings: &SearchSettings,
        target: &[f32],
    ) -> SqlResult<Candidates> {
        let (format, read_at) = (&rows.format, ctx.txn().snapshot().timestamp);
        let head = rows.get(ctx, &format.head_keys()).await?;
        let (counters, root) = (format.read_counters(head[0].as_deref())?, format.read_node(ROOT, head[1].clone())?);
        let mut candidates = Candidates {
            target: rotated(target.to_vec()),
            read_at,
            levels: vec![Level::default(); usize::from(root.level)],
            beam: settings.beam(counters.leaves),
            leaves_in_tree: counters.leaves,
            leaves: Vec::new(),
            entries: 0,
            queued: 0,
            unplaced: Vec::new(),
            has_read_unplaced: false,
            held: ctx.reservation(),
        };
        candidates.add(format, root)?;
        candidates.read_log(ctx, rows).await?;
        Ok(candidates)
    }

    /// The share of the tree's leaves that has been read.
    pub fn share_read(&self) -> f64 {
        self.levels.first().map_or(0.0, |leaves| leaves.read as f64 / self.leaves_in_tree as f64)
    }

    /// Whether the transaction now reads at a later timestamp. It sees the same rows there, but perhaps another tree.
    pub fn is_outdated(&self, ctx: &Context) -> bool {
        ctx.txn().isolation() == Isolation::Serializable && ctx.txn().snapshot().timestamp != self.read_at
    }

    /// Reads leaves until they have had so many `entries`. If the caller `lacks_rows`, it also goes on until it has a candidate.
    pub async fn read(&mut self, ctx: &Context, rows: &IndexedRows, entries: usize, lacks_rows: bool) -> SqlResult<()> {
        self.descend(ctx, rows).await?;
        while (self.entries < entries || lacks_rows && self.queued == 0)
            && self.levels.iter().any(|level| !level.unread.is_empty())
        {
            self.beam += self.beam / 2 + 4;
            self.descend(ctx, rows).await?;
        }
        if lacks_rows && self.queued == 0 && !self.has_read_unplaced {
            let mut pages = rows.scan(ctx, rows.format.span(Section::Unplaced));
            while let Some(page) = pages.next(ctx).await? {
                for entry in page {
                    self.add_unplaced(&rows.format, rows.format.rest_of(&entry.key))?;
                }
            }
            self.has_read_unplaced = true;
        }
        Ok(())
    }

    /// The keys of up to `count` rows whose scores may be below `cutoff`. A row can occur more than once, and need not exist.
    pub fn take(&mut self, format: &VectorFormat, count: usize, cutoff: Option<f32>) -> Vec<Key> {
        if self.has_read_unplaced {
            return self.unplaced.split_off(self.unplaced.len().saturating_sub(count));
        }
        let (mut limit, mut nearest) = (cutoff.map_or(TAKEN, score_rank), BinaryHeap::new());
        for (number, leaf) in self.leaves.iter().enumerate() {
            for (position, &(bound, _)) in leaf.bounds.iter().enumerate() {
                if bound < limit {
                    nearest.push((bound, number, position));
                    if nearest.len() > count {
                        limit = nearest.pop().map_or(limit, |(farthest, ..)| farthest);
                    }
                }
            }
        }
        self.queued -= nearest.len();
        let key = |(_, number, position): (u32, usize, usize)| {
            let Leaf { node, bounds } = &mut self.leaves[number];
            bounds[position].0 = TAKEN;
            format.row_key(node.member_at(bounds[position].1 as usize).expect("the member was scored").name)
        };
        nearest.into_iter().map(key).collect()
    }

    async fn read_log(&mut self, ctx: &Context, rows: &IndexedRows) -> SqlResult<()> {
        let format = &rows.format;
        let mut pages = rows.scan(ctx, format.span(Section::Log));
        while let Some(page) = pages.next(ctx).await? {
            ctx.session()?.count_unmerged(ctx, format.oid, page.len());
            let mut leaf = format.empty_leaf();
            for entry in &page {
                let entry = format.read_log_entry(entry)?;
                match entry.code {
                    Some(code) => leaf.push(entry.name, code),
                    None if entry.is_removal => {}
                    None => self.add_unplaced(format, entry.name)?,
                }
            }
            self.add(format, leaf)?;
        }
        Ok(())
    }

    /// Reads the nearest unread nodes of each level, up to the width of the beam.
    async fn descend(&mut self, ctx: &Context, rows: &IndexedRows) -> SqlResult<()> {
        for number in (0..self.levels.len()).rev() {
            let width = if number == 0 { self.beam } else { INNER_BEAM_MIN.max(self.beam / 2) };
            let level = &mut self.levels[number];
            let ids: Vec<NodeId> = (level.read..width).map_while(|_| level.unread.pop()).map(|it| it.0.1).collect();
            level.read += ids.len();
            for ids in ids.chunks(REQUEST_NODES_MAX) {
                let keys: Vec<Key> = ids.iter().map(|id| rows.format.node_key(*id)).collect();
                let values = rows.get(ctx, &keys).await?;
                for (id, value) in ids.iter().zip(values) {
                    let node = rows.format.read_node(*id, value)?;
                    if usize::from(node.level) != number {
                        return Err(rows.format.damaged());
                    }
                    self.entries += if number == 0 { node.count() } else { 0 };
                    self.add(&rows.format, node)?;
                }
            }
        }
        Ok(())
    }

    /// Queues the members of a node.
    fn add(&mut self, format: &VectorFormat, node: Node) -> SqlResult<()> {
        self.held.grow(node.count() * MEMBER_BYTES)?;
        let is_by_product = format.space.is_by_product();
        if let Some(below) = node.level.checked_sub(1) {
            let unread = &mut self.levels[usize::from(below)].unread;
            node.score(&self.target, is_by_product, |score, it| unread.push(Reverse((score_rank(score), it.child()))));
            return Ok(());
        }
        self.held.grow(node.bytes())?;
        let mut bounds = Vec::with_capacity(node.count());
        node.score(&self.target, is_by_product, |bound, member| bounds.push((score_rank(bound), member.offset as u32)));
        self.queued += bounds.len();
        self.leaves.push(Leaf { node, bounds });
        Ok(())
    }

    fn add_unplaced(&mut self, format: &VectorFormat, name: &[u8]) -> SqlResult<()> {
        self.held.grow(size_of::<Key>() + name.len())?;
        self.unplaced.push(format.row_key(name));
        Ok(())
    }
}
