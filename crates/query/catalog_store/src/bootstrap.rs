//! The first rows of a new cluster: the role `root`, and four databases, each with a schema `public`.
//!
//! With [`LikePostgres`], the same transaction writes PostgreSQL's defaults, and a row for the phase of the [`Setup`].

use std::sync::Arc;

use bytes::Bytes;
use catalog::locale::{Locale, newest_order_version};
use catalog::{
    Acl, AclClass, AclItem, DatabaseDescriptor, Descriptor, DescriptorKind, NameClass, PUBLIC_ROLE, Privileges,
    RoleDescriptor, builtin, public_schema, superuser,
};
use keyspace::catalog_version_key;
use txn::{IdKind, Transaction, TxnClient, TxnError, TxnOptions, TxnResult};
use types::{CollationRules, Oid, OrderVersion, TimeZone};

use crate::rows::{descriptor_key, name_key, name_value, setting_key, setting_value, setup_key};

/// Databases that exist from the start, with PostgreSQL's OID where it has one.
const DATABASES: [(&str, Option<Oid>); 4] =
    [("cairn", None), ("postgres", Some(Oid(5))), ("template0", Some(Oid(4))), ("template1", Some(Oid(1)))];
/// The schema `public` of the first database has PostgreSQL's OID.
const PUBLIC: Oid = Oid(2200);
/// The number of retries when other nodes write the same rows concurrently.
const TRIES_MAX: u32 = 10;
const ROOT: &str = "root";
const POSTGRES_SETTINGS: [(&str, &str); 2] =
    [("default_transaction_isolation", "read committed"), ("server_version", "18")];

/// The parameters of a cluster that begins with PostgreSQL's defaults.
#[derive(Clone)]
pub struct LikePostgres {
    /// A superuser. It may be `root`.
    pub user: String,
    /// A database of that user. It may be one that every cluster has.
    pub database: String,
    /// The SCRAM verifier of the user.
    pub verifier: Option<String>,
    /// The SCRAM verifier of `root`, if that is not the user.
    pub root_verifier: Option<String>,
    /// The `LC_COLLATE` of the first databases, from [`LikePostgres::locale`].
    pub collate: String,
    /// Their `LC_CTYPE`.
    pub ctype: String,
    /// Further values of ALTER SYSTEM, such as a `TimeZone` from [`LikePostgres::time_zone`].
    pub settings: Vec<(&'static str, String)>,
}

impl LikePostgres {
    /// The name under which a database stores a locale, or `None` if there is no such locale.
    pub fn locale(name: &str) -> Option<&str> {
        match Locale::parse(name)? {
            Locale::C => Some("C"),
            Locale::CUtf8 => (!name.is_empty()).then_some(name),
            Locale::Regional => CollationRules::libc(name, OrderVersion::V2).is_ok().then_some(name),
        }
    }

    /// The canonical name of a time zone, or `None` if there is no such zone.
    pub fn time_zone(name: &str) -> Option<String> {
        TimeZone::find(name).map(|zone| zone.name().to_owned())
    }
}

/// How far the first scripts of a cluster have run. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setup {
    /// The cluster was created without [`LikePostgres`], and has no row for its phase.
    Plain = 0,
    /// No script has begun.
    Due = 1,
    /// The scripts are running, or have failed or been interrupted.
    Begun = 2,
    Complete = 3,
}

impl Setup {
    /// True if the cluster must admit neither clients nor nodes.
    pub fn is_pending(self) -> bool {
        matches!(self, Setup::Due | Setup::Begun)
    }

    pub async fn store(self, client: &TxnClient) -> TxnResult<()> {
        let txn = client.begin(TxnOptions::default()).await?;
        txn.writes().put(setup_key(), Some(self.encode()), false)?;
        txn.commit().await.map(drop)
    }

    fn encode(self) -> Bytes {
        vec![self as u8].into()
    }

    fn decode(row: Option<&[u8]>) -> Setup {
        match row {
            None => Setup::Plain,
            Some([1]) => Setup::Due,
            Some([3]) => Setup::Complete,
            Some(_) => Setup::Begun,
        }
    }
}

impl std::fmt::Debug for LikePostgres {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "LikePostgres({}, {})", self.user, self.database)
    }
}

