//! A Kafka broker with one compacted topic, which refuses large batches as a real one does. librdkafka's mock takes anything.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::num::NonZeroU32;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::{Buf, BufMut, Bytes};
use env::sync::Mutex;
use ring::{digest, hmac, pbkdf2};
use serde_json::Value;

const TOPIC: &str = "cairn.public.t";

const PRODUCE: i16 = 0;
const METADATA: i16 = 3;
const SASL_HANDSHAKE: i16 = 17;
const API_VERSIONS: i16 = 18;
const SASL_AUTHENTICATE: i16 = 36;

/// The one version of each request that the broker speaks.
const VERSIONS: [(i16, i16); 5] =
    [(PRODUCE, 3), (METADATA, 4), (SASL_HANDSHAKE, 1), (API_VERSIONS, 3), (SASL_AUTHENTICATE, 0)];

const MESSAGE_TOO_LARGE: i16 = 10;
const SASL_AUTHENTICATION_FAILED: i16 = 58;
const INVALID_RECORD: i16 = 87;

pub struct Broker {
    pub address: SocketAddr,
    /// The values of the records in each partition.
    pub partitions: Vec<Vec<Value>>,
    /// The ports of the brokers that lead the partitions in turn. At first it is this broker alone.
    pub leaders: Vec<u16>,
    /// The last SASL message.
    pub login: String,
    /// The user and the password that SCRAM accepts. Without them, a login gets a truncated challenge.
    pub scram_account: Option<(&'static str, &'static str)>,
    /// The metadata lacks the topic, as just after it was created.
    pub hides_topic: bool,
    /// The throttle time of each response to a produce request.
    pub throttle_ms: i32,
    batch_bytes_max: usize,
}

impl Broker {
    pub fn start(partitions: usize, batch_bytes_max: usize) -> Arc<Mutex<Broker>> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, partitions) = (listener.local_addr().unwrap(), vec![Vec::new(); partitions]);
        let broker = Arc::new(Mutex::new(Broker {
            address,
            partitions,
            leaders: vec![address.port()],
            login: String::new(),
            scram_account: None,
            hides_topic: false,
            throttle_ms: 0,
            batch_bytes_max,
        }));
        let shared = broker.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let broker = shared.clone();
                std::thread::spawn(move || serve(&broker, stream?));
            }
        });
        broker
    }

    fn respond(&mut self, mut request: Bytes) -> Vec<u8> {
        let (kind, _version, mut out) = (request.get_i16(), request.get_i16(), request.split_to(4).to_vec());
        skip_string(&mut request);
        match kind {
            API_VERSIONS => {
                out.extend([0, 0, VERSIONS.len() as u8 + 1]);
                for (kind, version) in VERSIONS {
                    out.extend([kind, version, version].into_iter().flat_map(i16::to_be_bytes).chain([0]));
                }
                out.extend([0; 5]);
            }
            SASL_HANDSHAKE => {
                out.put_i16(0);
                out.put_i32(1);
                put_string(&mut out, "OAUTHBEARER");
            }
            SASL_AUTHENTICATE => {
                self.login = String::from_utf8_lossy(&request[4..]).into_owned();
                let response = match self.scram_account {
                    Some((user, password)) => scram(user, password, &self.login),
                    None if self.login.starts_with("n,,n=") => Some("r=x,".to_owned()),
                    None => Some(String::new()),
                };
                out.put_i16(if response.is_some() { 0 } else { SASL_AUTHENTICATION_FAILED });
                put_string(&mut out, ""); // the text of the error
                let response = response.unwrap_or_default();
                out.put_u32(response.len() as u32);
                out.extend(response.bytes());
            }
            METADATA => self.describe(&mut out),
            PRODUCE => self.produce(request, &mut out),
            _ => panic!("request {kind}"),
        }
        out
    }

    fn describe(&self, out: &mut Vec<u8>) {
        let brokers = self.leaders.len() as i32;
        put_ints(out, &[0, brokers]); // no throttling
        for (id, port) in (0..).zip(&self.leaders) {
            out.put_i32(id);
            put_string(out, "127.0.0.1");
            out.put_i32(i32::from(*port));
            out.put_i16(-1); // no rack
        }
        out.put_i16(-1); // no cluster id
        put_ints(out, &[0, 1]); // the controller, and one topic
        out.put_i16(0);
        put_string(out, if self.hides_topic { "other" } else { TOPIC });
        out.put_u8(0);
        out.put_i32(self.partitions.len() as i32);
        for partition in 0..self.partitions.len() as i32 {
            out.put_i16(0);
            put_ints(out, &[partition, partition % brokers, 0, 0]); // its leader, and no lists of replicas
        }
    }

    fn produce(&mut self, mut request: Bytes, out: &mut Vec<u8>) {
        request.advance(12); // the transaction, acks, the timeout, and the number of topics
        skip_string(&mut request);
        let count = request.get_i32();
        out.put_i32(1);
        put_string(out, TOPIC);
        out.put_i32(count);
        for _ in 0..count {
            let (partition, size) = (request.get_i32(), request.get_u32() as usize);
            out.put_i32(partition);
            out.put_i16(self.append(partition, request.split_to(size)));
            out.extend([0; 16]); // the offset and the time
        }
        out.put_i32(self.throttle_ms);
    }

    /// Returns the error code.
    fn append(&mut self, partition: i32, batch: Bytes) -> i16 {
        let size = batch.len();
        match values(batch) {
            _ if size > self.batch_bytes_max => MESSAGE_TOO_LARGE,
            None => INVALID_RECORD,
            Some(values) => {
                self.partitions[partition as usize].extend(values);
                0
            }
        }
    }
}

