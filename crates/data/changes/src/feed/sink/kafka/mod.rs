//! Kafka topics. A key's partition is the one that Kafka's Java producer would choose.

mod login;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use env::{Env, Mono};
use rskafka::BackoffConfig;
use rskafka::chrono::DateTime;
use rskafka::client::error::{Error, ProtocolError};
use rskafka::client::partition::{Compression, PartitionClient, UnknownTopicHandling};
use rskafka::client::{Client, ClientBuilder};
use rskafka::record::Record;
use rustls::ClientConfig;
use sqlstate::{SqlError, SqlResult};

use self::login::Login;
use super::message::{Message, MessageKind, SendError, Sink, failed, invalid};
use super::transport;
use crate::feed::definition::Feed;
use crate::service::Service;

/// How long the client retries a request by itself.
const RETRY_TIME: Duration = Duration::from_secs(5);

/// Added partitions are looked for at this interval, and before each message that goes to all partitions.
const METADATA_AGE_MAX: Duration = Duration::from_secs(60);

pub(super) struct Kafka {
    env: Env,
    name: String,
    brokers: Vec<String>,
    tls: Option<Arc<ClientConfig>>,
    login: Option<Login>,
    compression: Compression,
    topics: Vec<String>,
    /// `None` before the first batch, and after a failure.
    connected: Option<Producer>,
}

struct Producer {
    client: Client,
    topics: BTreeMap<String, Vec<Partition>>,
    /// When the partitions were last listed.
    listed_at: Option<Mono>,
}

struct Partition {
    client: PartitionClient,
    /// The partition has its messages below this number. It does not get them again if another one refuses its share.
    acknowledged: u64,
}

impl Kafka {
    pub fn new(service: &Service, feed: &Feed) -> SqlResult<Kafka> {
        let url = &feed.destination.url;
        let brokers: Vec<String> =
            url.split_once("://").map_or("", |(_, rest)| rest).split(',').map(str::to_owned).collect();
        let is_address = |broker: &String| {
            !broker.contains(['@', '/', '?'])
                && broker.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok())
        };
        if !brokers.iter().all(is_address) {
            return Err(invalid("brokers are written as kafka://host:port,host:port"));
        }
        let compression = match feed.destination.compression.as_deref().unwrap_or("none").to_ascii_lowercase().as_str()
        {
            "none" => Compression::NoCompression,
            "gzip" => Compression::Gzip,
            "snappy" => Compression::Snappy,
            codec @ ("lz4" | "zstd") => return Err(SqlError::not_supported(format!("compression with {codec}"))),
            _ => return Err(invalid("compression must be none, gzip or snappy")),
        };
        let tls = url.starts_with("kafkas:").then(|| transport::tls(service, &feed.destination)).transpose()?;
        Ok(Kafka {
            env: service.env.clone(),
            name: url.clone(),
            brokers,
            tls: tls.map(Arc::new),
            login: Login::new(service, &feed.destination)?,
            compression,
            topics: feed.tables.iter().map(|table| table.topic.clone()).collect(),
            connected: None,
        })
    }

    async fn connect(&self) -> SqlResult<Producer> {
        let backoff = BackoffConfig { deadline: Some(RETRY_TIME), ..BackoffConfig::default() };
        let mut builder = ClientBuilder::new(self.brokers.clone()).client_id("cairn").backoff_config(backoff);
        if let Some(tls) = &self.tls {
            builder = builder.tls_config(tls.clone());
        }
        if let Some(login) = &self.login {
            builder = builder.sasl_config(login.config().await.map_err(|why| failed(&self.name, why))?);
        }
        Producer::open(builder, &self.topics).await.map_err(|error| self.failed(&error))
    }

    fn failed(&self, error: &Error) -> SqlError {
        match error {
            Error::ServerError { protocol_error, request, .. } => {
                failed(&self.name, format!("it answered {protocol_error} for {request:?}"))
            }
            other => failed(&self.name, other),
        }
    }
}

#[async_trait]
impl Sink for Kafka {
    fn name(&self) -> &str {
        &self.name
    }

    async fn probe(&mut self) -> SqlResult<()> {
        self.connect().await.map(drop)
    }

    async fn send(&mut self, first: u64, batch: &[Message]) -> Result<(), SendError> {
        let mut producer = match self.connected.take() {
            Some(producer) => producer,
            None => self.connect().await?,
        };
        let now = self.env.now();
        if producer.listed_at.is_none_or(|at| now >= at + METADATA_AGE_MAX) || !batch.iter().all(Message::is_row) {
            producer.add_partitions(now).await.map_err(|error| self.failed(&error))?;
        }
        let errors = producer.produce(first, batch, self.env.wall_ms(), self.compression).await;
        if let Some(error) = errors.iter().find(|error| !is_refusal(error)) {
            return Err(SendError::Unavailable(self.failed(error)));
        }
        self.connected = Some(producer);
        errors.first().map_or(Ok(()), |error| Err(SendError::Refused(self.failed(error))))
    }
}

