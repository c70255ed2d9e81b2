//! A connection to one Kafka broker.
//!
//! It uses the messages of `rskafka`, but not its client. That one takes a throttled response for a failure and repeats the
//! request, although the broker has stored the records. Under a quota it never gets past a large batch.
#![expect(clippy::disallowed_types, reason = "a broker is outside the cluster, and outside any simulation of it")]

use std::collections::{BTreeMap, BTreeSet};
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use env::{Budget, Reservation};
use ring::hmac;
use rskafka::client::error::ProtocolError;
use rskafka::client::{Credentials, SaslConfig};
use rskafka::messenger::Messenger;
use rskafka::protocol::messages::{
    MetadataRequest, MetadataRequestTopic, ProduceRequest, ProduceRequestPartitionData, ProduceRequestTopicData,
    SaslAuthenticateRequest, SaslHandshakeRequest,
};
use rskafka::protocol::primitives::{Int16, Int32, NullableString, Records, String_};
use rskafka::protocol::record::{
    ControlBatchOrRecords, Record, RecordBatch, RecordBatchCompression, RecordBatchTimestampType,
};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use security::{Peekable, Stream};
use tokio::io::BufStream;
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, TlsStream};

use super::metering::{Meter, Metered};
use super::scram::Scram;

/// The metadata is the largest response, and this is enough for 400,000 partitions with three replicas.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// The broker responds once all in-sync replicas have the records, or after this time.
const ACKS_ALL: i16 = -1;
const REPLICATION_TIMEOUT_MS: i32 = 25_000;

/// A host and a port. The partitions of a leader share its host name.
pub(super) type Address = (Arc<str>, u16);

/// The records for one broker, by topic and partition.
pub(super) type Batches = BTreeMap<String, Vec<(usize, Vec<Record>)>>;

pub(super) struct Metadata {
    /// The live brokers of the cluster.
    pub members: BTreeSet<Address>,
    /// For each topic, the leaders of its partitions.
    pub leaders: Vec<Vec<Option<Address>>>,
    /// The memory that was charged for the response.
    pub memory: Reservation,
}

pub(super) struct Produced {
    /// The topic, the partition and the error of each batch.
    pub outcomes: Vec<(String, usize, Option<ProtocolError>)>,
    /// The broker reads no further request for this time, because the client has exceeded its quota.
    pub throttle: Duration,
}

pub(super) struct Connection {
    messenger: Messenger<Metered<BufStream<Stream<TcpStream>>>>,
    meter: Meter,
    _reset: ResetOnDrop,
}

/// A second handle of a socket, which discards the unsent part of a request when it is dropped. `rskafka` and the kernel
/// would go on sending it, and the broker could store its records after the newer ones of the next connection.
struct ResetOnDrop(std::net::TcpStream);

impl ResetOnDrop {
    fn new(socket: &TcpStream) -> std::io::Result<ResetOnDrop> {
        socket.set_zero_linger()?;
        Ok(ResetOnDrop(socket.as_fd().try_clone_to_owned()?.into()))
    }
}

impl Drop for ResetOnDrop {
    fn drop(&mut self) {
        // This ends the task in which `rskafka` finishes a cancelled write, and which keeps the socket open.
        let _may_be_closed = self.0.shutdown(Shutdown::Both);
    }
}

impl Connection {
    pub async fn open(
        (host, port): &Address,
        tls: Option<Arc<ClientConfig>>,
        login: Option<SaslConfig>,
        memory: &Budget,
    ) -> Result<Connection, String> {
        let socket = TcpStream::connect((&**host, *port)).await.map_err(text)?;
        socket.set_nodelay(true).map_err(text)?;
        let reset = ResetOnDrop::new(&socket).map_err(text)?;
        let stream = match tls {
            None => Stream::plain(socket),
            Some(tls) => {
                let name = ServerName::try_from(host.to_string()).map_err(text)?;
                let stream = TlsConnector::from(tls).connect(name, Peekable::new(socket)).await.map_err(text)?;
                Stream::Tls(Box::new(TlsStream::Client(stream)))
            }
        };
        let meter = Meter::new(memory);
        let stream = Metered::new(BufStream::new(stream), meter.clone());
        let mut messenger = Messenger::new(stream, RESPONSE_BYTES_MAX, Arc::from("cairn"));
        messenger.sync_versions().await.map_err(text)?;
        let connection = Connection { messenger, meter, _reset: reset };
        match login {
            Some(SaslConfig::ScramSha256(user)) => connection.scram("SCRAM-SHA-256", hmac::HMAC_SHA256, &user).await?,
            Some(SaslConfig::ScramSha512(user)) => connection.scram("SCRAM-SHA-512", hmac::HMAC_SHA512, &user).await?,
            Some(login) => connection.messenger.do_sasl(login).await.map_err(text)?,
            None => {}
        }
        Ok(connection)
    }

    async fn scram(&self, mechanism: &str, algorithm: hmac::Algorithm, user: &Credentials) -> Result<(), String> {
        let handshake = self.messenger.request(SaslHandshakeRequest::new(mechanism)).await.map_err(text)?;
        if let Some(error) = handshake.error_code {
            return Err(format!("it answered {error} for the mechanism {mechanism}"));
        }
        let scram = Scram::new(algorithm, user)?;
        let challenge = self.authenticate(scram.first_message()).await?;
        let (message, signature) = scram.final_message(&challenge).await?;
        let outcome = self.authenticate(message).await?;
        signature.verify(&outcome)
    }

