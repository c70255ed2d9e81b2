//! The wire encoding of messages.
//!
//! A message is one version byte and then its fields in order, without names or padding:
//!
//! ```text
//! u64, usize, ids       LEB128, seven bits a byte, low ones first
//! Timestamp, TxnId      eight bytes, little-endian (they are large: the varint would take nine)
//! u8, bool              one byte
//! Bytes, Key, String    length, then the bytes
//! Option                0, or 1 and the value
//! Vec                   length, then the items
//! SpanSet               its only span, or the span from `Key::MAX` to `Key::MIN` and then a `Vec` of several
//! struct                its fields
//! enum                  one byte for the variant, then its fields
//! ```
//!
//! These messages are small and very frequent. Protobuf would need a mirror of each type and a copy of each key, while
//! here byte strings are slices of the received frame.
//!
//! **Decoding validates everything.** It never panics, allocates at most a small multiple of the input, and rejects
//! trailing bytes.
//!
//! **Extending a message.** A new variant takes the next free tag. An older receiver rejects it
//! ([`DecodeError::UnknownVariant`]), and the sender must fall back. A new field goes at the end of its struct and
//! raises [`VERSION`]. It is written and read only if [`Output::version`] and [`Input::version`], which the peers
//! negotiate when they connect, include it. Tags are never reused.

mod cluster;
mod error;
mod get;
mod range;
mod wire;

use std::ops::RangeInclusive;

use bytes::Bytes;
use keyspace::cluster_version::FLOOR;
use thiserror::Error;

pub use wire::{Input, Output, Wire};

use crate::{Lane, RaftEnvelope, Request, Response};

/// The version of the messages that this build writes.
pub const VERSION: u8 = 3;

/// The lowest version that this build can still read and write.
pub const VERSION_MIN: u8 = 3;

/// The versions in which records are written, oldest first, each with the cluster version that allows it.
///
/// Any member of the cluster may read a record later, so raising [`VERSION`] does not change records. A field that has to
/// be persisted needs a row here as well. A record of version 2 has the same fields as a message of version 3.
const RECORD_VERSIONS: &[(u8, u32)] = &[(2, FLOOR)];

