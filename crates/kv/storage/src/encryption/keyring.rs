//! The data keys of a store, and what is encrypted with them. A key's id is its index, and the last key is for new data.
//!
//! ```text
//!   header of a file   magic (8) │ key id (4) │ salt (20) │ HMAC of these (32)
//!   sealed record      ciphertext │ tag (16) │ key id (4)
//! ```

use std::fmt;
use std::sync::Arc;

use env::sync::RwLock;
use ring::aead::{Aad, LessSafeKey, NONCE_LEN, Nonce};

use super::file_cipher::FileCipher;
use super::secret::{SECRET_LEN, Secret, random};
use crate::Result;

pub(crate) const HEADER_LEN: usize = 64;
/// The bytes that [`Keyring::seal`] adds.
pub(crate) const SEAL_LEN: usize = 16 + 4;

const MAGIC: &[u8] = b"CAIRNENC";

#[derive(Default)]
pub(crate) struct Keyring {
    keys: RwLock<Vec<Arc<DataKey>>>,
}

struct DataKey {
    secret: Secret,
    log: LessSafeKey,
}

impl DataKey {
    fn new(secret: Secret) -> Arc<DataKey> {
        Arc::new(DataKey { log: secret.derive("log", &[]).aead(), secret })
    }
}

impl Keyring {
    /// [`Keyring::add_key`] must be called before it encrypts anything.
    pub fn new(secrets: Vec<Secret>) -> Keyring {
        Keyring { keys: RwLock::new(secrets.into_iter().map(DataKey::new).collect()) }
    }

    /// Switches to a new key, once `store` has made all keys durable. Calls must not overlap.
    pub fn add_key(&self, store: impl FnOnce(&[Secret]) -> Result<()>) -> Result<()> {
        let mut secrets: Vec<Secret> = self.keys.read().iter().map(|key| key.secret.clone()).collect();
        let secret = Secret(random());
        secrets.push(secret.clone());
        store(&secrets)?;
        let mut keys = self.keys.write();
        keys.push(DataKey::new(secret));
        assert_eq!(keys.len(), secrets.len(), "the keys in use are those that were stored");
        Ok(())
    }

    /// The header and the cipher of a new file.
    pub fn new_file(&self) -> ([u8; HEADER_LEN], FileCipher) {
        let (id, key) = self.newest();
        let name = [MAGIC, id.as_slice(), random::<20>().as_slice()].concat();
        let header = [name.as_slice(), key.secret.derive("header", &name).0.as_slice()].concat();
        (header.try_into().expect("the parts fill the header"), FileCipher::new(&key.secret.derive("file", &name)))
    }

    /// `None` unless [`Keyring::new_file`] made the header with one of these keys.
    pub fn open_file(&self, header: &[u8]) -> Option<FileCipher> {
        let (name, check) = header.split_last_chunk::<SECRET_LEN>()?;
        let key = self.get(*name.strip_prefix(MAGIC)?.first_chunk::<4>()?)?;
        (key.secret.derive("header", name).0 == *check).then(|| FileCipher::new(&key.secret.derive("file", name)))
    }

    /// Encrypts `out[from..]` in place, and authenticates `kind` with it. A key must not see a nonce twice.
    pub fn seal(&self, nonce: [u8; NONCE_LEN], kind: u8, out: &mut Vec<u8>, from: usize) {
        let ((id, key), nonce) = (self.newest(), Nonce::assume_unique_for_key(nonce));
        let tag = key.log.seal_in_place_separate_tag(nonce, Aad::from([kind]), &mut out[from..]);
        out.extend_from_slice(tag.expect("a record is below 64 GiB").as_ref());
        out.extend_from_slice(&id);
    }

    /// The inverse of [`Keyring::seal`]. `None` if anything was changed.
    pub fn unseal(&self, nonce: [u8; NONCE_LEN], kind: u8, sealed: &[u8]) -> Option<Vec<u8>> {
        let (sealed, id) = sealed.split_last_chunk::<4>()?;
        let (mut bytes, nonce) = (sealed.to_vec(), Nonce::assume_unique_for_key(nonce));
        let len = self.get(*id)?.log.open_in_place(nonce, Aad::from([kind]), &mut bytes).ok()?.len();
        bytes.truncate(len);
        Some(bytes)
    }

    fn newest(&self) -> ([u8; 4], Arc<DataKey>) {
        let keys = self.keys.read();
        let key = keys.last().expect("each start adds a key").clone();
        ((keys.len() as u32 - 1).to_le_bytes(), key)
    }

    fn get(&self, id: [u8; 4]) -> Option<Arc<DataKey>> {
        self.keys.read().get(u32::from_le_bytes(id) as usize).cloned()
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Keyring").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_opens_only_unchanged_and_at_its_position() {
        let keyring = Keyring::default();
        let [first, second] = [(); 2].map(|()| {
            let mut bytes = b"entry".to_vec();
            keyring.add_key(|_| Ok(())).unwrap();
            keyring.seal([1; 12], 7, &mut bytes, 0);
            bytes
        });
        assert_ne!(first[..5], second[..5]);
        assert_eq!(first.len(), 5 + SEAL_LEN);
        assert_eq!(keyring.unseal([1; 12], 7, &first), Some(b"entry".to_vec()));
        assert_eq!(keyring.unseal([2; 12], 7, &first), None);
        assert_eq!(keyring.unseal([1; 12], 8, &first), None);
        for at in 0..first.len() {
            let mut changed = first.clone();
            changed[at] ^= 1;
            assert_eq!(keyring.unseal([1; 12], 7, &changed), None, "{at}");
        }
    }
}
