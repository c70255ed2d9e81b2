//! The operator's keys, and the file in which one of them wraps the data keys.
//!
//! ```text
//!   store key ID\n │ nonce (12) │ data keys, encrypted │ tag (16) │ CRC-32 of all that (4)
//! ```
//!
//! The checksum needs no key, so damage is told apart from a wrong key.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use ring::aead::{Aad, NONCE_LEN, Nonce};

use super::secret::{SECRET_LEN, Secret, random};
use crate::error::WHAT_TO_DO;
use crate::{Error, Result};

const TITLE: &str = "store key ";
const ID_DIGITS: usize = 16;

/// The current store key, followed by earlier ones that the store may still be encrypted with.
#[derive(Clone)]
pub struct StoreKeys(Vec<Secret>);

impl StoreKeys {
    /// A public name of the current key.
    pub fn id(&self) -> String {
        id_of(&self.0[0])
    }

    pub(crate) fn wrap(&self, data_keys: &[Secret]) -> Vec<u8> {
        let (title, nonce) = (format!("{TITLE}{}\n", self.id()), random::<NONCE_LEN>());
        let mut sealed: Vec<u8> = data_keys.iter().flat_map(|key| key.0).collect();
        let key = self.0[0].derive("wrap", &[]).aead();
        key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut sealed)
            .expect("the keys are below 64 GiB");
        let mut file = [title.as_bytes(), nonce.as_slice(), sealed.as_slice()].concat();
        let sum = crc32fast::hash(&file);
        file.extend(sum.to_le_bytes());
        file
    }

    /// Returns the data keys in `file`. `store` is for errors.
    pub(crate) fn unwrap_keys(&self, store: &Path, file: &[u8]) -> Result<Vec<Secret>> {
        let store = store.display();
        let damaged = || Error::Corrupt(format!("{store}: the KEYS file is damaged or missing. {WHAT_TO_DO}"));
        let (id, nonce, sealed) = split(file).ok_or_else(damaged)?;
        let Some(key) = self.0.iter().find(|key| id_of(key) == id) else {
            let given = self.0.iter().map(id_of).collect::<Vec<_>>().join(", ");
            return Err(Error::Unusable(format!(
                "wrong encryption key: {store} is encrypted with the key {id}, and the node was given {given}"
            )));
        };
        let (key, mut bytes) = (key.derive("wrap", &[]).aead(), sealed.to_vec());
        let opened = key.open_in_place(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut bytes);
        Ok(opened.map_err(|_| damaged())?.as_chunks::<SECRET_LEN>().0.iter().copied().map(Secret).collect())
    }
}

/// One key on each line, as 64 hexadecimal digits. An error never quotes the text.
impl FromStr for StoreKeys {
    type Err = String;

    fn from_str(text: &str) -> std::result::Result<StoreKeys, String> {
        let mut keys = Vec::new();
        for (index, line) in text.trim_start_matches('\u{feff}').lines().map(str::trim).enumerate() {
            if !line.is_empty() && !line.starts_with('#') {
                let invalid = || format!("line {} is not a key of 64 hexadecimal digits", index + 1);
                keys.push(parse_key(line).ok_or_else(invalid)?);
            }
        }
        if keys.is_empty() { Err("no key was found".to_owned()) } else { Ok(StoreKeys(keys)) }
    }
}

impl fmt::Debug for StoreKeys {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_tuple("StoreKeys").field(&self.id()).finish()
    }
}

fn parse_key(line: &str) -> Option<Secret> {
    let digits: Vec<u32> = line.chars().map(|digit| digit.to_digit(16)).collect::<Option<_>>()?;
    let byte = |at: usize| (digits[2 * at] * 16 + digits[2 * at + 1]) as u8;
    (digits.len() == 2 * SECRET_LEN).then(|| Secret(std::array::from_fn(byte)))
}

fn id_of(key: &Secret) -> String {
    hex::encode(&key.derive("id", &[]).0[..ID_DIGITS / 2])
}

/// The id of the store key, the nonce and the sealed keys. `None` if the file is damaged.
fn split(file: &[u8]) -> Option<(&str, [u8; NONCE_LEN], &[u8])> {
    let (body, sum) = file.split_last_chunk::<4>()?;
    let (id, rest) = body.strip_prefix(TITLE.as_bytes())?.split_at_checked(ID_DIGITS)?;
    let (nonce, sealed) = rest.strip_prefix(b"\n")?.split_first_chunk::<NONCE_LEN>()?;
    (crc32fast::hash(body).to_le_bytes() == *sum).then_some((std::str::from_utf8(id).ok()?, *nonce, sealed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_is_never_taken_for_a_wrong_key() {
        let [right, wrong] = ["a1", "b2"].map(|byte| byte.repeat(32).parse::<StoreKeys>().unwrap());
        let (store, file) = (Path::new("store"), right.wrap(&[Secret([7; 32])]));
        assert_eq!(right.unwrap_keys(store, &file).unwrap()[0].0, [7; 32]);
        assert!(matches!(wrong.unwrap_keys(store, &file), Err(Error::Unusable(why)) if why.contains(&right.id())));
        for at in 0..file.len() {
            let mut changed = file.clone();
            changed[at] ^= 1;
            assert!(matches!(right.unwrap_keys(store, &changed), Err(Error::Corrupt(_))), "{at}");
            assert!(matches!(right.unwrap_keys(store, &file[..at]), Err(Error::Corrupt(_))), "{at}");
        }
    }

    #[test]
    fn only_whole_keys_are_accepted() {
        let key = "aB".repeat(32);
        assert_eq!(format!("\u{feff}# new\r\n {key} \r\n\r\n{key}").parse::<StoreKeys>().unwrap().0.len(), 2);
        for text in [String::new(), key[1..].to_owned(), format!("{key}0"), format!("{key}\nword"), "é".repeat(32)] {
            assert!(text.parse::<StoreKeys>().is_err(), "{text}");
        }
    }
}
