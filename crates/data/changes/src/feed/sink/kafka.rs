//! Kafka topics. A key's partition is the one that Kafka's Java producer would choose.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use env::Env;
use rskafka::BackoffConfig;
use rskafka::chrono::DateTime;
use rskafka::client::error::Error;
use rskafka::client::partition::{Compression, PartitionClient, UnknownTopicHandling};
use rskafka::client::{ClientBuilder, Credentials, SaslConfig};
use rskafka::record::Record;
use rustls::ClientConfig;
use sqlstate::SqlResult;

use super::message::{Message, Sink, failed, invalid};
use crate::feed::definition::{Destination, Feed};
use crate::service::Service;

/// How long the client retries a request by itself.
const RETRY_TIME: Duration = Duration::from_secs(5);

/// The partitions of each topic.
type Topics = BTreeMap<String, Vec<PartitionClient>>;

pub(super) struct Kafka {
    env: Env,
    name: String,
    brokers: Vec<String>,
    tls: Option<Arc<ClientConfig>>,
    sasl: Option<SaslConfig>,
    topics: Vec<String>,
    /// `None` before the first batch, and after a failure.
    connected: Option<Topics>,
}

impl Kafka {
    pub fn new(service: &Service, feed: &Feed, tls: Option<ClientConfig>) -> SqlResult<Kafka> {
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
        Ok(Kafka {
            env: service.env.clone(),
            name: url.clone(),
            brokers,
            tls: tls.map(Arc::new),
            sasl: sasl(&feed.destination)?,
            topics: feed.tables.iter().map(|table| table.topic.clone()).collect(),
            connected: None,
        })
    }

    async fn connect(&self) -> Result<Topics, Error> {
        let backoff = BackoffConfig { deadline: Some(RETRY_TIME), ..BackoffConfig::default() };
        let mut builder = ClientBuilder::new(self.brokers.clone()).client_id("cairn").backoff_config(backoff);
        if let Some(tls) = &self.tls {
            builder = builder.tls_config(tls.clone());
        }
        if let Some(sasl) = &self.sasl {
            builder = builder.sasl_config(sasl.clone());
        }
        let (client, mut topics) = (builder.build().await?, Topics::new());
        for topic in &self.topics {
            // Asking for a topic creates it, if the broker allows that.
            topics.insert(
                topic.clone(),
                vec![client.partition_client(topic.clone(), 0, UnknownTopicHandling::Retry).await?],
            );
        }
        for topic in client.list_topics().await? {
            let Some(partitions) = topics.get_mut(&topic.name) else { continue };
            for number in topic.partitions.into_iter().skip(1) {
                partitions
                    .push(client.partition_client(topic.name.clone(), number, UnknownTopicHandling::Retry).await?);
            }
        }
        Ok(topics)
    }

    async fn produce(&self, topics: &Topics, batch: &[Message]) -> Result<(), Error> {
        let timestamp = DateTime::from_timestamp_millis(self.env.wall_ms().cast_signed()).unwrap_or_default();
        let mut requests = Vec::new();
        for (topic, partitions) in topics {
            let mut records = vec![Vec::new(); partitions.len()];
            for message in batch.iter().filter(|message| message.topic.as_deref().is_none_or(|it| it == topic.as_str()))
            {
                let key = message.key.clone().map(String::into_bytes);
                let own = key.as_deref().map(|key| (murmur2(key) & 0x7fff_ffff) as usize % partitions.len());
                let record = |value| Record { key: key.clone(), value, headers: BTreeMap::new(), timestamp };
                for partition in own.map_or(0..partitions.len(), |own| own..own + 1) {
                    records[partition].push(record(Some(message.value.clone().into_bytes())));
                    // The tombstone lets log compaction forget the key.
                    records[partition].extend(message.is_delete.then(|| record(None)));
                }
            }
            requests.extend(
                partitions.iter().zip(records).map(|(to, records)| to.produce(records, Compression::NoCompression)),
            );
        }
        futures::future::try_join_all(requests).await.map(drop)
    }
}

#[async_trait]
impl Sink for Kafka {
    fn name(&self) -> &str {
        &self.name
    }

    async fn send(&mut self, batch: &[Message]) -> SqlResult<()> {
        let topics = match self.connected.take() {
            Some(topics) => topics,
            None => self.connect().await.map_err(|error| failed(&self.name, error))?,
        };
        self.produce(&topics, batch).await.map_err(|error| failed(&self.name, error))?;
        self.connected = Some(topics);
        Ok(())
    }
}

fn sasl(to: &Destination) -> SqlResult<Option<SaslConfig>> {
    let credentials = match (&to.sasl_user, &to.sasl_password) {
        (Some(user), Some(password)) => Credentials::new(user.clone(), password.clone()),
        (None, None) if to.sasl_mechanism.is_none() => return Ok(None),
        _ => return Err(invalid("SASL needs sasl_user and sasl_password")),
    };
    Ok(Some(match to.sasl_mechanism.as_deref().unwrap_or("PLAIN").to_ascii_uppercase().as_str() {
        "PLAIN" => SaslConfig::Plain(credentials),
        "SCRAM-SHA-256" => SaslConfig::ScramSha256(credentials),
        "SCRAM-SHA-512" => SaslConfig::ScramSha512(credentials),
        _ => return Err(invalid("sasl_mechanism must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512")),
    }))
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
