//! CHECK TABLE for a vector index: the tree is well-formed, and agrees with every row that has no entry in the log.

use std::collections::{BTreeMap, BTreeSet};

use catalog::Table;
use env::BoxFuture;
use keyspace::{IndexId, Key};
use sqlstate::SqlResult;

use super::format::{NOWHERE, Section};
use super::node::{Node, NodeId, ROOT};
use super::rows::IndexedRows;
use crate::Context;

/// What is wrong with the index, and at which key.
type Fault = (&'static str, Key);

pub fn first_fault<'a>(ctx: &'a Context, table: &'a Table, index: IndexId) -> BoxFuture<'a, SqlResult<Option<Fault>>> {
    Box::pin(async move {
        let rows = IndexedRows::new(ctx, table, index, ctx.snapshot().with_own_writes())?;
        let (mut logged, mut held) = (BTreeSet::new(), ctx.reservation());
        let mut pages = rows.scan(ctx, rows.format.span(Section::Log));
        while let Some(page) = pages.next(ctx).await? {
            for entry in &page {
                held.grow(size_of::<Key>() + entry.key.len())?;
                logged.insert(rows.format.row_key(rows.format.read_log_entry(entry)?.name));
            }
        }
        let mut check = IndexCheck { ctx, rows: &rows, logged, members: 0, fault: None };
        check.tree().await?;
        check.unplaced().await?;
        check.table().await?;
        // Each member has its location, so there is no other location if the counts agree.
        check.count(Section::Locations, check.members).await?;
        Ok(check.fault)
    })
}

struct IndexCheck<'a> {
    ctx: &'a Context,
    rows: &'a IndexedRows,
    /// The keys of the rows in the log.
    logged: BTreeSet<Key>,
    /// The rows that were found in the index.
    members: usize,
    fault: Option<Fault>,
}

impl IndexCheck<'_> {
    fn require(&mut self, holds: bool, problem: &'static str, key: &Key) {
        if !holds && self.fault.is_none() {
            self.fault = Some((problem, key.clone()));
        }
    }

    async fn tree(&mut self) -> SqlResult<()> {
        let (ctx, rows) = (self.ctx, self.rows);
        let head = rows.get(ctx, &rows.format.head_keys()).await?;
        let counters = rows.format.read_counters(head[0].as_deref())?;
        let mut stack = vec![(ROOT, rows.format.read_node(ROOT, head[1].clone())?)];
        let (mut nodes, mut leaves) = (usize::from(head[1].is_some()), 0);
        while let Some((id, node)) = stack.pop() {
            if node.level == 0 {
                leaves += u64::from(id != ROOT);
                self.leaf(id, &node).await?;
                continue;
            }
            let keys: Vec<Key> = node.members().map(|member| rows.format.node_key(member.child())).collect();
            self.require(!keys.is_empty(), "has an empty inner node", &rows.format.node_key(id));
            let values = rows.get(ctx, &keys).await?;
            for ((member, value), key) in node.members().zip(values).zip(&keys) {
                let child = rows.format.read_node(member.child(), value)?;
                let fits = (child.level, child.parent) == (node.level - 1, id)
                    && member.child() <= counters.last_id
                    && node.code_of(&child.centroid) == member.code;
                self.require(fits, "has a node that does not match its parent", key);
                stack.extend(fits.then_some((member.child(), child)));
                nodes += 1;
            }
        }
        self.require(leaves == counters.leaves, "has a wrong count of leaves", &rows.format.node_key(ROOT));
        self.count(Section::Nodes, nodes).await
    }

    async fn leaf(&mut self, id: NodeId, node: &Node) -> SqlResult<()> {
        let rows = self.rows;
        let keys: Vec<Key> = node.members().map(|member| rows.format.row_key(member.name)).collect();
        self.located_at(id, &keys).await?;
        let points = rows.points(self.ctx, &keys).await?;
        let codes: BTreeMap<&[u8], Vec<u8>> =
            points.placed.iter().map(|it| (&it.name[..], node.code_of(&it.at))).collect();
        for (member, key) in node.members().zip(&keys) {
            let is_current = codes.get(member.name).is_some_and(|code| code[..] == *member.code);
            self.require(is_current || self.logged.contains(key), "has an entry that matches no row", key);
        }
        Ok(())
    }

    async fn unplaced(&mut self) -> SqlResult<()> {
        let (ctx, rows) = (self.ctx, self.rows);
        let mut pages = rows.scan(ctx, rows.format.span(Section::Unplaced));
        while let Some(page) = pages.next(ctx).await? {
            let keys: Vec<Key> = page.iter().map(|it| rows.format.row_key(rows.format.rest_of(&it.key))).collect();
            self.located_at(NOWHERE, &keys).await?;
            let names = BTreeSet::from_iter(rows.points(ctx, &keys).await?.unplaced);
            for key in &keys {
                let is_current = names.contains(rows.format.name_of(key));
                self.require(is_current || self.logged.contains(key), "has an entry that matches no row", key);
            }
        }
        Ok(())
    }

    async fn table(&mut self) -> SqlResult<()> {
        let (ctx, rows) = (self.ctx, self.rows);
        let mut pages = rows.scan(ctx, rows.format.rows_span());
        while let Some(values) = rows.next_values(ctx, &mut pages).await? {
            let keys: Vec<Key> = values.into_iter().map(|(key, _)| key).collect();
            let locations = self.locations(&keys).await?;
            for (key, location) in keys.iter().zip(locations) {
                self.require(location.is_some() || self.logged.contains(key), "has no entry for a row", key);
            }
        }
        Ok(())
    }

    async fn located_at(&mut self, id: NodeId, row_keys: &[Key]) -> SqlResult<()> {
        self.members += row_keys.len();
        let locations = self.locations(row_keys).await?;
        for (key, location) in row_keys.iter().zip(locations) {
            self.require(location == Some(id), "has a wrong entry for a row", key);
        }
        Ok(())
    }

    async fn locations(&self, row_keys: &[Key]) -> SqlResult<Vec<Option<NodeId>>> {
        let format = &self.rows.format;
        let keys: Vec<Key> = row_keys.iter().map(|key| format.key(Section::Locations, format.name_of(key))).collect();
        let values = self.rows.get(self.ctx, &keys).await?;
        values.into_iter().map(|value| value.map(|value| format.read_location(&value)).transpose()).collect()
    }

    async fn count(&mut self, section: Section, expected: usize) -> SqlResult<()> {
        let span = self.rows.format.span(section);
        let (mut pages, mut found) = (self.rows.scan(self.ctx, span.clone()), 0);
        while let Some(page) = pages.next(self.ctx).await? {
            found += page.len();
        }
        self.require(found == expected, "has entries that its tree does not reach exactly once", &span.start);
        Ok(())
    }
}
