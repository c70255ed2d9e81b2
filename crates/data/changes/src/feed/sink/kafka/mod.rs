//! Kafka topics. A key's partition is the one that Kafka's Java producer would choose.
//!
//! In a topic's name, `_` replaces each character other than an ASCII letter, a digit, `.` or `-`. Truncations and
//! resolved timestamps go to every partition, with a key that begins with `{"__cairn":`, because a compacted topic
//! requires one. The feed's TLS files also apply to `sasl_token_url`.

mod brokers;
mod channel;
mod connection;
mod login;
mod scram;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::{BoxFuture, Budget, Env, Mono, Reservation};
use kafka_protocol::ResponseError;
use kafka_protocol::records::Compression;
use rustls::ClientConfig;
use sqlstate::{SqlError, SqlResult};

use self::brokers::{Brokers, labelled};
use self::connection::{Address, Batches, Connection, Metadata, Produced, Record};
use self::login::Login;
use super::message::{Message, MessageKind, SendError, Sink, failed, invalid};
use super::transport;
use crate::feed::definition::Feed;
use crate::service::Service;

/// The pauses before the retries that show no error. They outlast the creation of a topic and a change of leader.
const RETRY_PAUSES_MS: [u64; 5] = [100, 300, 600, 1500, 2500];

/// It leaves time for a retry within the timeout of a batch.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Added partitions are looked for at this interval, and before each message that goes to all partitions.
const METADATA_AGE_MAX: Duration = Duration::from_secs(60);

pub(super) struct Kafka {
    env: Env,
    name: String,
    brokers: Brokers,
    connector: Connector,
    compression: Compression,
    topics: BTreeMap<String, Vec<Partition>>,
    topics_memory: Reservation,
    /// An attempt takes it, and returns it only if it has had a response to each request.
    session: Session,
    throttled_until: Mono,
}

struct Connector {
    env: Env,
    tls: Option<Arc<ClientConfig>>,
    login: Option<Login>,
    memory: Budget,
}

#[derive(Default)]
struct Session {
    connections: BTreeMap<Address, Connection>,
    /// The broker that lists the partitions.
    metadata_broker: Option<Address>,
    /// When the partitions were last listed.
    listed_at: Option<Mono>,
}

#[derive(Clone, Default)]
struct Partition {
    leader: Option<Address>,
    /// The partition has its messages below this number. It does not get them again if another one fails.
    acknowledged: u64,
}

impl Connector {
    async fn open(&self, broker: Address) -> Result<Connection, String> {
        let login = match &self.login {
            Some(login) => Some(login.begin().await?),
            None => None,
        };
        let opening = Connection::open(&broker, self.tls.clone(), login, &self.memory);
        let opened = self.env.timeout(CONNECT_TIMEOUT, opening).await;
        let opened = opened.unwrap_or_else(|| Err("the connection timed out".to_owned()));
        opened.map_err(|why| at_broker(&broker, &why))
    }
}

impl Kafka {
    pub fn new(service: &Service, feed: &Feed) -> SqlResult<Kafka> {
        let url = &feed.destination.url;
        let list = url.split_once("://").map_or("", |(_, rest)| rest);
        let brokers: Option<Vec<Address>> = list.split(',').map(parse_address).collect();
        let brokers = brokers.ok_or_else(|| invalid("brokers are written as kafka://host:port,host:port"))?;
        let compression = match feed.destination.compression.as_deref().unwrap_or("none").to_ascii_lowercase().as_str()
        {
            "none" => Compression::None,
            "gzip" => Compression::Gzip,
            "snappy" => Compression::Snappy,
            codec @ ("lz4" | "zstd") => return Err(SqlError::not_supported(format!("compression with {codec}"))),
            _ => return Err(invalid("compression must be none, gzip or snappy")),
        };
        let tls = url.starts_with("kafkas:").then(|| transport::tls(service, &feed.destination)).transpose()?;
        let login = Login::new(service, &feed.destination)?;
        Ok(Kafka {
            env: service.env.clone(),
            name: url.clone(),
            brokers: Brokers::new(brokers),
            connector: Connector {
                env: service.env.clone(),
                tls: tls.map(Arc::new),
                login,
                memory: service.memory.clone(),
            },
            compression,
            topics: feed.tables.iter().map(|table| (table.topic.clone(), Vec::new())).collect(),
            topics_memory: service.memory.reservation(),
            session: Session::default(),
            throttled_until: service.env.now(),
        })
    }

