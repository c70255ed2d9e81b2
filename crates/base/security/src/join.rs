//! Join tokens, with which a new node obtains its certificate from the node that holds the CA's key.
//!
//! A token has two halves: the CA's fingerprint, by which the new node authenticates the cluster, and a secret, by which
//! the cluster authenticates the new node. The issuer keeps a hash of the secret as the name of a file, and redeems the
//! token by renaming that file, which only one request can do.
//!
//! ```text
//! new node                                          issuer's RPC port
//!   TLS handshake with the ALPN name cairn-join/1 ──►
//!   the secret (32 bytes), a PEM signing request  ──►  checks the secret before it reads further
//!                                                 ◄──  "ok", the metrics token, its certificate, the CAs and CRLs; or a reason
//! ```

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use env::Env;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::authority::node_request;
use crate::certificate::{parse_certificates, random_bytes, sha256};
use crate::directory::{self, PRIVATE};
use crate::verifier::ServerVerifier;
use crate::{
    Authority, Certificate, CertsDir, ClientTls, Error, KeyAndCertificate, Result, Subject, certificate_error,
    read_certificates, unix_now,
};

pub(crate) const ALPN_JOIN: &[u8] = b"cairn-join/1";

const PREFIX: &str = "cairn1-";
const ACCEPTED: &str = "ok ";
const USED_EXTENSION: &str = "used";
const REQUEST_BYTES_MAX: u64 = 16 << 10;
const RESPONSE_BYTES_MAX: u64 = 64 << 20;

type Secret = [u8; 32];

/// It does not implement `Debug`, so that it cannot reach a log by accident.
#[derive(Clone)]
pub struct Token {
    ca_fingerprint: [u8; 32],
    secret: Secret,
}

/// Why a new node has no certificate.
#[derive(Debug, thiserror::Error)]
pub enum EnrolError {
    /// The connection failed, and another attempt may succeed.
    #[error(transparent)]
    Unreachable(io::Error),
    #[error(transparent)]
    Refused(#[from] Error),
}

impl Token {
    /// Creates a token that the node running with `dir` redeems once, until the Unix time `expires`.
    pub fn issue(dir: &CertsDir, expires: i64) -> Result<Token> {
        let ca_fingerprint = sha256(&Authority::open(dir)?.certificate().der);
        remove_expired(dir);
        let secret = random_bytes();
        directory::write(&record_of(dir, &secret), &expires.to_string(), PRIVATE)?;
        Ok(Token { ca_fingerprint, secret })
    }

    /// Obtains a certificate for `hosts` from the RPC port behind `socket`, and stores it in `dir` with its key, the CAs
    /// and the metrics token. The key never leaves this machine.
    pub async fn enrol<S>(&self, socket: S, hosts: &[String], dir: &CertsDir) -> std::result::Result<(), EnrolError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        self.check_no_other_ca(dir)?;
        let (key, request) = node_request(hosts)?;
        // Finds an unwritable directory before the token is spent.
        let probe = dir.path().join(".writable");
        directory::write(&probe, "", PRIVATE)?;
        std::fs::remove_file(&probe).map_err(|error| Error::in_file(&probe, error))?;

        let response = self.exchange(socket, &request).await.map_err(|error| match certificate_error(&error) {
            Some(why) => EnrolError::Refused(Error::new(format!("the token is not for this cluster: {why}"))),
            None => EnrolError::Unreachable(error),
        })?;
        let Some((metrics_token, pem)) = response.strip_prefix(ACCEPTED).and_then(|rest| rest.split_once('\n')) else {
            return Err(Error::new(response).into());
        };
        let certificates = parse_certificates(pem.as_bytes())?;
        dir.store_ca_certificates(&certificates[1..].iter().map(Certificate::pem).collect::<String>())?;
        if let Some(start) = pem.find("-----BEGIN X509 CRL-----") {
            dir.store_revocation_lists(&pem[start..])?;
        }
        if !metrics_token.is_empty() {
            dir.store_metrics_token(metrics_token)?;
        }
        let issued = KeyAndCertificate { key, certificate: certificates[0].pem() };
        dir.store(&Subject::Node { hosts: hosts.to_vec() }, &issued)?;
        Ok(())
    }

    /// Fails if the cluster's ca.crt would replace the certificate of an unrelated CA whose key is in `dir`.
    fn check_no_other_ca(&self, dir: &CertsDir) -> Result<()> {
        let is_ours = |ca: &Certificate| sha256(&ca.der) == self.ca_fingerprint;
        if Authority::open(dir).is_ok() && !read_certificates(&dir.ca_certificates())?.iter().any(is_ours) {
            return Err(Error::in_file(dir.path(), "it holds another CA; name a different directory in --certs-dir"));
        }
        Ok(())
    }

