//! Keys of 256 bits, and the derivation of one from another.

use ring::aead::{AES_256_GCM, LessSafeKey, UnboundKey};
use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};

pub(super) const SECRET_LEN: usize = 32;

#[derive(Clone)]
pub(crate) struct Secret(pub(super) [u8; SECRET_LEN]);

impl Secret {
    /// Different purposes and contexts give independent secrets.
    pub(super) fn derive(&self, purpose: &str, context: &[u8]) -> Secret {
        let message = [purpose.as_bytes(), b"\0".as_slice(), context].concat();
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), &message);
        Secret(tag.as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }

    pub(super) fn aead(&self) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &self.0).expect("the key has 256 bits"))
    }
}

/// From the operating system, because the generator of `env` can be seeded.
pub(super) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the system has a random source");
    bytes
}