    /// Opens the missing connections concurrently, because the logins at all brokers must fit into the timeout of one batch.
    async fn connect(&self, session: &mut Session, brokers: &[Address]) -> SqlResult<()> {
        let mut missing: BTreeSet<Address> = brokers.iter().cloned().collect();
        missing.retain(|broker| !session.connections.contains_key(broker));
        let logins: Vec<_> = missing.iter().map(|broker| self.connector.open(broker.clone())).collect();
        let opened = futures::future::try_join_all(logins).await.map_err(|why| failed(&self.name, why))?;
        session.connections.extend(missing.into_iter().zip(opened));
        Ok(())
    }

    async fn metadata_broker(&mut self, session: &mut Session) -> SqlResult<Address> {
        if let Some(broker) = &session.metadata_broker {
            return Ok(broker.clone());
        }
        let connector = &self.connector;
        let opened = self.brokers.connect_to_any(&self.env, move |broker: Address| connector.open(broker)).await;
        let (broker, connection) = opened.map_err(|why| failed(&self.name, why))?;
        session.connections.insert(broker.clone(), connection);
        session.metadata_broker = Some(broker.clone());
        Ok(broker)
    }

    async fn list_partitions(&mut self, session: &mut Session) -> SqlResult<()> {
        let broker = self.metadata_broker(session).await?;
        let names: Vec<String> = self.topics.keys().cloned().collect();
        let connection = session.connections.get_mut(&broker).expect("the metadata broker stays connected");
        let metadata = connection.metadata(&names).await;
        let Metadata { members, leaders, mut memory } = metadata.map_err(|why| self.failed_at(&broker, &why))?;
        self.brokers.update(&members, leaders.iter().flatten().flatten().cloned().collect());
        session.connections.retain(|address, _| *address == broker || members.contains(address));
        for (partitions, leaders) in self.topics.values_mut().zip(leaders) {
            if partitions.len() != leaders.len() {
                // A new partition count reassigns the keys, so the acknowledgements are reset: a partition may now need an
                // earlier message.
                *partitions = vec![Partition::default(); leaders.len()];
            }
            for (partition, leader) in partitions.iter_mut().zip(leaders) {
                partition.leader = leader;
            }
        }
        let kept: usize = self.topics.values().map(|partitions| size_of_val(&partitions[..])).sum();
        memory.shrink(memory.bytes().saturating_sub(kept));
        self.topics_memory = memory;
        session.listed_at = Some(self.env.now());
        Ok(())
    }

    /// Waits for all brokers, so that no request is under way when a retry begins.
    async fn attempt(&mut self, first: u64, batch: &[Message]) -> Result<(), SendError> {
        let (mut session, now) = (std::mem::take(&mut self.session), self.env.now());
        if session.listed_at.is_none_or(|at| now >= at + METADATA_AGE_MAX) || !batch.iter().all(Message::is_row) {
            self.list_partitions(&mut session).await?;
        }
        let mut shares = self.by_leader(first, batch)?;
        self.connect(&mut session, &Vec::from_iter(shares.keys().cloned())).await?;
        let requests = Vec::from_iter(session.connections.iter_mut().filter_map(|(leader, connection)| {
            let request = connection.produce(shares.remove(leader)?, self.env.wall_ms(), self.compression);
            Some(labelled(leader.clone(), request))
        }));
        assert!(shares.is_empty(), "each leader has a connection");
        let mut errors = Vec::<SendError>::new();
        for (leader, response) in futures::future::join_all(requests).await {
            match response {
                Ok(produced) => errors.extend(self.acknowledge(produced, first + batch.len() as u64)),
                Err(why) => errors.push(self.failed_at(&leader, &why).into()),
            }
        }
        let error = errors.into_iter().max_by_key(|error| matches!(error, SendError::Unavailable(_)));
        if !matches!(error, Some(SendError::Unavailable(_))) {
            self.session = session;
            self.brokers.reset_backoff();
        }
        error.map_or(Ok(()), Err)
    }

