//! The TLS configurations of a node, built from its certificate directory.

use std::sync::Arc;

use rustls::ServerConfig;
use rustls::client::Resumption;
use rustls::pki_types::{PrivateKeyDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, VerifierBuilderError, WebPkiClientVerifier};

use crate::certificate::{chain_of, read_key, root_store};
use crate::client::describe;
use crate::join::ALPN_JOIN;
use crate::revocation::{RevocationList, unrevoked};
use crate::verifier::{PROVIDER, ServerVerifier, verify_chain};
use crate::{
    ALPN_HTTP, ALPN_POSTGRESQL, Certificate, CertsDir, ClientTls, Error, NODE_NAME, Result, read_certificates,
};

/// The ALPN name of the RPC port. Plain streams share gRPC's, and their first byte tells them apart.
const ALPN_PEER: &[u8] = b"h2";

pub(crate) struct Identity {
    pub certificate: Certificate,
    /// When the CA that issued the certificate expires, in Unix seconds.
    pub ca_expires: i64,
    pub revocation_lists: Vec<RevocationList>,
    pub metrics_token: Option<String>,
    /// A client certificate is optional on the SQL and HTTP ports.
    pub sql: Arc<ServerConfig>,
    pub http: Arc<ServerConfig>,
    /// Requires a certificate.
    pub peer: Arc<ServerConfig>,
    /// Asks for no certificate, and sends the CAs along, because a new node knows only a fingerprint.
    pub join: Arc<ServerConfig>,
    pub outgoing: ClientTls,
}

impl Identity {
    /// Fails unless other nodes with the same CAs would accept the certificate.
    pub fn load(dir: &CertsDir) -> Result<Identity> {
        let path = dir.node_certificate();
        if path.try_exists().is_ok_and(|exists| !exists) {
            let advice = "create it with `cairn cert init`, or obtain it from a cluster with --join-token";
            return Err(Error::in_file(&path, format!("the node has no certificate; {advice}")));
        }
        let (chain, authorities) = (read_certificates(&path)?, read_certificates(&dir.ca_certificates())?);
        let key = read_key(&dir.node_key())?;
        let revocation_lists = RevocationList::read_all(dir)?;
        let roots = Arc::new(root_store(&unrevoked(&revocation_lists, authorities.clone())));
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), PROVIDER.clone())
            .with_crls(revocation_lists.iter().map(|list| list.der.clone()))
            .allow_unknown_revocation_status();
        let unusable_ca = |error: VerifierBuilderError| match &error {
            VerifierBuilderError::InvalidCrl(_) => Error::in_file(&dir.revocation_lists(), &error),
            _ => Error::in_file(&dir.ca_certificates(), &error),
        };
        let optional = clients.clone().allow_unauthenticated().build().map_err(unusable_ca)?;
        let required = clients.build().map_err(unusable_ca)?;

        let (der, now) = (chain_of(&chain), UnixTime::now());
        verify_chain(&der[0], &der[1..], &roots, now)
            .and_then(|()| required.verify_client_cert(&der[0], &der[1..], now))
            .map_err(|error| match error {
                rustls::Error::InvalidCertificate(problem) => {
                    Error::in_file(&path, format!("the certificate {}", describe(&problem)))
                }
                other => Error::in_file(&path, other),
            })?;
        if !chain[0].is_node() {
            return Err(Error::in_file(&path, format!("a node's certificate must have the common name {NODE_NAME}")));
        }

        let wrong_key = |error| Error::in_file(&dir.node_key(), format!("the key does not fit node.crt: {error}"));
        let server =
            |chain: &[Certificate], clients, alpn| server_config(chain, &key, clients, alpn).map_err(wrong_key);
        let outgoing = ServerVerifier::IssuedBy((*roots).clone()).into_builder();
        let mut outgoing = outgoing.with_client_auth_cert(der, key.clone_key()).map_err(wrong_key)?;
        outgoing.resumption = Resumption::disabled();
        let issuers = authorities.iter().filter(|ca| chain.iter().any(|link| link.names_as_issuer(ca)));
        let root_expires = issuers.map(|ca| ca.expires).max().unwrap_or(chain[0].expires);
        Ok(Identity {
            ca_expires: chain[1..].iter().map(|intermediate| intermediate.expires).fold(root_expires, i64::min),
            revocation_lists,
            metrics_token: dir.read_metrics_token()?,
            sql: server(&chain, optional.clone(), ALPN_POSTGRESQL)?,
            http: server(&chain, optional, ALPN_HTTP)?,
            peer: server(&chain, required, ALPN_PEER)?,
            join: server(&[&chain[..], &authorities[..]].concat(), WebPkiClientVerifier::no_client_auth(), ALPN_JOIN)?,
            outgoing: ClientTls::with_alpn(outgoing, ALPN_PEER),
            certificate: chain[0].clone(),
        })
    }
}

/// Sessions are never resumed, so every connection checks the certificates that are valid at that time.
fn server_config(
    chain: &[Certificate],
    key: &PrivateKeyDer<'static>,
    clients: Arc<dyn ClientCertVerifier>,
    alpn: &[u8],
) -> std::result::Result<Arc<ServerConfig>, rustls::Error> {
    let mut config = ServerConfig::builder_with_provider(PROVIDER.clone())
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(clients)
        .with_single_cert(chain_of(chain), key.clone_key())?;
    config.alpn_protocols = vec![alpn.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}
