//! Tokens that OpenSSL has signed with each algorithm, and tokens with each kind of flaw.

use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::json;

use super::*;

const NOW: i64 = 1_000_000;

fn provider(claim: &str) -> Provider {
    Provider::take_from(&mut vec!["jwks=keys.json", "issuer=https://id.example", "audience=cairn", claim]).unwrap()
}

/// Signs a valid token for `ann` in which `changes` replace claims, and checks it.
fn check(claim: &str, header: &Value, changes: &Value) -> Checked<()> {
    let pair = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
    let key = json!({"kty": "OKP", "crv": "Ed25519", "kid": "one", "x": URL_SAFE_NO_PAD.encode(pair.public_key())});
    let mut claims = json!({"iss": "https://id.example", "aud": "cairn", "sub": "ann", "exp": NOW + 60});
    claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    let signed = [header, &claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let token = format!("{signed}.{}", URL_SAFE_NO_PAD.encode(pair.sign(signed.as_bytes())));
    provider(claim).check(&KeySet(vec![Key::parse(&key).unwrap()]), &token, "ann", NOW)
}

#[test]
fn each_algorithm_verifies_only_what_was_signed() {
    let keys = KeySet::read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("data/test_keys.json")).unwrap();
    let tokens: Vec<&str> = include_str!("../../data/test_tokens.txt").lines().collect();
    assert_eq!(tokens.len(), 8);
    for token in tokens {
        assert_eq!(provider("claim=sub").check(&keys, token, "ann", NOW), Ok(()), "{token}");
        assert!(keys.verify(&format!("{token}==")).is_ok(), "{token}");
        assert_eq!(keys.verify(&token.replacen(".e", ".f", 1)), Err("is not signed by a known key"));
        assert!((0..token.len()).step_by(7).all(|len| keys.verify(&token[..len]).is_err()));
    }
}

#[test]
fn each_claim_is_checked() {
    for (claim, changes, expected) in [
        ("claim=sub", json!({"aud": ["other", "cairn"], "nbf": NOW + 30, "exp": 999_970.5}), Ok(())),
        ("claim=sub", json!({"iss": "https://id.example/"}), Err("is from another issuer")),
        ("claim=sub", json!({"aud": null}), Err("is for another audience")),
        ("claim=sub", json!({"exp": null}), Err("has no expiry time")),
        ("claim=sub", json!({"exp": NOW - 30}), Err("has expired")),
        ("claim=sub", json!({"nbf": NOW + 31}), Err("is not valid yet")),
        ("claim=sub", json!({"nbf": "soon"}), Err(MALFORMED)),
        ("claim=sub", json!({"sub": "Ann"}), Err("is for another role")),
        ("claim=roles", json!({}), Err("is for another role")),
        ("claim=roles", json!({"roles": ["bob", "ann"]}), Ok(())),
        ("claim=email", json!({"email": "ann"}), Err("has no verified email address")),
        ("claim=email", json!({"email": "ann", "email_verified": true}), Ok(())),
        ("claim=email", json!({"email": "ANN", "email_verified": true}), Ok(())),
        ("claim=user.email", json!({"user": {"email": "ann"}}), Err("has no verified email address")),
        ("claim=realm.roles", json!({"realm": {"roles": ["ann"]}}), Ok(())),
        ("claim=realm.roles", json!({"realm": "ann", "roles": ["ann"]}), Err("is for another role")),
        ("claim=realm.roles", json!({"realm.roles": "bob", "realm": {"roles": "ann"}}), Err("is for another role")),
        ("claim=https://id.example/roles", json!({"https://id.example/roles": ["ann"]}), Ok(())),
        ("claim=access.my.app.roles", json!({"access": {"my.app": {"roles": ["ann"]}}}), Ok(())),
    ] {
        assert_eq!(check(claim, &json!({"alg": "EdDSA"}), &changes), expected, "{changes}");
    }
}

#[test]
fn the_header_cannot_weaken_the_check() {
    for header in [
        json!({"alg": "none"}),
        json!({"alg": "HS256"}),
        json!({"alg": "EdDSA", "kid": "two"}),
        json!({"alg": "EdDSA", "crit": ["b64"]}),
        json!([]),
    ] {
        assert!(check("claim=sub", &header, &json!({})).is_err(), "{header}");
    }
    assert!(Provider::take_from(&mut vec!["jwks=keys.json", "issuer=a", "audience="]).is_err());
}

#[test]
fn a_public_key_is_no_shared_secret() {
    let key = json!({"kty": "OKP", "crv": "Ed25519", "alg": "HS256", "x": URL_SAFE_NO_PAD.encode([7; 32])});
    let header = jsonwebtoken::Header::new(Algorithm::HS256);
    let token = jsonwebtoken::encode(&header, &json!({}), &jsonwebtoken::EncodingKey::from_secret(&[7; 32])).unwrap();
    assert_eq!(KeySet(vec![Key::parse(&key).unwrap()]).verify(&token), Err("is not signed by a known key"));
}
