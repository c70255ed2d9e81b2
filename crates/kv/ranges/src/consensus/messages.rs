//! raft's messages as bytes: a version byte, then the protobuf form that raft defines.

use keyspace::ReplicaId;
use raft::prelude::{ConfChangeV2, Message, MessageType};
use raft_prost::{DecodeError, Message as _};
use smallvec::SmallVec;

const VERSION: u8 = 1;
/// The tag of a message's first field.
const TYPE: u8 = 1 << 3;

pub type RaftMessage = Message;

pub fn encode_message(message: &Message, out: &mut Vec<u8>) {
    out.reserve(1 + message.encoded_len());
    out.push(VERSION);
    message.encode(out).expect("a vector grows");
}

pub fn decode_message(bytes: &[u8]) -> Result<Message, DecodeError> {
    match bytes.split_first() {
        Some((&VERSION, message)) => Message::decode(message),
        _ => Err(DecodeError::new("an unknown version of raft's messages")),
    }
}

/// A replica's vote for a candidate, which may be itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Vote {
    pub term: u64,
    pub voter: ReplicaId,
    pub candidate: ReplicaId,
}

/// The vote that a message implies. A vote request implies the candidate's own vote.
pub fn vote_in(message: &Message) -> Option<Vote> {
    let (voter, term) = (ReplicaId(message.from), message.term);
    match message.msg_type() {
        MessageType::MsgRequestVote => Some(Vote { term, voter, candidate: voter }),
        MessageType::MsgRequestVoteResponse if !message.reject => {
            Some(Vote { term, voter, candidate: ReplicaId(message.to) })
        }
        _ => None,
    }
}

/// Like [`vote_in`] for an encoded message. It checks the type in the first field, so that appends are not decoded.
pub fn decode_vote(bytes: &[u8]) -> Option<Vote> {
    let [VERSION, TYPE, kind, ..] = *bytes else { return None };
    let kinds = [MessageType::MsgRequestVote, MessageType::MsgRequestVoteResponse];
    if !kinds.iter().any(|known| *known as i32 == i32::from(kind)) {
        return None;
    }
    decode_message(bytes).ok().and_then(|message| vote_in(&message))
}

pub fn is_encoded_append(bytes: &[u8]) -> bool {
    bytes.starts_with(&[VERSION, TYPE, MessageType::MsgAppend as u8])
}

/// Clears the commit index in a message, which is safe because a later message repeats it.
pub fn withhold_commit(message: &mut Message) {
    if matches!(message.msg_type(), MessageType::MsgAppend | MessageType::MsgHeartbeat) {
        message.commit = 0;
    }
}

/// Keeps only the last heartbeat to each follower. It has the newest commit index, and its response confirms all earlier requests
/// for a confirmation too.
pub(super) fn drop_superseded_heartbeats(messages: &mut Vec<Message>) {
    let is_heartbeat = |message: &Message| message.msg_type() == MessageType::MsgHeartbeat;
    let mut later: SmallVec<[u64; 8]> = messages.iter().filter(|it| is_heartbeat(it)).map(|it| it.to).collect();
    messages.retain(|message| {
        !is_heartbeat(message) || {
            let to = later.remove(0);
            !later.contains(&to)
        }
    });
}

/// An empty change leaves a joint configuration.
pub fn decode_change(bytes: &[u8]) -> Result<ConfChangeV2, DecodeError> {
    ConfChangeV2::decode(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_follower_gets_only_its_last_heartbeat() {
        use MessageType::{MsgAppend, MsgHeartbeat};
        let message = |(kind, to, commit): (MessageType, u64, u64)| Message {
            msg_type: kind as i32,
            to,
            commit,
            ..Message::default()
        };
        let all =
            [(MsgHeartbeat, 2, 1), (MsgHeartbeat, 3, 1), (MsgAppend, 2, 1), (MsgAppend, 2, 2), (MsgHeartbeat, 2, 2)];
        let mut messages = all.map(message).to_vec();
        drop_superseded_heartbeats(&mut messages);
        assert_eq!(messages, all.map(message)[1..]);
    }

    #[test]
    fn a_vote_is_recognized_in_its_encoding() {
        let mut message = Message { from: 2, to: 3, term: 7, ..Message::default() };
        let mut vote = |kind, reject| {
            message.set_msg_type(kind);
            message.reject = reject;
            let mut bytes = Vec::new();
            encode_message(&message, &mut bytes);
            assert_eq!(decode_vote(&bytes), vote_in(&message));
            decode_vote(&bytes)
        };
        let given_to = |candidate| Some(Vote { term: 7, voter: ReplicaId(2), candidate: ReplicaId(candidate) });
        assert_eq!(vote(MessageType::MsgRequestVoteResponse, false), given_to(3));
        assert_eq!(vote(MessageType::MsgRequestVoteResponse, true), None);
        assert_eq!(vote(MessageType::MsgRequestVote, false), given_to(2));
        assert_eq!(vote(MessageType::MsgRequestPreVoteResponse, false), None);
        assert_eq!(vote(MessageType::MsgAppend, false), None);
    }
}
