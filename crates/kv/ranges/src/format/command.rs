//! The command in one entry of a range's log.
//!
//! ```text
//!   version 1 │ term 8 │ epoch 8+8 │ sequence 8 │ kind 1 │ body
//!   writes:  (family and kind 1, key, value or end of a span)*
//!   split:   the first key that is split off │ right range │ its replicas
//!            or: the spans that are split off │ …
//!   run:     timestamp 8 │ writer 8 │ resolves an intent 1 │ block
//!            or, compressed: … │ length of the block 8 │ the block in LZ4
//!   named run:  timestamp 8 │ writer 8 │ the first key
//! ```
//!
//! The leader evaluates a request and replicates only its effects. A command also carries the term and epoch of its
//! evaluation. If either differs at apply, the entry is a no-op on every replica (protocol.md, rule 6). `sequence`
//! increases with each command of a term, so that a duplicate is a no-op too. One command may have the writes of several
//! proposals ([`merge`]).

use bytes::{Buf, Bytes};
use keyspace::{Block, Epoch, Key, RangeId, ReplicaId, Span, SpanSet, Timestamp, TxnId};
use rpc::range::RangeDescriptor;
use storage::{Batch, Family, Operation};

use crate::format::codec::{
    Malformed, Reader, Result, put_bytes, put_descriptor, put_list, put_spans, put_u64, put_varint,
};
use crate::format::merging::Step;

const VERSION: u8 = 1;
/// Version, term, epoch, sequence, kind.
pub const HEADER_LEN: usize = 1 + 8 + 16 + 8 + 1;
const SEQUENCE_AT: usize = 1 + 8 + 16;
const DELETES: u8 = 0x80;
const DELETES_SPAN: u8 = 0x40;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    pub term: u64,
    pub epoch: Epoch,
    pub sequence: u64,
    pub body: Body,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// Writes to the range's replicated column families.
    Writes(Batch),
    /// Sets a range-local metadata key, which has no versions.
    Metadata {
        name: Bytes,
        change: MetadataChange,
    },
    /// The range's keys in `spans` become the range `right`. `right_replicas` is in the order of the descriptor's replicas.
    Split {
        spans: SpanSet,
        right: RangeId,
        right_replicas: Vec<ReplicaId>,
    },
    /// Raises the GC threshold, at or below which nothing may be read or written.
    GcThreshold(Timestamp),
    /// A part of the lock table, for the next leader. Empty if the transfer was abandoned. It changes no replicated
    /// state.
    Locks(Bytes),
    /// The new descriptor, in an entry that is also a raft configuration change.
    Members {
        descriptor: RangeDescriptor,
    },
    Merge(Step),
    Run(Run),
    /// Resolves the run that the intent of `writer` at `first` holds. Each replica reads the rows from its own copy.
    NamedRun {
        at: Timestamp,
        writer: TxnId,
        first: Key,
    },
}

/// A sorted run of writes, which become versions at one timestamp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    pub at: Timestamp,
    pub writer: TxnId,
    pub rows: Block,
    /// The intent at the first key, which holds the run, is removed.
    pub resolves_intent: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MetadataChange {
    Put(Bytes),
    /// Raises an integer to at least this value, so that a late entry is harmless. The oracle's bound uses it.
    Maximum(u64),
}

const WRITES: u8 = 1;
const METADATA: u8 = 2;
const SPLIT: u8 = 3;
const MEMBERS: u8 = 4;
const GC_THRESHOLD: u8 = 5;
const LOCKS: u8 = 6;
const MERGE: u8 = 7;
/// A run without compression. It is never written, but the entries that a log already has cannot be converted.
const RUN: u8 = 8;
const COMPRESSED_RUN: u8 = 9;
const SPLIT_OFF: u8 = 10;
const NAMED_RUN: u8 = 11;

/// LZ4 shrinks nothing by more than this factor.
const COMPRESSION_MAX: usize = 256;

