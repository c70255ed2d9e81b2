//! The accounts of users, and their SCRAM-SHA-256 verifiers and MD5 hashes in the text forms that PostgreSQL stores and dumps.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use catalog::builtin::roles;
use catalog::{Catalog, RoleDescriptor};
use env::BoxFuture;
use postgres_protocol::password::{md5, scram_sha_256};
use sqlstate::SqlResult;
use types::{Datum, EvalContext, Oid, SqlType};

use crate::Server;

/// The stored form of a password. It allows checking a client's proof, but not logging in.
pub struct Verifier {
    pub iterations: usize,
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
}

/// `md5` and the hexadecimal hash of a password and its role's name. Unlike a [`Verifier`] it is enough for logging in.
pub struct Md5Hash(String);

/// What a client has to prove in order to log in as a role.
pub struct Credential {
    pub verifier: Option<Verifier>,
    pub md5: Option<Md5Hash>,
    /// `VALID UNTIL` has passed, so the login fails even with the right password.
    pub is_expired: bool,
}

/// What authentication needs to know about a role.
#[derive(Default)]
pub struct Account {
    /// `None` if the role has no password.
    pub credential: Option<Credential>,
    /// The roles of which it is a direct or indirect member.
    pub groups: Vec<String>,
    /// The role may log in, and read the status and the metrics of a node.
    pub may_monitor: bool,
}

impl Verifier {
    /// Parses `SCRAM-SHA-256$iterations:salt$stored_key:server_key`.
    fn parse(text: &str) -> Option<Verifier> {
        let (parameters, keys) = text.strip_prefix("SCRAM-SHA-256$")?.split_once('$')?;
        let ((iterations, salt), (stored_key, server_key)) = (parameters.split_once(':')?, keys.split_once(':')?);
        let key = |text| STANDARD.decode(text).ok().filter(|key| key.len() == 32);
        Some(Verifier {
            iterations: iterations.parse().ok().filter(|count| *count > 0)?,
            salt: STANDARD.decode(salt).ok()?,
            stored_key: key(stored_key)?,
            server_key: key(server_key)?,
        })
    }
}

impl Md5Hash {
    fn parse(text: &str) -> Option<Md5Hash> {
        let digits = text.strip_prefix("md5")?;
        let is_hash = digits.len() == 32 && digits.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
        is_hash.then(|| Md5Hash(text.to_owned()))
    }

    pub fn is_of(&self, user: &str, password: &str) -> bool {
        md5(password.as_bytes(), user) == self.0
    }

    /// The message with which a client that knows the password responds to AuthenticationMD5Password.
    pub fn response(&self, salt: [u8; 4]) -> String {
        md5(&[&self.as_bytes()["md5".len()..], &salt[..]].concat(), "")
    }

    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

/// The text to store for `PASSWORD '…'`. A verifier or a hash, as in a dump or from psql's `\password`, is stored unchanged.
pub fn stored_form(password: &str) -> String {
    let is_hashed = Verifier::parse(password).is_some() || Md5Hash::parse(password).is_some();
    if is_hashed { password.to_owned() } else { scram_sha_256(password.as_bytes()) }
}

impl Server {
    /// What the catalog says about a user who wants to log in. An unknown name has an empty account.
    pub fn account<'a>(&'a self, user: &'a str) -> BoxFuture<'a, SqlResult<Account>> {
        Box::pin(async move {
            let catalog = self.catalogs.at(self.config.txn.timestamp().await?, None).await?;
            Ok(self.account_in(&catalog, user))
        })
    }

    /// Like [`Server::account`], from the newest cached catalog, so it works without a quorum. `None` if the node has
    /// never loaded one.
    pub fn cached_account(&self, user: &str) -> Option<Account> {
        Some(self.account_in(&*self.catalogs.newest()?, user))
    }

    fn account_in(&self, catalog: &Catalog, user: &str) -> Account {
        let Some(role) = catalog.role(user) else { return Account::default() };
        // A text that cannot be parsed matches no password. Neither does the hash of an empty one.
        let credential = role.password.as_deref().map(|stored| Credential {
            verifier: Verifier::parse(stored),
            md5: Md5Hash::parse(stored).filter(|hash| !hash.is_of(user, "")),
            is_expired: self.is_expired(role),
        });
        let may_monitor = role.login && catalog.principal(Oid(0), role.oid).has_privileges_of(roles::MONITOR);
        Account { credential, groups: groups_of(catalog, role), may_monitor }
    }

    fn is_expired(&self, role: &RoleDescriptor) -> bool {
        role.valid_until.as_ref().is_some_and(|until| {
            let until = Datum::parse(until, SqlType::TIMESTAMPTZ, &EvalContext::detached());
            !matches!(until, Ok(Datum::TimestampTz(until)) if until >= self.now_micros())
        })
    }
}

fn groups_of(catalog: &Catalog, role: &RoleDescriptor) -> Vec<String> {
    let mut groups = BTreeSet::new();
    let mut pending = vec![role];
    while let Some(member) = pending.pop() {
        let direct = member.member_of.iter().filter_map(|membership| catalog.role_by_oid(membership.role));
        pending.extend(direct.filter(|group| groups.insert(group.name.clone())).map(|group| &**group));
    }
    groups.into_iter().collect()
}
