//! A node of the tree.
//!
//! ```text
//! node   = uint(level) uint(parent) centroid member…
//! member = code uint(length) name
//! ```
//!
//! The name of a row is its key without the prefix of the primary index. That of a node is its id.

use std::borrow::Cow;

use bytes::{Buf, Bytes, BytesMut};
use keyspace::encoding::{put_uint, take_uint};
use types::simd;

use super::codes::{Coding, Estimator};

pub type NodeId = u64;

pub const ROOT: NodeId = 0;

/// A member with its rotated coordinates.
pub struct Point {
    pub name: Vec<u8>,
    pub at: Vec<f32>,
}

pub struct Node {
    /// 0 for a leaf.
    pub level: u8,
    pub parent: NodeId,
    /// It never changes, because the codes refer to it.
    pub centroid: Vec<f32>,
    members: BytesMut,
    count: usize,
}

/// A node whose members are read where they are stored.
pub struct NodeView<'n> {
    pub level: u8,
    parent: NodeId,
    centroid: Cow<'n, [f32]>,
    members: &'n [u8],
}

pub struct Member<'n> {
    offset: usize,
    end: usize,
    pub code: &'n [u8],
    pub name: &'n [u8],
}

impl Member<'_> {
    /// For a member of an inner node.
    pub fn child(&self) -> NodeId {
        id_of(self.name)
    }
}

/// It ends early at a malformed member.
pub struct Members<'n> {
    offset: usize,
    rest: &'n [u8],
    code_bytes: usize,
}

impl<'n> Iterator for Members<'n> {
    type Item = Member<'n>;

    #[inline(always)]
    fn next(&mut self) -> Option<Member<'n>> {
        let (code, mut rest) = self.rest.split_at_checked(self.code_bytes)?;
        let length = usize::try_from(take_uint(&mut rest)?).ok()?;
        let (name, rest) = rest.split_at_checked(length)?;
        let member = Member { offset: self.offset, end: self.offset + self.rest.len() - rest.len(), code, name };
        (self.offset, self.rest) = (member.end, rest);
        Some(member)
    }
}

pub fn id_of(name: &[u8]) -> NodeId {
    name.iter().fold(0, |id, byte| (id << 8) | NodeId::from(*byte))
}

impl Node {
    pub fn new(level: u8, parent: NodeId, centroid: Vec<f32>) -> Node {
        Node { level, parent, centroid, members: BytesMut::new(), count: 0 }
    }

    /// The members are not copied unless something else shares `stored`.
    pub fn decode(mut stored: Bytes, width: usize) -> Option<Node> {
        let NodeView { level, parent, centroid, members } = NodeView::decode(&stored, width)?;
        let centroid = centroid.into_owned();
        let header_bytes = stored.len() - members.len();
        stored.advance(header_bytes);
        let node = Node { level, parent, centroid, members: stored.into(), count: 0 };
        let (count, end) = node.members().fold((0, 0), |(count, _), member| (count + 1, member.end));
        (end == node.members.len()).then_some(Node { count, ..node })
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.bytes());
        put_uint(&mut out, self.level.into());
        put_uint(&mut out, self.parent);
        out.extend(self.centroid.iter().flat_map(|element| element.to_le_bytes()));
        out.extend_from_slice(&self.members);
        out
    }

    /// The size in memory.
    pub fn bytes(&self) -> usize {
        size_of::<Node>() + size_of_val(&self.centroid[..]) + self.members.len()
    }

    pub fn count(&self) -> usize {
        self.count
    }

    fn coding(&self) -> Coding {
        coding_at(self.level)
    }

    pub fn code_of(&self, point: &[f32]) -> Vec<u8> {
        self.coding().encode(point, &self.centroid)
    }

    pub fn view(&self) -> NodeView<'_> {
        let centroid = Cow::Borrowed(&self.centroid[..]);
        NodeView { level: self.level, parent: self.parent, centroid, members: &self.members }
    }

    pub fn members(&self) -> Members<'_> {
        Members { offset: 0, rest: &self.members, code_bytes: self.coding().code_bytes(self.centroid.len()) }
    }

    pub fn push(&mut self, name: &[u8], code: &[u8]) {
        assert_eq!(code.len(), self.coding().code_bytes(self.centroid.len()));
        self.members.extend_from_slice(code);
        let mut length = Vec::new();
        put_uint(&mut length, name.len() as u64);
        self.members.extend_from_slice(&length);
        self.members.extend_from_slice(name);
        self.count += 1;
    }

    /// Returns false if there is no such member.
    pub fn remove(&mut self, name: &[u8]) -> bool {
        let found = self.members().find(|member| member.name == name).map(|member| member.offset..member.end);
        let Some(extent) = found else { return false };
        self.members.copy_within(extent.end.., extent.start);
        self.members.truncate(self.members.len() - extent.len());
        self.count -= 1;
        true
    }
}

impl<'n> NodeView<'n> {
    /// It does not look at the members.
    pub fn decode(mut stored: &'n [u8], width: usize) -> Option<NodeView<'n>> {
        let (level, parent) = (u8::try_from(take_uint(&mut stored)?).ok()?, take_uint(&mut stored)?);
        let (centroid, members) = stored.split_at_checked(4 * width)?;
        let centroid = centroid.as_chunks::<4>().0.iter().map(|bytes| f32::from_le_bytes(*bytes)).collect();
        Some(NodeView { level, parent, centroid, members })
    }

    /// Visits each member with its [score](Estimator::score), and returns their count. `None` if one is malformed.
    pub fn score(&self, target: &[f32], is_by_product: bool, mut visit: impl FnMut(f32, Member<'_>)) -> Option<usize> {
        let coding = coding_at(self.level);
        simd::accelerated(
            #[inline(always)]
            || {
                let estimator = Estimator::new(coding, &self.centroid, target, is_by_product);
                let code_bytes = coding.code_bytes(self.centroid.len());
                let (mut members, mut count) = (Members { offset: 0, rest: self.members, code_bytes }, 0);
                for member in &mut members {
                    visit(estimator.score(member.code), member);
                    count += 1;
                }
                members.rest.is_empty().then_some(count)
            },
        )
    }
}

fn coding_at(level: u8) -> Coding {
    if level == 0 { Coding::Signs } else { Coding::Bytes }
}
