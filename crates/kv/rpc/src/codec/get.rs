//! The encoding of a [`GetRequest`]. Its mode and the presence of a layer are part of its tag among the range requests.

use super::{DecodeError, Input, Output, Wire};
use crate::range::{GetMode, GetRequest, ReadOp, ReadRequest};

/// The fields are those of a [`ReadRequest`] for one key.
const AT: u8 = 16;
const FRESH: u8 = 17;
const LATEST: u8 = 28;
const FRESH_WITH_LOCK: u8 = 40;
const FRESH_WITH_LAYER: u8 = 41;

impl GetRequest {
    pub(super) fn put_with_tag(&self, out: &mut Output<'_>) {
        let GetRequest { key, mode, layer } = self;
        let put_key = |tag, out: &mut Output<'_>| {
            out.push(tag);
            key.put(out);
        };
        match (*mode, layer) {
            (GetMode::At { at, txn, lock }, _) => {
                let reads = vec![ReadOp::Get { key: key.clone(), program: None }];
                out.push(AT);
                ReadRequest { at, txn, reads, lock, bytes_max: 0, layer: layer.clone() }.put(out);
            }
            (GetMode::Fresh { lock: Some(lock) }, _) => {
                debug_assert!(layer.is_none(), "a request that begins a transaction has no layer");
                put_key(FRESH_WITH_LOCK, out);
                lock.put(out);
            }
            (GetMode::Fresh { lock: None }, None) => put_key(FRESH, out),
            (GetMode::Latest, None) => put_key(LATEST, out),
            // A read with a layer always needs a timestamp.
            (GetMode::Fresh { lock: None } | GetMode::Latest, Some(layer)) => {
                put_key(FRESH_WITH_LAYER, out);
                layer.put(out);
            }
        }
    }

    /// `None` if `tag` is not that of a get.
    pub(super) fn take_after_tag(tag: u8, input: &mut Input) -> Result<Option<GetRequest>, DecodeError> {
        let (key, mode, layer) = match tag {
            AT => {
                let ReadRequest { at, txn, reads, lock, layer, .. } = Wire::take(input)?;
                let Ok([ReadOp::Get { key, program: None }]) = <[ReadOp; 1]>::try_from(reads) else {
                    return Err(DecodeError::Invalid("a get does not have exactly one key"));
                };
                (key, GetMode::At { at, txn, lock }, layer)
            }
            FRESH => (Wire::take(input)?, GetMode::Fresh { lock: None }, None),
            LATEST => (Wire::take(input)?, GetMode::Latest, None),
            FRESH_WITH_LOCK => (Wire::take(input)?, GetMode::Fresh { lock: Some(Wire::take(input)?) }, None),
            FRESH_WITH_LAYER => (Wire::take(input)?, GetMode::Fresh { lock: None }, Some(Wire::take(input)?)),
            _ => return Ok(None),
        };
        Ok(Some(GetRequest { key, mode, layer }))
    }
}

#[cfg(test)]
mod tests {
    use keyspace::{LockMode, Timestamp};

    use super::super::wire::{Choices, Sample};
    use super::super::{VERSION, encode};
    use super::*;
    use crate::range::RangeBody;

    impl Sample for GetRequest {
        fn sample(choices: &mut Choices<'_>) -> GetRequest {
            let (mode, layer) = match choices.below(4) {
                0 => {
                    let (at, txn, lock) = (Sample::sample(choices), Sample::sample(choices), Sample::sample(choices));
                    (GetMode::At { at, txn, lock }, Sample::sample(choices))
                }
                1 => (GetMode::Fresh { lock: None }, Sample::sample(choices)),
                2 => (GetMode::Fresh { lock: Some(Sample::sample(choices)) }, None),
                _ => (GetMode::Latest, None),
            };
            GetRequest { key: Sample::sample(choices), mode, layer }
        }
    }

    #[test]
    fn each_mode_has_the_bytes_that_the_previous_release_reads() {
        let bytes =
            |mode, layer| encode(&RangeBody::Get(GetRequest { key: "k".into(), mode, layer }), VERSION).slice(1..);
        let at = GetMode::At { at: Timestamp(7), txn: None, lock: None };
        assert_eq!(bytes(at, None)[..], [16, 7, 0, 0, 0, 0, 0, 0, 0, 0, 1, 1, 1, b'k', 0, 0, 0, 0]);
        assert_eq!(bytes(GetMode::Fresh { lock: None }, None)[..], [17, 1, b'k']);
        assert_eq!(bytes(GetMode::Latest, None)[..], [28, 1, b'k']);
        assert_eq!(bytes(GetMode::Fresh { lock: Some(LockMode::Update) }, None)[..], [40, 1, b'k', 4]);
        assert_eq!(bytes(GetMode::Latest, Some(Box::default()))[..], [41, 1, b'k', 0]);
    }
}
