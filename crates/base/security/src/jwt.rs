//! Checks JSON Web Tokens (RFC 7519) against the public keys of an identity provider (RFC 7517).
//!
//! As RFC 8725 advises, a key is used only with the algorithms of its type, none of which has a shared secret. Keys and
//! URLs in a token's header are ignored, and no claim is read before the signature is verified.
//!
//! `jsonwebtoken` verifies the signatures. Its `decode` is not used, because that reads the system's clock, ignores critical
//! extensions, and refuses the padded Base64 of some providers.

use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::Algorithm::{self, ES256, ES384, EdDSA, PS256, PS384, PS512, RS256, RS384, RS512};
use jsonwebtoken::DecodingKey;
use serde_json::Value;

use crate::{Error, Result};

/// How far the provider's clock may differ from the node's.
const LEEWAY_SECONDS: i64 = 30;
const TOKEN_BYTES_MAX: usize = 32 << 10;
const RSA_ALGORITHMS: [Algorithm; 6] = [RS256, RS384, RS512, PS256, PS384, PS512];
const MALFORMED: &str = "is not a signed JSON Web Token";

/// The error completes a sentence that begins with "the token".
type Checked<T> = std::result::Result<T, &'static str>;

/// The options of a host rule with the method `jwt`.
#[derive(Debug)]
pub(crate) struct Provider {
    pub key_file: PathBuf,
    issuer: String,
    audience: String,
    /// The claim that names the role, or lists several. Dots lead into nested objects.
    claim: String,
}

pub(crate) struct KeySet(Vec<Key>);

struct Key {
    id: Option<String>,
    /// The algorithms of its type that the provider allows for it. With any other, `public` could be taken for a shared secret.
    algorithms: Vec<Algorithm>,
    public: DecodingKey,
}

impl Provider {
    /// Removes the options that it knows.
    pub fn take_from(options: &mut Vec<&str>) -> Result<Provider> {
        let mut take = |name: &str| {
            let at = options.iter().position(|option| option.starts_with(name) && option.len() > name.len());
            let missing = || Error::new(format!("the method jwt needs the option {name}"));
            at.map(|at| options.remove(at)[name.len()..].to_owned()).ok_or_else(missing)
        };
        Ok(Provider {
            key_file: take("jwks=")?.into(),
            issuer: take("issuer=")?,
            audience: take("audience=")?,
            claim: take("claim=").unwrap_or_else(|_| "sub".to_owned()),
        })
    }

    /// `now` is in Unix seconds.
    pub fn check(&self, keys: &KeySet, token: &str, role: &str, now: i64) -> Checked<()> {
        let claims = keys.verify(token.trim())?;
        require(claims["iss"].as_str() == Some(self.issuer.as_str()), "is from another issuer")?;
        require(includes(&claims["aud"], &self.audience), "is for another audience")?;
        let expires = claims["exp"].as_f64().ok_or("has no expiry time")?;
        require(expires > (now - LEEWAY_SECONDS) as f64, "has expired")?;
        let begins = claims.get("nbf").map_or(Some(0.0), Value::as_f64).ok_or(MALFORMED)?;
        require(begins <= (now + LEEWAY_SECONDS) as f64, "is not valid yet")?;
        let (object, name) = locate(&claims, &self.claim);
        let is_address = name == "email";
        // Many providers let users enter any address.
        let is_verified =
            object["email_verified"].as_bool() == Some(true) || includes(&object["email_verified"], "true");
        require(!is_address || is_verified, "has no verified email address")?;
        // Only ASCII is folded, because other letters would give different addresses one role.
        let names_in_capitals = is_address && object[name].as_str().is_some_and(|it| it.to_ascii_lowercase() == role);
        require(includes(&object[name], role) || names_in_capitals, "is for another role")
    }
}

