//! Restoring everything into an empty cluster.

use std::sync::Arc;

use catalog::builtin::ROOT;
use catalog::{Catalog, Descriptor, FIRST_USER_OID};
use sqlstate::{SqlError, SqlResult};

use super::Restored;
use super::lookup::describe;

pub(super) const INITIAL_DATABASES: [&str; 4] = ["cairn", "postgres", "template0", "template1"];

pub(super) fn select(source: &Catalog, target: &Catalog) -> SqlResult<Restored> {
    if let Some(object) = target.descriptors().find(|descriptor| !is_initial(descriptor)) {
        return Err(not_empty(&describe(object)));
    }
    let mut descriptors: Vec<Descriptor> = source.descriptors().cloned().collect();
    let mut omissions = vec!["any backup schedules, change feeds and replication slots".to_owned()];
    // The operator has set this password for the new cluster, and would be locked out by the old one.
    if let Some(current) = target.role_by_oid(ROOT).filter(|root| root.password.is_some()) {
        for descriptor in &mut descriptors {
            if let Descriptor::Role(role) = descriptor
                && role.oid == ROOT
                && role.password != current.password
            {
                omissions.push(format!("the password of role \"{}\" (this cluster has its own)", role.name));
                Arc::make_mut(role).password.clone_from(&current.password);
            }
        }
    }
    Ok(Restored { descriptors, omissions, replaced: target.descriptors().cloned().collect(), ..Restored::default() })
}

pub(crate) fn not_empty(content: &str) -> SqlError {
    SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("the cluster is not empty: it has {content}"))
        .with_hint("Restore into a new cluster, or restore one database or table under a new name.")
}

fn is_initial(descriptor: &Descriptor) -> bool {
    match descriptor {
        Descriptor::Database(database) => INITIAL_DATABASES.contains(&database.name.as_str()),
        Descriptor::Schema(schema) => schema.name == "public",
        Descriptor::Role(role) => role.oid.0 < FIRST_USER_OID,
        Descriptor::Comment(_) => true,
        _ => false,
    }
}
