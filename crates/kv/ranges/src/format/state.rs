//! The state of a replica besides the range's data, in [`Family::Local`]:
//!
//! ```text
//!   'r' ++ range ++ 01           identity: replica id, descriptor, raft's configuration
//!   'r' ++ range ++ 02           the applied index, written in the same batch as the applied data
//!   'r' ++ range ++ 03 ++ name   a metadata key
//!   'r' ++ range ++ 04           the marker of a snapshot that is being installed (rule 28)
//!   'r' ++ range ++ 05 ++ index  a chunk of an incoming snapshot
//!   'r' ++ range ++ 06           a tombstone: no replica with this id or a lower one may be created
//!   'r' ++ range ++ 07           why the replica is quarantined
//!   'r' ++ range ++ 08           the last descriptor of a subsumed range
//!   "given up"                   the nodes that an offline recovery has excluded
//! ```
//!
//! The applied index is always written in one batch with the applied data, so the two agree after a crash.

use std::collections::BTreeSet;

use bytes::Bytes;
use keyspace::{Epoch, NodeId, RangeId, ReplicaId, SpanSet, Timestamp};
use rpc::range::RangeDescriptor;
use storage::{Batch, Engine, Family, Snapshot};

use crate::format::codec::{Reader, put_bytes, put_descriptor, put_list, put_u64, put_varint};
use crate::format::merging::Merging;

const VERSION: u8 = 1;
/// The encoding of an identity with a merge state. It is written only during a merge, which needs a cluster version
/// that supports it.
const VERSION_MERGING: u8 = 2;
const IDENTITY: u8 = 1;
const APPLIED: u8 = 2;
const METADATA: u8 = 3;
const INSTALLING: u8 = 4;
const CHUNK: u8 = 5;
const GONE: u8 = 6;
const DEFECT: u8 = 7;
const SUBSUMED: u8 = 8;
const LOST_NODES: &[u8] = b"given up";

/// The log index before a range's first entry. It is above zero, so that an empty replica always needs a snapshot.
pub const INITIAL_INDEX: u64 = 10;
pub const INITIAL_TERM: u64 = 5;

/// A replica's id and its range's descriptor, which change rarely.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub replica: ReplicaId,
    /// Before its first snapshot, a replica can rely only on the range id in it.
    pub descriptor: RangeDescriptor,
    pub members: Members,
    /// The GC threshold. Nothing may be read or written at or below it (rule 16).
    pub gc_threshold: Timestamp,
    pub merging: Option<Merging>,
}

/// Raft's configuration, as replica ids. `outgoing` is not empty in a joint configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    pub voters: Vec<u64>,
    pub learners: Vec<u64>,
    pub outgoing: Vec<u64>,
    pub learners_next: Vec<u64>,
    pub auto_leave: bool,
}

/// A replica's applied position and size statistics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    pub index: u64,
    pub term: u64,
    /// The sequence number of the last command of that term.
    pub sequence: u64,
    pub sequence_term: u64,
    /// The approximate size of the range: bytes and versions written, minus those removed.
    pub bytes: u64,
    pub versions: u64,
}

/// A snapshot that has been received completely and is being installed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installing {
    pub index: u64,
    pub term: u64,
    pub chunks: u64,
    pub identity: Identity,
    pub applied: Applied,
    pub metadata_entries: Vec<(Bytes, Bytes)>,
}

fn key(range: RangeId, kind: u8) -> Vec<u8> {
    let mut key = Vec::with_capacity(10);
    key.push(b'r');
    put_u64(&mut key, range.0);
    key.push(kind);
    key
}

impl Identity {
    /// False while the replica waits for its first snapshot.
    pub fn has_state(&self) -> bool {
        !self.members.voters.is_empty()
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![if self.merging.is_some() { VERSION_MERGING } else { VERSION }];
        put_varint(&mut out, self.replica.0);
        put_descriptor(&mut out, &self.descriptor);
        for list in [&self.members.voters, &self.members.learners, &self.members.outgoing, &self.members.learners_next]
        {
            put_list(&mut out, list, |out, id| put_varint(out, *id));
        }
        out.push(u8::from(self.members.auto_leave));
        put_u64(&mut out, self.gc_threshold.0);
        if let Some(merging) = &self.merging {
            merging.put(&mut out);
        }
        out
    }

