//! Password hashing and encryption of the extension pgcrypto. Its digests are in `hash.rs`.

mod armor;
mod deflate;
mod pgp;
mod pgp_options;

pub(crate) use armor::SET_FUNCTIONS;

use aes::cipher::{BlockDecrypt, BlockEncrypt, KeyInit};
use aes::{Aes128, Aes192, Aes256, Block};
use md5::{Digest, Md5};
use sqlstate::{SqlError, SqlResult};
use types::EvalContext;
use types::cancel::Progress;

use super::hash::random_bytes;
use crate::native::{Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[
    armor::FUNCTIONS,
    pgp::FUNCTIONS,
    &[
        scalar!("pg_crypt", |call; password: &str, salt: &str| crypt(password.as_bytes(), salt, call.ctx)),
        scalar!("pg_gen_salt", |call; algorithm: &str| generate_salt(algorithm, 0, call.ctx)),
        scalar!("pg_gen_salt_rounds", |call; algorithm: &str, rounds: i32| generate_salt(algorithm, rounds, call.ctx)),
        scalar!("pg_encrypt", |data: &[u8], key: &[u8], cipher: &str| Cipher::new(cipher, key)?.encrypt(data, &[])),
        scalar!("pg_decrypt", |data: &[u8], key: &[u8], cipher: &str| Cipher::new(cipher, key)?.decrypt(data, &[])),
        scalar!("pg_encrypt_iv", |data: &[u8], key: &[u8], iv: &[u8], cipher: &str| Cipher::new(cipher, key)?
            .encrypt(data, iv)),
        scalar!("pg_decrypt_iv", |data: &[u8], key: &[u8], iv: &[u8], cipher: &str| Cipher::new(cipher, key)?
            .decrypt(data, iv)),
    ],
];

const BCRYPT_ALPHABET: &[u8; 64] = b"./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
const CRYPT_ALPHABET: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const BCRYPT_SALT_CHARS: usize = 22;
const BLOCK_BYTES: usize = 16;

fn unsupported(what: String) -> SqlError {
    SqlError::not_supported(what)
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::invalid_parameter(message)
}

/// The error for a PGP message that cannot be read.
fn pgp_error(message: &str) -> SqlError {
    SqlError::new(sqlstate::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION, message)
}

fn generate_salt(algorithm: &str, rounds: i32, ctx: &EvalContext<'_>) -> SqlResult<String> {
    let random = random_bytes(BCRYPT_SALT_CHARS as i32, ctx)?;
    let digit = |byte: &u8| char::from(BCRYPT_ALPHABET[usize::from(byte % 64)]);
    match (&algorithm.to_ascii_lowercase()[..], rounds) {
        ("md5", _) => Ok(format!("$1${}", random[..8].iter().map(digit).collect::<String>())),
        ("bf", 0 | 4..=31) => {
            // The last character holds only two bits of the salt.
            let salt: String = random[1..].iter().chain([&(random[0] & 0x30)]).map(digit).collect();
            Ok(format!("$2a${:02}${salt}", if rounds == 0 { 6 } else { rounds }))
        }
        ("bf", _) => Err(invalid("gen_salt: Incorrect number of rounds")),
        ("des" | "xdes", _) => Err(unsupported(format!("salt algorithm \"{algorithm}\""))),
        _ => Err(invalid("gen_salt: Unknown salt algorithm")),
    }
}

fn crypt(password: &[u8], setting: &str, ctx: &EvalContext<'_>) -> SqlResult<String> {
    if let Some(salt) = setting.strip_prefix("$1$") {
        let salt = salt.split('$').next().unwrap_or(salt);
        return Ok(md5_crypt(password, &salt[..salt.floor_char_boundary(8)]));
    }
    let Some(setting) = setting.strip_prefix("$2a$") else {
        return Err(if setting.len() < 2 { invalid("invalid salt") } else { unsupported("crypt with DES".to_owned()) });
    };
    let (cost, salt) = bcrypt_setting(setting).ok_or_else(|| invalid("invalid salt"))?;
    if !(4..=31).contains(&cost) {
        return Err(invalid("invalid salt"));
    }
    let hash = bcrypt(password, cost, &salt, &mut Progress::new(ctx))?;
    Ok(format!("$2a${cost:02}${}{}", bcrypt_digits(&salt), bcrypt_digits(&hash[..23])))
}

/// The hash of Provos and Mazières (1999). The crate `bcrypt` has the same loop, but cannot be cancelled.
fn bcrypt(password: &[u8], cost: u32, salt: &[u8], progress: &mut Progress<'_>) -> SqlResult<Vec<u8>> {
    const KEY_BYTES_MAX: usize = 72;
    const STEPS_PER_ROUND: usize = 1 << 14;
    let key: Vec<u8> = password.iter().copied().chain([0]).take(KEY_BYTES_MAX).collect();
    let mut state = blowfish::Blowfish::bc_init_state();
    state.salted_expand_key(salt, &key);
    for _ in 0..1_u32 << cost {
        progress.advance(STEPS_PER_ROUND)?;
        state.bc_expand_key(&key);
        state.bc_expand_key(salt);
    }
    let blocks = [[*b"Orph", *b"eanB"], [*b"ehol", *b"derS"], [*b"cryD", *b"oubt"]];
    let encrypt = |block: [[u8; 4]; 2]| (0..64).fold(block.map(u32::from_be_bytes), |block, _| state.bc_encrypt(block));
    Ok(blocks.into_iter().flat_map(encrypt).flat_map(u32::to_be_bytes).collect())
}

/// Base 64 in bcrypt's alphabet, without padding.
fn bcrypt_digits(bytes: &[u8]) -> String {
    let digits = bytes.chunks(3).flat_map(|group| {
        let bits = group.iter().fold(0_usize, |bits, byte| bits << 8 | usize::from(*byte)) << (8 * (3 - group.len()));
        (0..=group.len()).map(move |digit| char::from(BCRYPT_ALPHABET[bits >> (18 - 6 * digit) & 63]))
    });
    digits.collect()
}

/// The cost and the salt in `06$…`.
fn bcrypt_setting(setting: &str) -> Option<(u32, [u8; 16])> {
    let (cost, salt) = setting.split_once('$').filter(|(cost, _)| cost.len() == 2)?;
    let digit = |byte: &u8| Some(BCRYPT_ALPHABET.iter().position(|known| known == byte)? as u128);
    let (last, leading) = salt.as_bytes().get(..BCRYPT_SALT_CHARS)?.split_last()?;
    let bits = leading.iter().try_fold(0, |bits, byte| Some(bits << 6 | digit(byte)?))? << 2 | digit(last)? >> 4;
    Some((cost.parse().ok()?, u128::to_be_bytes(bits)))
}

/// The MD5-based `crypt` of FreeBSD.
fn md5_crypt(password: &[u8], salt: &str) -> String {
    let digest = |parts: &[&[u8]]| -> [u8; 16] { Md5::digest(parts.concat()).into() };
    let filler: Vec<u8> =
        digest(&[password, salt.as_bytes(), password]).into_iter().cycle().take(password.len()).collect();
    let length_bits = (0..usize::BITS - password.len().leading_zeros()).map(|bit| password.len() >> bit & 1);
    let marks: Vec<u8> = length_bits.map(|bit| if bit == 1 { 0 } else { password[0] }).collect();
    let hash = (0..1000).fold(digest(&[password, b"$1$", salt.as_bytes(), &filler, &marks]), |hash, round| {
        interrupt::advance(password.len());
        let (first, last) = if round % 2 == 1 { (password, &hash[..]) } else { (&hash[..], password) };
        digest(&[
            first,
            if round % 3 > 0 { salt.as_bytes() } else { &[] },
            if round % 7 > 0 { password } else { &[] },
            last,
        ])
    });
    let groups = [0, 6, 12, 1, 7, 13, 2, 8, 14, 3, 9, 15, 4, 10, 5, 11].chunks(3).flat_map(|group| {
        let bits = group.iter().fold(0, |bits, index| bits << 8 | usize::from(hash[*index]));
        (0..=group.len()).map(move |digit| char::from(CRYPT_ALPHABET[bits >> (6 * digit) & 63]))
    });
    format!("$1${salt}${}", groups.collect::<String>())
}

/// AES with the options of `algorithm[-mode][/pad:padding]`.
struct Cipher {
    /// Encrypts or, with `false`, decrypts one block.
    transform: Box<dyn Fn(&mut Block, bool)>,
    is_chained: bool,
    is_padded: bool,
}

/// The bytes, cut or extended with zeros to `length`.
fn resized(bytes: &[u8], length: usize) -> Vec<u8> {
    bytes.iter().copied().chain(std::iter::repeat(0)).take(length).collect()
}

fn cipher_error(operation: &str, problem: &str) -> SqlError {
    SqlError::new(sqlstate::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION, format!("{operation} error: {problem}"))
}

impl Cipher {
    fn new(name: &str, key: &[u8]) -> SqlResult<Cipher> {
        fn keyed<C: KeyInit + BlockEncrypt<BlockSize = aes::cipher::consts::U16> + BlockDecrypt + 'static>(
            key: &[u8],
        ) -> Box<dyn Fn(&mut Block, bool)> {
            let cipher = C::new_from_slice(&resized(key, C::key_size())).expect("the key has the cipher's size");
            Box::new(
                move |block, encrypts| if encrypts { cipher.encrypt_block(block) } else { cipher.decrypt_block(block) },
            )
        }
        let lower = name.to_ascii_lowercase();
        let (algorithm, padding) = lower.split_once("/pad:").unwrap_or((&lower, "pkcs"));
        let (algorithm, mode) = algorithm.split_once('-').unwrap_or((algorithm, "cbc"));
        match (algorithm, mode, padding) {
            ("aes" | "rijndael", "cbc" | "ecb", "pkcs" | "none") => {}
            ("bf" | "blowfish" | "des" | "des3" | "3des" | "cast5", ..) => {
                return Err(unsupported(format!("cipher \"{name}\"")));
            }
            _ => return Err(invalid(format!("Cannot use \"{name}\": No such cipher algorithm"))),
        }
        let transform = match key.len() {
            ..=16 => keyed::<Aes128>(key),
            17..=24 => keyed::<Aes192>(key),
            _ => keyed::<Aes256>(key),
        };
        Ok(Cipher { transform, is_chained: mode == "cbc", is_padded: padding == "pkcs" })
    }

    fn chain(&self, block: &mut [u8], previous: &[u8]) {
        block.iter_mut().zip(previous).filter(|_| self.is_chained).for_each(|(byte, mask)| *byte ^= mask);
    }

    fn encrypt(&self, data: &[u8], iv: &[u8]) -> SqlResult<Vec<u8>> {
        let padding = if self.is_padded { BLOCK_BYTES - data.len() % BLOCK_BYTES } else { 0 };
        let mut out = [data, &vec![padding as u8; padding]].concat();
        if !out.len().is_multiple_of(BLOCK_BYTES) {
            return Err(cipher_error("encrypt", "Encryption failed"));
        }
        let mut previous = iv;
        for block in out.chunks_exact_mut(BLOCK_BYTES) {
            self.chain(block, previous);
            (self.transform)(block.into(), true);
            previous = block;
        }
        Ok(out)
    }

    fn decrypt(&self, data: &[u8], iv: &[u8]) -> SqlResult<Vec<u8>> {
        let mut out = data.to_vec();
        for (block, previous) in out.chunks_exact_mut(BLOCK_BYTES).zip([iv].into_iter().chain(data.chunks(BLOCK_BYTES)))
        {
            (self.transform)(block.into(), false);
            self.chain(block, previous);
        }
        let padding = if self.is_padded { out.last().map_or(0, |last| usize::from(*last)) } else { 0 };
        let is_valid =
            !self.is_padded || (1..=BLOCK_BYTES).contains(&padding) && out.ends_with(&vec![padding as u8; padding]);
        if !is_valid || !data.len().is_multiple_of(BLOCK_BYTES) {
            return Err(cipher_error("decrypt", "Decryption failed"));
        }
        out.truncate(out.len() - padding);
        Ok(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bcrypt_agrees_with_the_reference_crate() {
        for length in [0, 1, 8, 71, 72, 73, 200] {
            let password: Vec<u8> = (50..=255).take(length).collect();
            let expected = ::bcrypt::hash_with_salt(&password, 4, [length as u8; 16]).unwrap();
            let expected = expected.format_for_version(::bcrypt::Version::TwoA);
            assert_eq!(crypt(&password, &expected, &EvalContext::detached()).unwrap(), expected);
        }
    }
}
