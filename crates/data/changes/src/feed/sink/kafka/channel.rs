//! Exchanges requests and responses with a broker, one at a time, in versions that both sides know.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;

use bytes::Bytes;
use env::{Budget, Reservation};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The metadata is the largest response, and this is enough for 400,000 partitions with three replicas.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// A response up to this size is not charged, so that a busy node does not lose acknowledgements and repeat their batches.
const SMALL_BYTES: usize = 16 << 10;

/// The memory of a response and its decoded form, as a multiple of its size.
const EXPANSION: usize = 8;

/// A response, and the memory that was charged for it.
type Frame = (Bytes, Reservation);

pub(super) struct Channel<S> {
    stream: S,
    memory: Budget,
    /// The versions that the broker speaks, by the key of the request.
    offered: BTreeMap<i16, RangeInclusive<i16>>,
    next_id: i32,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Channel<S> {
    /// Asks the broker for its versions.
    pub async fn open(stream: S, memory: &Budget) -> Result<Channel<S>, String> {
        let mut channel = Channel { stream, memory: memory.clone(), offered: BTreeMap::new(), next_id: 0 };
        let request = ApiVersionsRequest::default()
            .with_client_software_name("cairn".into())
            .with_client_software_version(env!("CARGO_PKG_VERSION").into());
        // A broker that does not know the newer version refuses it in another format.
        for version in [3, 0] {
            let (body, _memory) = channel.exchange(ApiKey::ApiVersions, version, &request).await?;
            if let Ok(ApiVersionsResponse { error_code: 0, api_keys, .. }) = decode(body, version) {
                let offered = api_keys.iter().map(|api| (api.api_key, api.min_version..=api.max_version)).collect();
                return Ok(Channel { offered, ..channel });
            }
        }
        Err("it does not list the versions of its protocol".to_owned())
    }

    /// Uses the newest of `versions` that the broker speaks. Returns the response, and the memory that was charged for it.
    pub async fn request<R: Decodable>(
        &mut self,
        key: ApiKey,
        versions: RangeInclusive<i16>,
        request: impl Encodable,
    ) -> Result<(R, Reservation), String> {
        let common = self.offered.get(&(key as i16)).and_then(|offered| versions.rev().find(|it| offered.contains(it)));
        let version = common.ok_or_else(|| format!("it speaks no known version of the request {key:?}"))?;
        let (body, memory) = self.exchange(key, version, &request).await?;
        Ok((decode(body, version)?, memory))
    }

    /// Returns the body of the response.
    async fn exchange(&mut self, key: ApiKey, version: i16, body: &impl Encodable) -> Result<Frame, String> {
        let id = self.next_id;
        self.next_id = id.wrapping_add(1);
        let header = RequestHeader::default()
            .with_request_api_key(key as i16)
            .with_request_api_version(version)
            .with_correlation_id(id)
            .with_client_id(Some("cairn".into()));
        let mut frame = vec![0; size_of::<i32>()];
        header.encode(&mut frame, key.request_header_version(version)).map_err(text)?;
        body.encode(&mut frame, version).map_err(text)?;
        let size = i32::try_from(frame.len() - size_of::<i32>()).map_err(|_| "the request is too large")?;
        frame[..size_of::<i32>()].copy_from_slice(&size.to_be_bytes());
        self.stream.write_all(&frame).await.map_err(text)?;
        self.stream.flush().await.map_err(text)?;
        drop(frame);

        let (mut body, memory) = read_frame(&mut self.stream, &self.memory).await.map_err(text)?;
        let header = ResponseHeader::decode(&mut body, key.response_header_version(version)).map_err(malformed)?;
        if header.correlation_id == id { Ok((body, memory)) } else { Err(malformed("it belongs to another request")) }
    }
}

/// Charges a response to the budget before it allocates the buffer.
async fn read_frame(stream: &mut (impl AsyncRead + Unpin), budget: &Budget) -> io::Result<Frame> {
    let size = stream.read_u32().await? as usize;
    if size > RESPONSE_BYTES_MAX {
        return Err(io::Error::other(format!("its response has {size} bytes, but the limit is {RESPONSE_BYTES_MAX}")));
    }
    let mut memory = budget.reservation();
    memory.grow(if size > SMALL_BYTES { size * EXPANSION } else { 0 }).map_err(|error| {
        io::Error::new(io::ErrorKind::OutOfMemory, format!("there is no memory for its response: {error}"))
    })?;
    let mut frame = vec![0; size];
    stream.read_exact(&mut frame).await?;
    Ok((frame.into(), memory))
}

fn decode<T: Decodable>(mut body: Bytes, version: i16) -> Result<T, String> {
    let response = T::decode(&mut body, version).map_err(malformed)?;
    if body.is_empty() { Ok(response) } else { Err(malformed("it has data after its end")) }
}

fn malformed(why: impl ToString) -> String {
    format!("its response is malformed: {}", text(why))
}

pub(super) fn text(error: impl ToString) -> String {
    error.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_response_is_charged_from_its_prefix_until_it_is_dropped() {
        let (sizes, budget) = ([0, SMALL_BYTES, 100_000], Budget::new(1 << 20));
        let mut frames = sizes.map(|size| [&(size as u32).to_be_bytes()[..], &vec![0xff; size]].concat()).concat();
        frames.extend(200_000_u32.to_be_bytes());
        let mut stream = &frames[..];
        for charged in [0, 0, 800_000] {
            let response = read_frame(&mut stream, &budget).await.unwrap();
            assert_eq!(budget.used_bytes(), charged);
            drop(response);
            assert_eq!(budget.used_bytes(), 0);
        }
        assert_eq!(read_frame(&mut stream, &budget).await.err().unwrap().kind(), io::ErrorKind::OutOfMemory);
    }
}
