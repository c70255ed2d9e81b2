//! Primitives for the encodings of log entries, replica state and peer messages. Decoding slices one shared buffer and
//! never panics: invalid input is [`Malformed`].

use bytes::{Buf, BufMut, Bytes};
use keyspace::varint::{VarintError, read_varint};
use keyspace::{Epoch, Key, NodeId, RangeId, ReplicaId, Span, SpanSet};
use rpc::range::{RangeDescriptor, ReplicaDescriptor, ReplicaRole};
use thiserror::Error;

/// Input that cannot be decoded.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{what} {problem}")]
pub struct Malformed {
    what: &'static str,
    problem: &'static str,
}

impl Malformed {
    pub fn new(what: &'static str, problem: &'static str) -> Malformed {
        Malformed { what, problem }
    }
}

impl From<Malformed> for storage::Error {
    fn from(malformed: Malformed) -> storage::Error {
        storage::Error::Corrupt(malformed.to_string())
    }
}

pub type Result<T> = std::result::Result<T, Malformed>;

pub fn put_varint(out: &mut impl BufMut, mut value: u64) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

pub fn put_u64(out: &mut Vec<u8>, value: u64) {
    out.extend_from_slice(&value.to_be_bytes());
}

pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

pub fn put_list<T>(out: &mut Vec<u8>, items: &[T], mut put: impl FnMut(&mut Vec<u8>, &T)) {
    put_varint(out, items.len() as u64);
    for item in items {
        put(out, item);
    }
}

fn put_span(out: &mut Vec<u8>, span: &Span) {
    put_bytes(out, &span.start);
    put_bytes(out, &span.end);
}

pub fn put_spans(out: &mut Vec<u8>, spans: &SpanSet) {
    let (first, list) = spans.encoded_parts();
    put_span(out, &first);
    if let Some(list) = list {
        put_list(out, list, put_span);
    }
}

pub fn put_descriptor(out: &mut Vec<u8>, descriptor: &RangeDescriptor) {
    put_varint(out, descriptor.id.0);
    put_varint(out, descriptor.epoch.config);
    put_varint(out, descriptor.epoch.span);
    put_spans(out, &descriptor.spans);
    put_list(out, &descriptor.replicas, |out, replica| {
        put_varint(out, replica.node.0);
        put_varint(out, replica.replica.0);
        out.push(match replica.role {
            ReplicaRole::Voter => 0,
            ReplicaRole::Learner => 1,
        });
    });
}

pub struct Reader {
    rest: Bytes,
    what: &'static str,
}

impl Reader {
    pub fn new(what: &'static str, bytes: Bytes) -> Reader {
        Reader { rest: bytes, what }
    }

    pub fn malformed(&self, problem: &'static str) -> Malformed {
        Malformed::new(self.what, problem)
    }

    pub fn u8(&mut self) -> Result<u8> {
        self.rest.try_get_u8().map_err(|_| self.malformed("is too short"))
    }

    pub fn u64(&mut self) -> Result<u64> {
        self.rest.try_get_u64().map_err(|_| self.malformed("is too short"))
    }

    pub fn bool(&mut self) -> Result<bool> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(self.malformed("has a flag that is neither 0 nor 1")),
        }
    }

    pub fn varint(&mut self) -> Result<u64> {
        let (value, len) = read_varint(&self.rest).map_err(|error| match error {
            VarintError::Truncated => self.malformed("is too short"),
            VarintError::Overflow => self.malformed("has a number that is too long"),
        })?;
        self.rest.advance(len);
        Ok(value)
    }

    pub fn bytes(&mut self) -> Result<Bytes> {
        let len = self.varint()?;
        self.take(usize::try_from(len).map_err(|_| self.malformed("has a length that is too large"))?)
    }

    pub fn key(&mut self) -> Result<Key> {
        Ok(Key::new(self.bytes()?))
    }

    pub fn list<T>(&mut self, mut read: impl FnMut(&mut Reader) -> Result<T>) -> Result<Vec<T>> {
        let len = self.varint()?;
        if len > self.rest.len() as u64 {
            return Err(self.malformed("has a list that is too long"));
        }
        (0..len).map(|_| read(self)).collect()
    }

    fn span(&mut self) -> Result<Span> {
        Ok(Span::new(self.key()?, self.key()?))
    }

    pub fn spans(&mut self) -> Result<SpanSet> {
        let first = self.span()?;
        if !SpanSet::is_list_marker(&first) {
            return Ok(first.into());
        }
        SpanSet::from_encoded_list(self.list(Reader::span)?).ok_or_else(|| self.malformed("has spans out of order"))
    }

    pub fn descriptor(&mut self) -> Result<RangeDescriptor> {
        let id = RangeId(self.varint()?);
        let epoch = Epoch { config: self.varint()?, span: self.varint()? };
        let spans = self.spans()?;
        let replicas = self.list(|reader| {
            let (node, replica) = (NodeId(reader.varint()?), ReplicaId(reader.varint()?));
            let role = if reader.bool()? { ReplicaRole::Learner } else { ReplicaRole::Voter };
            Ok(ReplicaDescriptor { node, replica, role })
        })?;
        Ok(RangeDescriptor { id, epoch, spans, replicas })
    }

    /// Checks the version byte that each format begins with.
    pub fn version(&mut self, version: u8) -> Result<()> {
        if self.u8()? == version { Ok(()) } else { Err(self.malformed("has an unknown version")) }
    }

    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub fn rest(self) -> Bytes {
        self.rest
    }

    pub fn end(self) -> Result<()> {
        if self.rest.is_empty() { Ok(()) } else { Err(self.malformed("is too long")) }
    }

    fn take(&mut self, len: usize) -> Result<Bytes> {
        if self.rest.len() < len {
            return Err(self.malformed("is too short"));
        }
        Ok(self.rest.split_to(len))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_descriptors_round_trip() {
        for value in [0, 1, 127, 128, 300, u64::MAX >> 1, u64::MAX] {
            let mut out = Vec::new();
            put_varint(&mut out, value);
            assert_eq!(Reader::new("a number", out.into()).varint(), Ok(value));
        }
        let too_long = Bytes::from(vec![0xff; 10]);
        assert!(Reader::new("a number", too_long).varint().is_err());

        let replica = |n, role| ReplicaDescriptor { node: NodeId(n), replica: ReplicaId(n + 10), role };
        let descriptor = RangeDescriptor {
            id: RangeId(7),
            epoch: Epoch { config: 3, span: 4 },
            spans: [Span::new("a".into(), "f".into()), Span::new("m".into(), "z".into())].into_iter().collect(),
            replicas: vec![replica(1, ReplicaRole::Voter), replica(2, ReplicaRole::Learner)],
        };
        let mut out = Vec::new();
        put_descriptor(&mut out, &descriptor);
        let bytes = Bytes::from(out);
        for cut in 0..bytes.len() {
            assert!(Reader::new("a descriptor", bytes.slice(..cut)).descriptor().is_err(), "cut at {cut}");
        }
        let mut reader = Reader::new("a descriptor", bytes);
        assert_eq!(reader.descriptor(), Ok(descriptor));
        reader.end().unwrap();
    }

    #[test]
    fn a_descriptor_of_one_span_has_the_bytes_of_the_previous_release() {
        let (epoch, spans) = (Epoch { config: 3, span: 4 }, Span::new("a".into(), "z".into()).into());
        let mut out = Vec::new();
        put_descriptor(&mut out, &RangeDescriptor { id: RangeId(7), epoch, spans, replicas: Vec::new() });
        assert_eq!(out, [7, 3, 4, 1, b'a', 1, b'z', 0]);
    }
}
