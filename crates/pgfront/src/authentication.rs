//! The SCRAM-SHA-256 exchange with a client whose role has a password. `pgwire` does the cryptography.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use env::Env;
use pgwire::api::auth::sasl::scram::{ScramSecret, ScramServerAuth};
use pgwire::error::PgWireError;
use pgwire::messages::startup::Authentication;
use sql::services::{Credential, Verifier};
use sql::{SqlError, SqlResult};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::backend;
use crate::output::client_gone;
use crate::wire::{Wire, WireError};

const MECHANISM: &str = "SCRAM-SHA-256";

/// Slows down guessing.
const FAILURE_DELAY: Duration = Duration::from_millis(250);

/// On success the server's signature is left in `out`, to be sent with AuthenticationOk.
pub(crate) async fn authenticate<S>(
    env: &Env,
    wire: &Wire<S>,
    out: &mut BytesMut,
    user: &str,
    credential: Credential,
) -> SqlResult<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let Verifier { iterations, salt, stored_key, server_key } = credential.verifier;
    let secret = ScramSecret::Verifier { salt, iterations, stored_key, server_key };
    let initial = exchange(wire, out, Authentication::SASL(vec![MECHANISM.to_owned()])).await?;
    let challenged = ScramServerAuth::new().on_client_first_message_with_secret(first_message(&initial)?, secret);
    let (challenge, awaiting_proof) = challenged.map_err(|_| malformed())?;
    let proof = exchange(wire, out, Authentication::SASLContinue(challenge.into())).await?;
    match awaiting_proof.on_client_final_message(&proof) {
        Ok(signature) if !credential.is_expired => {
            backend::put(out, &Authentication::SASLFinal(signature.into()));
            Ok(())
        }
        Ok(_) | Err(PgWireError::InvalidPassword(_)) => {
            tracing::warn!(user, is_expired = credential.is_expired, "password authentication failed");
            env.sleep(FAILURE_DELAY).await;
            Err(SqlError::new(
                sqlstate::INVALID_PASSWORD,
                format!("password authentication failed for user \"{user}\""),
            ))
        }
        Err(_) => Err(malformed()),
    }
}

/// Sends a request, and returns the body of the client's response.
async fn exchange<S>(wire: &Wire<S>, out: &mut BytesMut, request: Authentication) -> SqlResult<Bytes>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    backend::put(out, &request);
    wire.write(out).await.map_err(|error| client_gone(error.into()))?;
    match wire.frame().await {
        Ok(frame) if frame.kind == b'p' => Ok(frame.body),
        Ok(frame) => {
            let message = format!("expected SASL response, got message type {}", frame.kind);
            Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, message))
        }
        Err(WireError::Violation(violation)) => Err(violation.into()),
        Err(gone) => Err(client_gone(gone)),
    }
}

/// The SCRAM message within a SASLInitialResponse, which is the mechanism's name, a length and that message.
fn first_message(body: &[u8]) -> SqlResult<&[u8]> {
    let Some(rest) = body.strip_prefix(MECHANISM.as_bytes()).and_then(|rest| rest.strip_prefix(b"\0")) else {
        let message = "client selected an invalid SASL authentication mechanism";
        return Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, message));
    };
    match rest.split_first_chunk::<4>() {
        Some((length, message)) if u32::from_be_bytes(*length) as usize == message.len() => Ok(message),
        _ => Err(malformed()),
    }
}

fn malformed() -> SqlError {
    SqlError::new(sqlstate::PROTOCOL_VIOLATION, "malformed SCRAM message")
}
