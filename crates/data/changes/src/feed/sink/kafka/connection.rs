//! A connection to one Kafka broker.
#![expect(clippy::disallowed_types, reason = "a broker is outside the cluster, and outside any simulation of it")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::{Budget, Reservation};
use kafka_protocol::ResponseError;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, MetadataRequest, MetadataResponse, ProduceRequest, ProduceResponse, SaslAuthenticateRequest,
    SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse, TopicName,
};
use kafka_protocol::records::{self, Compression, RecordBatchEncoder, RecordEncodeOptions, TimestampType};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use security::{Peekable, Stream};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, TlsStream};

use super::channel::{Channel, text};
use super::login::Sasl;
use super::scram::Scram;

/// The broker responds once all in-sync replicas have the records, or after this time.
const ACKS_ALL: i16 = -1;
const REPLICATION_TIMEOUT_MS: i32 = 25_000;

/// A host and a port. The partitions of a leader share its host name.
pub(super) type Address = (Arc<str>, u16);

/// The records for one broker, by topic and partition.
pub(super) type Batches = BTreeMap<String, Vec<(usize, Vec<Record>)>>;

/// A key and a value. A tombstone has no value.
pub(super) type Record = (Bytes, Option<Bytes>);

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
    pub outcomes: Vec<(String, usize, Option<ResponseError>)>,
    /// The broker reads no further request for this time, because the client has exceeded its quota.
    pub throttle: Duration,
}

/// It must be dropped after an error or a cancelled request.
pub(super) struct Connection(Channel<Stream<TcpStream>>);

impl Connection {
    pub async fn open(
        (host, port): &Address,
        tls: Option<Arc<ClientConfig>>,
        login: Option<Sasl>,
        memory: &Budget,
    ) -> Result<Connection, String> {
        let socket = TcpStream::connect((&**host, *port)).await.map_err(text)?;
        socket.set_nodelay(true).map_err(text)?;
        // Closing the socket must discard the unsent part of a request. Otherwise the broker could store its records after the
        // newer ones of the next connection.
        socket.set_zero_linger().map_err(text)?;
        let stream = match tls {
            None => Stream::plain(socket),
            Some(tls) => {
                let name = ServerName::try_from(host.to_string()).map_err(text)?;
                let stream = TlsConnector::from(tls).connect(name, Peekable::new(socket)).await.map_err(text)?;
                Stream::Tls(Box::new(TlsStream::Client(stream)))
            }
        };
        let mut connection = Connection(Channel::open(stream, memory).await?);
        if let Some(login) = login {
            connection.log_in(login).await?;
        }
        Ok(connection)
    }

    async fn log_in(&mut self, login: Sasl) -> Result<(), String> {
        let (Sasl::Message(mechanism, _) | Sasl::Scram(mechanism, ..)) = login;
        let request = SaslHandshakeRequest::default().with_mechanism(mechanism.into());
        let handshake: SaslHandshakeResponse = self.0.request(ApiKey::SaslHandshake, 1..=1, request).await?.0;
        if let Some(error) = handshake.error_code.err() {
            return Err(format!("it answered {error} for the mechanism {mechanism}"));
        }
        match login {
            Sasl::Message(_, message) => match &self.authenticate(message).await?[..] {
                [] => Ok(()),
                // OAUTHBEARER reports a bad token in a challenge, without an error code.
                refusal => Err(format!("it refused the login: {:.100}", String::from_utf8_lossy(refusal))),
            },
            Sasl::Scram(_, algorithm, user) => {
                let scram = Scram::new(algorithm, &user)?;
                let challenge = self.authenticate(scram.first_message()).await?;
                let (message, signature) = scram.final_message(&challenge).await?;
                signature.verify(&self.authenticate(message).await?)
            }
        }
    }

    /// Sends a SASL message, and returns the broker's next one.
    async fn authenticate(&mut self, message: String) -> Result<Bytes, String> {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
        let response: SaslAuthenticateResponse = self.0.request(ApiKey::SaslAuthenticate, 0..=2, request).await?.0;
        let refused = |error| Err(format!("it answered {error} to the login"));
        response.error_code.err().map_or(Ok(response.auth_bytes), refused)
    }

