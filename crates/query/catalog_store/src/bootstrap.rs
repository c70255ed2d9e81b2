//! The first rows of a new cluster: the role `root`, and four databases, each with a schema `public`.

use std::sync::Arc;

use catalog::{
    Acl, AclClass, AclItem, DatabaseDescriptor, Descriptor, NameClass, PUBLIC_ROLE, Privileges, builtin, public_schema,
    superuser,
};
use keyspace::catalog_version_key;
use txn::{IdKind, Transaction, TxnClient, TxnError, TxnOptions, TxnResult};
use types::Oid;

use crate::rows::{descriptor_key, name_key, name_value};

/// Databases that exist from the start, with PostgreSQL's OID where it has one.
const DATABASES: [(&str, Option<Oid>); 4] =
    [("cairn", None), ("postgres", Some(Oid(5))), ("template0", Some(Oid(4))), ("template1", Some(Oid(1)))];
/// The schema `public` of the first database has PostgreSQL's OID.
const PUBLIC: Oid = Oid(2200);
/// The number of retries when other nodes write the same rows concurrently.
const TRIES_MAX: u32 = 10;

/// Writes the initial rows unless they exist. Nodes may call it concurrently and repeatedly.
pub async fn bootstrap(client: &TxnClient) -> TxnResult<()> {
    let mut tries = 0;
    loop {
        match try_bootstrap(client).await {
            Err(TxnError::Serialization { .. } | TxnError::KeyExists { .. } | TxnError::StatementRestart { .. })
                if tries < TRIES_MAX =>
            {
                tries += 1;
            }
            result => return result,
        }
    }
}

async fn try_bootstrap(client: &TxnClient) -> TxnResult<()> {
    let options = TxnOptions::default();
    let txn = client.begin(options).await?;
    let first = name_key(NameClass::Database, Oid(0), DATABASES[0].0);
    let found = txn.get(txn.snapshot(), &[first], None).await?;
    if found.iter().any(Option::is_some) {
        txn.rollback().await;
        return Ok(());
    }
    let count = (DATABASES.len() * 2) as u32;
    let next = client.oracle().allocate_ids(IdKind::Oid, count).await?;
    for descriptor in first_descriptors(next) {
        write(&txn, &descriptor)?;
    }
    txn.mark_catalog_change(catalog_version_key());
    txn.commit().await?;
    Ok(())
}

fn write(txn: &Transaction, descriptor: &Descriptor) -> TxnResult<()> {
    for name in descriptor.names() {
        txn.put_new(name_key(name.class, name.parent, &name.name), name_value(name.oid))?;
    }
    txn.put_new(descriptor_key(descriptor.kind(), descriptor.oid()), descriptor.encode().into())
}

/// The OIDs from `next` on are free.
fn first_descriptors(next: u64) -> Vec<Descriptor> {
    let mut free = (next..).map(|oid| Oid(oid as u32));
    let mut fresh = || free.next().expect("the sequence does not end");
    let owner = builtin::ROOT;
    let mut out = vec![Descriptor::Role(Arc::new(superuser(owner, "root")))];
    for (position, (name, known)) in DATABASES.iter().enumerate() {
        let oid = known.unwrap_or_else(&mut fresh);
        let mut database = DatabaseDescriptor::new(oid, name, owner);
        if name.starts_with("template") {
            (database.is_template, database.refuses_connections) = (true, *name == "template0");
            let connect = AclItem::new(PUBLIC_ROLE, owner, Privileges::CONNECT);
            database.acl = Acl::of(vec![connect, AclItem::new(owner, owner, AclClass::Database.all())]);
        }
        let public = public_schema(if position == 0 { PUBLIC } else { fresh() }, &database);
        out.push(Descriptor::Database(Arc::new(database)));
        out.extend(public);
    }
    out
}
