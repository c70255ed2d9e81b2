//! What the catalog says about a user who wants to log in.

use std::collections::BTreeSet;

use catalog::builtin::roles;
use catalog::{Catalog, RoleDescriptor};
use env::BoxFuture;
use gateway::Server;
use security::{Md5Hash, Verifier};
use sqlstate::SqlResult;
use types::{Datum, EvalContext, Oid, SqlType};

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

impl Account {
    /// Reads the current catalog. An unknown name has an empty account.
    pub fn load<'a>(server: &'a Server, user: &'a str) -> BoxFuture<'a, SqlResult<Account>> {
        Box::pin(async move {
            let catalog = server.catalogs.at(server.config.txn.timestamp().await?, None).await?;
            Ok(Account::of(&catalog, user, server.now_micros()))
        })
    }

    /// Like [`Account::load`], from the newest cached catalog, so it works without a quorum. `None` if the node has never loaded
    /// one.
    pub fn cached(server: &Server, user: &str) -> Option<Account> {
        Some(Account::of(&*server.catalogs.newest()?, user, server.now_micros()))
    }

    fn of(catalog: &Catalog, user: &str, now_micros: i64) -> Account {
        let Some(role) = catalog.role(user) else { return Account::default() };
        // A text that cannot be parsed matches no password. Neither does the hash of an empty one.
        let credential = role.password.as_deref().map(|stored| Credential {
            verifier: Verifier::parse(stored),
            md5: Md5Hash::parse(stored).filter(|hash| !hash.is_of(user, "")),
            is_expired: is_expired(role, now_micros),
        });
        let may_monitor = role.login && catalog.principal(Oid(0), role.oid).has_privileges_of(roles::MONITOR);
        Account { credential, groups: groups_of(catalog, role), may_monitor }
    }
}

fn is_expired(role: &RoleDescriptor, now_micros: i64) -> bool {
    role.valid_until.as_ref().is_some_and(|until| {
        let until = Datum::parse(until, SqlType::TIMESTAMPTZ, &EvalContext::detached());
        !matches!(until, Ok(Datum::TimestampTz(until)) if until >= now_micros)
    })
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