    /// Asking for a topic creates it, if the broker allows that.
    pub async fn metadata(&mut self, topics: &[String]) -> Result<Metadata, String> {
        let named = |name: &String| MetadataRequestTopic::default().with_name(Some(TopicName(name.clone().into())));
        let request = MetadataRequest::default().with_topics(Some(topics.iter().map(named).collect()));
        let (response, memory) = self.0.request::<MetadataResponse>(ApiKey::Metadata, 0..=4, request).await?;
        let mut brokers: BTreeMap<i32, Address> = BTreeMap::new();
        for broker in &response.brokers {
            if let Ok(port) = u16::try_from(broker.port) {
                brokers.insert(broker.node_id.0, (Arc::from(broker.host.as_str()), port));
            }
        }
        let mut all = Vec::new();
        for name in topics {
            let topic = response.topics.iter().find(|topic| topic.name.as_ref().is_some_and(|it| it.as_str() == name));
            if let Some(error) = topic.and_then(|topic| topic.error_code.err()) {
                return Err(format!("it answered {error} for topic {name}"));
            }
            let partitions = topic.into_iter().flat_map(|topic| &topic.partitions);
            let leaders: BTreeMap<i32, i32> = partitions.map(|it| (it.partition_index, it.leader_id.0)).collect();
            if leaders.is_empty() {
                return Err(format!("the broker lists no partitions of {name}"));
            }
            all.push((0..leaders.len() as i32).map(|number| brokers.get(leaders.get(&number)?).cloned()).collect());
        }
        Ok(Metadata { members: brokers.into_values().collect(), leaders: all, memory })
    }

    /// Sends one request, because a second one would have to wait for the throttling of the first.
    pub async fn produce(
        &mut self,
        batches: Batches,
        now_ms: u64,
        compression: Compression,
    ) -> Result<Produced, String> {
        let mut request = ProduceRequest::default().with_acks(ACKS_ALL).with_timeout_ms(REPLICATION_TIMEOUT_MS);
        let mut sent = Vec::new();
        for (topic, partitions) in batches {
            let mut data = TopicProduceData::default().with_name(TopicName(topic.clone().into()));
            for (partition, records) in partitions {
                sent.push((topic.clone(), partition));
                let batch = Some(record_batch(records, now_ms.cast_signed(), compression)?);
                data.partition_data
                    .push(PartitionProduceData::default().with_index(partition as i32).with_records(batch));
            }
            request.topic_data.push(data);
        }
        let (response, _memory) = self.0.request::<ProduceResponse>(ApiKey::Produce, 3..=7, request).await?;
        let mut outcomes = Vec::new();
        for (topic, partition) in sent {
            let of_topic = response.responses.iter().find(|it| it.name.as_str() == topic);
            let found = of_topic.and_then(|it| it.partition_responses.iter().find(|it| it.index == partition as i32));
            let found = found.ok_or_else(|| format!("its response lacks partition {partition} of {topic}"))?;
            outcomes.push((topic, partition, found.error_code.err()));
        }
        let throttle = Duration::from_millis(response.throttle_time_ms.try_into().unwrap_or_default());
        Ok(Produced { outcomes, throttle })
    }
}

/// A batch of a producer that is neither idempotent nor transactional.
fn record_batch(records: Vec<Record>, timestamp: i64, compression: Compression) -> Result<Bytes, String> {
    let complete = |((key, value), offset): (Record, i32)| records::Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: records::NO_PARTITION_LEADER_EPOCH,
        producer_id: records::NO_PRODUCER_ID,
        producer_epoch: records::NO_PRODUCER_EPOCH,
        timestamp_type: TimestampType::Creation,
        offset: offset.into(),
        // The encoder begins a new batch wherever the sequence does not advance with the offset.
        sequence: records::NO_SEQUENCE + offset,
        timestamp,
        key: Some(key),
        value,
        headers: Default::default(),
    };
    let (records, mut batch) = (Vec::from_iter(records.into_iter().zip(0..).map(complete)), Vec::new());
    RecordBatchEncoder::encode(&mut batch, &records, &RecordEncodeOptions { version: 2, compression }).map_err(text)?;
    Ok(batch.into())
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
        let mut connection = connection.unwrap();
        // The request is too large for the socket buffers, so it cannot be sent completely.
        let record = (Bytes::new(), Some(vec![0; 32 << 20].into()));
        let batches = Batches::from([("t".to_owned(), vec![(0, vec![record])])]);
        let size = tokio::select! {
            _ = connection.produce(batches, 0, Compression::None) => panic!("the request ended"),
            size = broker.read_u32() => size.unwrap() as usize,
        };
        drop(connection);
        assert!(broker.read_exact(&mut vec![0; size]).await.is_err());
    }
}
