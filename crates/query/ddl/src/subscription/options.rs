//! The parameters of CREATE and ALTER SUBSCRIPTION.

use std::collections::BTreeSet;

use catalog::Lsn;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::Setting;
use types::NAME_BYTES_MAX;
use types::io::parse_bool;

use crate::options::invalid;

pub const OF_CREATE: &[&str] = &[
    "connect",
    "enabled",
    "create_slot",
    "copy_data",
    "two_phase",
    "slot_name",
    "synchronous_commit",
    "binary",
    "streaming",
    "disable_on_error",
    "failover",
    "origin",
];
pub const OF_SET: &[&str] = OF_CREATE.split_at(5).1;
pub const OF_PUBLICATIONS: &[&str] = &["refresh", "copy_data"];
pub const OF_REFRESH: &[&str] = &["copy_data"];
pub const OF_SKIP: &[&str] = &["lsn"];

/// The outer `None` of each field means that it was not given.
#[derive(Default)]
pub struct Options {
    pub connect: Option<bool>,
    pub enabled: Option<bool>,
    pub create_slot: Option<bool>,
    pub copy_data: Option<bool>,
    pub refresh: Option<bool>,
    pub disable_on_error: Option<bool>,
    pub slot: Option<Option<String>>,
    pub synchronous_commit: Option<String>,
    pub skip_lsn: Option<Option<Lsn>>,
    /// `streaming = parallel`, the default that a dump of PostgreSQL 18 states together with `connect = false`.
    pub asks_for_streaming: bool,
}

impl Options {
    pub fn parse(settings: &[Setting], allowed: &[&str]) -> SqlResult<Options> {
        let (mut options, mut seen) = (Options::default(), BTreeSet::new());
        for setting in settings {
            let name = setting.name.as_str();
            if setting.namespace.is_some() || !allowed.contains(&name) {
                return Err(syntax(format!("unrecognized subscription parameter: \"{name}\"")));
            } else if !seen.insert(name) {
                return Err(syntax("conflicting or redundant options".to_owned()));
            }
            options.set(name, setting.value.as_ref().map(|value| value.to_text()))?;
        }
        if options.asks_for_streaming && options.connect != Some(false) {
            return Err(SqlError::not_supported("a subscription with streaming = parallel"));
        }
        options.complete()?;
        Ok(options)
    }

    fn set(&mut self, name: &str, value: Option<String>) -> SqlResult<()> {
        let flag = || {
            let flag = value.as_deref().map_or(Some(true), parse_bool);
            flag.map(Some).ok_or_else(|| syntax(format!("{name} requires a Boolean value")))
        };
        let text = || value.as_deref().ok_or_else(|| syntax(format!("{name} requires a parameter")));
        let unless_none = || text().map(|text| Some(text).filter(|text| *text != "none"));
        match name {
            "connect" => self.connect = flag()?,
            "enabled" => self.enabled = flag()?,
            "create_slot" => self.create_slot = flag()?,
            "copy_data" => self.copy_data = flag()?,
            "refresh" => self.refresh = flag()?,
            "disable_on_error" => self.disable_on_error = flag()?,
            "slot_name" => self.slot = Some(unless_none()?.map(slot_name).transpose()?),
            "synchronous_commit" => self.synchronous_commit = Some(commit_level(text()?)?),
            "lsn" => self.skip_lsn = Some(unless_none()?.map(lsn).transpose()?),
            "streaming" if value.as_deref() == Some("parallel") => self.asks_for_streaming = true,
            "origin" if text()?.eq_ignore_ascii_case("any") => {}
            "origin" => return Err(SqlError::not_supported(format!("a subscription with origin = {}", text()?))),
            _ if flag()? == Some(true) => {
                return Err(SqlError::not_supported(format!("a subscription with {name} = true")));
            }
            _ => {}
        }
        Ok(())
    }

    /// Without a connection or a slot, the options that need one must be off.
    fn complete(&mut self) -> SqlResult<()> {
        let exclusive =
            |cause: &str, name: &str| syntax(format!("{cause} and {name} = true are mutually exclusive options"));
        let mut dependent = [
            ("enabled", &mut self.enabled),
            ("create_slot", &mut self.create_slot),
            ("copy_data", &mut self.copy_data),
        ];
        for (name, value) in dependent.iter_mut().filter(|_| self.connect == Some(false)) {
            if value.replace(false) == Some(true) {
                return Err(exclusive("connect = false", name));
            }
        }
        match dependent[..2].iter().find(|(_, value)| **value == Some(true)) {
            Some((name, _)) if self.slot == Some(None) => Err(exclusive("slot_name = NONE", name)),
            _ => Ok(()),
        }
    }
}

fn slot_name(name: &str) -> SqlResult<String> {
    let error = |state, problem| Err(SqlError::new(state, format!("replication slot name \"{name}\" {problem}")));
    match name.len() {
        0 => error(sqlstate::INVALID_NAME, "is too short"),
        length if length > NAME_BYTES_MAX => error(sqlstate::NAME_TOO_LONG, "is too long"),
        _ if name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_')) => Ok(name.to_owned()),
        _ => error(sqlstate::INVALID_NAME, "contains invalid character").map_err(|error: SqlError| {
            error.with_hint(
                "Replication slot names may only contain lower case letters, numbers, and the underscore character.",
            )
        }),
    }
}

fn commit_level(level: &str) -> SqlResult<String> {
    let is_named = ["local", "remote_write", "remote_apply"].iter().any(|name| level.eq_ignore_ascii_case(name));
    if is_named || parse_bool(level).is_some() {
        return Ok(level.to_owned());
    }
    Err(invalid(format!("invalid value for parameter \"synchronous_commit\": \"{level}\""))
        .with_hint("Available values: local, remote_write, remote_apply, on, off."))
}

fn lsn(text: &str) -> SqlResult<Lsn> {
    match Lsn::parse(text) {
        Some(Lsn(0)) => Err(invalid(format!("invalid WAL location (LSN): {text}"))),
        Some(lsn) => Ok(lsn),
        None => {
            let message = format!("invalid input syntax for type pg_lsn: \"{text}\"");
            Err(SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, message))
        }
    }
}

pub fn syntax(message: String) -> SqlError {
    SqlError::new(sqlstate::SYNTAX_ERROR, message)
}
