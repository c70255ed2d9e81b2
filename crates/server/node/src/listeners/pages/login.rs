//! Authenticates a user of the HTTP port by the rules of the SQL port, and checks the login again at every call.
//!
//! Without a quorum the roles come from the newest catalog that this node has loaded.

use std::sync::Arc;

use catalog::{Catalog, DatabaseDescriptor, Privileges, Securable};
use console::{Client, Credentials, Denial, User};
use pgfront::{Account, Credential};
use security::{Login, Method, Security};
use serde_json::{Value, json};
use types::Oid;

use crate::Node;

const NO_ROLES: &str = "the node has not reached a quorum since it started, so it knows no roles yet";

pub struct Gate<'a> {
    pub node: &'a Node,
    pub security: &'a Security,
}

/// A role with a valid login, and the catalog against which its privileges are checked.
pub struct Viewer {
    pub name: String,
    pub role: Oid,
    pub may_monitor: bool,
    pub catalog: Arc<Catalog>,
}

/// What a client must present besides its connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Proof {
    Nothing,
    Password,
    /// The password of an MD5 hash, under a rule that asks for that method.
    Md5,
    Token,
}

impl Gate<'_> {
    pub async fn log_in(&self, credentials: &Credentials) -> Result<User, Denial> {
        let Credentials { client, user, password, must_monitor } = credentials;
        let account = self.account(user).await?;
        let (may_monitor, mut password_key) = (account.may_monitor, None);
        // A password that is given is checked even if it is not needed here, because a database may need it.
        let is_offered = password.is_some() && account.credential.is_some();
        let login = login_of(client, user, &account, None);
        let proof = self.proof(&login, &account)?;
        let token = password.clone().filter(|_| proof == Proof::Token);
        if proof == Proof::Token {
            let checked = self.check_token(&login, token.as_deref());
            if token.is_some() {
                self.security.throttle().delay(login.address, user, checked.is_ok()).await;
            }
            checked?;
        } else if proof != Proof::Nothing || is_offered {
            let password = password.clone().ok_or_else(|| Denial::Unauthenticated("a password is required".into()))?;
            password_key = key_of(&account, proof);
            let matches = match account.credential.filter(|credential| !credential.is_expired) {
                Some(Credential { md5: Some(hash), .. }) if proof == Proof::Md5 => hash.is_of(user, &password),
                credential => {
                    let verifier = credential.and_then(|credential| credential.verifier);
                    self.node.env().blocking(move || pgfront::password_matches(verifier, &password)).await
                }
            };
            self.security.throttle().delay(Some(client.address.ip()), user, matches).await;
            if !matches {
                return Err(Denial::Unauthenticated(format!("password authentication failed for user \"{user}\"")));
            }
        }
        if *must_monitor && !may_monitor {
            return Err(may_not_monitor());
        }
        self.viewer(user, may_monitor)?;
        Ok(User { name: user.clone(), password_key, token })
    }

    /// Fails if the role could not log in to `database` now with what it has presented.
    pub async fn admit(&self, client: &Client, user: &User, database: Option<&str>) -> Result<Viewer, Denial> {
        let account = self.account(&user.name).await?;
        let may_monitor = account.may_monitor;
        let login = login_of(client, &user.name, &account, database);
        let proof = self.proof(&login, &account)?;
        if proof == Proof::Token {
            self.check_token(&login, user.token.as_deref())?;
        }
        let needs_password = matches!(proof, Proof::Password | Proof::Md5);
        if needs_password && key_of(&account, proof).is_none_or(|key| Some(key) != user.password_key) {
            return Err(Denial::Unauthenticated("a password is required".into()));
        }
        self.viewer(&user.name, may_monitor)
    }

    async fn account(&self, user: &str) -> Result<Account, Denial> {
        let (env, server) = (self.node.env(), self.node.sql());
        let current = match self.node.hears_leader() {
            true => env.timeout(2 * env.knobs().node_heartbeat, Account::load(server, user)).await.and_then(Result::ok),
            false => None,
        };
        current.or_else(|| Account::cached(server, user)).ok_or_else(|| Denial::Unavailable(NO_ROLES.into()))
    }

    /// Fails if the host rules refuse the client.
    fn proof(&self, login: &Login<'_>, account: &Account) -> Result<Proof, Denial> {
        Ok(match self.security.method_for(login).map_err(|why| Denial::Forbidden(why.to_string()))? {
            Method::Certificate => Proof::Nothing,
            Method::PasswordIfSet if account.credential.is_none() => Proof::Nothing,
            Method::Md5 if account.credential.as_ref().is_some_and(|it| it.md5.is_some()) => Proof::Md5,
            Method::PasswordIfSet | Method::Password | Method::Md5 | Method::Peer => Proof::Password,
            Method::Token => Proof::Token,
        })
    }

    fn check_token(&self, login: &Login<'_>, token: Option<&str>) -> Result<(), Denial> {
        let token = token.ok_or_else(|| Denial::Unauthenticated("a token is required".into()))?;
        self.security.check_token(login, token).map_err(|why| Denial::Unauthenticated(why.to_string()))
    }

    fn viewer(&self, name: &str, may_monitor: bool) -> Result<Viewer, Denial> {
        let catalog = self.node.sql().catalogs().newest().unwrap_or_default();
        let role = catalog.role(name).filter(|role| role.login).map(|role| role.oid);
        let role =
            role.ok_or_else(|| Denial::Unauthenticated(format!("role \"{name}\" is not permitted to log in")))?;
        Ok(Viewer { name: name.to_owned(), role, may_monitor, catalog })
    }
}

impl Viewer {
    /// The databases to which the role may connect.
    pub fn databases(&self) -> impl Iterator<Item = &Arc<DatabaseDescriptor>> {
        self.catalog.databases().into_iter().filter(|database| {
            let principal = self.catalog.principal(database.oid, self.role);
            !database.refuses_connections && principal.has(&Securable::Database(database.oid), Privileges::CONNECT)
        })
    }

    pub fn to_json(&self) -> Value {
        json!({
            "name": self.name,
            "may_monitor": self.may_monitor,
            "is_superuser": self.catalog.is_superuser(self.role),
            "databases": self.databases().map(|database| &database.name).collect::<Vec<_>>(),
        })
    }
}

/// An OID that has no privileges if the role has been dropped.
pub fn role_oid(node: &Node, user: &User) -> Oid {
    node.sql().catalogs().newest().and_then(|catalog| Some(catalog.role(&user.name)?.oid)).unwrap_or(Oid(0))
}

pub fn may_not_monitor() -> Denial {
    Denial::Forbidden("this page requires a superuser or a member of pg_monitor".into())
}

fn login_of<'a>(client: &'a Client, user: &'a str, account: &'a Account, database: Option<&'a str>) -> Login<'a> {
    Login {
        user,
        database,
        groups: &account.groups,
        address: Some(client.address.ip()),
        is_tls: client.tls.is_some(),
        certificate_name: client.certificate_name(),
        system_user: None,
    }
}

/// Identifies the role's present password, unless that has expired or cannot give this proof.
fn key_of(account: &Account, proof: Proof) -> Option<Vec<u8>> {
    let credential = account.credential.as_ref().filter(|credential| !credential.is_expired)?;
    match proof {
        Proof::Md5 => credential.md5.as_ref().map(|hash| hash.as_bytes().to_vec()),
        _ => credential.verifier.as_ref().map(|verifier| verifier.stored_key.clone()),
    }
}
