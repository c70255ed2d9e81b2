//! The WITH clause of the statements that create jobs or open archives.

use std::collections::BTreeSet;

use backup::BackupOptions;
use jobs::parse_duration;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{Setting, SettingValue};
use types::{Datum, EvalContext, SqlType};

pub const OF_LIST: &[&str] = &["passphrase"];
pub const OF_RESTORE: &[&str] = &["passphrase", "detached", "from_cluster", "keep_oids", "map_roles"];
pub const OF_BACKUP: &[&str] = &[
    "passphrase",
    "unencrypted",
    "detached",
    "full",
    "full_every",
    "keep",
    "hold",
    "every",
    "take_over",
    "exclude_databases",
];

const SHORTEST_INTERVAL_MS: u64 = 1000;

#[derive(Default)]
pub struct Options {
    pub passphrase: Option<String>,
    /// The user accepts a backup without a passphrase.
    pub unencrypted: bool,
    /// The statement returns once the job exists.
    pub detached: bool,
    pub from_cluster: Option<String>,
    pub keep_oids: bool,
    pub map_roles: Vec<String>,
    pub backup: BackupOptions,
}

impl Options {
    pub fn check(given: &[Setting], allowed: &[&str]) -> SqlResult<Options> {
        check_names(given, allowed)?;
        let mut options = Options::default();
        for option in given {
            let duration = || parse_duration(&text(option)?).map(Some);
            match option.name.as_str() {
                "passphrase" => options.passphrase = Some(secret(option)?),
                "unencrypted" => options.unencrypted = flag(option)?,
                "detached" => options.detached = flag(option)?,
                "from_cluster" => options.from_cluster = Some(text(option)?),
                "keep_oids" => options.keep_oids = flag(option)?,
                "map_roles" => options.map_roles = list(option)?,
                "exclude_databases" => options.backup.exclude = list(option)?,
                "full" => options.backup.full = flag(option)?,
                "take_over" => options.backup.take_over = flag(option)?,
                "full_every" => options.backup.full_every_ms = duration()?,
                "keep" => options.backup.keep_ms = duration()?,
                "hold" => options.backup.hold_ms = duration()?,
                _ => options.backup.every_ms = duration()?,
            }
        }
        if options.unencrypted && options.passphrase.is_some() {
            return Err(SqlError::invalid_parameter("an unencrypted backup cannot have a passphrase"));
        }
        if options.backup.every_ms.is_some_and(|every| every < SHORTEST_INTERVAL_MS) {
            return Err(SqlError::invalid_parameter("every must be at least one second"));
        }
        Ok(options)
    }
}

pub fn check_names(given: &[Setting], allowed: &[&str]) -> SqlResult<()> {
    let mut seen = BTreeSet::new();
    for option in given {
        let name = option.name.as_str();
        if option.namespace.is_some() || !allowed.contains(&name) {
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, format!("option \"{name}\" not recognized"))
                .with_hint(format!("The options are {}.", allowed.join(", "))));
        }
        if !seen.insert(name) {
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "conflicting or redundant options"));
        }
    }
    Ok(())
}

fn requires(option: &Setting, what: &str) -> SqlError {
    SqlError::new(sqlstate::SYNTAX_ERROR, format!("{} requires {what}", option.name.as_str()))
}

pub fn text(option: &Setting) -> SqlResult<String> {
    option.value.as_ref().map(|value| value.to_text()).ok_or_else(|| requires(option, "a parameter"))
}

/// The items of a text that commas separate.
fn list(option: &Setting) -> SqlResult<Vec<String>> {
    Ok(text(option)?.split(',').map(|item| item.trim().to_owned()).collect())
}

/// A bare word would be folded to lower case, and only string literals are hidden in `pg_stat_activity`.
pub fn secret(option: &Setting) -> SqlResult<String> {
    match &option.value {
        Some(SettingValue::Text(text)) => Ok(text.clone()),
        _ => Err(requires(option, "a string literal")),
    }
}

pub fn flag(option: &Setting) -> SqlResult<bool> {
    match option.value.as_ref().map(|value| Datum::parse(&value.to_text(), SqlType::BOOL, &EvalContext::detached())) {
        None => Ok(true),
        Some(Ok(Datum::Bool(is_on))) => Ok(is_on),
        Some(_) => Err(requires(option, "a Boolean value")),
    }
}
