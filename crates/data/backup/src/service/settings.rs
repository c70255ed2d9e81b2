//! Restores the values of ALTER SYSTEM with a whole cluster.
//!
//! A setting that the new cluster has already set keeps its value. A database that is restored into another cluster takes
//! the defaults that decide its results with it.

use std::sync::Arc;

use catalog::Descriptor;
use catalog_store::rows::{setting_key, setting_value};
use keyspace::Key;
use sqlstate::SqlResult;
use txn::{LockMode, LockSpec, LockWait, Transaction};

/// The defaults of sessions that change the result of a statement, in lower case.
const OF_RESULTS: &[&str] = &[
    "array_nulls",
    "bytea_output",
    "datestyle",
    "default_text_search_config",
    "default_transaction_isolation",
    "extra_float_digits",
    "intervalstyle",
    "search_path",
    "server_version",
    "timezone",
];

/// Gives the database among `restored` those of the backup's `settings` that decide its results, if the cluster has others.
pub(super) async fn move_to_database(
    txn: &Transaction,
    settings: &[(String, String)],
    restored: &mut [Descriptor],
) -> SqlResult<()> {
    let Some(Descriptor::Database(database)) = restored.iter_mut().find(|it| matches!(it, Descriptor::Database(_)))
    else {
        return Ok(());
    };
    for (name, text) in settings.iter().filter(|(name, _)| OF_RESULTS.contains(&&*name.to_ascii_lowercase())) {
        let current = txn.get(txn.snapshot(), &[setting_key(name)], None).await?.pop().flatten();
        let is_overridden = database.settings.iter().any(|(own, _)| own.eq_ignore_ascii_case(name));
        if !is_overridden && current != Some(setting_value(text)) {
            Arc::make_mut(database).settings.push((name.clone(), text.clone()));
        }
    }
    Ok(())
}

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
