//! The rows that may be near a target: those of the log and of the nearest leaves, each with a lower bound of its score.
//!
//! The tree is searched with a beam, one request for each level. The nodes that were passed over are kept, so that the beam can
//! widen until it has read everything. A search needs few of the rows that it scores, so only the nearest are kept.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use env::Reservation;
use keyspace::{Key, Timestamp};
use sqlstate::SqlResult;
use txn::Isolation;

use super::format::{Section, VectorFormat};
use super::node::{NodeId, NodeView, ROOT, id_of};
use super::rank::{UNBOUNDED, score_rank};
use super::rows::IndexedRows;
use super::settings::SearchSettings;
use super::shortlist::Shortlist;
use super::space::rotated;
use crate::Context;

/// The fewest nodes that are read of an inner level. Otherwise it is half as many as leaves.
const INNER_BEAM_MIN: usize = 4;

const REQUEST_NODES_MAX: usize = 128;

/// A leaf is also read if the score of its centroid is below this multiple of the cutoff, up to so many times the first beam. A target
/// between many clusters thus gets more of them. For embeddings that saves a fifth of the leaves at a given recall.
const REACH: f32 = 1.15;
const REACH_BEAMS_MAX: usize = 4;

pub struct Candidates {
    target: Vec<f32>,
    read_at: Timestamp,
    /// The levels below the root, the leaves first.
    levels: Vec<Level>,
    /// The number of leaves to read.
    beam: usize,
    reach_max: usize,
    leaves_in_tree: u64,
    /// The number of members that came from the tree.
    entries: usize,
    /// The rows that have not been taken.
    nearest: Shortlist,
    /// The rows without coordinates, which come last. At first it has only those of the log.
    unplaced: Vec<Key>,
    has_read_unplaced: bool,
    held: Reservation,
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

fn limit_of(cutoff: Option<f32>) -> u32 {
    cutoff.map_or(UNBOUNDED, score_rank)
}

impl Candidates {
    /// Reads the root and the log. It keeps at least `capacity` of the rows whose scores may be below `cutoff`.
    pub async fn open(
        ctx: &Context,
        rows: &IndexedRows,
        settings: &SearchSettings,
        target: &[f32],
        capacity: usize,
        cutoff: Option<f32>,
    ) -> SqlResult<Candidates> {
        // The node's cache of the index serves reads that no validation would repeat.
        ctx.txn().forbid_speculation()?;
        let (format, read_at) = (&rows.format, ctx.txn().snapshot().timestamp);
        let head = rows.get(ctx, &format.head_keys()).await?;
        let (counters, root) = (format.read_counters(head[0].as_deref())?, format.read_node(ROOT, head[1].clone())?);
        let mut candidates = Candidates {
            target: rotated(target.to_vec()),
            read_at,
            levels: vec![Level::default(); usize::from(root.level)],
            beam: settings.beam(counters.leaves),
            reach_max: settings.beam(counters.leaves) * REACH_BEAMS_MAX,
            leaves_in_tree: counters.leaves,
            entries: 0,
            nearest: Shortlist::new(capacity, limit_of(cutoff)),
            unplaced: Vec::new(),
            has_read_unplaced: false,
            held: ctx.reservation(),
        };
        candidates.add(format, &root.view())?;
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

    /// Whether a row whose score may be below `cutoff` was dropped for lack of capacity.
    pub fn has_dropped(&self, cutoff: Option<f32>) -> bool {
        self.nearest.has_dropped(limit_of(cutoff))
    }

    fn is_exhausted(&self) -> bool {
        self.nearest.is_empty() && !self.has_dropped(None)
    }

    /// Reads leaves until they have had so many `entries`, and those around the `cutoff`. Without a cutoff the caller lacks rows, so
    /// it also goes on until it has a candidate.
    pub async fn read(
        &mut self,
        ctx: &Context,
        rows: &IndexedRows,
        entries: usize,
        cutoff: Option<f32>,
    ) -> SqlResult<()> {
        if let Some(cutoff) = cutoff.filter(|_| !rows.format.space.is_by_product())
            && let Some(leaves) = self.levels.first()
        {
            let reach = score_rank(cutoff * REACH);
            let within = leaves.unread.iter().filter(|leaf| leaf.0.0 < reach).count();
            self.beam = self.beam.max((leaves.read + within).min(self.reach_max));
        }
        let lacks_rows = cutoff.is_none();
        self.descend(ctx, rows).await?;
        while (self.entries < entries || lacks_rows && self.is_exhausted())
            && self.levels.iter().any(|level| !level.unread.is_empty())
        {
            self.beam += self.beam / 2 + 4;
            self.descend(ctx, rows).await?;
        }
        if lacks_rows && self.is_exhausted() && !self.has_read_unplaced {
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
        self.nearest.take(count, limit_of(cutoff)).iter().map(|(_, name)| format.row_key(name)).collect()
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
            self.add(format, &leaf.view())?;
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
                self.read_nodes(ctx, rows, number as u8, &keys).await?;
            }
        }
        Ok(())
    }

