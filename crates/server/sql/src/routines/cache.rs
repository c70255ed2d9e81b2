//! A session's compiled routines.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{RoutineDescriptor, SqlResult};
use parking_lot::Mutex;

/// The cache is emptied when it reaches this size, which also frees the entries of dropped routines.
const ENTRIES_MAX: usize = 1024;

/// Compiled routines of one language, by OID and `K`. An entry is valid while the routine's descriptor is unchanged.
pub(super) struct RoutineCache<K, T>(Mutex<BTreeMap<(expr::Oid, K), Entry<T>>>);

struct Entry<T> {
    routine: Arc<RoutineDescriptor>,
    compiled: Arc<T>,
}

impl<K, T> Default for RoutineCache<K, T> {
    fn default() -> Self {
        RoutineCache(Mutex::default())
    }
}

impl<K: Ord, T> RoutineCache<K, T> {
    pub fn get(
        &self,
        routine: &Arc<RoutineDescriptor>,
        key: K,
        compile: impl FnOnce() -> SqlResult<T>,
    ) -> SqlResult<Arc<T>> {
        let key = (routine.oid, key);
        let mut entries = self.0.lock();
        if let Some(entry) = entries.get_mut(&key)
            && (Arc::ptr_eq(&entry.routine, routine) || entry.routine == *routine)
        {
            entry.routine = routine.clone();
            return Ok(entry.compiled.clone());
        }
        let compiled = Arc::new(compile()?);
        if entries.len() >= ENTRIES_MAX {
            entries.clear();
        }
        entries.insert(key, Entry { routine: routine.clone(), compiled: compiled.clone() });
        Ok(compiled)
    }
}
