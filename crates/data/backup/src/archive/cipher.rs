//! Encryption of files: AES-256-GCM, under a key that PBKDF2-HMAC-SHA256 derives from a passphrase.

use std::num::NonZeroU32;

use bytes::Bytes;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::pbkdf2;
use ring::rand::{SecureRandom, SystemRandom};
use sqlstate::{SqlError, SqlResult};

/// OWASP's recommendation for this hash.
pub(super) const ITERATIONS: u32 = 600_000;

#[derive(Clone)]
pub(super) struct Cipher {
    pub key: Bytes,
}

impl Cipher {
    pub fn derive(passphrase: &str, salt: &[u8], iterations: u32) -> Cipher {
        let mut key = vec![0; AES_256_GCM.key_len()];
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, salt, passphrase.as_bytes(), &mut key);
        Cipher { key: key.into() }
    }

    /// Returns the ciphertext, its tag and a random nonce. The file's name is authenticated, so files cannot be swapped.
    pub fn seal(&self, file: &str, plain: &[u8]) -> SqlResult<Bytes> {
        let nonce: [u8; NONCE_LEN] = random()?;
        let mut sealed = Vec::with_capacity(plain.len() + AES_256_GCM.tag_len() + NONCE_LEN);
        sealed.extend_from_slice(plain);
        let key = self.aead().ok_or_else(unavailable)?;
        key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(file), &mut sealed)
            .map_err(|_| unavailable())?;
        sealed.extend_from_slice(&nonce);
        Ok(sealed.into())
    }

    /// `None` if the key or the name is wrong, or the content was changed.
    pub fn open(&self, file: &str, sealed: &[u8]) -> Option<Bytes> {
        let (body, nonce) = sealed.split_last_chunk::<NONCE_LEN>()?;
        let (mut plain, nonce) = (body.to_vec(), Nonce::assume_unique_for_key(*nonce));
        let length = self.aead()?.open_in_place(nonce, Aad::from(file), &mut plain).ok()?.len();
        plain.truncate(length);
        Some(plain.into())
    }

    fn aead(&self) -> Option<LessSafeKey> {
        UnboundKey::new(&AES_256_GCM, &self.key).ok().map(LessSafeKey::new)
    }
}

/// From the operating system, because `env`'s generator is seeded in simulations.
pub(super) fn random<const N: usize>() -> SqlResult<[u8; N]> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).map_err(|_| unavailable())?;
    Ok(bytes)
}

fn unavailable() -> SqlError {
    SqlError::new(sqlstate::INTERNAL_ERROR, "could not encrypt a backup file")
}