    /// Scores the nodes where they are stored if that is on this node, and otherwise in a response.
    async fn read_nodes(&mut self, ctx: &Context, rows: &IndexedRows, level: u8, keys: &[Key]) -> SqlResult<()> {
        ctx.yield_if_due().await?;
        let (format, mut list, mut counts) = (&rows.format, self.list_for(level), Vec::new());
        let score = |list: &mut Shortlist, value: &[u8]| {
            self.score(format, &format.view_node(value).filter(|node| node.level == level)?, list)
        };
        let is_read = rows.visit(ctx, keys, |value| score(&mut list, value).map(|count| counts.push(count)).is_some());
        if !is_read || counts.len() < keys.len() {
            let values = rows.get(ctx, keys).await?;
            list = self.list_for(level);
            let scored = values.iter().map(|value| score(&mut list, value.as_deref()?));
            counts = scored.collect::<Option<Vec<usize>>>().ok_or_else(|| format.damaged())?;
        }
        if level == 0 {
            self.entries += counts.iter().sum::<usize>();
        }
        self.queue(level, list)
    }

    fn add(&mut self, format: &VectorFormat, node: &NodeView<'_>) -> SqlResult<()> {
        let mut list = self.list_for(node.level);
        self.score(format, node, &mut list).ok_or_else(|| format.damaged())?;
        self.queue(node.level, list)
    }

    /// The list to which the members of nodes are offered. It is a copy, because a read may turn out to be invalid.
    fn list_for(&self, level: u8) -> Shortlist {
        if level == 0 { self.nearest.clone() } else { Shortlist::new(usize::MAX, UNBOUNDED) }
    }

    fn score(&self, format: &VectorFormat, node: &NodeView<'_>, list: &mut Shortlist) -> Option<usize> {
        node.score(&self.target, format.space.is_by_product(), |score, it| list.offer(score_rank(score), it.name))
    }

    fn queue(&mut self, level: u8, mut list: Shortlist) -> SqlResult<()> {
        match level.checked_sub(1) {
            Some(below) => {
                self.held.grow(list.bytes())?;
                let children = list.take(usize::MAX, UNBOUNDED);
                let unread = &mut self.levels[usize::from(below)].unread;
                unread.extend(children.iter().map(|(rank, name)| Reverse((*rank, id_of(name)))));
            }
            None => {
                self.held.shrink(self.nearest.bytes());
                self.nearest = list;
                self.held.grow(self.nearest.bytes())?;
            }
        }
        Ok(())
    }

    fn add_unplaced(&mut self, format: &VectorFormat, name: &[u8]) -> SqlResult<()> {
        self.held.grow(size_of::<Key>() + name.len())?;
        self.unplaced.push(format.row_key(name));
        Ok(())
    }
}