impl Body {
    /// The bytes of a command whose sequence is set later ([`set_sequence`]).
    pub fn encode(&self, term: u64, epoch: Epoch) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEADER_LEN + self.size_hint());
        out.push(VERSION);
        put_u64(&mut out, term);
        put_u64(&mut out, epoch.config);
        put_u64(&mut out, epoch.span);
        put_u64(&mut out, 0);
        match self {
            Body::Writes(batch) => {
                out.push(WRITES);
                put_writes(&mut out, batch);
            }
            Body::Metadata { name, change } => {
                out.push(METADATA);
                put_bytes(&mut out, name);
                match change {
                    MetadataChange::Put(value) => {
                        out.push(0);
                        put_bytes(&mut out, value);
                    }
                    MetadataChange::Maximum(value) => {
                        out.push(1);
                        put_u64(&mut out, *value);
                    }
                }
            }
            Body::Split { spans, right, right_replicas } => {
                if spans.len() == 1 && *spans.end() == Key::MAX {
                    out.push(SPLIT);
                    put_bytes(&mut out, spans.start());
                } else {
                    out.push(SPLIT_OFF);
                    put_spans(&mut out, spans);
                }
                put_varint(&mut out, right.0);
                put_list(&mut out, right_replicas, |out, replica| put_varint(out, replica.0));
            }
            Body::GcThreshold(threshold) => {
                out.push(GC_THRESHOLD);
                put_u64(&mut out, threshold.0);
            }
            Body::Locks(table) => {
                out.push(LOCKS);
                put_bytes(&mut out, table);
            }
            Body::Members { descriptor } => {
                out.push(MEMBERS);
                put_descriptor(&mut out, descriptor);
            }
            Body::Merge(step) => {
                out.push(MERGE);
                step.put(&mut out);
            }
            Body::Run(run) => {
                out.push(COMPRESSED_RUN);
                put_u64(&mut out, run.at.0);
                put_u64(&mut out, run.writer.0);
                out.push(u8::from(run.resolves_intent));
                put_u64(&mut out, run.rows.bytes().len() as u64);
                put_bytes(&mut out, &lz4_flex::block::compress(run.rows.bytes()));
            }
            Body::NamedRun { at, writer, first } => {
                out.push(NAMED_RUN);
                put_u64(&mut out, at.0);
                put_u64(&mut out, writer.0);
                put_bytes(&mut out, first);
            }
        }
        out
    }

    pub fn into_writes(self) -> Option<Batch> {
        if let Body::Writes(batch) = self { Some(batch) } else { None }
    }

    fn size_hint(&self) -> usize {
        match self {
            Body::Writes(batch) => batch.bytes() + batch.operations().len() * 7,
            _ => 128,
        }
    }
}

/// Sets the sequence number of an encoded command. The log loop assigns them in proposal order.
pub fn set_sequence(encoded: &mut [u8], sequence: u64) {
    assert!(encoded.len() >= HEADER_LEN, "an encoded command has a header");
    encoded[SEQUENCE_AT..SEQUENCE_AT + 8].copy_from_slice(&sequence.to_be_bytes());
}

/// Appends the writes of `next` to `encoded`, if both are plain writes of one term and epoch that fit into `bytes_max` together.
/// Returns false otherwise.
pub fn merge(encoded: &mut Vec<u8>, next: &[u8], bytes_max: usize) -> bool {
    let may_merge = is_writes(encoded)
        && is_writes(next)
        && encoded[..SEQUENCE_AT] == next[..SEQUENCE_AT]
        && encoded.len() + next.len() - HEADER_LEN <= bytes_max;
    if may_merge && !env::sabotage("merge_without_the_writes") {
        encoded.extend_from_slice(&next[HEADER_LEN..]);
    }
    may_merge
}

/// The evaluation term of an encoded command, without decoding its body.
pub fn term_of(encoded: &[u8]) -> Option<u64> {
    header(encoded).ok().map(|(term, ..)| term)
}

pub fn is_writes(encoded: &[u8]) -> bool {
    encoded.get(HEADER_LEN - 1) == Some(&WRITES)
}

pub fn is_run(encoded: &[u8]) -> bool {
    matches!(encoded.get(HEADER_LEN - 1), Some(&(RUN | COMPRESSED_RUN | NAMED_RUN)))
}

/// The range that the encoded command splits off or subsumes.
pub fn right_range(encoded: &Bytes) -> Option<RangeId> {
    encoded.get(HEADER_LEN - 1).filter(|kind| [SPLIT, SPLIT_OFF, MERGE].contains(kind))?;
    match Command::decode(encoded.clone()).ok()?.body {
        Body::Split { right, .. } => Some(right),
        Body::Merge(Step::Subsume { right, .. }) => Some(right.id),
        _ => None,
    }
}

/// True if the encoded command sets this metadata key.
pub fn sets_metadata(encoded: &[u8], name: &[u8]) -> bool {
    let Some((head, body)) = encoded.split_at_checked(HEADER_LEN) else { return false };
    head[HEADER_LEN - 1] == METADATA
        && body.split_first().is_some_and(|(len, rest)| usize::from(*len) == name.len() && rest.starts_with(name))
}

