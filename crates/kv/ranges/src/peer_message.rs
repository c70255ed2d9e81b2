//! The messages between replicas of one range: raft's, and our own. Any of them may be lost, duplicated or reordered.

use bytes::Bytes;
use keyspace::{NodeId, RangeId, ReplicaId};
use rpc::range::RangeDescriptor;
use rpc::{Lane, RaftEnvelope};

use crate::consensus::{
    RaftMessage, Vote, decode_message, decode_vote, encode_message, is_acknowledgement, is_append, is_encoded_append,
};
use crate::format::codec::{Malformed, Reader, Result, put_bytes, put_descriptor, put_varint};

#[derive(Clone, Debug, PartialEq)]
pub enum PeerMessage {
    Raft(RaftMessage),
    /// From a leader to an unresponsive replica: the descriptor of its range. A node without that replica creates an
    /// uninitialized one.
    Introduce(RangeDescriptor),
    /// To a removed replica: the descriptor that no longer lists it.
    Retire(RangeDescriptor),
    /// Chunk `number` of the snapshot `id`.
    Chunk {
        id: u64,
        number: u64,
        data: Bytes,
    },
    /// All chunks have been sent. `head` describes the snapshot, and `accept` is raft's own message.
    Finish {
        id: u64,
        chunks: u64,
        head: Bytes,
        accept: RaftMessage,
    },
    /// All chunks below `next` have arrived. The response to `Finish` acknowledges the whole snapshot.
    Received {
        id: u64,
        next: u64,
    },
    /// The range is idle. A follower that has everything up to `index` stops ticking and responds with `Slept`.
    Sleep {
        round: u64,
        term: u64,
        index: u64,
    },
    Slept {
        round: u64,
    },
    /// Like `Slept`, from a follower that refuses votes until its log grows beyond `index` or its node ends `epoch`. Needs cluster
    /// version 10, as do requests for support.
    Pledged {
        round: u64,
        term: u64,
        index: u64,
        epoch: u64,
    },
    /// A heartbeat between nodes that share sleeping ranges. `incarnation` changes with every restart. `request` asks for support.
    NodeHeartbeat {
        incarnation: u64,
        request: Option<u64>,
    },
    /// The sender keeps the pledges of `epoch` for the time of a promise.
    Supported {
        request: u64,
        epoch: u64,
    },
    /// The receiver does not want this snapshot now.
    Declined {
        id: u64,
    },
    /// To a leader, repeatedly: this replica cannot take over yet.
    Unready,
}

const RAFT: u8 = 1;
const INTRODUCE: u8 = 2;
const RETIRE: u8 = 3;
const CHUNK: u8 = 4;
const FINISH: u8 = 5;
const RECEIVED: u8 = 6;
const DECLINED: u8 = 7;
const SLEEP: u8 = 8;
const SLEPT: u8 = 9;
const NODE_HEARTBEAT: u8 = 10;
const UNREADY: u8 = 11;
const PLEDGED: u8 = 12;
const SUPPORT_REQUEST: u8 = 13;
const SUPPORTED: u8 = 14;

impl PeerMessage {
    /// Encodes the message and addresses it.
    pub fn envelope(&self, range: RangeId, from: (NodeId, ReplicaId), to: (NodeId, ReplicaId)) -> RaftEnvelope {
        let lane = match self {
            PeerMessage::Raft(message) if is_append(message) => Lane::Log,
            PeerMessage::Raft(message) if is_acknowledgement(message) => Lane::Acknowledgement,
            PeerMessage::Chunk { .. } | PeerMessage::Finish { .. } => Lane::Snapshot,
            _ => Lane::Control,
        };
        RaftEnvelope { range, from, to, message: self.encode(), lane }
    }