impl Producer {
    async fn open(builder: ClientBuilder, topics: &[String]) -> Result<Producer, Error> {
        let mut producer = Producer { client: builder.build().await?, topics: BTreeMap::new(), listed_at: None };
        for topic in topics {
            // Asking for a topic creates it, if the broker allows that.
            let first = Partition::open(&producer.client, topic, 0).await?;
            producer.topics.insert(topic.clone(), vec![first]);
        }
        Ok(producer)
    }

    async fn add_partitions(&mut self, now: Mono) -> Result<(), Error> {
        let listed = self.client.list_topics().await?;
        for (name, partitions) in &mut self.topics {
            // A broker may not know a new topic yet, and the library drops a topic's error. All keys would go to one partition.
            let Some(topic) = listed.iter().find(|topic| topic.name == *name && !topic.partitions.is_empty()) else {
                return Err(Error::InvalidResponse(format!("the broker lists no partitions of {name}")));
            };
            for number in partitions.len() as i32..topic.partitions.len() as i32 {
                // Keys move, so a partition may now be given an earlier message that it does not have.
                partitions.iter_mut().for_each(|partition| partition.acknowledged = 0);
                partitions.push(Partition::open(&self.client, &topic.name, number).await?);
            }
        }
        self.listed_at = Some(now);
        Ok(())
    }

    /// Waits for all partitions, so that no request is under way when a retry begins, and returns their errors.
    async fn produce(&mut self, first: u64, batch: &[Message], now_ms: u64, compression: Compression) -> Vec<Error> {
        let (end, mut requests) = (first + batch.len() as u64, Vec::new());
        for (topic, partitions) in &mut self.topics {
            let records = route(topic, partitions, first, batch, now_ms);
            for (partition, records) in partitions.iter_mut().zip(records) {
                requests.push(partition.produce(records, end, compression));
            }
        }
        let outcomes = futures::future::join_all(requests).await;
        outcomes.into_iter().filter_map(Result::err).collect()
    }
}

impl Partition {
    async fn open(client: &Client, topic: &str, number: i32) -> Result<Partition, Error> {
        let client = client.partition_client(topic.to_owned(), number, UnknownTopicHandling::Retry).await?;
        Ok(Partition { client, acknowledged: 0 })
    }

    /// `records` are all that the partition lacks of the messages below the number `end`.
    async fn produce(&mut self, records: Vec<Record>, end: u64, compression: Compression) -> Result<(), Error> {
        self.client.produce(records, compression).await?;
        self.acknowledged = self.acknowledged.max(end);
        Ok(())
    }
}

/// The records for each partition of a topic. A message that is not a row goes to all of them.
fn route(topic: &str, partitions: &[Partition], first: u64, batch: &[Message], now_ms: u64) -> Vec<Vec<Record>> {
    let timestamp = DateTime::from_timestamp_millis(now_ms.cast_signed()).unwrap_or_default();
    let mut records = vec![Vec::new(); partitions.len()];
    for (number, message) in (first..).zip(batch).filter(|(_, it)| it.topic.as_deref().is_none_or(|it| it == topic)) {
        let key = message.key.as_bytes();
        let own = (murmur2(key) & 0x7fff_ffff) as usize % partitions.len();
        let chosen = if message.is_row() { own..own + 1 } else { 0..partitions.len() };
        let record = |value| Record { key: Some(key.to_vec()), value, headers: BTreeMap::new(), timestamp };
        for partition in chosen.filter(|partition| partitions[*partition].acknowledged <= number) {
            records[partition].push(record(Some(message.value.clone().into_bytes())));
            // The tombstone lets log compaction forget the key.
            records[partition].extend((message.kind == MessageKind::Delete).then(|| record(None)));
        }
    }
    records
}

fn is_refusal(error: &Error) -> bool {
    use ProtocolError::{InvalidRecord, MessageTooLarge, RecordListTooLarge};
    matches!(error, Error::ServerError { protocol_error: MessageTooLarge | RecordListTooLarge | InvalidRecord, .. })
}

/// MurmurHash2 with Kafka's seed.
fn murmur2(data: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const FACTOR: u32 = 0x5bd1_e995;
    let (words, tail) = data.as_chunks();
    let mut hash = words.iter().fold(SEED ^ data.len() as u32, |hash, word| {
        let word = u32::from_le_bytes(*word).wrapping_mul(FACTOR);
        hash.wrapping_mul(FACTOR) ^ (word ^ word >> 24).wrapping_mul(FACTOR)
    });
    if !tail.is_empty() {
        hash = (hash ^ tail.iter().rfold(0, |word, byte| word << 8 | u32::from(*byte))).wrapping_mul(FACTOR);
    }
    hash = (hash ^ hash >> 13).wrapping_mul(FACTOR);
    hash ^ hash >> 15
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cases are from Kafka's `UtilsTest`.
    #[test]
    fn keys_hash_as_in_kafka() {
        let hashes =
            ["21", "foobar", "a-little-bit-long-string", "abc"].map(|key| murmur2(key.as_bytes()).cast_signed());
        assert_eq!(hashes, [-973_932_308, -790_332_482, -985_981_536, 479_470_107]);
    }
}