    /// Sends a SASL message, and returns the broker's next one.
    async fn authenticate(&self, message: String) -> Result<Vec<u8>, String> {
        let response =
            self.messenger.request(SaslAuthenticateRequest::new(message.into_bytes())).await.map_err(text)?;
        match response.error_code {
            Some(error) => Err(format!("it answered {error} to the login")),
            None => Ok(response.auth_bytes.0),
        }
    }

    /// Asking for a topic creates it, if the broker allows that.
    pub async fn metadata(&self, topics: &[String]) -> Result<Metadata, String> {
        let names = topics.iter().map(|name| MetadataRequestTopic { name: String_(name.clone()) }).collect();
        let request = MetadataRequest { topics: Some(names), allow_auto_topic_creation: None };
        let response = self.messenger.request(request).await.map_err(text)?;
        let mut brokers: BTreeMap<i32, Address> = BTreeMap::new();
        for broker in &response.brokers {
            if let Ok(port) = u16::try_from(broker.port.0) {
                brokers.insert(broker.node_id.0, (Arc::from(broker.host.0.as_str()), port));
            }
        }
        let mut all = Vec::new();
        for name in topics {
            let topic = response.topics.iter().find(|topic| topic.name.0 == *name);
            if let Some(error) = topic.and_then(|topic| topic.error) {
                return Err(format!("it answered {error} for topic {name}"));
            }
            let partitions = topic.into_iter().flat_map(|topic| &topic.partitions);
            let leaders: BTreeMap<i32, i32> = partitions.map(|it| (it.partition_index.0, it.leader_id.0)).collect();
            if leaders.is_empty() {
                return Err(format!("the broker lists no partitions of {name}"));
            }
            all.push((0..leaders.len() as i32).map(|number| brokers.get(leaders.get(&number)?).cloned()).collect());
        }
        Ok(Metadata { members: brokers.into_values().collect(), leaders: all, memory: self.meter.take() })
    }

    /// Sends one request, because a second one would have to wait for the throttling of the first.
    pub async fn produce(
        &self,
        batches: Batches,
        now_ms: u64,
        compression: RecordBatchCompression,
    ) -> Result<Produced, String> {
        let (mut sent, mut topic_data) = (Vec::new(), Vec::new());
        for (topic, partitions) in batches {
            let mut partition_data = Vec::new();
            for (partition, records) in partitions {
                sent.push((topic.clone(), partition));
                let records = Records(vec![record_batch(records, now_ms.cast_signed(), compression)]);
                partition_data.push(ProduceRequestPartitionData { index: Int32(partition as i32), records });
            }
            topic_data.push(ProduceRequestTopicData { name: String_(topic), partition_data });
        }
        let (acks, timeout_ms) = (Int16(ACKS_ALL), Int32(REPLICATION_TIMEOUT_MS));
        let request = ProduceRequest { transactional_id: NullableString(None), acks, timeout_ms, topic_data };
        let response = self.messenger.request(request).await.map_err(text)?;
        let (_memory, mut outcomes) = (self.meter.take(), Vec::new());
        for (topic, partition) in sent {
            let of_topic = response.responses.iter().find(|it| it.name.0 == topic);
            let found = of_topic.and_then(|it| it.partition_responses.iter().find(|it| it.index.0 == partition as i32));
            let error = found.ok_or_else(|| format!("its response lacks partition {partition} of {topic}"))?.error;
            outcomes.push((topic, partition, error));
        }
        let throttle_ms = response.throttle_time_ms.and_then(|ms| u64::try_from(ms.0).ok());
        Ok(Produced { outcomes, throttle: Duration::from_millis(throttle_ms.unwrap_or_default()) })
    }
}

/// A batch of a producer that is neither idempotent nor transactional.
fn record_batch(mut records: Vec<Record>, timestamp: i64, compression: RecordBatchCompression) -> RecordBatch {
    records.iter_mut().zip(0..).for_each(|(record, offset)| record.offset_delta = offset);
    RecordBatch {
        base_offset: 0,
        partition_leader_epoch: 0,
        last_offset_delta: records.len() as i32 - 1,
        first_timestamp: timestamp,
        max_timestamp: timestamp,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        records: ControlBatchOrRecords::Records(records),
        compression,
        is_transactional: false,
        timestamp_type: RecordBatchTimestampType::CreateTime,
    }
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// The response to the first request. It lists only version 3 of Produce.
    const API_VERSIONS: &[u8] = &[0, 0, 0, 19, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 3, 0, 3, 0, 0, 0, 0, 0, 0];

    #[tokio::test]
    async fn a_dropped_connection_does_not_finish_its_request() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address: Address = (Arc::from("127.0.0.1"), listener.local_addr().unwrap().port());
        let accept = async {
            let mut broker = listener.accept().await.unwrap().0;
            let size = broker.read_u32().await.unwrap() as usize;
            broker.read_exact(&mut vec![0; size]).await.unwrap();
            broker.write_all(API_VERSIONS).await.unwrap();
            broker
        };
        let memory = Budget::new(0);
        let (connection, mut broker) = tokio::join!(Connection::open(&address, None, None, &memory), accept);
        let connection = connection.unwrap();
        // The request is too large for the socket buffers, so it cannot be sent completely.
        let value = Some(vec![0; 32 << 20]);
        let record = Record { key: None, value, headers: Vec::new(), timestamp_delta: 0, offset_delta: 0 };
        let batches = Batches::from([("t".to_owned(), vec![(0, vec![record])])]);
        let size = tokio::select! {
            _ = connection.produce(batches, 0, RecordBatchCompression::NoCompression) => panic!("the request ended"),
            size = broker.read_u32() => size.unwrap() as usize,
        };
        drop(connection);
        assert!(broker.read_exact(&mut vec![0; size]).await.is_err());
    }
}
