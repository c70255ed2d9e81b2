//! The nodes that a merge or a build has read or changed. They go to the transaction at the end, or when memory runs short.

use std::collections::{BTreeMap, BTreeSet};

use env::Reservation;
use keyspace::Key;
use sqlstate::SqlResult;

use super::format::wrapped;
use super::node::{Node, NodeId};
use super::rows::IndexedRows;
use crate::Context;

pub struct NodeCache<'a> {
    ctx: &'a Context,
    /// Its snapshot must see all writes of the transaction.
    rows: &'a IndexedRows,
    nodes: BTreeMap<NodeId, Node>,
    changed: BTreeSet<NodeId>,
    held: Reservation,
    bytes_max: usize,
}

impl<'a> NodeCache<'a> {
    pub fn new(ctx: &'a Context, rows: &'a IndexedRows) -> NodeCache<'a> {
        let (held, bytes_max) = (ctx.reservation(), ctx.shared.memory.available_bytes() / 3);
        NodeCache { ctx, rows, nodes: BTreeMap::new(), changed: BTreeSet::new(), held, bytes_max }
    }

    /// Reads the nodes that are not cached, together.
    pub async fn load(&mut self, mut ids: Vec<NodeId>) -> SqlResult<()> {
        if self.held.bytes() > self.bytes_max {
            self.flush()?;
        }
        ids.retain(|id| !self.nodes.contains_key(id));
        ids.dedup();
        let keys: Vec<Key> = ids.iter().map(|id| self.rows.format.node_key(*id)).collect();
        let values = self.rows.get(self.ctx, &keys).await?;
        for (id, value) in ids.into_iter().zip(values) {
            let node = self.rows.format.read_node(id, value)?;
            self.held.grow(node.bytes())?;
            self.nodes.insert(id, node);
        }
        Ok(())
    }

    pub async fn get(&mut self, id: NodeId) -> SqlResult<&Node> {
        if !self.nodes.contains_key(&id) {
            Box::pin(self.load(vec![id])).await?;
        }
        Ok(&self.nodes[&id])
    }

    pub async fn edit<T>(&mut self, id: NodeId, change: impl FnOnce(&mut Node) -> T) -> SqlResult<T> {
        let before = self.get(id).await?.bytes();
        let node = self.nodes.get_mut(&id).expect("it was just loaded");
        let result = change(node);
        self.held.shrink(before.saturating_sub(node.bytes()));
        self.held.grow(node.bytes().saturating_sub(before))?;
        self.changed.insert(id);
        Ok(result)
    }

    pub fn put(&mut self, id: NodeId, node: Node) -> SqlResult<()> {
        self.held.grow(node.bytes())?;
        self.held.shrink(self.nodes.insert(id, node).map_or(0, |old| old.bytes()));
        self.changed.insert(id);
        Ok(())
    }

    pub fn delete(&mut self, id: NodeId) {
        self.held.shrink(self.nodes.remove(&id).map_or(0, |old| old.bytes()));
        self.changed.insert(id);
    }

    pub fn flush(&mut self) -> SqlResult<()> {
        for id in std::mem::take(&mut self.changed) {
            let value = self.nodes.remove(&id).map(|node| wrapped(&node.encode()));
            self.ctx.txn().writes().put(self.rows.format.node_key(id), value, true)?;
        }
        self.nodes.clear();
        self.held.clear();
        Ok(())
    }
}
