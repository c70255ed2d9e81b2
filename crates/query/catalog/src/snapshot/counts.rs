//! Numbers of objects, for estimates. They take constant time, and a plan that reads them does not depend on the objects.

use types::Oid;

use super::Catalog;
use crate::descriptor::NameClass;

impl Catalog {
    /// The number of user schemas in a database.
    pub fn schema_count(&self, database: Oid) -> usize {
        self.objects.names.get(&(NameClass::Schema, database)).map_or(0, |names| names.len())
    }
}
