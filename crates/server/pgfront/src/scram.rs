//! The SCRAM-SHA-256 exchange, with channel binding where there is TLS. `pgwire` does the cryptography.

use bytes::Bytes;
use pgwire::api::auth::sasl::scram::{SCRAM_ITERATIONS, ScramSecret, ScramServerAuth, gen_salted_password};
use pgwire::error::PgWireError;
use pgwire::messages::startup::Authentication;
use security::TlsSession;
use security::Verifier;
use sql::{SqlError, SqlResult};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::backend;
use crate::output::client_gone;
use crate::wire::{Wire, WireError};

const MECHANISM: &str = "SCRAM-SHA-256";
const MECHANISM_WITH_BINDING: &str = "SCRAM-SHA-256-PLUS";

/// A role can store a verifier with any iteration count, and [`password_matches`] does that work on the server.
const SERVER_SIDE_ITERATIONS_MAX: usize = 1 << 20;

/// A verifier that looks like a real one to the client. No password is known to hash to its key.
pub(crate) fn decoy(salt: Vec<u8>) -> Verifier {
    Verifier { iterations: SCRAM_ITERATIONS, salt, stored_key: vec![0; 32], server_key: vec![0; 32] }
}

/// Checks a password that was sent as it is, as HTTP does. It takes milliseconds, also without a verifier.
pub fn password_matches(verifier: Option<Verifier>, password: &str) -> bool {
    let verifier = verifier.filter(|verifier| verifier.iterations <= SERVER_SIDE_ITERATIONS_MAX);
    let Verifier { iterations, salt, stored_key: expected, .. } = verifier.unwrap_or_else(|| decoy(Vec::new()));
    let salted = gen_salted_password(password, &salt, iterations);
    let derived = ScramSecret::verifier_from_salted_password(salt, salted, iterations);
    matches!(derived, ScramSecret::Verifier { stored_key, .. } if stored_key == expected)
}

/// Returns the server's final message, or `None` if the password is wrong.
pub(crate) async fn exchange<S: AsyncRead + AsyncWrite + Unpin>(
    wire: &Wire<S>,
    out: &mut Vec<u8>,
    verifier: Verifier,
    tls: Option<&TlsSession>,
) -> SqlResult<Option<Authentication>> {
    let mut server = ScramServerAuth::new();
    // Some signature algorithms, such as Ed25519, have no channel binding.
    let can_bind = tls.is_some_and(|tls| server.configure_certificate(tls.server_certificate.as_bytes()).is_ok());
    let offered = if can_bind { &[MECHANISM_WITH_BINDING, MECHANISM][..] } else { &[MECHANISM] };
    let initial = request(wire, out, Authentication::SASL(offered.iter().map(|name| (*name).into()).collect())).await?;

    let Verifier { iterations, salt, stored_key, server_key } = verifier;
    let secret = ScramSecret::Verifier { salt, iterations, stored_key, server_key };
    let challenged = server.on_client_first_message_with_secret(first_message(&initial, offered)?, secret);
    let (challenge, awaiting_proof) = challenged.map_err(|_| malformed())?;
    let proof = request(wire, out, Authentication::SASLContinue(challenge.into())).await?;
    match awaiting_proof.on_client_final_message(&proof) {
        Ok(signature) => Ok(Some(Authentication::SASLFinal(signature.into()))),
        Err(PgWireError::InvalidPassword(_)) => Ok(None),
        Err(PgWireError::InvalidScramMessage(why)) if why == "Channel binding mismatch" => {
            Err(SqlError::new(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, "SCRAM channel binding check failed"))
        }
        Err(_) => Err(malformed()),
    }
}

/// Sends a request, and returns the body of the client's response.
pub(crate) async fn request<S>(wire: &Wire<S>, out: &mut Vec<u8>, request: Authentication) -> SqlResult<Bytes>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    backend::put(out, &request);
    wire.write(out).await.map_err(|error| client_gone(error.into()))?;
    match wire.frame().await {
        Ok(frame) if frame.kind == b'p' => Ok(frame.body),
        // libpq sends Terminate when it has no password.
        Ok(frame) if frame.kind == b'X' => Err(client_gone(WireError::Gone)),
        Ok(frame) => {
            let message = format!("expected SASL response, got message type {}", frame.kind);
            Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, message))
        }
        Err(WireError::Violation(violation)) => Err(violation.into()),
        Err(gone) => Err(client_gone(gone)),
    }
}

/// The SCRAM message within a SASLInitialResponse, which is the mechanism's name, a length and that message.
pub(crate) fn first_message<'b>(body: &'b [u8], offered: &[&str]) -> SqlResult<&'b [u8]> {
    let after = |mechanism: &str| body.strip_prefix(mechanism.as_bytes())?.strip_prefix(b"\0");
    let Some((mechanism, rest)) = offered.iter().find_map(|mechanism| Some((*mechanism, after(mechanism)?))) else {
        let message = "client selected an invalid SASL authentication mechanism";
        return Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, message));
    };
    let (length, message) = rest.split_first_chunk::<4>().ok_or_else(malformed)?;
    let is_consistent = message.starts_with(b"p=") == (mechanism == MECHANISM_WITH_BINDING);
    if is_consistent && u32::from_be_bytes(*length) as usize == message.len() { Ok(message) } else { Err(malformed()) }
}

fn malformed() -> SqlError {
    SqlError::new(sqlstate::PROTOCOL_VIOLATION, "malformed SCRAM message")
}
