//! Decodes the replication stream, and within it version 1 of `pgoutput`.

use bytes::{Buf, Bytes};
use sqlstate::SqlResult;

use super::connection::violation;
use crate::Lsn;

/// The content of a CopyData message.
pub struct Frame {
    /// In microseconds since 2000.
    pub sent_at: i64,
    pub content: Content,
}

pub enum Content {
    Message(Message),
    /// All transactions below the position have been sent.
    Keepalive {
        position: Lsn,
        wants_reply: bool,
    },
}

#[derive(Debug, PartialEq)]
pub enum Message {
    Begin {
        commit: Lsn,
    },
    Commit {
        end: Lsn,
    },
    Relation(Relation),
    Insert {
        relation: u32,
        new: Tuple,
    },
    /// `old` is sent if the key has changed, or the identity is FULL.
    Update {
        relation: u32,
        old: Option<Tuple>,
        new: Tuple,
    },
    Delete {
        relation: u32,
        old: Tuple,
    },
    Truncate {
        relations: Vec<u32>,
        restart_identity: bool,
    },
    /// An origin, a type or a logical message.
    Other,
}

#[derive(Debug, PartialEq)]
pub struct Relation {
    pub id: u32,
    pub schema: String,
    pub name: String,
    pub has_full_identity: bool,
    /// Each name, and whether the column is part of the replica identity.
    pub columns: Vec<(String, bool)>,
}

pub type Tuple = Vec<Value>;

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Null,
    /// PostgreSQL does not repeat a large value that an UPDATE has kept.
    Unchanged,
    Text(Bytes),
}

impl Frame {
    pub fn decode(data: Bytes) -> SqlResult<Frame> {
        Input(data).frame().ok_or_else(|| violation("invalid logical replication message"))
    }
}

/// A standby status update. Cairn's commits are durable, so all three of its positions are the same.
pub fn feedback(position: Lsn, now: i64, wants_reply: bool) -> Vec<u8> {
    let position = position.0.to_be_bytes();
    [&b"r"[..], &position, &position, &position, &now.to_be_bytes(), &[wants_reply.into()]].concat()
}

struct Input(Bytes);

impl Input {
    fn frame(&mut self) -> Option<Frame> {
        let (kind, position) = (self.byte()?, self.lsn()?);
        if kind == b'k' {
            let (sent_at, wants_reply) = (self.0.try_get_i64().ok()?, self.byte()? != 0);
            return Some(Frame { sent_at, content: Content::Keepalive { position, wants_reply } });
        }
        let (_end, sent_at) = (self.lsn().filter(|_| kind == b'w')?, self.0.try_get_i64().ok()?);
        Some(Frame { sent_at, content: Content::Message(self.message()?) })
    }

    fn message(&mut self) -> Option<Message> {
        Some(match self.byte()? {
            b'B' => Message::Begin { commit: self.lsn()? },
            b'C' => {
                let (_flags, _commit) = (self.byte()?, self.lsn()?);
                Message::Commit { end: self.lsn()? }
            }
            b'R' => Message::Relation(self.relation()?),
            b'I' => Message::Insert { relation: self.number()?, new: self.tuple(b"N")? },
            b'U' => {
                let relation = self.number()?;
                let old = if self.0.starts_with(b"N") { None } else { Some(self.tuple(b"KO")?) };
                Message::Update { relation, old, new: self.tuple(b"N")? }
            }
            b'D' => Message::Delete { relation: self.number()?, old: self.tuple(b"KO")? },
            b'T' => {
                let (count, restart_identity) = (self.number()?, self.byte()? & 2 != 0);
                Message::Truncate {
                    relations: (0..count).map(|_| self.number()).collect::<Option<_>>()?,
                    restart_identity,
                }
            }
            b'O' | b'Y' | b'M' => Message::Other,
            _ => return None,
        })
    }

    fn relation(&mut self) -> Option<Relation> {
        let (id, schema, name, identity) = (self.number()?, self.string()?, self.string()?, self.byte()?);
        let column = |input: &mut Input| {
            let (flags, name, _type, _modifier) = (input.byte()?, input.string()?, input.number()?, input.number()?);
            Some((name, flags & 1 != 0))
        };
        Some(Relation { id, schema, name, has_full_identity: identity == b'f', columns: self.list(column)? })
    }

    fn tuple(&mut self, kinds: &[u8]) -> Option<Tuple> {
        self.byte().filter(|kind| kinds.contains(kind))?;
        self.list(|input| match input.byte()? {
            b'n' => Some(Value::Null),
            b'u' => Some(Value::Unchanged),
            b't' => {
                let length = input.number()? as usize;
                (length <= input.0.len()).then(|| Value::Text(input.0.split_to(length)))
            }
            _ => None,
        })
    }

    fn list<T>(&mut self, item: impl Fn(&mut Input) -> Option<T>) -> Option<Vec<T>> {
        (0..self.0.try_get_u16().ok()?).map(|_| item(self)).collect()
    }

    fn string(&mut self) -> Option<String> {
        let length = self.0.iter().position(|byte| *byte == 0)?;
        String::from_utf8(self.0.split_to(length + 1)[..length].to_vec()).ok()
    }

    fn byte(&mut self) -> Option<u8> {
        self.0.try_get_u8().ok()
    }

    fn number(&mut self) -> Option<u32> {
        self.0.try_get_u32().ok()
    }

    fn lsn(&mut self) -> Option<Lsn> {
        self.0.try_get_u64().ok().map(Lsn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_is_decoded_and_every_prefix_of_it_is_refused() {
        let data = [&b"w"[..], &[0; 24], b"U\0\0\0\x07K\0\x02t\0\0\0\x011nN\0\x02t\0\0\0\x0242u"].concat();
        let Content::Message(message) = Frame::decode(data.clone().into()).unwrap().content else { panic!() };
        let (old, new) = (vec![Value::Text("1".into()), Value::Null], vec![Value::Text("42".into()), Value::Unchanged]);
        assert_eq!(message, Message::Update { relation: 7, old: Some(old), new });
        assert!((0..data.len()).all(|length| Frame::decode(data[..length].to_vec().into()).is_err()));
    }
}