/// Writes the initial rows unless they exist. Nodes may call it concurrently and repeatedly. `version` is the cluster version
/// that a new cluster will have.
pub async fn bootstrap(client: &TxnClient, postgres: Option<&LikePostgres>, version: u32) -> TxnResult<Setup> {
    let mut tries = 0;
    loop {
        match try_bootstrap(client, postgres, version).await {
            Err(TxnError::Serialization { .. } | TxnError::KeyExists { .. } | TxnError::StatementRestart { .. })
                if tries < TRIES_MAX =>
            {
                tries += 1;
            }
            result => return result,
        }
    }
}

async fn try_bootstrap(client: &TxnClient, postgres: Option<&LikePostgres>, version: u32) -> TxnResult<Setup> {
    let options = TxnOptions::default();
    let txn = client.begin(options).await?;
    // The role is read too, because a user may have dropped the first database.
    let first = name_key(NameClass::Database, Oid(0), DATABASES[0].0);
    let keys = [setup_key(), first, descriptor_key(DescriptorKind::Role, builtin::ROOT)];
    let found = txn.reads().get(txn.snapshot(), &keys, None).await?;
    if found.iter().any(Option::is_some) {
        txn.rollback().await;
        return Ok(Setup::decode(found[0].as_deref()));
    }
    let count = (DATABASES.len() * 2) as u32;
    let next = client.oracle().allocate_ids(IdKind::Oid, count).await?;
    for descriptor in first_descriptors(next, postgres, version) {
        write(&txn, &descriptor)?;
    }
    if let Some(postgres) = postgres {
        let chosen = postgres.settings.iter().map(|(name, text)| (*name, text.as_str()));
        for (name, text) in POSTGRES_SETTINGS.into_iter().chain(chosen) {
            txn.writes().put_new(setting_key(name), setting_value(text))?;
        }
        txn.writes().put_new(setup_key(), Setup::Due.encode())?;
    }
    txn.mark_catalog_change(catalog_version_key());
    txn.commit().await?;
    Ok(if postgres.is_some() { Setup::Due } else { Setup::Plain })
}

fn write(txn: &Transaction, descriptor: &Descriptor) -> TxnResult<()> {
    for name in descriptor.names() {
        txn.writes().put_new(name_key(name.class, name.parent, &name.name), name_value(name.oid))?;
    }
    txn.writes().put_new(descriptor_key(descriptor.kind(), descriptor.oid()), descriptor.encode().into())
}

/// The OIDs from `next` on are free. At most seven are used.
fn first_descriptors(next: u64, postgres: Option<&LikePostgres>, version: u32) -> Vec<Descriptor> {
    let mut free = (next..).map(|oid| Oid(oid as u32));
    let mut fresh = || free.next().expect("the sequence does not end");
    let role = |oid: Oid, name: &str, password: Option<String>| {
        Descriptor::Role(Arc::new(RoleDescriptor { password, ..superuser(oid, name) }))
    };
    let (mut out, user) = match postgres {
        Some(it) if it.user != ROOT => {
            let user = fresh();
            (vec![role(builtin::ROOT, ROOT, it.root_verifier.clone()), role(user, &it.user, it.verifier.clone())], user)
        }
        _ => (vec![role(builtin::ROOT, ROOT, postgres.and_then(|it| it.verifier.clone()))], builtin::ROOT),
    };
    let of_user = postgres.map(|it| it.database.as_str());
    let mut databases: Vec<(&str, Option<Oid>)> = DATABASES.to_vec();
    databases.extend(of_user.filter(|name| DATABASES.iter().all(|(other, _)| other != name)).map(|name| (name, None)));
    for (position, (name, known)) in databases.into_iter().enumerate() {
        let oid = known.unwrap_or_else(&mut fresh);
        let owner = if name == "postgres" || Some(name) == of_user { user } else { builtin::ROOT };
        let mut database = DatabaseDescriptor::new(oid, name, owner);
        database.order_version = newest_order_version(version);
        if let Some(postgres) = postgres {
            (database.collate, database.ctype) = (Some(postgres.collate.clone()), Some(postgres.ctype.clone()));
        }
        if matches!(name, "template0" | "template1") {
            (database.is_template, database.refuses_connections) = (true, name == "template0");
            let connect = AclItem::new(PUBLIC_ROLE, owner, Privileges::CONNECT);
            database.acl = Acl::of(vec![connect, AclItem::new(owner, owner, AclClass::Database.all())]);
        }
        let public = public_schema(if position == 0 { PUBLIC } else { fresh() }, &database);
        out.push(Descriptor::Database(Arc::new(database)));
        out.extend(public);
    }
    out
}
