//! Checks JSON Web Tokens (RFC 7519) against the public keys of an identity provider (RFC 7517).
//!
//! As RFC 8725 advises, a key is used only with the algorithms of its type, none of which has a shared secret. Keys and
//! URLs in a token's header are ignored, and no claim is read before the signature is verified.

use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::Value;

use crate::{Error, Result};

/// How far the provider's clock may differ from the node's.
const LEEWAY_SECONDS: i64 = 30;
const TOKEN_BYTES_MAX: usize = 32 << 10;
const MALFORMED: &str = "is not a signed JSON Web Token";

/// The error completes a sentence that begins with "the token".
type Checked<T> = std::result::Result<T, &'static str>;

/// The options of a host rule with the method `jwt`.
#[derive(Debug)]
pub(crate) struct Provider {
    pub key_file: PathBuf,
    issuer: String,
    audience: String,
    /// The claim that names the role, or lists several.
    claim: String,
}

pub(crate) struct KeySet(Vec<Key>);

struct Key {
    id: Option<String>,
    /// The only algorithm that the provider allows for it.
    algorithm: Option<String>,
    public: PublicKey,
}

enum PublicKey {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// A point on a curve, with the name of the curve's algorithm.
    Curve(&'static str, UnparsedPublicKey<Vec<u8>>),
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
        // Many providers let users enter any address.
        let is_verified =
            claims["email_verified"].as_bool() == Some(true) || includes(&claims["email_verified"], "true");
        require(self.claim != "email" || is_verified, "has no verified email address")?;
        require(includes(&claims[self.claim.as_str()], role), "is for another role")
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
        let (header, signature) = (decode_json(header)?, decode(signature).ok_or(MALFORMED)?);
        require(header.get("crit").is_none(), "needs an extension that is not supported")?;
        let (algorithm, id) = (header["alg"].as_str().ok_or(MALFORMED)?, header["kid"].as_str());
        let mut keys = self.0.iter().filter(|key| id.zip(key.id.as_deref()).is_none_or(|(named, own)| named == own));
        require(
            keys.any(|key| key.verifies(algorithm, signed.as_bytes(), &signature)),
            "is not signed by a known key",
        )?;
        decode_json(claims)
    }
}

impl Key {
    fn parse(key: &Value) -> Option<Key> {
        let allows = |field: &str, purpose: &str| key.get(field).is_none_or(|value| includes(value, purpose));
        let bytes = |field: &str| decode(key[field].as_str()?);
        // Some providers write a sign byte.
        let integer = |field: &str| Some(bytes(field)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<u8>>());
        let point = || Some([vec![4_u8], bytes("x")?, bytes("y")?].concat());
        let public = match (key["kty"].as_str()?, key["crv"].as_str()) {
            ("RSA", _) => PublicKey::Rsa(RsaPublicKeyComponents { n: integer("n")?, e: integer("e")? }),
            ("EC", Some("P-256")) => on_curve("ES256", &signature::ECDSA_P256_SHA256_FIXED, point()?),
            ("EC", Some("P-384")) => on_curve("ES384", &signature::ECDSA_P384_SHA384_FIXED, point()?),
            ("OKP", Some("Ed25519")) => on_curve("EdDSA", &signature::ED25519, bytes("x")?),
            _ => return None,
        };
        let [id, algorithm] = ["kid", "alg"].map(|field| key[field].as_str().map(str::to_owned));
        (allows("use", "sig") && allows("key_ops", "verify")).then_some(Key { id, algorithm, public })
    }

    fn verifies(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        self.algorithm.as_deref().is_none_or(|only| only == algorithm)
            && match &self.public {
                PublicKey::Rsa(key) => {
                    rsa_parameters(algorithm).is_some_and(|it| key.verify(it, message, signature).is_ok())
                }
                PublicKey::Curve(name, key) => *name == algorithm && key.verify(message, signature).is_ok(),
            }
    }
}

fn on_curve(name: &'static str, algorithm: &'static dyn VerificationAlgorithm, point: Vec<u8>) -> PublicKey {
    PublicKey::Curve(name, UnparsedPublicKey::new(algorithm, point))
}

fn rsa_parameters(algorithm: &str) -> Option<&'static RsaParameters> {
    Some(match algorithm {
        "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
        "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
        "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
        "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
        "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
        "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}

fn require(holds: bool, otherwise: &'static str) -> Checked<()> {
    if holds { Ok(()) } else { Err(otherwise) }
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