    pub fn decode(reader: &mut Reader) -> crate::format::codec::Result<Identity> {
        let merges = match reader.u8()? {
            VERSION => false,
            VERSION_MERGING => true,
            _ => return Err(reader.malformed("has an unknown version")),
        };
        let replica = ReplicaId(reader.varint()?);
        let descriptor = reader.descriptor()?;
        let mut ids = || reader.list(Reader::varint);
        let (voters, learners, outgoing, learners_next) = (ids()?, ids()?, ids()?, ids()?);
        let members = Members { voters, learners, outgoing, learners_next, auto_leave: reader.bool()? };
        let gc_threshold = Timestamp(reader.u64()?);
        let merging = if merges { Some(Merging::read(reader)?) } else { None };
        Ok(Identity { replica, descriptor, members, gc_threshold, merging })
    }
}

impl Applied {
    /// The version and six varints.
    const ENCODED_LEN_MAX: usize = 1 + 6 * 10;

    fn encode<'b>(&self, buffer: &'b mut [u8; Applied::ENCODED_LEN_MAX]) -> &'b [u8] {
        buffer[0] = VERSION;
        let mut rest = &mut buffer[1..];
        for number in [self.index, self.term, self.sequence, self.sequence_term, self.bytes, self.versions] {
            put_varint(&mut rest, number);
        }
        let len = Applied::ENCODED_LEN_MAX - rest.len();
        &buffer[..len]
    }

    fn decode(reader: &mut Reader) -> crate::format::codec::Result<Applied> {
        reader.version(VERSION)?;
        Ok(Applied {
            index: reader.varint()?,
            term: reader.varint()?,
            sequence: reader.varint()?,
            sequence_term: reader.varint()?,
            bytes: reader.varint()?,
            versions: reader.varint()?,
        })
    }
}

impl Installing {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        for number in [self.index, self.term, self.chunks] {
            put_varint(&mut out, number);
        }
        put_bytes(&mut out, &self.identity.encode());
        put_bytes(&mut out, self.applied.encode(&mut [0; Applied::ENCODED_LEN_MAX]));
        put_list(&mut out, &self.metadata_entries, |out, (name, value)| {
            put_bytes(out, name);
            put_bytes(out, value);
        });
        out
    }

    pub fn decode(bytes: Bytes) -> crate::format::codec::Result<Installing> {
        let mut reader = Reader::new("a snapshot's head", bytes);
        reader.version(VERSION)?;
        let (index, term, chunks) = (reader.varint()?, reader.varint()?, reader.varint()?);
        let identity = Identity::decode(&mut Reader::new("an identity", reader.bytes()?))?;
        let applied = Applied::decode(&mut Reader::new("an applied position", reader.bytes()?))?;
        let metadata_entries = reader.list(|reader| Ok((reader.bytes()?, reader.bytes()?)))?;
        reader.end()?;
        Ok(Installing { index, term, chunks, identity, applied, metadata_entries })
    }
}

pub fn put_identity(batch: &mut Batch, identity: &Identity) {
    batch.put(Family::Local, key(identity.descriptor.id, IDENTITY), identity.encode());
}

pub fn put_applied(batch: &mut Batch, range: RangeId, applied: &Applied) {
    put_applied_at(batch, &applied_key(range), applied);
}

pub fn applied_key(range: RangeId) -> Bytes {
    key(range, APPLIED).into()
}

/// Like [`put_applied`], for a caller that keeps the [`applied_key`].
pub fn put_applied_at(batch: &mut Batch, key: &[u8], applied: &Applied) {
    batch.put_parts(Family::Local, &[key], &[applied.encode(&mut [0; Applied::ENCODED_LEN_MAX])]);
}

pub fn applied(snapshot: &dyn Snapshot, range: RangeId) -> storage::Result<Applied> {
    match snapshot.get(Family::Local, &key(range, APPLIED))? {
        Some(bytes) => Ok(Applied::decode(&mut Reader::new("an applied position", bytes))?),
        None => Ok(Applied::default()),
    }
}

/// The record of one kind of each range that has it.
fn records_of_all_ranges<T>(
    engine: &dyn Engine,
    kind: u8,
    decode: impl Fn(Bytes) -> storage::Result<T>,
) -> storage::Result<Vec<T>> {
    let snapshot = engine.snapshot();
    let mut found = Vec::new();
    let (start, end) = ([b'r'], [b'r' + 1]);
    let mut iter = snapshot.iter(Family::Local, &start, &end);
    iter.seek(&start)?;
    while iter.valid() {
        if iter.key().len() == 10 && iter.key()[9] == kind {
            found.push(decode(Bytes::copy_from_slice(iter.value()))?);
        }
        // Skip to the next range, past this one's metadata and chunks.
        let mut next = iter.key()[..9].to_vec();
        next.push(if iter.key()[9] < kind { kind } else { 0xff });
        iter.seek(&next)?;
    }
    Ok(found)
}

