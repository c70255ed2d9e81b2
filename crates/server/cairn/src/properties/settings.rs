//! Reads the default settings of a database's sessions.

use std::collections::{BTreeMap, BTreeSet};

use super::{Origin, Property, Value};
use crate::peer::{DATABASE, Peer};
use crate::verb::Failure;

/// The settings of a server's configuration that change the outcome of a statement. Its others tune the server itself.
const OF_STATEMENTS: &[&str] = &[
    "array_nulls",
    "backslash_quote",
    "bytea_output",
    "DateStyle",
    "default_text_search_config",
    "default_transaction_deferrable",
    "default_transaction_isolation",
    "default_transaction_read_only",
    "extra_float_digits",
    "idle_in_transaction_session_timeout",
    "idle_session_timeout",
    "IntervalStyle",
    "lc_monetary",
    "lc_numeric",
    "lc_time",
    "lo_compat_privileges",
    "lock_timeout",
    "quote_all_identifiers",
    "row_security",
    "search_path",
    "session_replication_role",
    "standard_conforming_strings",
    "statement_timeout",
    "TimeZone",
    "timezone_abbreviations",
    "transaction_timeout",
    "transform_null_equals",
    "xmloption",
];

/// The settings whose values are lists of names.
const LISTS: &[&str] = &["local_preload_libraries", "search_path", "session_preload_libraries", "temp_tablespaces"];

/// A setting of ALTER DATABASE or ALTER ROLE that applies in this database.
struct Stored {
    role: Option<String>,
    is_for_all_databases: bool,
    name: String,
    text: String,
}

pub(super) async fn of_database(peer: &Peer) -> Result<Vec<(Property, Value)>, Failure> {
    let own = stored(peer).await?.into_iter().filter(|it| !it.is_for_all_databases);
    Ok(own.map(|it| entry(it.role, &it.name, &it.text, Origin::Chosen)).collect())
}

/// A later entry overrides an earlier one.
pub(super) async fn in_effect(peer: &Peer, roles: &BTreeSet<String>) -> Result<Vec<(Property, Value)>, Failure> {
    let stored = stored(peer).await?;
    let of_server = of_server(peer, &stored).await?;
    let mut found: Vec<_> = of_server.iter().map(|(name, text)| entry(None, name, text, Origin::Default)).collect();
    for Stored { role, is_for_all_databases, name, text } in stored {
        let origin = if is_for_all_databases { Origin::Role } else { Origin::Chosen };
        if role.as_ref().is_none_or(|role| roles.contains(role)) {
            found.push(entry(role, &name, &text, origin));
        }
    }
    let is_of_cairn = |name: &str| name.starts_with("cairn.") || matches!(name, "server_version" | "statement_memory");
    found.retain(|(property, _)| !matches!(property, Property::Setting { name, .. } if is_of_cairn(name)));
    Ok(found)
}

/// Those for all databases come first.
async fn stored(peer: &Peer) -> Result<Vec<Stored>, Failure> {
    let query = format!(
        "SELECT CASE WHEN setrole <> 0 THEN pg_get_userbyid(setrole) END, setdatabase = 0, setting
         FROM pg_db_role_setting, unnest(setconfig) setting WHERE setdatabase IN (0, {DATABASE}) ORDER BY setdatabase"
    );
    let parse = |[role, is_for_all, setting]: [String; 3]| {
        let ((name, text), role) = (setting.split_once('=')?, Some(role).filter(|role| !role.is_empty()));
        Some(Stored { role, is_for_all_databases: is_for_all == "t", name: name.to_lowercase(), text: text.to_owned() })
    };
    Ok(peer.rows(&query).await?.into_iter().filter_map(parse).collect())
}

/// The server's values of [`OF_STATEMENTS`], of custom settings and of those of extensions, by their names in lower case.
async fn of_server(peer: &Peer, stored: &[Stored]) -> Result<BTreeMap<String, String>, Failure> {
    let [user, is_superuser] =
        peer.rows("SELECT session_user, current_setting('is_superuser')").await?.pop().unwrap_or_default();
    let mut in_files = BTreeMap::new();
    if is_superuser == "on" {
        let query = "SELECT lower(name), setting FROM pg_file_settings WHERE error IS NULL ORDER BY seqno";
        in_files.extend(peer.rows(query).await?.into_iter().map(<(String, String)>::from));
    }
    // Only timeouts are missing in older versions.
    let mut values: BTreeMap<String, String> =
        OF_STATEMENTS.iter().map(|name| (name.to_lowercase(), "0".to_owned())).collect();
    let query = "SELECT lower(name), reset_val, boot_val, source, context FROM pg_settings";
    for [name, at_login, built_in, source, context] in peer.rows(query).await? {
        let in_file = in_files.remove(&name);
        let is_of_extension = name.contains('.') && context == "user" && in_file.is_some();
        if values.contains_key(&name) || is_of_extension {
            // A setting of this session hides the server's. It has to do for a role that may not read the files.
            let is_hidden =
                source == "client" || stored.iter().any(|it| it.name == name && it.role.as_ref() == Some(&user));
            values.insert(name, if is_hidden && is_superuser == "on" { in_file.unwrap_or(built_in) } else { at_login });
        }
    }
    // `pg_settings` does not list custom settings.
    values.extend(in_files.into_iter().filter(|(name, _)| name.contains('.')));
    Ok(values)
}

/// Gives equal values one spelling. `name` is in lower case.
fn entry(role: Option<String>, name: &str, text: &str, origin: Origin) -> (Property, Value) {
    let is_like_c = matches!(text.split('.').next(), Some("" | "C" | "POSIX" | "en_US"));
    let text = match list_of(name, text) {
        Some(items) => items.iter().map(|item| quoted(item)).collect::<Vec<_>>().join(", "),
        None if name.starts_with("lc_") && is_like_c => "C".to_owned(),
        None => text.to_owned(),
    };
    let name = OF_STATEMENTS.iter().copied().find(|known| known.eq_ignore_ascii_case(name)).unwrap_or(name);
    (Property::Setting { role, name: name.to_owned() }, Value { text, origin })
}

/// The items of a setting that is a list of names. An empty list has one empty item.
pub(super) fn list_of(name: &str, text: &str) -> Option<Vec<String>> {
    let mut is_quoted = false;
    let is_separator = |c: char| {
        is_quoted ^= c == '"';
        c == ',' && !is_quoted
    };
    let item = |written: &str| match written.strip_prefix('"').and_then(|it| it.strip_suffix('"')) {
        Some(inner) => inner.replace("\"\"", "\""),
        None => written.to_ascii_lowercase(),
    };
    LISTS.contains(&name).then(|| text.split(is_separator).map(str::trim).map(item).collect())
}

fn quoted(item: &str) -> String {
    let is_plain = !item.is_empty() && item.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'));
    if is_plain { item.to_owned() } else { format!("\"{}\"", item.replace('"', "\"\"")) }
}
