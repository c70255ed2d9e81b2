//! The keys, values and parameters of a vector index.
//!
//! ```text
//! /table/index/0                        → the last node id, and the number of leaves below the root
//! /table/index/1/node id                → a node
//! /table/index/2/row                    → the row's location: its leaf, or NOWHERE
//! /table/index/3/row                    → nothing; the rows that have no coordinates
//! /table/index/4/transaction/row/change → the code of a written row around the origin, if it has coordinates
//! ```
//!
//! A value is empty or a row with one `bytea`, and contains no table id. So backups treat it like that of any other index.

use bytes::Bytes;
use catalog::{IndexDescriptor, IndexMethod};
use functions::inverted::OperatorClass;
use keyspace::encoding::{put_uint, take_uint};
use keyspace::{Key, Span, TxnId};
use planner::plan::write::inverted_classes;
use sqlstate::{SqlError, SqlResult};
use txn::KeyValue;
use types::{Datum, Oid, rows, stored};

use super::codes::Coding;
use super::node::{Node, NodeId, NodeView, ROOT, id_of};
use super::space::{Space, rotated};
use crate::row_format::TableFormat;

/// The location of a row that has no coordinates.
pub const NOWHERE: NodeId = NodeId::MAX;

const WRITTEN: u8 = 1;
const REMOVED: u8 = 2;

#[derive(Clone, Copy)]
pub enum Section {
    Counters = 0,
    Nodes = 1,
    Locations = 2,
    Unplaced = 3,
    Log = 4,
}

pub struct VectorFormat {
    pub oid: Oid,
    name: String,
    pub method: IndexMethod,
    pub space: Space,
    /// pgvector's options.
    m: usize,
    ef_construction: usize,
    pub lists: usize,
    prefix: Vec<u8>,
    rows_prefix: Vec<u8>,
}

#[derive(Clone, Copy, Default)]
pub struct Counters {
    pub last_id: NodeId,
    pub leaves: u64,
}

impl Counters {
    pub fn encode(self) -> Bytes {
        wrapped(&[self.last_id.to_be_bytes(), self.leaves.to_be_bytes()].concat())
    }
}

pub struct LogEntry<'e> {
    pub name: &'e [u8],
    pub is_removal: bool,
    pub code: Option<&'e [u8]>,
}

impl VectorFormat {
    /// `None` for another kind of index.
    pub fn of(format: &TableFormat, index: &IndexDescriptor) -> Option<VectorFormat> {
        let OperatorClass::Vector(distance) = *inverted_classes(&format.table, index).first()? else { return None };
        let own = format.index(index.id)?;
        let option = |name: &str, default: usize| {
            let written = index.options.iter().find(|(known, _)| known == name);
            written.and_then(|(_, value)| value.trim().parse::<f64>().ok()).map_or(default, |it| it.round() as usize)
        };
        Some(VectorFormat {
            oid: index.oid,
            name: index.name.clone(),
            method: index.method,
            space: Space { distance, dimensions: own.parts[0].1.typmod.max(1) as usize },
            m: option("m", 16).max(2),
            ef_construction: option("ef_construction", 64),
            lists: option("lists", 100).max(1),
            prefix: own.prefix().to_vec(),
            rows_prefix: format.primary().prefix().to_vec(),
        })
    }

    /// A node with more members is split.
    pub fn members_max(&self, level: u8) -> usize {
        if level == 0 { 16 * self.m } else { (4 * self.m).min(128) }
    }

    /// The number of nodes over which so many members are spread, leaving space to grow.
    pub fn nodes_for(&self, level: u8, members: usize) -> usize {
        members.div_ceil(self.members_max(level) * 5 / 8)
    }

    /// A leaf that shrinks below this is dissolved.
    pub fn members_min(&self) -> usize {
        self.members_max(0) / 8
    }

    /// The nodes of each level that are considered for a new row.
    pub fn beam(&self) -> usize {
        2 + self.ef_construction / 16
    }

    pub fn key(&self, section: Section, rest: &[u8]) -> Key {
        Key::from([&self.prefix[..], &[section as u8], rest].concat())
    }

    pub fn span(&self, section: Section) -> Span {
        Span::prefix(self.key(section, &[]))
    }