    async fn exchange<S: AsyncRead + AsyncWrite + Unpin>(&self, socket: S, request: &str) -> io::Result<String> {
        let config = ServerVerifier::IssuedByPinned(self.ca_fingerprint).into_builder().with_no_client_auth();
        let mut stream = ClientTls::with_alpn(config, ALPN_JOIN).connect_to_node(socket).await?;
        stream.write_all(&[&self.secret, request.as_bytes()].concat()).await?;
        stream.shutdown().await?;
        let mut response = String::new();
        stream.take(RESPONSE_BYTES_MAX).read_to_string(&mut response).await?;
        Ok(response)
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", URL_SAFE_NO_PAD.encode([self.ca_fingerprint, self.secret].concat()))
    }
}

impl FromStr for Token {
    type Err = Error;

    fn from_str(text: &str) -> Result<Token> {
        let bytes = text.trim().strip_prefix(PREFIX).and_then(|encoded| URL_SAFE_NO_PAD.decode(encoded).ok());
        match bytes.unwrap_or_default().as_chunks::<32>() {
            ([ca_fingerprint, secret], []) => Ok(Token { ca_fingerprint: *ca_fingerprint, secret: *secret }),
            _ => Err(Error::new("the join token is malformed; `cairn node token` prints one")),
        }
    }
}

/// Serves one new node. Returns the hosts of the certificate that it was given.
pub(crate) async fn serve<S>(env: &Env, dir: &CertsDir, mut stream: S) -> Result<Vec<String>>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let outcome = grant(env, dir, &mut stream).await;
    let response = match &outcome {
        Ok((response, _)) => response.clone(),
        Err(why) => why.to_string(),
    };
    let respond = async {
        stream.write_all(response.as_bytes()).await?;
        stream.shutdown().await?;
        // Closing a socket with unread input would reset the connection, and could discard the response.
        tokio::io::copy(&mut (&mut stream).take(REQUEST_BYTES_MAX), &mut tokio::io::sink()).await
    };
    let _peer_may_be_gone = respond.await;
    outcome.map(|(_, hosts)| hosts)
}

/// Returns the response for the new node, and the hosts of its certificate.
async fn grant<S: AsyncRead + Unpin>(env: &Env, dir: &CertsDir, stream: &mut S) -> Result<(String, Vec<String>)> {
    let incomplete = |_| Error::new("the join request is incomplete");
    let mut secret = Secret::default();
    stream.read_exact(&mut secret).await.map_err(incomplete)?;
    let record = record_of(dir, &secret);
    let checked = record.clone();
    env.blocking(move || check(&checked)).await?;

    let mut request = String::new();
    stream.take(REQUEST_BYTES_MAX).read_to_string(&mut request).await.map_err(incomplete)?;
    let dir = dir.clone();
    env.blocking(move || {
        let certificate = Authority::open(&dir)?.sign_node_request(&request)?;
        let hosts = parse_certificates(certificate.as_bytes())?.swap_remove(0).hosts;
        let authorities: String = read_certificates(&dir.ca_certificates())?.iter().map(Certificate::pem).collect();
        let metrics_token = dir.read_metrics_token()?.unwrap_or_default();
        let lists = dir.read_revocation_lists()?.unwrap_or_default();
        redeem(&dir, &record)?;
        Ok((format!("{ACCEPTED}{metrics_token}\n{certificate}{authorities}{lists}"), hosts))
    })
    .await
}

/// The file that holds the expiry of an unused token.
fn record_of(dir: &CertsDir, secret: &Secret) -> PathBuf {
    dir.join_tokens().join(hex::encode(sha256(secret)))
}

fn expiry_in(record: &Path) -> io::Result<i64> {
    std::fs::read_to_string(record)?.trim().parse().map_err(io::Error::other)
}

fn check(record: &Path) -> Result<()> {
    match expiry_in(record) {
        Ok(expires) if unix_now() < expires => Ok(()),
        Ok(_) => Err(Error::new("the join token has expired")),
        Err(_) if record.with_extension(USED_EXTENSION).exists() => Err(already_used()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Err(Error::new("the join token is unknown here; only the node that issued a token redeems it"))
        }
        Err(error) => Err(Error::new(format!("the node cannot read its join tokens: {error}"))),
    }
}

fn redeem(dir: &CertsDir, record: &Path) -> Result<()> {
    let renamed = std::fs::rename(record, record.with_extension(USED_EXTENSION));
    match renamed.and_then(|()| std::fs::File::open(dir.join_tokens())?.sync_all()) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(already_used()),
        Err(error) => Err(Error::new(format!("the node cannot record the use of a join token: {error}"))),
    }
}

fn already_used() -> Error {
    Error::new("the join token has already been used")
}

fn remove_expired(dir: &CertsDir) {
    for record in std::fs::read_dir(dir.join_tokens()).into_iter().flatten().flatten() {
        if expiry_in(&record.path()).is_ok_and(|expires| expires <= unix_now()) {
            let _harmless_if_it_stays = std::fs::remove_file(record.path());
        }
    }
}