impl Command {
    pub fn decode(mut bytes: Bytes) -> Result<Command> {
        let (term, epoch, sequence) = header(&bytes)?;
        bytes.advance(HEADER_LEN - 1);
        let mut reader = Reader::new("a command", bytes);
        let body = match reader.u8()? {
            WRITES => Body::Writes(read_writes(&mut reader)?),
            METADATA => Body::Metadata { name: reader.bytes()?, change: read_metadata_change(&mut reader)? },
            kind @ (SPLIT | SPLIT_OFF) => Body::Split {
                spans: if kind == SPLIT { Span::new(reader.key()?, Key::MAX).into() } else { reader.spans()? },
                right: RangeId(reader.varint()?),
                right_replicas: reader.list(|reader| Ok(ReplicaId(reader.varint()?)))?,
            },
            GC_THRESHOLD => Body::GcThreshold(Timestamp(reader.u64()?)),
            LOCKS => Body::Locks(reader.bytes()?),
            MEMBERS => Body::Members { descriptor: reader.descriptor()? },
            MERGE => Body::Merge(Step::read(&mut reader)?),
            kind @ (RUN | COMPRESSED_RUN) => Body::Run(read_run(&mut reader, kind == COMPRESSED_RUN)?),
            NAMED_RUN => {
                Body::NamedRun { at: Timestamp(reader.u64()?), writer: TxnId(reader.u64()?), first: reader.key()? }
            }
            _ => return Err(reader.malformed("has an unknown kind")),
        };
        reader.end()?;
        Ok(Command { term, epoch, sequence, body })
    }
}

/// Decodes only the term, the epoch and the sequence number.
pub fn header(encoded: &[u8]) -> Result<(u64, Epoch, u64)> {
    match encoded.first_chunk::<HEADER_LEN>() {
        Some([VERSION, numbers @ .., _kind]) => {
            let number = |position: usize| u64::from_be_bytes(numbers.as_chunks::<8>().0[position]);
            Ok((number(0), Epoch { config: number(1), span: number(2) }, number(3)))
        }
        Some(_) => Err(Malformed::new("a command", "has an unknown version")),
        None => Err(Malformed::new("a command", "is too short")),
    }
}

fn put_writes(out: &mut Vec<u8>, batch: &Batch) {
    for operation in batch.operations() {
        match operation {
            Operation::Put { family, key, value } => {
                out.push(*family as u8);
                put_bytes(out, key);
                put_bytes(out, value);
            }
            Operation::Delete { family, key } => {
                out.push(*family as u8 | DELETES);
                put_bytes(out, key);
            }
            Operation::DeleteRange { family, start, end } => {
                out.push(*family as u8 | DELETES_SPAN);
                put_bytes(out, start);
                put_bytes(out, end);
            }
        }
    }
}

fn read_writes(reader: &mut Reader) -> Result<Batch> {
    let mut batch = Batch::new();
    while !reader.is_empty() {
        let tag = reader.u8()?;
        let family = replicated_family(tag & !(DELETES | DELETES_SPAN))
            .ok_or_else(|| reader.malformed("names a family that is not replicated"))?;
        let key = reader.bytes()?;
        match tag & (DELETES | DELETES_SPAN) {
            0 => batch.put(family, key, reader.bytes()?),
            DELETES => batch.delete(family, key),
            DELETES_SPAN => batch.delete_range(family, key, reader.bytes()?),
            _ => return Err(reader.malformed("has an unknown kind of write")),
        }
    }
    Ok(batch)
}

fn read_run(reader: &mut Reader, is_compressed: bool) -> Result<Run> {
    let (at, writer, resolves_intent) = (Timestamp(reader.u64()?), TxnId(reader.u64()?), reader.bool()?);
    let block = if is_compressed { decompress(reader.u64()?, &reader.bytes()?) } else { Some(reader.bytes()?) };
    let rows = block.and_then(Block::decode).ok_or_else(|| reader.malformed("has a run that is not a sorted block"))?;
    Ok(Run { at, writer, rows, resolves_intent })
}

fn decompress(len: u64, compressed: &[u8]) -> Option<Bytes> {
    let len = usize::try_from(len).ok().filter(|len| *len <= compressed.len() * COMPRESSION_MAX)?;
    lz4_flex::block::decompress(compressed, len).ok().filter(|block| block.len() == len).map(Bytes::from)
}

fn replicated_family(number: u8) -> Option<Family> {
    Family::from_u8(number).filter(|family| matches!(family, Family::Data | Family::Intents | Family::Txns))
}

fn read_metadata_change(reader: &mut Reader) -> std::result::Result<MetadataChange, Malformed> {
    Ok(if reader.bool()? { MetadataChange::Maximum(reader.u64()?) } else { MetadataChange::Put(reader.bytes()?) })
}

#[cfg(test)]
mod tests {
    use keyspace::NodeId;
    use rpc::range::{ReplicaDescriptor, ReplicaRole};

    use super::*;

    /// The offset of the block's length in a compressed run.
    const BLOCK_LEN_AT: usize = HEADER_LEN + 8 + 8 + 1;

