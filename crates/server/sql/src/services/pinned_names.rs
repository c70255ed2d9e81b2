//! Keeps the statements of a job on the tables, indexes and subscriptions that it has chosen.
//!
//! A job chooses a table by its OID, and writes its name into SQL. The owner of the table or of its schema can give that name to
//! another relation, even while the statement waits for a lock. The job would then change the wrong rows, or run that role's
//! code with its own privileges. So its session refuses a catalog in which a pinned object has lost its name.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use catalog::Catalog;
use sqlstate::{SqlError, SqlResult};
use types::Oid;

type QualifiedName = (Option<String>, String);

#[derive(Default)]
pub struct PinnedNames {
    /// The schema, if any, and the name of each object, or `None` if the session's database did not have it.
    names: BTreeMap<Oid, Option<QualifiedName>>,
    /// The last catalog that has had all these names.
    checked: Weak<Catalog>,
}

impl PinnedNames {
    pub fn pin(&mut self, catalog: &Catalog, database: Oid, object: Oid) {
        self.names.entry(object).or_insert_with(|| {
            self.checked = Weak::new();
            name_of(catalog, database, object)
        });
    }

    pub fn clear(&mut self) {
        self.names.clear();
    }

    /// Fails with 40001, after which the job chooses its objects again.
    pub fn check(&mut self, catalog: &Arc<Catalog>, database: Oid) -> SqlResult<()> {
        if self.names.is_empty() || std::ptr::eq(self.checked.as_ptr(), Arc::as_ptr(catalog)) {
            return Ok(());
        }
        if self.names.iter().any(|(object, name)| name.is_none() || *name != name_of(catalog, database, *object)) {
            let message = "an object was renamed or dropped while the job was using it";
            return Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, message));
        }
        self.checked = Arc::downgrade(catalog);
        Ok(())
    }
}

fn name_of(catalog: &Catalog, database: Oid, object: Oid) -> Option<QualifiedName> {
    if let Some(subscription) = catalog.subscription_by_oid(object) {
        return (subscription.database == database).then(|| (None, subscription.name.clone()));
    }
    let as_index = || catalog.index(object).map(|(table, index)| (table, &index.name));
    let (table, name) = catalog.table(object).map(|table| (table, &table.name)).or_else(as_index)?;
    (table.database == database).then(|| (Some(catalog.schema_name(table.schema).to_owned()), name.clone()))
}
