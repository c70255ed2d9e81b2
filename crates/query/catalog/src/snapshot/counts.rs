//! Numbers of objects, for estimates. They take constant time, and a plan that reads one stays valid until it has
//! doubled or halved.

use types::Oid;

use super::Catalog;

impl Catalog {
    /// The number of user schemas in a database.
    pub fn schema_count(&self, database: Oid) -> usize {
        let count = self.objects.schema_count(database);
        if let Some(recorder) = &self.recorder {
            recorder.lock().schema_counts.insert(database, count);
        }
        count
    }
}