    /// Like [`PeerMessage::envelope`], for a message that belongs to no range.
    pub fn node_envelope(&self, from: NodeId, to: NodeId) -> RaftEnvelope {
        self.envelope(RangeId(0), (from, ReplicaId(0)), (to, ReplicaId(0)))
    }

    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        match self {
            PeerMessage::Raft(message) => {
                out.push(RAFT);
                encode_message(message, &mut out);
            }
            PeerMessage::Introduce(descriptor) => {
                out.push(INTRODUCE);
                put_descriptor(&mut out, descriptor);
            }
            PeerMessage::Retire(descriptor) => {
                out.push(RETIRE);
                put_descriptor(&mut out, descriptor);
            }
            PeerMessage::Chunk { id, number, data } => {
                out.reserve(data.len() + 32);
                out.push(CHUNK);
                put_varint(&mut out, *id);
                put_varint(&mut out, *number);
                put_bytes(&mut out, data);
            }
            PeerMessage::Finish { id, chunks, head, accept } => {
                out.push(FINISH);
                put_varint(&mut out, *id);
                put_varint(&mut out, *chunks);
                put_bytes(&mut out, head);
                encode_message(accept, &mut out);
            }
            PeerMessage::Received { id, next } => {
                out.push(RECEIVED);
                put_varint(&mut out, *id);
                put_varint(&mut out, *next);
            }
            PeerMessage::Declined { id } => {
                out.push(DECLINED);
                put_varint(&mut out, *id);
            }
            PeerMessage::Sleep { round, term, index } => {
                out.push(SLEEP);
                [round, term, index].into_iter().for_each(|number| put_varint(&mut out, *number));
            }
            PeerMessage::Slept { round } => {
                out.push(SLEPT);
                put_varint(&mut out, *round);
            }
            PeerMessage::Pledged { round, term, index, epoch } => {
                out.push(PLEDGED);
                [round, term, index, epoch].into_iter().for_each(|number| put_varint(&mut out, *number));
            }
            PeerMessage::NodeHeartbeat { incarnation, request } => {
                out.push(if request.is_some() { SUPPORT_REQUEST } else { NODE_HEARTBEAT });
                [incarnation].into_iter().chain(request).for_each(|number| put_varint(&mut out, *number));
            }
            PeerMessage::Supported { request, epoch } => {
                out.push(SUPPORTED);
                [request, epoch].into_iter().for_each(|number| put_varint(&mut out, *number));
            }
            PeerMessage::Unready => out.push(UNREADY),
        }
        out.into()
    }

    pub fn decode(bytes: Bytes) -> Result<PeerMessage> {
        let mut reader = Reader::new("a message of a replica", bytes);
        let message = match reader.u8()? {
            RAFT => return Ok(PeerMessage::Raft(raft(reader)?)),
            INTRODUCE => PeerMessage::Introduce(reader.descriptor()?),
            RETIRE => PeerMessage::Retire(reader.descriptor()?),
            CHUNK => PeerMessage::Chunk { id: reader.varint()?, number: reader.varint()?, data: reader.bytes()? },
            FINISH => {
                let (id, chunks, head) = (reader.varint()?, reader.varint()?, reader.bytes()?);
                return Ok(PeerMessage::Finish { id, chunks, head, accept: raft(reader)? });
            }
            RECEIVED => PeerMessage::Received { id: reader.varint()?, next: reader.varint()? },
            DECLINED => PeerMessage::Declined { id: reader.varint()? },
            SLEEP => PeerMessage::Sleep { round: reader.varint()?, term: reader.varint()?, index: reader.varint()? },
            SLEPT => PeerMessage::Slept { round: reader.varint()? },
            PLEDGED => {
                let (round, term) = (reader.varint()?, reader.varint()?);
                PeerMessage::Pledged { round, term, index: reader.varint()?, epoch: reader.varint()? }
            }
            NODE_HEARTBEAT => PeerMessage::NodeHeartbeat { incarnation: reader.varint()?, request: None },
            SUPPORT_REQUEST => {
                PeerMessage::NodeHeartbeat { incarnation: reader.varint()?, request: Some(reader.varint()?) }
            }
            SUPPORTED => PeerMessage::Supported { request: reader.varint()?, epoch: reader.varint()? },
            UNREADY => PeerMessage::Unready,
            _ => return Err(reader.malformed("is of an unknown kind")),
        };
        reader.end()?;
        Ok(message)
    }
}

/// True for an encoded [`PeerMessage::Raft`].
pub fn is_raft(message: &[u8]) -> bool {
    message.starts_with(&[RAFT])
}

/// True for an encoded message that belongs to no range.
pub fn is_between_nodes(message: &[u8]) -> bool {
    matches!(message, [NODE_HEARTBEAT | SUPPORT_REQUEST | SUPPORTED, ..])
}

/// True for an encoded append or chunk, which never travels in [`Lane::Control`].
pub fn carries_data(message: &[u8]) -> bool {
    message.starts_with(&[CHUNK]) || message.strip_prefix(&[RAFT]).is_some_and(is_encoded_append)
}

/// The vote that an encoded message implies, for the simulator's invariant checks.
pub fn vote_on_the_wire(message: &[u8]) -> Option<Vote> {
    message.strip_prefix(&[RAFT]).and_then(decode_vote)
}

fn raft(reader: Reader) -> std::result::Result<RaftMessage, Malformed> {
    let malformed = reader.malformed("has a raft message that cannot be read");
    decode_message(&reader.rest()).map_err(|_| malformed)
}
