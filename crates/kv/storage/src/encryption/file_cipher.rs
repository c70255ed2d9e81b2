//! The cipher of a file that is written once and read at any offset.

use aes::Aes256;
use ctr::Ctr64BE;
use ctr::cipher::{KeyIvInit, StreamCipher, StreamCipherSeek};

use super::secret::{Secret, random};

/// AES-256 in counter mode. An offset must not be written twice.
pub struct FileCipher(Ctr64BE<Aes256>);

impl FileCipher {
    /// For a temporary file. The key exists only in this value.
    pub fn random() -> FileCipher {
        FileCipher::new(&Secret(random()))
    }

    /// The counter starts at zero, because no other file has this key.
    pub(super) fn new(key: &Secret) -> FileCipher {
        FileCipher(Ctr64BE::<Aes256>::new_from_slices(&key.0, &[0; 16]).expect("the lengths are those of AES-256"))
    }

    /// Encrypts or decrypts the bytes that the file has at `offset`.
    pub fn apply(&self, offset: u64, bytes: &mut [u8]) {
        let mut stream = self.0.clone();
        stream.seek(offset);
        stream.apply_keystream(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_stream_is_that_of_aes_at_every_offset() {
        let (cipher, mut whole) = (FileCipher::new(&Secret([0; 32])), [0_u8; 300]);
        cipher.apply(0, &mut whole);
        assert_eq!(whole[..16], 0xdc95c078a2408989ad48a21492842087_u128.to_be_bytes());
        assert_eq!(whole[16..32], 0x530f8afbc74536b9a963b4f1c4cb738b_u128.to_be_bytes());
        for offset in 0..whole.len() {
            let mut rest = whole[offset..].to_vec();
            cipher.apply(offset as u64, &mut rest);
            assert!(rest.iter().all(|byte| *byte == 0), "{offset}");
        }
    }
}