    fn by_leader(&self, first: u64, batch: &[Message]) -> SqlResult<BTreeMap<Address, Batches>> {
        let mut shares: BTreeMap<Address, Batches> = BTreeMap::new();
        for (topic, partitions) in &self.topics {
            let routed = route(topic, partitions, first, batch).into_iter().enumerate();
            for (number, records) in routed.filter(|(_, records)| !records.is_empty()) {
                let no_leader = || failed(&self.name, format!("partition {number} of {topic} has no leader"));
                let leader = partitions[number].leader.clone().ok_or_else(no_leader)?;
                shares.entry(leader).or_default().entry(topic.clone()).or_default().push((number, records));
            }
        }
        Ok(shares)
    }

    /// Notes the partitions that now have their messages below the number `end`, and returns the errors of the others.
    fn acknowledge(&mut self, produced: Produced, end: u64) -> Vec<SendError> {
        self.throttled_until = self.throttled_until.max(self.env.now() + produced.throttle);
        let mut errors = Vec::new();
        for (topic, number, error) in produced.outcomes {
            if let Some(error) = error {
                let cause = failed(&self.name, format!("it answered {error} for partition {number} of {topic}"));
                errors.push(if is_refusal(error) { SendError::Refused(cause) } else { SendError::Unavailable(cause) });
            } else {
                self.topics.get_mut(&topic).expect("only the feed's topics are written")[number].acknowledged = end;
            }
        }
        errors
    }

    fn failed_at(&self, broker: &Address, why: &str) -> SqlError {
        failed(&self.name, at_broker(broker, why))
    }
}

impl Sink for Kafka {
    fn name(&self) -> &str {
        &self.name
    }

    fn probe(&mut self) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(async move {
            self.send(0, &[]).await.map_err(SendError::into_cause)?;
            // A broker may advertise an address that the nodes cannot reach.
            let leaders: Vec<Address> = self.topics.values().filter_map(|it| it.first()?.leader.clone()).collect();
            let mut session = std::mem::take(&mut self.session);
            self.connect(&mut session, &leaders).await
        })
    }

    fn throttle(&self) -> Option<Duration> {
        let now = self.env.now();
        (now < self.throttled_until).then(|| self.throttled_until.since(now))
    }

    fn send<'a>(&'a mut self, first: u64, batch: &'a [Message]) -> BoxFuture<'a, Result<(), SendError>> {
        Box::pin(async move {
            for pause_ms in RETRY_PAUSES_MS {
                let outcome = self.attempt(first, batch).await;
                if !matches!(outcome, Err(SendError::Unavailable(_))) || self.throttle().is_some() {
                    return outcome;
                }
                self.env.sleep(Duration::from_millis(pause_ms)).await;
            }
            self.attempt(first, batch).await
        })
    }
}

fn at_broker((host, port): &Address, why: &str) -> String {
    format!("broker {host}:{port}: {why}")
}

fn parse_address(text: &str) -> Option<Address> {
    let (host, port) = text.rsplit_once(':').filter(|_| !text.contains(['@', '/', '?']))?;
    Some((Arc::from(host.trim_matches(['[', ']'])), port.parse().ok()?))
}

/// The records for each partition of a topic. A message that is not a row goes to all of them.
fn route(topic: &str, partitions: &[Partition], first: u64, batch: &[Message]) -> Vec<Vec<Record>> {
    let mut records: Vec<Vec<Record>> = partitions.iter().map(|_| Vec::new()).collect();
    for (number, message) in (first..).zip(batch).filter(|(_, it)| it.topic.as_deref().is_none_or(|it| it == topic)) {
        let key = message.key.as_bytes();
        let own = (murmur2(key) & 0x7fff_ffff) as usize % partitions.len();
        let chosen = if message.is_row() { own..own + 1 } else { 0..partitions.len() };
        let record = |value| (Bytes::copy_from_slice(key), value);
        for partition in chosen.filter(|partition| partitions[*partition].acknowledged <= number) {
            records[partition].push(record(Some(message.value.clone().into())));
            // The tombstone lets log compaction forget the key.
            records[partition].extend((message.kind == MessageKind::Delete).then(|| record(None)));
        }
    }
    records
}

fn is_refusal(error: ResponseError) -> bool {
    use ResponseError::{InvalidRecord, MessageTooLarge, RecordListTooLarge};
    matches!(error, MessageTooLarge | RecordListTooLarge | InvalidRecord)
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