/// Why a message cannot be decoded.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum DecodeError {
    #[error("the message ends too early")]
    Truncated,
    #[error("{bytes} bytes follow the end of the message")]
    TrailingBytes { bytes: usize },
    /// The sender is newer, or the bytes are not a message.
    #[error("{of} number {tag} is not known here")]
    UnknownVariant { of: &'static str, tag: u8 },
    #[error("version {0} is not known here")]
    UnknownVersion(u8),
    #[error("{0}")]
    Invalid(&'static str),
}

wire::wire_enum!(Request {
    1 => Range(request),
    2 => Cluster(request),
});

wire::wire_enum!(Response {
    1 => Range(result),
    2 => Cluster(result),
});

wire::wire_struct!(RaftEnvelope { range, from, to, message, lane });

/// The lane matters only to the sender, and is not encoded.
impl Wire for Lane {
    fn put(&self, _: &mut Output<'_>) {}

    fn take(_: &mut Input) -> Result<Lane, DecodeError> {
        Ok(Lane::default())
    }
}

#[cfg(test)]
impl wire::Sample for Lane {
    fn sample(_: &mut wire::Choices<'_>) -> Lane {
        Lane::default()
    }
}

/// The versions to try, in order, on a peer with which no connection has negotiated one.
pub fn versions_newest_first() -> impl Iterator<Item = u8> {
    (VERSION_MIN..=VERSION).rev()
}

/// The version of an encoded message, if this build speaks it.
pub fn version_of(message: &[u8]) -> Result<u8, DecodeError> {
    match *message.first().ok_or(DecodeError::Truncated)? {
        version @ VERSION_MIN..=VERSION => Ok(version),
        version => Err(DecodeError::UnknownVersion(version)),
    }
}

pub fn encode_request(request: &Request) -> Bytes {
    encode(request, VERSION)
}

pub fn decode_request(bytes: Bytes) -> Result<Request, DecodeError> {
    decode(bytes)
}

pub fn encode_response(response: &Response) -> Bytes {
    encode(response, VERSION)
}

pub fn decode_response(bytes: Bytes) -> Result<Response, DecodeError> {
    decode(bytes)
}

pub fn encode_raft(envelope: &RaftEnvelope) -> Bytes {
    encode(envelope, VERSION)
}

pub fn decode_raft(bytes: Bytes) -> Result<RaftEnvelope, DecodeError> {
    decode(bytes)
}

/// Encodes a value of this crate's types for storage, as `placement` and `node` do. Every build that supports
/// `cluster_version` can read the result. Pass 0 if the cluster version is not known yet.
pub fn encode_record(record: &impl Wire, cluster_version: u32) -> Bytes {
    let version = record_version(RECORD_VERSIONS, cluster_version);
    let mut bytes = vec![version];
    record.put(&mut Output { bytes: &mut bytes, version });
    bytes.into()
}

fn record_version(versions: &[(u8, u32)], cluster_version: u32) -> u8 {
    let allowed = versions.iter().rfind(|(_, since)| *since <= cluster_version);
    allowed.unwrap_or(&versions[0]).0
}

/// Decodes a stored record of any version in which records are written.
pub fn decode_record<T: Wire>(bytes: Bytes) -> Result<T, DecodeError> {
    decode_within(RECORD_VERSIONS[0].0..=record_version(RECORD_VERSIONS, u32::MAX), bytes)
}

/// Encodes a message for a peer that speaks `version`.
pub fn encode(message: &impl Wire, version: u8) -> Bytes {
    let mut bytes = Vec::with_capacity(128);
    encode_into(message, version, &mut bytes);
    bytes.into()
}

/// Appends the message to `bytes`.
pub(crate) fn encode_into(message: &impl Wire, version: u8, bytes: &mut Vec<u8>) {
    assert!((VERSION_MIN..=VERSION).contains(&version), "the greeting settles on a version that this build speaks");
    bytes.push(version);
    message.put(&mut Output { bytes, version });
}

pub(crate) fn decode<T: Wire>(bytes: Bytes) -> Result<T, DecodeError> {
    decode_within(VERSION_MIN..=VERSION, bytes)
}

fn decode_within<T: Wire>(versions: RangeInclusive<u8>, mut bytes: Bytes) -> Result<T, DecodeError> {
    let version = *bytes.first().ok_or(DecodeError::Truncated)?;
    if !versions.contains(&version) {
        return Err(DecodeError::UnknownVersion(version));
    }
    let body = bytes.split_off(1);
    let mut input = Input::new(body, version);
    let message = T::take(&mut input)?;
    match input.remaining() {
        0 => Ok(message),
        bytes => Err(DecodeError::TrailingBytes { bytes }),
    }
}

#[cfg(test)]
mod tests {
    use super::wire::Sample;
    use super::*;
    use keyspace::{Key, Span, SpanSet};
    use proptest::prelude::*;
    use std::fmt::Debug;

    fn round_trip<T: Wire + Debug>(message: &T) {
        let bytes = encode(message, VERSION);
        let back: T = decode(bytes.clone()).expect("what was encoded can be decoded");
        // Not all messages implement `PartialEq`, so their debug output is compared.
        assert_eq!(format!("{back:?}"), format!("{message:?}"));
        for cut in 0..bytes.len() {
            assert!(decode::<T>(bytes.slice(..cut)).is_err(), "a cut message is refused: {message:?}");
        }
    }

    fn damage<T: Wire>(message: &T, at: usize, with: u8) {
        let mut bytes = encode(message, VERSION).to_vec();
        let at = at % bytes.len();
        bytes[at] ^= with;
        let _may_be_another_message = decode::<T>(bytes.into());
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        #[test]
        fn every_message_survives_the_wire(choices in prop::collection::vec(any::<u8>(), 0..400)) {
            round_trip(&Request::sample(&mut wire::Choices::new(&choices)));
            round_trip(&Response::sample(&mut wire::Choices::new(&choices)));
            round_trip(&RaftEnvelope::sample(&mut wire::Choices::new(&choices)));
        }

        #[test]
        fn garbage_is_refused_and_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..400)) {
            let bytes = Bytes::from([&[VERSION][..], &bytes].concat());
            let _ = decode_request(bytes.clone());
            let _ = decode_response(bytes.clone());
            let _ = decode_raft(bytes);
        }

        #[test]
        fn damaged_messages_never_panic(choices in prop::collection::vec(any::<u8>(), 0..400), at: usize, with in 1_u8..) {
            damage(&Request::sample(&mut wire::Choices::new(&choices)), at, with);
            damage(&Response::sample(&mut wire::Choices::new(&choices)), at, with);
        }
    }

    #[test]
    fn a_length_beyond_the_message_takes_no_memory() {
        // Response, Range, Ok, Read, then a list of 2^62 results.
        let mut bytes = vec![VERSION, 1, 0, 1];
        bytes.extend([0x80; 8]);
        bytes.push(0x40);
        assert_eq!(decode_response(bytes.into()).unwrap_err(), DecodeError::Truncated);
    }

    #[test]
    fn a_newer_variant_is_refused_by_name() {
        assert_eq!(
            decode_request(vec![VERSION, 9].into()).unwrap_err(),
            DecodeError::UnknownVariant { of: "Request", tag: 9 }
        );
        assert_eq!(decode_request(vec![200, 1].into()).unwrap_err(), DecodeError::UnknownVersion(200));
        let mut bytes = encode_request(&Request::sample(&mut wire::Choices::new(&[]))).to_vec();
        bytes.push(0);
        assert_eq!(decode_request(bytes.into()).unwrap_err(), DecodeError::TrailingBytes { bytes: 1 });
    }

    #[test]
    fn a_set_of_at_most_one_span_is_encoded_as_that_span() {
        for span in [Span::default(), Span::all(), Span::point("a".into())] {
            let bytes = encode(&span, VERSION);
            assert_eq!(encode(&SpanSet::from(span.clone()), VERSION), bytes);
            assert_eq!(decode::<SpanSet>(bytes), Ok(span.into()));
        }
    }

    #[test]
    fn a_list_of_spans_must_be_ascending_and_apart() {
        let decoded = |list: &[(&str, &str)]| {
            let list: Vec<Span> = list.iter().map(|(start, end)| Span::new((*start).into(), (*end).into())).collect();
            decode::<SpanSet>(encode(&(Span::new(Key::MAX, Key::MIN), list), VERSION)).map(|set| set.len())
        };
        assert_eq!(decoded(&[("a", "b"), ("c", "d")]), Ok(2));
        assert!(decoded(&[("a", "b")]).is_err());
        for second in [("b", "c"), ("0", "1"), ("d", "d")] {
            assert!(decoded(&[("a", "b"), second]).is_err(), "{second:?}");
        }
    }

    #[test]
    fn an_older_peer_gets_no_newer_field() {
        struct Extended {
            old: u64,
            new: u64,
        }
        wire::wire_struct!(Extended { old } since 4 { new });
        for (version, sent, received) in [(3, &[1][..], 0), (4, &[1, 7][..], 7)] {
            let mut bytes = Vec::new();
            Extended { old: 1, new: 7 }.put(&mut Output { bytes: &mut bytes, version });
            assert_eq!(bytes, sent);
            assert_eq!(Extended::take(&mut Input::new(bytes.into(), version)).unwrap().new, received);
        }
    }

    #[test]
    fn records_change_with_the_cluster_version_only() {
        let written_at = |cluster_version| record_version(&[(2, 8), (4, 10)], cluster_version);
        assert_eq!([0, 9, 10, 11].map(written_at), [2, 2, 4, 4]);
        // The previous release reads no record above version 2.
        for cluster_version in [0, FLOOR] {
            let record = encode_record(&7_u64, cluster_version);
            assert_eq!(record[..], [2, 7]);
            assert_eq!(decode_record::<u64>(record), Ok(7));
        }
    }
}
