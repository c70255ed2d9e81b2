//! Finds routines, and keeps those that a session has compiled.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::RoutineDescriptor;
use env::sync::Mutex;
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use crate::statement::{StatementContext, latest_schema};

/// The cache is emptied when it reaches this size, which also frees the entries of dropped routines.
const ENTRIES_MAX: usize = 1024;

/// Compiled routines of one language, by OID and `K`. An entry is valid while the routine's descriptor is unchanged.
pub(super) struct RoutineCache<K, T>(Mutex<BTreeMap<(Oid, K), Entry<T>>>);

struct Entry<T> {
    routine: Arc<RoutineDescriptor>,
    compiled: Arc<T>,
}

impl<K, T> Default for RoutineCache<K, T> {
    fn default() -> Self {
        RoutineCache(Mutex::default())
    }
}

impl<K: Ord + Send + 'static, T: Send + Sync + 'static> RoutineCache<K, T> {
    /// Takes the routine from the session's cache of this type, or compiles it.
    pub fn get(
        cx: &StatementContext,
        routine: &Arc<RoutineDescriptor>,
        key: K,
        compile: impl FnOnce() -> SqlResult<T>,
    ) -> SqlResult<Arc<T>> {
        let (cache, key) = (cx.routine_cache::<Self>(), (routine.oid, key));
        let mut entries = cache.0.lock();
        if let Some(entry) = entries.get_mut(&key)
            && (Arc::ptr_eq(&entry.routine, routine) || entry.routine == *routine)
        {
            entry.routine = routine.clone();
            return Ok(entry.compiled.clone());
        }
        let (compiled, bytes) = interrupt::measure(compile);
        let compiled = Arc::new(compiled?);
        if entries.len() >= ENTRIES_MAX {
            entries.clear();
        }
        entries.insert(key, Entry { routine: routine.clone(), compiled: compiled.clone() });
        drop(entries);
        cx.charge_routine_caches(bytes);
        Ok(compiled)
    }
}

pub(super) fn find(cx: &StatementContext, oid: Oid) -> SqlResult<Arc<RoutineDescriptor>> {
    let missing = || SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("function with OID {oid} does not exist"));
    latest_schema::check_routines(cx, &[oid]);
    cx.catalog().routine(oid).cloned().ok_or_else(missing)
}