    /// What follows the section in a key.
    pub fn rest_of<'k>(&self, key: &'k Key) -> &'k [u8] {
        &key[self.prefix.len() + 1..]
    }

    pub fn node_key(&self, id: NodeId) -> Key {
        self.key(Section::Nodes, &id.to_be_bytes())
    }

    /// The keys of the counters and of the root. A new index has neither.
    pub fn head_keys(&self) -> [Key; 2] {
        [self.key(Section::Counters, &[]), self.node_key(ROOT)]
    }

    pub fn rows_span(&self) -> Span {
        Span::prefix(self.row_key(&[]))
    }

    pub fn row_key(&self, name: &[u8]) -> Key {
        Key::from([&self.rows_prefix[..], name].concat())
    }

    pub fn name_of<'k>(&self, row_key: &'k Key) -> &'k [u8] {
        &row_key[self.rows_prefix.len()..]
    }

    /// The entry that says that a row was written with this indexed value.
    pub fn log_entry(&self, txn: TxnId, row_key: &Key, value: &Datum) -> (Key, Bytes) {
        let mut rest = Vec::new();
        put_uint(&mut rest, txn.0);
        rest.extend_from_slice(self.name_of(row_key));
        rest.push(WRITTEN);
        let code = self.space.coordinates(value).map(|at| Coding::Signs.encode(&rotated(at), &self.space.origin()));
        (self.key(Section::Log, &rest), code.map_or_else(Bytes::new, |code| wrapped(&code)))
    }

    /// The key that says that the row of a [`VectorFormat::log_entry`] was removed. It is another key, because the same
    /// statement may give its primary key to another row.
    pub fn removal_key(written: &Key) -> Key {
        Key::from([&written[..written.len() - 1], &[REMOVED]].concat())
    }

    pub fn read_log_entry<'e>(&self, entry: &'e KeyValue) -> SqlResult<LogEntry<'e>> {
        let mut rest = self.rest_of(&entry.key);
        take_uint(&mut rest).ok_or_else(|| self.damaged())?;
        let (change, name) = rest.split_last().ok_or_else(|| self.damaged())?;
        let code = match entry.value.is_empty() {
            true => None,
            false => Some(self.read_fixed(&entry.value, Coding::Signs.code_bytes(self.space.width()))?),
        };
        Ok(LogEntry { name, is_removal: *change == REMOVED, code })
    }

    pub fn read_counters(&self, value: Option<&[u8]>) -> SqlResult<Counters> {
        let Some(value) = value else { return Ok(Counters::default()) };
        self.read_fixed(value, 16).map(|bytes| Counters { last_id: id_of(&bytes[..8]), leaves: id_of(&bytes[8..]) })
    }

    pub fn read_location(&self, value: &[u8]) -> SqlResult<NodeId> {
        self.read_fixed(value, 8).map(id_of)
    }

    pub fn read_node(&self, id: NodeId, value: Option<Bytes>) -> SqlResult<Node> {
        if id == ROOT && value.is_none() {
            return Ok(self.empty_leaf());
        }
        let body = value.and_then(|value| unwrapped(&value).map(|body| value.slice_ref(body)));
        body.and_then(|body| Node::decode(body, self.space.width())).ok_or_else(|| self.damaged())
    }

    pub fn view_node<'v>(&self, value: &'v [u8]) -> Option<NodeView<'v>> {
        NodeView::decode(unwrapped(value)?, self.space.width())
    }

    pub fn empty_leaf(&self) -> Node {
        Node::new(0, ROOT, self.space.origin())
    }

    fn read_fixed<'v>(&self, value: &'v [u8], length: usize) -> SqlResult<&'v [u8]> {
        unwrapped(value).filter(|bytes| bytes.len() == length).ok_or_else(|| self.damaged())
    }

    pub fn damaged(&self) -> SqlError {
        SqlError::new(sqlstate::INDEX_CORRUPTED, format!("index \"{}\" has a missing or malformed entry", self.name))
            .with_hint("REINDEX rebuilds the index from the rows.")
    }
}

pub fn wrapped(bytes: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(bytes.len() + 8);
    rows::start(&mut out);
    rows::put_column(&mut out, 1, &Datum::Bytea(bytes.into()));
    out.into()
}

/// Skips the version of the row and the tag of its column.
fn unwrapped(value: &[u8]) -> Option<&[u8]> {
    let (_, column) = rows::take_column(&mut value.get(1..)?).ok()?;
    stored::take_body(&mut column.get(1..)?).ok()
}
