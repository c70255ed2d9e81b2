//! Restores the values of ALTER SYSTEM with a whole cluster.
//!
//! A setting that the new cluster has already set keeps its value.

use catalog_store::rows::{setting_key, setting_value};
use keyspace::Key;
use sqlstate::SqlResult;
use txn::{LockMode, LockSpec, LockWait, Transaction};

/// `settings` has names and texts. A value that the operator has chosen for the new cluster stays. Returns the omissions.
pub(super) async fn restore(txn: &Transaction, settings: &[(String, String)]) -> SqlResult<Vec<String>> {
    if settings.is_empty() {
        return Ok(Vec::new());
    }
    let keys: Vec<Key> = settings.iter().map(|(name, _)| setting_key(name)).collect();
    let lock = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: true };
    let (current, mut omissions) = (txn.get(txn.snapshot(), &keys, Some(lock)).await?, Vec::new());
    for ((name, text), current) in settings.iter().zip(current) {
        match current {
            None => txn.put(setting_key(name), Some(setting_value(text)), false)?,
            Some(current) if current == setting_value(text) => {}
            Some(_) => omissions.push(format!("setting {name} = '{text}' (this cluster has its own value)")),
        }
    }
    Ok(omissions)
}
