//! Restores the values of ALTER SYSTEM with a whole cluster.
//!
//! A setting that the new cluster has already set keeps its value. A database that is restored into another cluster takes
//! the defaults that decide its results with it.

use std::sync::Arc;

use catalog::{Catalog, Descriptor};
use catalog_store::rows::{setting_key, setting_value};
use keyspace::Key;
use sqlstate::SqlResult;
use txn::{LockMode, LockSpec, LockWait, Transaction};

use super::catalog_history::Source;

/// The settings that change the result of a statement, as ALTER SYSTEM spells them, each with its built-in default.
const OF_RESULTS: &[(&str, &str)] = &[
    ("array_nulls", "on"),
    ("bytea_output", "hex"),
    ("DateStyle", "ISO, MDY"),
    ("default_text_search_config", "pg_catalog.english"),
    ("default_transaction_isolation", "serializable"),
    ("extra_float_digits", "1"),
    ("IntervalStyle", "postgres"),
    ("lc_monetary", "C"),
    ("lc_numeric", "C"),
    ("lc_time", "C"),
    ("quote_all_identifiers", "off"),
    ("search_path", "\"$user\", public"),
    ("server_version", "15"),
    ("session_replication_role", "origin"),
    ("TimeZone", "UTC"),
];

/// Gives the database among `restored` the values of [`OF_RESULTS`] that it had in the backup, wherever this cluster or one of its
/// roles has another.
pub(super) async fn move_to_database(
    txn: &Transaction,
    source: &Source,
    target: &Catalog,
    restored: &mut [Descriptor],
) -> SqlResult<()> {
    let Some(Descriptor::Database(database)) = restored.iter_mut().find(|it| matches!(it, Descriptor::Database(_)))
    else {
        return Ok(());
    };
    let database = Arc::make_mut(database);
    for &(name, built_in) in OF_RESULTS {
        let find = |settings: &[(String, String)]| {
            settings.iter().find(|(other, _)| other.eq_ignore_ascii_case(name)).map(|(_, text)| text.clone())
        };
        let own = find(&database.settings);
        let text = own.clone().or_else(|| find(&source.settings)).unwrap_or_else(|| built_in.to_owned());
        let current = txn.reads().get(txn.snapshot(), &[setting_key(name)], None).await?.pop().flatten();
        if own.is_none() && current.unwrap_or_else(|| setting_value(built_in)) != setting_value(&text) {
            database.settings.push((name.to_owned(), text.clone()));
        }
        for role in target.roles() {
            let mut settings = database.settings_of(role.oid).to_vec();
            let had_none = source.catalog.role(&role.name).is_some_and(|earlier| find(&earlier.settings).is_none());
            if had_none && find(&settings).is_none() && find(&role.settings).is_some_and(|other| other != text) {
                settings.push((name.to_owned(), text.clone()));
                database.set_settings_of(role.oid, settings);
            }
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
    let (current, mut omissions) = (txn.reads().get(txn.snapshot(), &keys, Some(lock)).await?, Vec::new());
    for ((name, text), current) in settings.iter().zip(current) {
        match current {
            None => txn.writes().put(setting_key(name), Some(setting_value(text)), false)?,
            Some(current) if current == setting_value(text) => {}
            Some(_) => omissions.push(format!("setting {name} = '{text}' (this cluster has its own value)")),
        }
    }
    Ok(omissions)
}