/// All replicas of the store.
pub fn identities(engine: &dyn Engine) -> storage::Result<Vec<Identity>> {
    records_of_all_ranges(engine, IDENTITY, |bytes| Ok(Identity::decode(&mut Reader::new("an identity", bytes))?))
}

pub fn identity(snapshot: &dyn Snapshot, range: RangeId) -> storage::Result<Option<Identity>> {
    match snapshot.get(Family::Local, &key(range, IDENTITY))? {
        Some(bytes) => Ok(Some(Identity::decode(&mut Reader::new("an identity", bytes))?)),
        None => Ok(None),
    }
}

pub fn put_metadata(batch: &mut Batch, range: RangeId, name: &[u8], value: Bytes) {
    let mut key = key(range, METADATA);
    key.extend_from_slice(name);
    batch.put(Family::Local, key, value);
}

pub fn metadata_entries(snapshot: &dyn Snapshot, range: RangeId) -> storage::Result<Vec<(Bytes, Bytes)>> {
    let (start, end) = (key(range, METADATA), key(range, METADATA + 1));
    let mut iter = snapshot.iter(Family::Local, &start, &end);
    let mut found = Vec::new();
    iter.seek(&start)?;
    while iter.valid() {
        found.push((Bytes::copy_from_slice(&iter.key()[start.len()..]), Bytes::copy_from_slice(iter.value())));
        iter.next()?;
    }
    Ok(found)
}

pub fn put_installing(batch: &mut Batch, range: RangeId, installing: &Installing) {
    batch.put(Family::Local, key(range, INSTALLING), installing.encode());
}

pub fn installing(engine: &dyn Engine, range: RangeId) -> storage::Result<Option<Installing>> {
    let bytes = engine.get(Family::Local, &key(range, INSTALLING))?;
    Ok(bytes.map(Installing::decode).transpose()?)
}

/// True if a snapshot of the range is being installed.
pub fn is_installing(snapshot: &dyn Snapshot, range: RangeId) -> storage::Result<bool> {
    Ok(snapshot.get(Family::Local, &key(range, INSTALLING))?.is_some())
}

pub fn put_chunk(batch: &mut Batch, range: RangeId, number: u64, chunk: Bytes) {
    let mut key = key(range, CHUNK);
    put_u64(&mut key, number);
    batch.put(Family::Local, key, chunk);
}

pub fn chunk(engine: &dyn Engine, range: RangeId, number: u64) -> storage::Result<Option<Bytes>> {
    let mut key = key(range, CHUNK);
    put_u64(&mut key, number);
    engine.get(Family::Local, &key)
}

/// True if chunks of an uninstalled snapshot exist.
pub fn has_chunks(snapshot: &dyn Snapshot, range: RangeId) -> storage::Result<bool> {
    let (start, end) = (key(range, CHUNK), key(range, CHUNK + 1));
    let mut iter = snapshot.iter(Family::Local, &start, &end);
    iter.seek(&start)?;
    Ok(iter.valid())
}

/// Removes the marker and all chunks.
pub fn clear_installing(batch: &mut Batch, range: RangeId) {
    batch.delete(Family::Local, key(range, INSTALLING));
    clear_chunks(batch, range);
}

pub fn clear_chunks(batch: &mut Batch, range: RangeId) {
    batch.delete_range(Family::Local, key(range, CHUNK), key(range, CHUNK + 1));
}

/// Removes all state of a replica, except for a tombstone.
pub fn destroy(batch: &mut Batch, range: RangeId, replica: ReplicaId) {
    batch.delete_range(Family::Local, key(range, 0), key(range, GONE));
    forget_defect(batch, range);
    let mut value = vec![VERSION];
    put_varint(&mut value, replica.0);
    batch.put(Family::Local, key(range, GONE), value);
}

/// Removes the versions, intents and records of `spans`. The keys between them belong to other ranges (rule 64).
pub fn clear_data(batch: &mut Batch, spans: &SpanSet) {
    if env::sabotage("clear_between_spans") && !spans.is_empty() {
        return mvcc::clear_span(&spans.hull(), batch);
    }
    spans.iter().for_each(|span| mvcc::clear_span(span, batch));
}

/// Records that the range was subsumed, and keeps its data. The stored [`gone_descriptor`] is sent to replicas that
/// missed the merge.
pub fn subsume(batch: &mut Batch, replica: ReplicaId, gone: &RangeDescriptor) {
    destroy(batch, gone.id, replica);
    let mut value = vec![VERSION];
    put_descriptor(&mut value, gone);
    batch.put(Family::Local, key(gone.id, SUBSUMED), value);
}

