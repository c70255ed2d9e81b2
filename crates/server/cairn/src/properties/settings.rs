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

/// The custom settings that may change a result, with their values in this session. `pg_settings` does not list them, so the names
/// are those of `pg_trgm` and the dotted words that a definition quotes or shows.
const CUSTOM: &str = r"
    WITH definitions (sql) AS (
        SELECT pg_get_functiondef(oid) FROM pg_proc WHERE oid >= 16384
            AND oid NOT IN (SELECT objid FROM pg_depend WHERE deptype = 'e' UNION SELECT aggfnoid FROM pg_aggregate)
        UNION ALL SELECT pg_get_ruledef(oid) FROM pg_rewrite WHERE oid >= 16384
        UNION ALL SELECT concat(pg_get_expr(polqual, polrelid), pg_get_expr(polwithcheck, polrelid)) FROM pg_policy
        UNION ALL SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef
        UNION ALL SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE contype = 'c'
        UNION ALL SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE NOT tgisinternal
        UNION ALL SELECT typdefault FROM pg_type
    ), names (name) AS (
        SELECT lower(found[1]) FROM definitions, regexp_matches(sql, '(?:''|show\s+)(\w+(?:\.\w+)+)', 'gi') found
        UNION SELECT format('pg_trgm.%ssimilarity_threshold', unnest(ARRAY['', 'word_', 'strict_word_']))
    )
    SELECT name, current_setting(name, true) FROM names
    WHERE name !~ '^cairn_migrate[.]' AND current_setting(name, true) IS NOT NULL";

/// The text of a value with [`Origin::Hidden`].
const HIDDEN: &str = "unknown, because the user of --from has its own value; give the database one with ALTER DATABASE";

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
    let as_default = |(name, text): (String, Option<String>)| {
        let (property, value) = entry(None, &name, text.as_deref().unwrap_or_default(), Origin::Default);
        (property, if text.is_some() { value } else { Value { text: HIDDEN.to_owned(), origin: Origin::Hidden } })
    };
    let mut found: Vec<_> = of_server(peer, &stored).await?.into_iter().map(as_default).collect();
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
///
/// A setting of the session's role or connection hides the server's. The value is then `None`, except for a superuser, who can read
/// the configuration.
async fn of_server(peer: &Peer, stored: &[Stored]) -> Result<BTreeMap<String, Option<String>>, Failure> {
    let query = "SELECT session_user, current_setting('is_superuser')::bool,
        EXISTS (SELECT FROM pg_settings WHERE name = 'cairn.fast_paths')";
    let [user, is_superuser, is_cairn] = peer.rows(query).await?.pop().unwrap_or_default();
    let (is_superuser, is_postgres) = (is_superuser == "t", is_cairn != "t");
    let mut configured = BTreeMap::new();
    if is_superuser || is_postgres {
        let in_files = "SELECT lower(name), setting FROM pg_file_settings WHERE error IS NULL ORDER BY seqno";
        let rows = peer.rows(if is_superuser { in_files } else { CUSTOM }).await?;
        configured.extend(rows.into_iter().map(<(String, String)>::from));
    }
    if is_superuser && is_postgres {
        configured.extend(of_command_line(&peer.value("SELECT pg_read_file('postmaster.opts')").await?));
    }
    let options = peer.config.options.get_options().unwrap_or_default().to_lowercase().replace('-', "_");
    let is_hidden = |name: &str| {
        options.contains(&format!("{name}="))
            || stored.iter().any(|it| it.name == name && it.role.as_ref() == Some(&user))
    };
    // Only timeouts are missing in older versions.
    let mut values: BTreeMap<_, _> = OF_STATEMENTS.iter().map(|it| (it.to_lowercase(), Some("0".to_owned()))).collect();
    let query = "SELECT lower(name), reset_val, boot_val, source, context FROM pg_settings";
    for [name, at_login, built_in, source, context] in peer.rows(query).await? {
        let text = configured.remove(&name);
        let is_configured =
            matches!(source.as_str(), "configuration file" | "command line") || is_superuser && text.is_some();
        if values.contains_key(&name) || name.contains('.') && context == "user" && is_configured {
            let value = match source == "client" || is_hidden(&name) {
                true => is_superuser.then(|| text.unwrap_or(built_in)),
                false => Some(at_login),
            };
            values.insert(name, value);
        }
    }
    for (name, text) in configured.into_iter().filter(|(name, _)| name.contains('.')) {
        let value = (is_superuser || !is_hidden(&name)).then_some(text);
        values.insert(name, value);
    }
    Ok(values)
}

/// The settings in a line such as `postgres "-c" "app.region=eu" "--timezone=UTC"`.
fn of_command_line(line: &str) -> impl Iterator<Item = (String, String)> {
    line.trim_end().strip_suffix('"').unwrap_or_default().split("\" \"").filter_map(|argument| {
        let (name, text) = argument.split_once('=')?;
        let name = name.rsplit('"').next()?.trim_start_matches("--").trim_start_matches("-c").trim();
        Some((name.to_lowercase().replace('-', "_"), text.to_owned()))
    })
}

/// Gives equal values one spelling. `name` is in lower case.
fn entry(role: Option<String>, name: &str, text: &str, origin: Origin) -> (Property, Value) {
    let text = match list_of(name, text) {
        Some(items) => items.iter().map(|item| quoted(item)).collect::<Vec<_>>().join(", "),
        // The currency symbol is all that distinguishes the two locales.
        None if name == "lc_monetary" && text.starts_with("en_US") => "en_US.UTF-8".to_owned(),
        None if name.starts_with("lc_") && !is_foreign_locale(name, text) => "C".to_owned(),
        None => text.to_owned(),
    };
    let name = OF_STATEMENTS.iter().copied().find(|known| known.eq_ignore_ascii_case(name)).unwrap_or(name);
    (Property::Setting { role, name: name.to_owned() }, Value { text, origin })
}

/// True for a locale whose formats Cairn refuses where a statement needs them. `name` is in lower case.
pub fn is_foreign_locale(name: &str, text: &str) -> bool {
    name.starts_with("lc_") && !matches!(text.split('.').next(), Some("" | "C" | "POSIX" | "en_US"))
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
