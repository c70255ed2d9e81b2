//! Keeps the statements of a job on the tables that it has chosen.
//!
//! A job chooses a table by its OID, and writes its name into SQL. The owner of the table or of its schema can give that name to
//! another relation, even while the statement waits for a lock. The job would then change the wrong rows, or run that role's
//! code with its own privileges. So its session refuses a catalog in which a pinned table has lost its name.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use catalog::Catalog;
use sqlstate::{SqlError, SqlResult};
use types::Oid;

#[derive(Default)]
pub struct PinnedNames {
    /// The qualified name of each table, or `None` if the session's database did not have it.
    names: BTreeMap<Oid, Option<(String, String)>>,
    /// The last catalog that has had all these names.
    checked: Weak<Catalog>,
}

impl PinnedNames {
    pub fn pin(&mut self, catalog: &Catalog, database: Oid, table: Oid) {
        self.names.entry(table).or_insert_with(|| {
            self.checked = Weak::new();
            name_of(catalog, database, table)
        });
    }

    pub fn clear(&mut self) {
        self.names.clear();
    }

    /// Fails with 40001, after which the job chooses its tables again.
    pub fn check(&mut self, catalog: &Arc<Catalog>, database: Oid) -> SqlResult<()> {
        if self.names.is_empty() || std::ptr::eq(self.checked.as_ptr(), Arc::as_ptr(catalog)) {
            return Ok(());
        }
        if self.names.iter().any(|(table, name)| name.is_none() || *name != name_of(catalog, database, *table)) {
            let message = "a table was renamed or dropped while the job was using it";
            return Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, message));
        }
        self.checked = Arc::downgrade(catalog);
        Ok(())
    }
}

fn name_of(catalog: &Catalog, database: Oid, table: Oid) -> Option<(String, String)> {
    let table = catalog.table(table).filter(|table| table.database == database)?;
    Some((catalog.schema_name(table.schema).to_owned(), table.name.clone()))
}