/// A descriptor without replicas. It means that the range was subsumed by one whose span has reached `version`.
pub fn gone_descriptor(descriptor: &RangeDescriptor, version: u64) -> RangeDescriptor {
    let epoch = Epoch { span: version, ..descriptor.epoch };
    RangeDescriptor { id: descriptor.id, epoch, spans: descriptor.spans.clone(), replicas: Vec::new() }
}

/// The ranges that were subsumed on this node.
pub fn subsumed(engine: &dyn Engine) -> storage::Result<Vec<RangeDescriptor>> {
    records_of_all_ranges(engine, SUBSUMED, |bytes| {
        let mut reader = Reader::new("a note of a range that was taken in", bytes);
        reader.version(VERSION)?;
        Ok(reader.descriptor()?)
    })
}

/// The ranges whose replica was removed from this node.
pub fn left(engine: &dyn Engine) -> storage::Result<Vec<RangeId>> {
    let snapshot = engine.snapshot();
    let mut found = Vec::new();
    let (start, end) = ([b'r'], [b'r' + 1]);
    let mut iter = snapshot.iter(Family::Local, &start, &end);
    iter.seek(&start)?;
    while iter.valid() {
        let mut next = iter.key()[..9].to_vec();
        let (prefix, has_identity) = (next.clone(), iter.key()[9] == IDENTITY);
        next.push(if has_identity || iter.key()[9] > GONE { 0xff } else { GONE });
        if iter.key().len() == 10 && iter.key()[9] == GONE {
            let number = prefix[1..].try_into().expect("a range has eight bytes in a key");
            found.push(RangeId(u64::from_be_bytes(number)));
            next[9] = 0xff;
        }
        iter.seek(&next)?;
    }
    Ok(found)
}

/// Stores the nodes whose messages are ignored after an offline recovery.
pub fn put_lost_nodes(batch: &mut Batch, nodes: &BTreeSet<NodeId>) {
    let mut value = vec![VERSION];
    let nodes: Vec<NodeId> = nodes.iter().copied().collect();
    put_list(&mut value, &nodes, |out, node| put_varint(out, node.0));
    batch.put(Family::Local, LOST_NODES, value);
}

pub fn lost_nodes(engine: &dyn Engine) -> storage::Result<BTreeSet<NodeId>> {
    let Some(bytes) = engine.get(Family::Local, LOST_NODES)? else { return Ok(BTreeSet::new()) };
    let mut reader = Reader::new("a list of nodes that were given up", bytes);
    reader.version(VERSION)?;
    Ok(reader.list(|reader| Ok(NodeId(reader.varint()?)))?.into_iter().collect())
}

/// Stores the marker that quarantines the replica permanently.
pub fn put_defect(batch: &mut Batch, range: RangeId, why: &str) {
    batch.put(Family::Local, key(range, DEFECT), why.as_bytes().to_vec());
}

pub fn forget_defect(batch: &mut Batch, range: RangeId) {
    batch.delete(Family::Local, key(range, DEFECT));
}

pub fn defect(engine: &dyn Engine, range: RangeId) -> storage::Result<Option<String>> {
    let why = engine.get(Family::Local, &key(range, DEFECT))?;
    Ok(why.map(|why| String::from_utf8_lossy(&why).into_owned()))
}

/// The highest id among the removed replicas of this range.
pub fn gone(engine: &dyn Engine, range: RangeId) -> storage::Result<Option<ReplicaId>> {
    let Some(bytes) = engine.get(Family::Local, &key(range, GONE))? else { return Ok(None) };
    let mut reader = Reader::new("a note of a replica that left", bytes);
    reader.version(VERSION)?;
    Ok(Some(ReplicaId(reader.varint()?)))
}

pub fn metadata(engine: &dyn Engine, range: RangeId, name: &[u8]) -> storage::Result<Option<Bytes>> {
    let mut key = key(range, METADATA);
    key.extend_from_slice(name);
    engine.get(Family::Local, &key)
}

/// The value that an unwritten batch gives the metadata key.
pub fn metadata_in(batch: &Batch, range: RangeId, name: &[u8]) -> Option<Bytes> {
    let mut wanted = key(range, METADATA);
    wanted.extend_from_slice(name);
    batch.operations().iter().rev().find_map(|operation| match operation {
        storage::Operation::Put { family: Family::Local, key, value } if *key == wanted => Some(value.clone()),
        _ => None,
    })
}

/// Replaces all metadata keys of the range.
pub fn replace_metadata(batch: &mut Batch, range: RangeId, metadata_entries: &[(Bytes, Bytes)]) {
    batch.delete_range(Family::Local, key(range, METADATA), key(range, METADATA + 1));
    for (name, value) in metadata_entries {
        put_metadata(batch, range, name, value.clone());
    }
}
