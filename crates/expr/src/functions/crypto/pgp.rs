//! `pgp_sym_encrypt` and `pgp_sym_decrypt`: password-based OpenPGP messages (RFC 4880) with AES, without compression.

use aes::Block;
use sha1::{Digest, Sha1};

use super::{BLOCK_BYTES, Cipher, invalid, random_bytes, unsupported};
use crate::native::{Call, FromDatum, Table};
use crate::{Datum, EvalError, EvalResult};

pub(super) const FUNCTIONS: Table = &[
    ("pgp_sym_encrypt_text", |call, args| encrypt(call, <&str>::from_datum(args[0])?.as_bytes(), TEXT, args)),
    ("pgp_sym_encrypt_bytea", |call, args| encrypt(call, FromDatum::from_datum(args[0])?, BINARY, args)),
    ("pgp_sym_decrypt_bytea", |_, args| Ok(Datum::Bytea(decrypt(args)?.1.into()))),
    ("pgp_sym_decrypt_text", |_, args| match decrypt(args)? {
        (BINARY, _) => Err(EvalError::new(sqlstate::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION, "Not text data")),
        (_, data) => crate::encoding::utf8_text(&data).map(Datum::text),
    }),
];

/// Packet tags.
const SESSION_KEY: u8 = 3;
const COMPRESSED: u8 = 8;
const LITERAL: u8 = 11;
const ENCRYPTED: u8 = 18;
/// The header of the packet that ends the encrypted data with its SHA-1 digest.
const DIGEST_HEADER: [u8; 2] = [0xd3, 20];

/// The formats of literal data.
const TEXT: u8 = b't';
const BINARY: u8 = b'b';

/// The name and the id of each cipher, and the length of its key.
const CIPHERS: [(&str, u8, usize); 4] = [("aes", 7, 16), ("aes128", 7, 16), ("aes192", 8, 24), ("aes256", 9, 32)];
/// An iterated and salted key derivation with SHA-1.
const DERIVATION: [u8; 2] = [3, 2];
/// Encodes 253,952 hashed bytes, the most that pgcrypto chooses by default.
const ITERATIONS: u8 = 0x7f;
/// Options at the values that are implemented.
const DEFAULT_OPTIONS: [&str; 7] = [
    "compress-algo=0",
    "convert-crlf=0",
    "disable-mdc=0",
    "sess-key=0",
    "s2k-mode=3",
    "s2k-digest-algo=sha1",
    "unicode-mode=0",
];

fn corrupt() -> EvalError {
    EvalError::new(sqlstate::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION, "Wrong key or corrupt data")
}

/// The id of the cipher that the optional third argument selects.
fn cipher_option(args: &[&Datum]) -> EvalResult<u8> {
    let options =
        args.get(2).map_or(Ok(""), |options| <&str>::from_datum(options))?.to_ascii_lowercase().replace(' ', "");
    let mut options = options.split(',').filter(|option| !option.is_empty() && !DEFAULT_OPTIONS.contains(option));
    options.try_fold(CIPHERS[0].1, |_, option| match option.split_once('=') {
        None => Err(invalid("Illegal argument to function")),
        Some(("cipher-algo", wanted)) if let Some((_, id, _)) = CIPHERS.iter().find(|(name, ..)| *name == wanted) => {
            Ok(*id)
        }
        Some(_) => Err(unsupported(format!("PGP option \"{option}\""))),
    })
}

/// The cipher that a session key packet and the password give.
fn derive(packet: &[u8], password: &str) -> EvalResult<Cipher> {
    let [4, id, mode, digest, rest @ ..] = packet else { return Err(corrupt()) };
    let key_bytes = CIPHERS.iter().find(|(_, known, _)| known == id).map(|(.., bytes)| *bytes);
    let (Some(key_bytes), DERIVATION, Some((salt, &[iterations]))) =
        (key_bytes, [*mode, *digest], rest.split_at_checked(8))
    else {
        return Err(unsupported("this kind of PGP session key".to_owned()));
    };
    let unit = [salt, password.as_bytes()].concat();
    let total = unit.len().max((16 + usize::from(iterations & 15)) << ((iterations >> 4) + 6));
    let key = (0..key_bytes.div_ceil(Sha1::output_size())).flat_map(|round| {
        let whole =
            (0..total / unit.len()).fold(Sha1::new().chain_update(vec![0; round]), |hash, _| hash.chain_update(&unit));
        whole.chain_update(&unit[..total % unit.len()]).finalize()
    });
    Cipher::new("aes", &key.take(key_bytes).collect::<Vec<u8>>())
}

