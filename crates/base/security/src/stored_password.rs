//! The passwords of roles, as SCRAM-SHA-256 verifiers and MD5 hashes in the text forms that PostgreSQL stores and dumps.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use postgres_protocol::password::{md5, scram_sha_256};

/// The stored form of a password. It allows checking a client's proof, but not logging in.
pub struct Verifier {
    pub iterations: usize,
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
}

/// `md5` and the hexadecimal hash of a password and its role's name. Unlike a [`Verifier`] it is enough for logging in.
pub struct Md5Hash(String);

impl Verifier {
    /// Parses `SCRAM-SHA-256$iterations:salt$stored_key:server_key`.
    pub fn parse(text: &str) -> Option<Verifier> {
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

impl Md5Hash {
    pub fn parse(text: &str) -> Option<Md5Hash> {
        let digits = text.strip_prefix("md5")?;
        let is_hash = digits.len() == 32 && digits.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
        is_hash.then(|| Md5Hash(text.to_owned()))
    }

    pub fn is_of(&self, user: &str, password: &str) -> bool {
        md5(password.as_bytes(), user) == self.0
    }

    /// The message with which a client that knows the password responds to AuthenticationMD5Password.
    pub fn response(&self, salt: [u8; 4]) -> String {
        md5(&[&self.as_bytes()["md5".len()..], &salt[..]].concat(), "")
    }

    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

/// The text to store for `PASSWORD '…'`. A verifier or a hash, as in a dump or from psql's `\password`, is stored unchanged.
pub fn hash_password(password: &str) -> String {
    let is_hashed = Verifier::parse(password).is_some() || Md5Hash::parse(password).is_some();
    if is_hashed { password.to_owned() } else { scram_sha_256(password.as_bytes()) }
}
