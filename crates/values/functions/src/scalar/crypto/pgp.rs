//! `pgp_sym_encrypt` and `pgp_sym_decrypt`: password-based OpenPGP messages (RFC 4880) with AES.

use aes::Block;
use sha1::{Digest, Sha1};
use sqlstate::{SqlError, SqlResult};
use types::Datum;
use types::convert::FromDatum;

use super::pgp_options::{CIPHERS, Options, hashed_bytes};
use super::{BLOCK_BYTES, Cipher, deflate, pgp_error, random_bytes, unsupported};
use crate::native::{Call, Table, scalar};

pub(super) const FUNCTIONS: Table = &[
    ("pgp_sym_encrypt_text", |call, args| {
        let (text, options) = (<&str>::from_datum(args[0])?, options(args)?);
        let text = if options.converts_line_ends { text.replace('\n', "\r\n") } else { text.to_owned() };
        encrypt(call, text.as_bytes(), if options.is_unicode { UNICODE } else { TEXT }, args)
    }),
    ("pgp_sym_encrypt_bytea", |call, args| encrypt(call, FromDatum::from_datum(args[0])?, BINARY, args)),
    ("pgp_sym_decrypt_bytea", |_, args| Ok(Datum::Bytea(options(args).and(decrypt(args))?.1.into()))),
    ("pgp_sym_decrypt_text", |_, args| match (options(args)?, decrypt(args)?) {
        (_, (BINARY, _)) => Err(pgp_error("Not text data")),
        (options, (_, data)) => types::encoding::utf8_text(&data).map(|text| {
            if options.converts_line_ends { Datum::text(text.replace("\r\n", "\n")) } else { Datum::text(text) }
        }),
    }),
    scalar!("pgp_key_id_w", |message: &[u8]| match take_packet(&mut { message }) {
        Some((SESSION_KEY, _)) => Ok("SYMKEY"),
        Some(_) => Err(unsupported("PGP with public keys".to_owned())),
        None => Err(corrupt()),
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
const UNICODE: u8 = b'u';
const BINARY: u8 = b'b';

/// An iterated and salted key derivation with SHA-1.
const DERIVATION: [u8; 2] = [3, 2];

/// The compression algorithms. ZLIB is ZIP between a header and a checksum.
const ZIP: u8 = 1;
const ZLIB: u8 = 2;
const ZLIB_HEADER: [u8; 2] = [0x78, 0x01];

fn corrupt() -> SqlError {
    pgp_error("Wrong key or corrupt data")
}

/// The optional third argument.
fn options(args: &[&Datum]) -> SqlResult<Options> {
    Options::parse(args.get(2).map_or(Ok(""), |options| <&str>::from_datum(options))?)
}

/// The cipher that a session key packet and the password give.
fn derive(packet: &[u8], password: &str) -> SqlResult<Cipher> {
    let [4, id, mode, digest, rest @ ..] = packet else { return Err(corrupt()) };
    let key_bytes = CIPHERS.iter().find(|(_, known, _)| known == id).map(|(.., bytes)| *bytes);
    let (Some(key_bytes), DERIVATION, Some((salt, &[iterations]))) =
        (key_bytes, [*mode, *digest], rest.split_at_checked(8))
    else {
        return Err(unsupported("this kind of PGP session key".to_owned()));
    };
    let unit = [salt, password.as_bytes()].concat();
    let total = unit.len().max(hashed_bytes(iterations));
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

fn compress(literal: Vec<u8>, algorithm: u8) -> Vec<u8> {
    match algorithm {
        ZIP => packet(COMPRESSED, &[&[ZIP], &deflate::store(&literal)]),
        ZLIB => {
            packet(COMPRESSED, &[&[ZLIB], &ZLIB_HEADER, &deflate::store(&literal), &adler32(&literal).to_be_bytes()])
        }
        _ => literal,
    }
}

fn adler32(data: &[u8]) -> u32 {
    let (low, high) = data.iter().fold((1, 0), |(low, high), byte| {
        let low = (low + u32::from(*byte)) % 65_521;
        (low, (high + low) % 65_521)
    });
    high << 16 | low
}

/// The packet within a compressed one; any other packet as it is. The message's digest makes ZLIB's checksum redundant.
fn decompress((tag, body): (u8, Vec<u8>)) -> Option<(u8, Vec<u8>)> {
    match (tag, &body[..]) {
        (COMPRESSED, [ZIP, data @ ..] | [ZLIB, _, _, data @ ..]) => take_packet(&mut &deflate::inflate(data)?[..]),
        _ => Some((tag, body)),
    }
}

fn encrypt(call: &Call<'_>, data: &[u8], format: u8, args: &[&Datum]) -> SqlResult<Datum> {
    let Options { cipher, compression, iterations, .. } = options(args)?;
    let key_packet = [&[4, cipher][..], &DERIVATION, &random_bytes(8, call.ctx)?, &[iterations]].concat();
    let cipher = derive(&key_packet, FromDatum::from_datum(args[1])?)?;
    let prefix = random_bytes(BLOCK_BYTES as i32, call.ctx)?;
    // The literal data has no file name and no date.
    let literal = compress(packet(LITERAL, &[&[format, 0, 0, 0, 0, 0], data]), compression);
    let mut plain = [&prefix, &prefix[BLOCK_BYTES - 2..], &literal, &DIGEST_HEADER].concat();
    plain.extend(Sha1::digest(&plain));
    let message = [packet(SESSION_KEY, &[&key_packet]), packet(ENCRYPTED, &[&[1], &feedback(&cipher, &plain, true)])];
    Ok(Datum::Bytea(message.concat().into()))
}

/// The format and the data of a message whose digest is correct.
fn decrypt(args: &[&Datum]) -> SqlResult<(u8, Vec<u8>)> {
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
    match signed.get(BLOCK_BYTES + 2..).and_then(|mut packets| take_packet(&mut packets)).and_then(decompress) {
        Some((LITERAL, literal)) => {
            let [format, name_bytes, rest @ ..] = &literal[..] else { return Err(corrupt()) };
            Ok((*format, rest.get(usize::from(*name_bytes) + 4..).ok_or_else(corrupt)?.to_vec()))
        }
        _ => Err(corrupt()),
    }
}