/// Cipher feedback mode with a zero initialization vector.
fn feedback(cipher: &Cipher, data: &[u8], encrypts: bool) -> Vec<u8> {
    let (mut out, mut register) = (Vec::with_capacity(data.len()), Block::default());
    for chunk in data.chunks(BLOCK_BYTES) {
        (cipher.transform)(&mut register, true);
        out.extend(chunk.iter().zip(register).map(|(byte, mask)| byte ^ mask));
        register[..chunk.len()].copy_from_slice(if encrypts { &out[out.len() - chunk.len()..] } else { chunk });
    }
    out
}

fn packet(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let body = parts.concat();
    let length = match body.len() {
        short @ ..192 => vec![short as u8],
        long => [&[255], &(long as u32).to_be_bytes()[..]].concat(),
    };
    [&[0xc0 | tag], &length[..], &body].concat()
}

/// The tag and the body of the next packet, which can arrive in parts.
fn take_packet(input: &mut &[u8]) -> Option<(u8, Vec<u8>)> {
    let number = |input: &mut &[u8], bytes: usize| {
        Some(input.split_off(..bytes)?.iter().fold(0, |n, byte| n << 8 | usize::from(*byte)))
    };
    let header = *input.split_off_first().filter(|header| **header >= 0x80)?;
    if header < 0xc0 {
        let length = if header & 3 == 3 { input.len() } else { number(input, 1 << (header & 3))? };
        return Some((header >> 2 & 15, input.split_off(..length)?.to_vec()));
    }
    let mut body = Vec::new();
    loop {
        let (length, is_last) = match number(input, 1)? {
            first @ ..192 => (first, true),
            first @ 192..224 => (((first - 192) << 8) + number(input, 1)? + 192, true),
            255 => (number(input, 4)?, true),
            first => (1 << (first & 31), false),
        };
        body.extend_from_slice(input.split_off(..length)?);
        if is_last {
            return Some((header & 0x3f, body));
        }
    }
}

fn encrypt(call: &Call<'_>, data: &[u8], format: u8, args: &[&Datum]) -> EvalResult<Datum> {
    let key_packet = [&[4, cipher_option(args)?][..], &DERIVATION, &random_bytes(8, call.ctx)?, &[ITERATIONS]].concat();
    let cipher = derive(&key_packet, FromDatum::from_datum(args[1])?)?;
    let prefix = random_bytes(BLOCK_BYTES as i32, call.ctx)?;
    // The literal data has no file name and no date.
    let literal = packet(LITERAL, &[&[format, 0, 0, 0, 0, 0], data]);
    let mut plain = [&prefix, &prefix[BLOCK_BYTES - 2..], &literal, &DIGEST_HEADER].concat();
    plain.extend(Sha1::digest(&plain));
    let message = [packet(SESSION_KEY, &[&key_packet]), packet(ENCRYPTED, &[&[1], &feedback(&cipher, &plain, true)])];
    Ok(Datum::Bytea(message.concat().into()))
}

/// The format and the data of a message whose digest is correct.
fn decrypt(args: &[&Datum]) -> EvalResult<(u8, Vec<u8>)> {
    cipher_option(args)?;
    let mut message = <&[u8]>::from_datum(args[0])?;
    let (Some((SESSION_KEY, key_packet)), Some((ENCRYPTED, body))) =
        (take_packet(&mut message), take_packet(&mut message))
    else {
        return Err(corrupt());
    };
    let cipher = derive(&key_packet, FromDatum::from_datum(args[1])?)?;
    let plain = feedback(&cipher, body.strip_prefix(&[1]).ok_or_else(corrupt)?, false);
    let (signed, _) = plain
        .split_last_chunk::<20>()
        .filter(|(signed, digest)| Sha1::digest(signed)[..] == digest[..])
        .ok_or_else(corrupt)?;
    match signed.get(BLOCK_BYTES + 2..).and_then(|mut packets| take_packet(&mut packets)) {
        Some((COMPRESSED, _)) => Err(unsupported("compressed PGP data".to_owned())),
        Some((LITERAL, literal)) => {
            let [format, name_bytes, rest @ ..] = &literal[..] else { return Err(corrupt()) };
            Ok((*format, rest.get(usize::from(*name_bytes) + 4..).ok_or_else(corrupt)?.to_vec()))
        }
        _ => Err(corrupt()),
    }
}
