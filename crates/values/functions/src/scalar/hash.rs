//! Cryptographic digests, HMAC and random bytes.

use md5::Md5;
use sha1::Sha1;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, EvalContext};

use crate::native::{Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[&[
    scalar!("md5_text", |text: &str| hex::encode(Md5::digest(text.as_bytes()))),
    scalar!("md5_bytea", |bytes: &[u8]| hex::encode(Md5::digest(bytes))),
    scalar!("sha224_bytea", |bytes: &[u8]| Sha224::digest(bytes).to_vec()),
    scalar!("sha256_bytea", |bytes: &[u8]| Sha256::digest(bytes).to_vec()),
    scalar!("sha384_bytea", |bytes: &[u8]| Sha384::digest(bytes).to_vec()),
    scalar!("sha512_bytea", |bytes: &[u8]| Sha512::digest(bytes).to_vec()),
    scalar!("pg_digest", |data: &Datum, name: &str| algorithm(name)?.hash(&[bytes_of(data)])),
    scalar!("pg_hmac", |data: &Datum, key: &Datum, name: &str| algorithm(name)?.hmac(bytes_of(data), bytes_of(key))),
    scalar!("pg_random_bytes", |call; count: i32| random_bytes(count, call.ctx)),
]];

/// Text and bytea are hashed alike.
fn bytes_of(data: &Datum) -> &[u8] {
    match data {
        Datum::Text(text) => text.as_bytes(),
        Datum::Bytea(bytes) => bytes,
        _ => &[],
    }
}

#[derive(Clone, Copy)]
enum Algorithm {
    Md5,
    Sha1,
    Sha224,
    Sha256,
    Sha384,
    Sha512,
}

fn algorithm(name: &str) -> SqlResult<Algorithm> {
    Ok(match name.to_ascii_lowercase().as_str() {
        "md5" => Algorithm::Md5,
        "sha224" => Algorithm::Sha224,
        "sha256" => Algorithm::Sha256,
        "sha384" => Algorithm::Sha384,
        "sha512" => Algorithm::Sha512,
        "sha1" => Algorithm::Sha1,
        _ => {
            return Err(SqlError::invalid_parameter(format!("Cannot use \"{name}\": No such hash algorithm")));
        }
    })
}

impl Algorithm {
    /// The digest of the concatenated parts.
    fn hash(self, parts: &[&[u8]]) -> Vec<u8> {
        fn of<D: Digest>(parts: &[&[u8]]) -> Vec<u8> {
            parts.iter().fold(D::new(), |hash, part| hash.chain_update(part)).finalize().to_vec()
        }
        match self {
            Algorithm::Md5 => of::<Md5>(parts),
            Algorithm::Sha1 => of::<Sha1>(parts),
            Algorithm::Sha224 => of::<Sha224>(parts),
            Algorithm::Sha256 => of::<Sha256>(parts),
            Algorithm::Sha384 => of::<Sha384>(parts),
            Algorithm::Sha512 => of::<Sha512>(parts),
        }
    }

    /// RFC 2104.
    fn hmac(self, data: &[u8], key: &[u8]) -> Vec<u8> {
        let block = if matches!(self, Algorithm::Sha384 | Algorithm::Sha512) { 128 } else { 64 };
        let mut key = if key.len() > block { self.hash(&[key]) } else { key.to_vec() };
        key.resize(block, 0);
        let pad = |byte: u8| key.iter().map(|key| key ^ byte).collect::<Vec<u8>>();
        self.hash(&[&pad(0x5c), &self.hash(&[&pad(0x36), data])])
    }
}

pub(super) fn random_bytes(count: i32, ctx: &EvalContext<'_>) -> SqlResult<Vec<u8>> {
    if !(1..=1024).contains(&count) {
        return Err(SqlError::new(sqlstate::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION, "Length not in range"));
    }
    let mut out = Vec::with_capacity(count as usize + 8);
    while out.len() < count as usize {
        out.extend_from_slice(&ctx.environment.random_u64()?.to_be_bytes());
    }
    out.truncate(count as usize);
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_as_pgcrypto_makes_them() {
        let md5 = algorithm("MD5").unwrap();
        assert_eq!(hex::encode(md5.hash(&[b"a", b"bc"])), "900150983cd24fb0d6963f7d28e17f72");
        assert_eq!(hex::encode(md5.hmac(b"abc", b"key")), "d2fe98063f876b03193afb49b4979591");
        assert!(algorithm("nothing").is_err());
    }
}
