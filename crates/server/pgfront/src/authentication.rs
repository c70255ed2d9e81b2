//! Authenticates a client by the method that the node's rules choose, and writes the outcome to the audit log.

use std::net::SocketAddr;

use pgwire::messages::startup::Authentication;
use security::{Login, Md5Hash, Method, TlsSession, decoy_salt};
use sql::{SqlError, SqlResult};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::account::{Account, Credential};
use crate::front::{Front, Gateway};
use crate::wire::Wire;
use crate::{backend, scram};

/// A client that has sent its startup packet.
pub(crate) struct Client<'a> {
    pub user: &'a str,
    pub database: &'a str,
    pub address: Option<SocketAddr>,
    pub tls: Option<&'a TlsSession>,
    /// See [`Login::system_user`].
    pub system_user: Option<&'a str>,
}

/// Returns the name of the method that succeeded. SCRAM's last message is left in `out`, to be sent with AuthenticationOk.
pub(crate) async fn authenticate<S: AsyncRead + AsyncWrite + Unpin>(
    front: &Front,
    gateway: &Gateway,
    wire: &Wire<S>,
    out: &mut Vec<u8>,
    client: &Client<'_>,
) -> SqlResult<&'static str> {
    let Client { user, database, address, tls, system_user } = *client;
    let account = Account::load(&gateway.server, user).await?;
    let login = Login {
        user,
        database: Some(database),
        groups: &account.groups,
        address: address.map(|address| address.ip()),
        is_tls: tls.is_some(),
        certificate_name: tls.and_then(|tls| tls.client_name.as_deref()),
        system_user,
    };
    let method = (front.security.method_for(&login))
        .map_err(|why| SqlError::new(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, why.to_string()))?;
    let (verifier, is_expired) = match (method, account.credential) {
        (Method::Certificate, _) => return Ok("cert"),
        (Method::Peer, _) => return Ok("peer"),
        (Method::Token, _) => return exchange_token(front, wire, out, &login).await.map(|()| "jwt"),
        (Method::PasswordIfSet, None) => return Ok("trust"),
        (Method::Md5, Some(Credential { md5: Some(hash), is_expired, .. })) => {
            let is_proved = exchange_md5(front, wire, out, &hash).await? && !is_expired;
            front.security.throttle().delay(login.address, user, is_proved).await;
            return if is_proved { Ok("md5") } else { Err(wrong_password(user)) };
        }
        (_, Some(credential)) => (credential.verifier, credential.is_expired),
        (Method::Password | Method::Md5, None) => (None, false),
    };
    // An unknown user goes through the same exchange as a known one.
    let verifier = verifier.unwrap_or_else(|| scram::decoy(decoy_salt(gateway.cluster, user)));
    let signature = scram::exchange(wire, out, verifier, tls).await?.filter(|_| !is_expired);
    front.security.throttle().delay(login.address, user, signature.is_some()).await;
    backend::put(out, &signature.ok_or_else(|| wrong_password(user))?);
    Ok("scram-sha-256")
}

fn wrong_password(user: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_PASSWORD, format!("password authentication failed for user \"{user}\""))
}

/// Returns true if the client knows the password.
async fn exchange_md5<S: AsyncRead + AsyncWrite + Unpin>(
    front: &Front,
    wire: &Wire<S>,
    out: &mut Vec<u8>,
    hash: &Md5Hash,
) -> SqlResult<bool> {
    let salt = (front.env.random_u64() as u32).to_be_bytes();
    let response = scram::request(wire, out, Authentication::MD5Password(salt.to_vec())).await?;
    Ok(response.strip_suffix(b"\0") == Some(hash.response(salt).as_bytes()))
}

/// Asks for a JSON Web Token in place of a password, which every driver can send.
async fn exchange_token<S: AsyncRead + AsyncWrite + Unpin>(
    front: &Front,
    wire: &Wire<S>,
    out: &mut Vec<u8>,
    login: &Login<'_>,
) -> SqlResult<()> {
    let response = scram::request(wire, out, Authentication::CleartextPassword).await?;
    let checked = front.security.check_token(login, String::from_utf8_lossy(&response).trim_end_matches('\0'));
    front.security.throttle().delay(login.address, login.user, checked.is_ok()).await;
    checked.map_err(|why| SqlError::new(sqlstate::INVALID_PASSWORD, why.to_string()))
}

impl Client<'_> {
    pub fn audit_login(&self, method: &str, session: u32) {
        let Client { user, database, address, tls, .. } = *self;
        let (address, tls) = (address.map(tracing::field::display), tls.map(|tls| tls.version));
        tracing::info!(target: "audit", event = "login", user, database, address, method, tls, session, "logged in");
    }

    /// A client that disconnects when it is asked for a password, as psql does before it prompts, is not recorded.
    pub fn audit_failure(&self, error: &SqlError) {
        let Client { user, database, address, .. } = *self;
        let (address, sqlstate, reason) = (address.map(tracing::field::display), error.state(), &error.0.message);
        let event = "login_failed";
        match sqlstate {
            sqlstate::CONNECTION_FAILURE => {}
            // These come in bursts, and do not concern the user's credentials.
            sqlstate::TOO_MANY_CONNECTIONS | sqlstate::CANNOT_CONNECT_NOW => {
                tracing::info!(target: "audit", event, user, database, address, sqlstate, reason, "a login failed");
            }
            _ => tracing::warn!(target: "audit", event, user, database, address, sqlstate, reason, "a login failed"),
        }
    }
}
