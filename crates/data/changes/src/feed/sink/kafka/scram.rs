//! The client's side of SCRAM (RFC 5802), without channel binding.
//!
//! `postgres-protocol` lacks SHA-512. `rsasl` has it, but panics on a truncated message, and computes any number of iterations
//! without yielding.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use ring::rand::{SecureRandom, SystemRandom};
use ring::{digest, hmac};

/// Kafka itself stores at most 16,384.
const ITERATIONS_MAX: u32 = 1_000_000;
const ITERATIONS_PER_YIELD: u32 = 512;

/// It declares that there is no channel binding and no separate authorization identity.
const GS2_HEADER: &str = "n,,";

const MALFORMED: &str = "it sent a malformed SCRAM message";

#[derive(Clone)]
pub(super) struct Credentials {
    pub username: String,
    pub password: String,
}

pub(super) struct Scram<'a> {
    algorithm: hmac::Algorithm,
    credentials: &'a Credentials,
    nonce: String,
}

/// The signature with which the broker must prove that it knows the password too.
pub(super) struct ServerSignature(String);

impl<'a> Scram<'a> {
    pub fn new(algorithm: hmac::Algorithm, credentials: &'a Credentials) -> Result<Scram<'a>, String> {
        let mut nonce = [0_u8; 24];
        SystemRandom::new().fill(&mut nonce).map_err(|_| "the system gave no random bytes for SCRAM")?;
        Ok(Scram { algorithm, credentials, nonce: BASE64.encode(nonce) })
    }

    pub fn first_message(&self) -> String {
        format!("{GS2_HEADER}{}", self.bare_first_message())
    }

    fn bare_first_message(&self) -> String {
        format!("n={},r={}", self.credentials.username.replace('=', "=3D").replace(',', "=2C"), self.nonce)
    }

    /// The response to the broker's first message.
    pub async fn final_message(&self, challenge: &[u8]) -> Result<(String, ServerSignature), String> {
        let challenge = std::str::from_utf8(challenge).map_err(|_| MALFORMED)?;
        let (nonce, salt, iterations) = parse_challenge(challenge).ok_or(MALFORMED)?;
        if nonce.strip_prefix(self.nonce.as_str()).is_none_or(str::is_empty) {
            return Err("its SCRAM nonce does not extend the client's".to_owned());
        }
        if !(1..=ITERATIONS_MAX).contains(&iterations) {
            return Err(format!("it asks for {iterations} SCRAM iterations, but 1 to {ITERATIONS_MAX} are allowed"));
        }
        let salted_password = self.salted_password(&salt, iterations).await;
        let without_proof = format!("c={},r={nonce}", BASE64.encode(GS2_HEADER));
        let transcript = format!("{},{challenge},{without_proof}", self.bare_first_message());

        let mut proof = self.sign(&salted_password, "Client Key");
        let stored_key = digest::digest(self.algorithm.digest_algorithm(), &proof);
        xor(&mut proof, &self.sign(stored_key.as_ref(), &transcript));
        let signature = self.sign(&self.sign(&salted_password, "Server Key"), &transcript);
        Ok((format!("{without_proof},p={}", BASE64.encode(proof)), ServerSignature(BASE64.encode(signature))))
    }

    /// PBKDF2 of one block. It yields, so that a timeout or a cancel request can end it. Like Kafka, it does not apply SASLprep.
    async fn salted_password(&self, salt: &[u8], iterations: u32) -> Vec<u8> {
        let key = hmac::Key::new(self.algorithm, self.credentials.password.as_bytes());
        let mut block = hmac::sign(&key, &[salt, 1_u32.to_be_bytes().as_slice()].concat());
        let mut salted = block.as_ref().to_vec();
        for iteration in 1..iterations {
            block = hmac::sign(&key, block.as_ref());
            xor(&mut salted, block.as_ref());
            if iteration.is_multiple_of(ITERATIONS_PER_YIELD) {
                tokio::task::yield_now().await;
            }
        }
        salted
    }

    fn sign(&self, key: &[u8], text: &str) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.algorithm, key), text.as_bytes()).as_ref().to_vec()
    }
}

impl ServerSignature {
    /// Checks the broker's final message.
    pub fn verify(&self, message: &[u8]) -> Result<(), String> {
        let message = std::str::from_utf8(message).map_err(|_| MALFORMED)?;
        match message.split(',').next().and_then(|attribute| attribute.split_once('=')) {
            Some(("v", signature)) if signature == self.0 => Ok(()),
            Some(("v", _)) => Err("its SCRAM signature is wrong".to_owned()),
            Some(("e", error)) => Err(format!("it refused the login: {error:.100}")),
            _ => Err(MALFORMED.to_owned()),
        }
    }
}

/// The nonce, the salt and the number of iterations. Optional extensions may follow them.
fn parse_challenge(challenge: &str) -> Option<(&str, Vec<u8>, u32)> {
    let mut attributes = challenge.split(',');
    let nonce = attributes.next()?.strip_prefix("r=")?;
    let salt = BASE64.decode(attributes.next()?.strip_prefix("s=")?).ok()?;
    Some((nonce, salt, attributes.next()?.strip_prefix("i=")?.parse().ok()?))
}

fn xor(bytes: &mut [u8], other: &[u8]) {
    bytes.iter_mut().zip(other).for_each(|(byte, other)| *byte ^= *other);
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    /// The example of RFC 7677.
    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
    const CHALLENGE: &str = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";

    async fn respond(algorithm: hmac::Algorithm, challenge: &str) -> Result<(String, ServerSignature), String> {
        let credentials = Credentials { username: "user".to_owned(), password: "pencil".to_owned() };
        let scram = Scram { algorithm, credentials: &credentials, nonce: NONCE.to_owned() };
        scram.final_message(challenge.as_bytes()).await
    }

    #[tokio::test]
    async fn both_sides_prove_that_they_know_the_password() {
        let (message, signature) = respond(hmac::HMAC_SHA256, CHALLENGE).await.unwrap();
        assert!(message.ends_with("$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="), "{message}");
        let last = b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";
        assert_eq!(signature.verify(last), Ok(()));
        assert!((0..last.len()).all(|length| signature.verify(&last[..length]).is_err()));
    }

    #[tokio::test]
    async fn a_bad_challenge_is_an_error() {
        for length in 0..=CHALLENGE.len() - "4096".len() {
            assert_eq!(respond(hmac::HMAC_SHA512, &CHALLENGE[..length]).await.err().as_deref(), Some(MALFORMED));
        }
        for (good, bad) in [("i=4096", "i=0"), ("i=4096", "i=4000000000"), (NONCE, "other")] {
            assert!(respond(hmac::HMAC_SHA512, &CHALLENGE.replace(good, bad)).await.is_err());
        }
    }

    #[tokio::test]
    async fn the_iterations_can_be_cancelled() {
        assert!(respond(hmac::HMAC_SHA512, CHALLENGE).now_or_never().is_none());
    }
}
