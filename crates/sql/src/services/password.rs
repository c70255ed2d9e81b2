//! Password verifiers for SCRAM-SHA-256, in the text form that PostgreSQL stores and dumps.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use catalog::{RoleDescriptor, SqlError, SqlResult};
use expr::{Datum, EvalContext, SqlType};

use super::Server;

/// The stored form of a password. It allows checking a client's proof, but not logging in.
pub struct Verifier {
    pub iterations: usize,
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
}

/// What a client has to prove in order to log in as a role.
pub struct Credential {
    pub verifier: Verifier,
    /// `VALID UNTIL` has passed, so the login fails even with the right password.
    pub is_expired: bool,
}

impl Verifier {
    /// Parses `SCRAM-SHA-256$iterations:salt$stored_key:server_key`.
    fn parse(text: &str) -> Option<Verifier> {
        let (parameters, keys) = text.strip_prefix("SCRAM-SHA-256$")?.split_once('$')?;
        let ((iterations, salt), (stored_key, server_key)) = (parameters.split_once(':')?, keys.split_once(':')?);
        let key = |text| STANDARD.decode(text).ok().filter(|key| key.len() == 32);
        Some(Verifier {
            iterations: iterations.parse().ok().filter(|count| *count > 0)?,
            salt: STANDARD.decode(salt).ok()?,
            stored_key: key(stored_key)?,
            server_key: key(server_key)?,
        })
    }
}

/// The text to store for `PASSWORD '…'`. A verifier, as in a dump or from psql's `\password`, is stored unchanged.
pub(crate) fn stored_form(password: &str) -> SqlResult<String> {
    if Verifier::parse(password).is_some() {
        return Ok(password.to_owned());
    }
    if password.strip_prefix("md5").is_some_and(|hash| hash.len() == 32 && hash.bytes().all(|b| b.is_ascii_hexdigit()))
    {
        return Err(
            SqlError::not_supported("an MD5 password hash").with_hint("Give the password, or a SCRAM verifier.")
        );
    }
    Ok(postgres_protocol::password::scram_sha_256(password.as_bytes()))
}

impl Server {
    /// The credential of a role. `None` if it has no password, or does not exist.
    pub async fn credential_of(&self, user: &str) -> SqlResult<Option<Credential>> {
        let catalog = self.catalogs.at(self.config.txn.oracle().fresh().await?, None).await?;
        let Some((role, stored)) = catalog.role(user).and_then(|role| Some((role, role.password.as_ref()?))) else {
            return Ok(None);
        };
        let damaged =
            || SqlError::new(sqlstate::DATA_CORRUPTED, format!("role \"{user}\" has an invalid password verifier"));
        Ok(Some(Credential {
            verifier: Verifier::parse(stored).ok_or_else(damaged)?,
            is_expired: self.is_expired(role),
        }))
    }

    fn is_expired(&self, role: &RoleDescriptor) -> bool {
        role.valid_until.as_ref().is_some_and(|until| {
            let until = Datum::parse(until, SqlType::TIMESTAMPTZ, &EvalContext::detached());
            !matches!(until, Ok(Datum::TimestampTz(until)) if until >= self.now_micros())
        })
    }
}
