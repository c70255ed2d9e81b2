//! Changes the tree of clusters. One transaction at a time does that, so the code is that of a single-threaded B-tree.
//!
//! All leaves have the same depth. The root keeps its id, and gains a level when it splits.

use std::collections::BTreeSet;

use bytes::Bytes;
use keyspace::Key;
use sqlstate::SqlResult;

use super::format::{Counters, NOWHERE, Section, VectorFormat, wrapped};
use super::k_means::{clusters, mean};
use super::node::{Node, NodeId, Point, ROOT, id_of};
use super::node_cache::NodeCache;
use super::rows::{IndexedRows, Points};
use crate::Context;

/// The leaves of so many rows are read together.
const LOADED_TOGETHER: usize = 64;

/// After a split, the rows of so many leaves nearby are reconsidered too.
const NEARBY_LEAVES: usize = 2;

pub struct Tree<'a> {
    ctx: &'a Context,
    rows: &'a IndexedRows,
    format: &'a VectorFormat,
    nodes: NodeCache<'a>,
    counters: Counters,
    /// Existing nodes that may have to be split, and existing leaves that may have to be dissolved.
    grown: BTreeSet<NodeId>,
    shrunk: BTreeSet<NodeId>,
}

impl<'a> Tree<'a> {
    pub fn new(ctx: &'a Context, rows: &'a IndexedRows, counters: Counters) -> Tree<'a> {
        let (format, nodes) = (&rows.format, NodeCache::new(ctx, rows));
        Tree { ctx, rows, format, nodes, counters, grown: BTreeSet::new(), shrunk: BTreeSet::new() }
    }

    /// Gives a tree that is only a root `count` leaves that suit the sample. `is_filled_now` lets [`Tree::finish`] dissolve
    /// those that stay small.
    pub async fn train(&mut self, sample: Points, count: usize, is_filled_now: bool) -> SqlResult<()> {
        assert_eq!(self.counters.leaves, 0);
        let present = self.members(ROOT).await?;
        self.nodes.put(ROOT, Node::new(1, ROOT, mean(&Vec::from_iter(&sample.placed))))?;
        for cluster in clusters(self.ctx, &sample.placed, count).await? {
            let leaf = self.create(0, ROOT, mean(&cluster)).await?;
            self.shrunk.extend(is_filled_now.then_some(leaf));
        }
        self.insert(present).await
    }

    /// Removes those of the rows that are in the tree.
    pub async fn remove(&mut self, row_keys: &[Key]) -> SqlResult<()> {
        let format = self.format;
        let keys: Vec<Key> = row_keys.iter().map(|key| format.key(Section::Locations, format.name_of(key))).collect();
        let (locations, mut placed) = (self.rows.get(self.ctx, &keys).await?, Vec::new());
        for (key, location) in row_keys.iter().zip(locations) {
            let (name, Some(location)) = (format.name_of(key), location) else { continue };
            self.write(Section::Locations, name, None)?;
            match format.read_location(&location)? {
                NOWHERE => self.write(Section::Unplaced, name, None)?,
                leaf => placed.push((leaf, name)),
            }
        }
        placed.sort_unstable();
        for group in placed.chunks(LOADED_TOGETHER) {
            self.nodes.load(leaves_of(group)).await?;
            for (leaf, name) in group {
                self.detach(*leaf, name).await?;
                self.shrunk.insert(*leaf);
            }
        }
        Ok(())
    }

    /// Adds rows that are not in the tree, and splits the nodes that overflow.
    pub async fn insert(&mut self, points: Points) -> SqlResult<()> {
        Box::pin(self.place(points)).await?;
        while let Some(id) = self.grown.pop_first() {
            Box::pin(self.split(id)).await?;
        }
        Ok(())
    }

    /// Dissolves the leaves that have become small, and writes all changes to the transaction.
    pub async fn finish(mut self) -> SqlResult<()> {
        while let Some(leaf) = self.shrunk.pop_first() {
            if leaf != ROOT && self.nodes.get(leaf).await?.count() < self.format.members_min() {
                self.dissolve(leaf).await?;
            }
        }
        assert!(self.grown.is_empty());
        self.nodes.flush()?;
        self.write(Section::Counters, &[], Some(self.counters.encode()))
    }

    async fn place(&mut self, points: Points) -> SqlResult<()> {
        for name in &points.unplaced {
            self.write(Section::Locations, name, Some(wrapped(&NOWHERE.to_be_bytes())))?;
            self.write(Section::Unplaced, name, Some(Bytes::new()))?;
        }
        let mut routed = Vec::with_capacity(points.placed.len());
        for point in &points.placed {
            routed.push((self.nearest_leaves(&point.at).await?[0], point));
        }
        routed.sort_by_key(|(leaf, _)| *leaf);
        for group in routed.chunks(LOADED_TOGETHER) {
            self.nodes.load(leaves_of(group)).await?;
            for (leaf, point) in group {
                self.attach(*leaf, point).await?;
            }
        }
        Ok(())
    }

    /// A beam search. It returns at least one leaf, the nearest first.
    async fn nearest_leaves(&mut self, point: &[f32]) -> SqlResult<Vec<NodeId>> {
        self.ctx.step().await?;
        let (mut beam, height) = (vec![ROOT], self.nodes.get(ROOT).await?.level);
        for _ in 0..height {
            let mut children: Vec<(f32, NodeId)> = Vec::new();
            for id in beam {
                let node = self.nodes.get(id).await?;
                node.view().score(point, false, |score, member| children.push((score, member.child())));
            }
            let last = children.len().min(self.format.beam()).checked_sub(1).ok_or_else(|| self.format.damaged())?;
            children.select_nth_unstable_by(last, |a, b| a.0.total_cmp(&b.0));
            children[..last].sort_by(|a, b| a.0.total_cmp(&b.0));
            beam = children[..=last].iter().map(|(_, id)| *id).collect();
        }
        Ok(beam)
    }

    async fn split(&mut self, id: NodeId) -> SqlResult<()> {
        let (members, level) = (self.members(id).await?, self.nodes.get(id).await?.level);
        if members.placed.len() <= self.format.members_max(level) {
            return Ok(());
        }
        let centre = mean(&Vec::from_iter(&members.placed));
        let mut neighbours = if level == 0 { self.nearest_leaves(&centre).await? } else { Vec::new() };
        neighbours.retain(|leaf| *leaf != id && !self.grown.contains(leaf));
        let parent = if id == ROOT {
            self.nodes.put(ROOT, Node::new(level + 1, ROOT, centre))?;
            ROOT
        } else {
            self.delete(id).await?
        };
        let (count, mut moved) = (self.format.nodes_for(level, members.placed.len()), Vec::new());
        for cluster in clusters(self.ctx, &members.placed, count).await? {
            let node = self.create(level, parent, mean(&cluster)).await?;
            for point in cluster {
                self.attach(node, point).await?;
                moved.extend((level == 0).then_some((node, point)));
            }
        }
        for (leaf, point) in moved {
            self.reassign(leaf, point).await?;
        }
        for leaf in neighbours.into_iter().take(NEARBY_LEAVES) {
            let members = self.members(leaf).await?;
            for point in &members.placed {
                self.reassign(leaf, point).await?;
            }
        }
        Ok(())
    }

    /// Moves a row to its nearest leaf, unless a leaf would then have to be split or dissolved. That could go on without end.
    async fn reassign(&mut self, from: NodeId, point: &Point) -> SqlResult<()> {
        let to = self.nearest_leaves(&point.at).await?[0];
        if to != from
            && self.nodes.get(from).await?.count() > self.format.members_min()
            && self.nodes.get(to).await?.count() < self.format.members_max(0)
        {
            self.detach(from, &point.name).await?;
            self.attach(to, point).await?;
        }
        Ok(())
    }

    async fn dissolve(&mut self, leaf: NodeId) -> SqlResult<()> {
        let members = self.members(leaf).await?;
        let mut parent = self.delete(leaf).await?;
        while self.nodes.get(parent).await?.count() == 0 {
            if parent == ROOT {
                self.nodes.put(ROOT, self.format.empty_leaf())?;
                break;
            }
            parent = self.delete(parent).await?;
        }
        self.insert(members).await
    }

    /// The members of a node with their exact coordinates. A row that no longer has any is removed; it is in the log.
    async fn members(&mut self, id: NodeId) -> SqlResult<Points> {
        let node = self.nodes.get(id).await?;
        let mut names: BTreeSet<Vec<u8>> = node.members().map(|member| member.name.to_vec()).collect();
        if node.level > 0 {
            let mut points = Points::new(self.ctx);
            for name in names {
                let at = self.nodes.get(id_of(&name)).await?.centroid.clone();
                points.push(Point { name, at })?;
            }
            return Ok(points);
        }
        let keys: Vec<Key> = names.iter().map(|name| self.format.row_key(name)).collect();
        let mut points = Box::pin(self.rows.points(self.ctx, &keys)).await?;
        points.unplaced.clear();
        for point in &points.placed {
            names.remove(&point.name);
        }
        for name in names {
            self.detach(id, &name).await?;
            self.write(Section::Locations, &name, None)?;
            self.shrunk.insert(id);
        }
        Ok(points)
    }

    async fn create(&mut self, level: u8, parent: NodeId, centroid: Vec<f32>) -> SqlResult<NodeId> {
        self.counters.last_id += 1;
        self.counters.leaves += u64::from(level == 0);
        let id = self.counters.last_id;
        self.nodes.put(id, Node::new(level, parent, centroid.clone()))?;
        self.attach(parent, &Point { name: id.to_be_bytes().into(), at: centroid }).await?;
        Ok(id)
    }

    /// Returns the node's parent. The caller attaches its members elsewhere.
    async fn delete(&mut self, id: NodeId) -> SqlResult<NodeId> {
        assert_ne!(id, ROOT);
        let &Node { level, parent, .. } = self.nodes.get(id).await?;
        self.counters.leaves = self.counters.leaves.saturating_sub(u64::from(level == 0));
        self.nodes.delete(id);
        self.grown.remove(&id);
        self.shrunk.remove(&id);
        self.detach(parent, &id.to_be_bytes()).await?;
        Ok(parent)
    }

    async fn attach(&mut self, id: NodeId, point: &Point) -> SqlResult<()> {
        self.ctx.step().await?;
        let node = self.nodes.get(id).await?;
        let (level, code) = (node.level, node.code_of(&point.at));
        if node.count() >= self.format.members_max(level) {
            self.grown.insert(id);
        }
        self.nodes.edit(id, |node| node.push(&point.name, &code)).await?;
        match level {
            0 => self.write(Section::Locations, &point.name, Some(wrapped(&id.to_be_bytes()))),
            _ => self.nodes.edit(id_of(&point.name), |child| child.parent = id).await,
        }
    }

    async fn detach(&mut self, id: NodeId, name: &[u8]) -> SqlResult<()> {
        if self.nodes.edit(id, |node| node.remove(name)).await? { Ok(()) } else { Err(self.format.damaged()) }
    }

    fn write(&self, section: Section, rest: &[u8], value: Option<Bytes>) -> SqlResult<()> {
        Ok(self.ctx.txn().writes().put(self.format.key(section, rest), value, true)?)
    }
}

fn leaves_of<T>(rows: &[(NodeId, T)]) -> Vec<NodeId> {
    rows.iter().map(|(leaf, _)| *leaf).collect()
}