fn serve(broker: &Mutex<Broker>, mut stream: TcpStream) -> std::io::Result<()> {
    loop {
        let mut size = [0; 4];
        stream.read_exact(&mut size)?;
        let mut request = vec![0; u32::from_be_bytes(size) as usize];
        stream.read_exact(&mut request)?;
        let response = broker.lock().respond(request.into());
        stream.write_all(&[&(response.len() as u32).to_be_bytes()[..], &response[..]].concat())?;
    }
}

/// The response to either message of a SCRAM client; `None` if the login fails. The length of the proof tells the mechanism.
fn scram(user: &str, password: &str, message: &str) -> Option<String> {
    const SALT: &[u8] = b"salt";
    const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).unwrap();
    let challenge = |nonce: &str| format!("r={nonce}-broker,s={},i={ITERATIONS}", BASE64.encode(SALT));
    if let Some(nonce) = message.strip_prefix(format!("n,,n={user},r=").as_str()) {
        return Some(challenge(nonce));
    }
    let (without_proof, proof) = message.split_once(",p=")?;
    let nonce = without_proof.strip_prefix("c=biws,r=")?.strip_suffix("-broker")?;
    let transcript = format!("n={user},r={nonce},{},{without_proof}", challenge(nonce));
    let proof = BASE64.decode(proof).ok()?;
    let (derivation, algorithm) = match proof.len() {
        32 => (pbkdf2::PBKDF2_HMAC_SHA256, hmac::HMAC_SHA256),
        _ => (pbkdf2::PBKDF2_HMAC_SHA512, hmac::HMAC_SHA512),
    };
    let mut salted = vec![0; proof.len()];
    pbkdf2::derive(derivation, ITERATIONS, SALT, password.as_bytes(), &mut salted);
    let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(algorithm, key), text.as_bytes()).as_ref().to_vec();
    let client_key = sign(&salted, "Client Key");
    let signature = sign(digest::digest(algorithm.digest_algorithm(), &client_key).as_ref(), &transcript);
    let expected: Vec<u8> = client_key.iter().zip(signature).map(|(key, signature)| key ^ signature).collect();
    (proof == expected).then(|| format!("v={}", BASE64.encode(sign(&sign(&salted, "Server Key"), &transcript))))
}

/// The values of a record batch. `None` if a record has no key.
fn values(mut batch: Bytes) -> Option<Vec<Value>> {
    let is_gzip = batch.split_to(61)[22] & 7 == 1;
    if is_gzip {
        let mut plain = Vec::new();
        flate2::read::GzDecoder::new(&batch[..]).read_to_end(&mut plain).unwrap();
        batch = plain.into();
    }
    let mut values = Vec::new();
    while !batch.is_empty() {
        let mut record = field(&mut batch)?;
        let _attributes_time_and_offset = [(); 3].map(|()| varint(&mut record));
        field(&mut record)?;
        values.push(field(&mut record).map_or(Value::Null, |value| serde_json::from_slice(&value).unwrap()));
    }
    Some(values)
}

fn varint(bytes: &mut Bytes) -> u64 {
    prost::encoding::decode_varint(bytes).unwrap()
}

/// Bytes after their length in zigzag encoding, which is negative for null.
fn field(bytes: &mut Bytes) -> Option<Bytes> {
    let length = varint(bytes) as usize;
    (length & 1 == 0).then(|| bytes.split_to(length / 2))
}

fn skip_string(bytes: &mut Bytes) {
    let length = bytes.get_u16();
    bytes.advance(length.into());
}

fn put_string(out: &mut Vec<u8>, text: &str) {
    out.put_u16(text.len() as u16);
    out.extend(text.bytes());
}

fn put_ints(out: &mut Vec<u8>, numbers: &[i32]) {
    numbers.iter().for_each(|number| out.put_i32(*number));
}
