//! Keeps the statements of a job on the tables, indexes and subscriptions that it has chosen.
//!
//! A job chooses a table by its OID, and writes its name into SQL. The owner of the table or of its schema can give that name to
//! another relation, even while the statement waits for a lock. The job would then change the wrong rows, or run that role's
//! code with its own privileges. So its session refuses a catalog in which a pinned object has lost its name. The same holds
//! for the names of its columns and their types, and for a new owner, whose triggers would run as the earlier one.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use catalog::Catalog;
use sqlstate::{SqlError, SqlResult};
use types::Oid;

/// What the statements of a job assume of an object.
struct Identity {
    owner: Oid,
    /// The parts of its qualified name, and then those of each column and its type.
    names: Vec<String>,
}

#[derive(Default)]
pub struct PinnedNames {
    /// `None` stands for an object that the session's database did not have.
    names: BTreeMap<Oid, Option<Identity>>,
    /// The last catalog that has had all these names.
    checked: Weak<Catalog>,
}

impl PinnedNames {
    pub fn pin(&mut self, catalog: &Catalog, database: Oid, object: Oid) {
        self.names.entry(object).or_insert_with(|| {
            self.checked = Weak::new();
            Identity::of(catalog, database, object)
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
        let is_kept = |(object, then): (&Oid, &Option<Identity>)| {
            then.as_ref().zip(Identity::of(catalog, database, *object)).is_some_and(|(then, now)| then.is_kept_by(&now))
        };
        if !self.names.iter().all(is_kept) {
            let message = "an object was renamed, altered or dropped while the job was using it";
            return Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, message));
        }
        self.checked = Arc::downgrade(catalog);
        Ok(())
    }
}

impl Identity {
    fn of(catalog: &Catalog, database: Oid, object: Oid) -> Option<Identity> {
        if let Some(subscription) = catalog.subscription_by_oid(object) {
            let identity = Identity { owner: subscription.owner, names: vec![subscription.name.clone()] };
            return (subscription.database == database).then_some(identity);
        }
        let as_index = || catalog.index(object).map(|(table, index)| (table, &index.name));
        let (table, name) = catalog.table(object).map(|table| (table, &table.name)).or_else(as_index)?;
        let mut names = vec![catalog.schema_name(table.schema).to_owned(), name.clone()];
        for column in table.visible_columns() {
            names.push(column.name.clone());
            if let Some((schema, name)) = catalog.type_identity(database, column.ty.oid) {
                names.extend([catalog.schema_name(schema).to_owned(), name]);
            }
        }
        (table.database == database).then_some(Identity { owner: table.owner, names })
    }

    /// A new column does no harm.
    fn is_kept_by(&self, now: &Identity) -> bool {
        self.owner == now.owner && now.names.starts_with(&self.names)
    }
}