impl KeySet {
    /// Keys of other types and for other purposes are skipped.
    pub fn read(path: &Path) -> Result<KeySet> {
        let text = std::fs::read_to_string(path).map_err(|error| Error::in_file(path, error))?;
        let set: Value =
            serde_json::from_str(text.trim_start_matches('\u{feff}')).map_err(|error| Error::in_file(path, error))?;
        let listed = set["keys"].as_array().ok_or_else(|| Error::in_file(path, "it is not a JSON Web Key Set"))?;
        let keys: Vec<Key> = listed.iter().filter_map(Key::parse).collect();
        if keys.is_empty() && !listed.is_empty() {
            return Err(Error::in_file(path, "it has no signing key of the types RSA, P-256, P-384 or Ed25519"));
        }
        Ok(KeySet(keys))
    }

    /// Returns the claims.
    fn verify(&self, token: &str) -> Checked<Value> {
        require(token.len() <= TOKEN_BYTES_MAX, "is longer than 32 KiB")?;
        let (signed, signature) = token.rsplit_once('.').ok_or(MALFORMED)?;
        let (header, claims) = signed.split_once('.').ok_or(MALFORMED)?;
        let (header, signature) = (decode_json(header)?, signature.trim_end_matches('='));
        decode(signature).ok_or(MALFORMED)?;
        require(header.get("crit").is_none(), "needs an extension that is not supported")?;
        let (algorithm, id) = (header["alg"].as_str().ok_or(MALFORMED)?, header["kid"].as_str());
        let mut keys = self.0.iter().filter(|key| id.zip(key.id.as_deref()).is_none_or(|(named, own)| named == own));
        let is_signed =
            algorithm.parse().is_ok_and(|algorithm| keys.any(|key| key.verifies(algorithm, signed, signature)));
        require(is_signed, "is not signed by a known key")?;
        decode_json(claims)
    }
}

impl Key {
    fn parse(key: &Value) -> Option<Key> {
        let allows = |field: &str, purpose: &str| key.get(field).is_none_or(|value| includes(value, purpose));
        let bytes = |field: &str| decode(key[field].as_str()?);
        // Some providers write a sign byte.
        let integer = |field: &str| Some(bytes(field)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<u8>>());
        let point = || Some(DecodingKey::from_ec_der(&[vec![4_u8], bytes("x")?, bytes("y")?].concat()));
        let (mut algorithms, public) = match (key["kty"].as_str()?, key["crv"].as_str()) {
            ("RSA", _) => {
                (RSA_ALGORITHMS.to_vec(), DecodingKey::from_rsa_raw_components(&integer("n")?, &integer("e")?))
            }
            ("EC", Some("P-256")) => (vec![ES256], point()?),
            ("EC", Some("P-384")) => (vec![ES384], point()?),
            ("OKP", Some("Ed25519")) => (vec![EdDSA], DecodingKey::from_ed_der(&bytes("x")?)),
            _ => return None,
        };
        algorithms.retain(|algorithm| key["alg"].as_str().is_none_or(|only| only.parse().ok() == Some(*algorithm)));
        let id = key["kid"].as_str().map(str::to_owned);
        (allows("use", "sig") && allows("key_ops", "verify")).then_some(Key { id, algorithms, public })
    }

    fn verifies(&self, algorithm: Algorithm, message: &str, signature: &str) -> bool {
        self.algorithms.contains(&algorithm)
            && jsonwebtoken::crypto::verify(signature, message.as_bytes(), &self.public, algorithm).unwrap_or(false)
    }
}

fn require(holds: bool, otherwise: &'static str) -> Checked<()> {
    if holds { Ok(()) } else { Err(otherwise) }
}

/// The object that has the claim, and the claim's name there. A name may itself contain dots, as a URL does.
fn locate<'a>(object: &'a Value, path: &'a str) -> (&'a Value, &'a str) {
    let mut steps = path.rmatch_indices('.').filter_map(|(dot, _)| Some((object.get(&path[..dot])?, &path[dot + 1..])));
    match steps.next() {
        Some((inner, rest)) if object.get(path).is_none() => locate(inner, rest),
        _ => (object, path),
    }
}

/// True if the value is this string, or an array that has it.
fn includes(value: &Value, wanted: &str) -> bool {
    let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    items.iter().any(|item| item.as_str() == Some(wanted))
}

fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

fn decode_json(text: &str) -> Checked<Value> {
    serde_json::from_slice(&decode(text).ok_or(MALFORMED)?).map_err(|_| MALFORMED)
}

#[cfg(test)]
mod tests;