    fn examples() -> Vec<Body> {
        let mut batch = Batch::new();
        batch.put(Family::Data, &b"key"[..], &b"value"[..]);
        batch.delete(Family::Intents, &b"key"[..]);
        batch.put(Family::Txns, &b""[..], vec![7; 300]);
        let replica = ReplicaDescriptor { node: NodeId(1), replica: ReplicaId(2), role: ReplicaRole::Voter };
        let descriptor = RangeDescriptor {
            id: RangeId(1),
            epoch: Epoch::default(),
            spans: Span::all().into(),
            replicas: vec![replica],
        };
        vec![
            Body::Writes(batch),
            Body::Writes(Batch::new()),
            Body::Metadata { name: "window".into(), change: MetadataChange::Maximum(u64::MAX) },
            Body::Metadata { name: "nodes".into(), change: MetadataChange::Put("…".into()) },
            split(&[Span::new("m".into(), Key::MAX)]),
            split(&[Span::new("m".into(), "p".into())]),
            split(&[Span::new("m".into(), "p".into()), Span::new("t".into(), Key::MAX)]),
            Body::GcThreshold(Timestamp(12)),
            Body::Members { descriptor },
            Body::Merge(Step::Cancel { attempt: 5 }),
            run(),
            Body::NamedRun { at: Timestamp(8), writer: TxnId(7), first: "m".into() },
        ]
    }

    fn split(spans: &[Span]) -> Body {
        Body::Split { spans: spans.iter().cloned().collect(), right: RangeId(9), right_replicas: vec![ReplicaId(3)] }
    }

    #[test]
    fn a_split_at_a_key_has_the_bytes_of_the_previous_release() {
        let encoded = split(&[Span::new("m".into(), Key::MAX)]).encode(4, Epoch::default());
        assert_eq!(encoded[HEADER_LEN - 1..], [3, 1, b'm', 9, 1, 3]);
    }

    fn run() -> Body {
        let rows = Block::of_monotonic_keys(["a", "b"].map(|letter| Key::from(letter.repeat(1000).as_bytes())).iter())
            .unwrap();
        Body::Run(Run { at: Timestamp(8), writer: TxnId(7), rows, resolves_intent: true })
    }

    #[test]
    fn a_run_is_compressed() {
        let mut encoded = run().encode(4, Epoch { config: 5, span: 6 });
        assert!(encoded.len() < 200);
        encoded[BLOCK_LEN_AT] = 0x7f;
        assert!(Command::decode(encoded.into()).is_err(), "an absurd length allocates nothing");
    }

    #[test]
    fn a_stored_run_without_compression_is_read() {
        let Body::Run(Run { rows, .. }) = run() else { unreachable!("it is a run") };
        let mut encoded = run().encode(4, Epoch::default());
        encoded.truncate(BLOCK_LEN_AT);
        encoded[HEADER_LEN - 1] = RUN;
        put_bytes(&mut encoded, rows.bytes());
        assert_eq!(Command::decode(encoded.into()).unwrap().body, run());
    }

    #[test]
    fn commands_round_trip_and_truncated_ones_are_rejected() {
        let epoch = Epoch { config: 5, span: 6 };
        for body in examples() {
            let mut encoded = body.encode(4, epoch);
            set_sequence(&mut encoded, 77);
            let bytes = Bytes::from(encoded);
            assert_eq!(
                Command::decode(bytes.clone()),
                Ok(Command { term: 4, epoch, sequence: 77, body: body.clone() })
            );
            for cut in 0..HEADER_LEN {
                assert!(Command::decode(bytes.slice(..cut)).is_err());
            }
            if bytes.len() > HEADER_LEN {
                assert!(Command::decode(bytes.slice(..bytes.len() - 1)).is_err());
            }
        }
    }

    #[test]
    fn only_plain_writes_of_one_term_and_epoch_are_merged() {
        let (epoch, writes) = (Epoch { config: 5, span: 6 }, examples().remove(0));
        let Body::Writes(first) = writes.clone() else { unreachable!("the first example has writes") };
        let mut second = Batch::new();
        second.delete(Family::Data, &b"key"[..]);
        let next = Body::Writes(second.clone());
        let mut both = first;
        both.append(second);
        let merged = Body::Writes(both).encode(4, epoch);

        let mut encoded = writes.encode(4, epoch);
        for other in [next.encode(5, epoch), next.encode(4, Epoch { span: 7, ..epoch }), run().encode(4, epoch)] {
            assert!(!merge(&mut encoded, &other, usize::MAX));
        }
        assert!(!merge(&mut run().encode(4, epoch), &encoded, usize::MAX));
        assert!(!merge(&mut encoded, &next.encode(4, epoch), merged.len() - 1));
        assert!(merge(&mut encoded, &next.encode(4, epoch), merged.len()));
        assert_eq!(encoded, merged);
    }

    #[test]
    fn a_command_writes_no_local_state() {
        let mut batch = Batch::new();
        batch.put(Family::Local, &b"k"[..], &b"v"[..]);
        assert!(Command::decode(Body::Writes(batch).encode(1, Epoch::default()).into()).is_err());
    }
}
