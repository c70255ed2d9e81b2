//! The options of CREATE CHANGEFEED and ALTER CHANGEFEED.

use changes::feed::Feed;
use jobs::parse_duration;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::Setting;

use super::options::{check_names, flag, secret, text};

const ONLY_AT_CREATION: &[&str] = &["initial_scan", "topic_prefix"];

const ALTERABLE: &[&str] = &[
    "resolved",
    "on_error",
    "omit_children",
    "check_destination",
    "authorization",
    "ca_file",
    "crl_file",
    "cert_file",
    "key_file",
    "compression",
    "sasl_mechanism",
    "sasl_user",
    "sasl_password",
    "sasl_token_url",
    "sasl_scope",
    "sasl_extensions",
];

/// The interval of `resolved` without a value.
const RESOLVED_MS: u64 = 5000;

/// The options that concern only the statement. The others are stored in the feed.
#[derive(Default)]
pub struct StatementOptions {
    pub topic_prefix: Option<String>,
    pub skips_probe: bool,
}

pub fn of_create(feed: &mut Feed, given: &[Setting]) -> SqlResult<StatementOptions> {
    check_names(given, &[ONLY_AT_CREATION, ALTERABLE].concat())?;
    apply(feed, given, &[])
}

pub fn of_alter(feed: &mut Feed, set: &[Setting], reset: &[Setting]) -> SqlResult<StatementOptions> {
    let all = [set, reset].concat();
    if let Some(name) = all.iter().map(|option| option.name.as_str()).find(|name| ONLY_AT_CREATION.contains(name)) {
        return Err(SqlError::not_supported(format!("changing the option {name} of a change feed")));
    }
    check_names(&all, ALTERABLE)?;
    if reset.iter().any(|option| option.value.is_some()) {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "RESET must not include values for parameters"));
    }
    apply(feed, set, reset)
}

fn apply(feed: &mut Feed, set: &[Setting], reset: &[Setting]) -> SqlResult<StatementOptions> {
    let (mut options, to) = (StatementOptions::default(), &mut feed.destination);
    for (name, given) in set.iter().map(|it| (&it.name, Some(it))).chain(reset.iter().map(|it| (&it.name, None))) {
        let (text, secret) = (|| given.map(text).transpose(), || given.map(secret).transpose());
        match name.as_str() {
            "initial_scan" => feed.skips_scan = !given.map_or(Ok(true), flag)?,
            "topic_prefix" => options.topic_prefix = text()?,
            "resolved" => feed.resolved_ms = given.map(resolved_ms).transpose()?,
            "on_error" => feed.skips_bad_rows = given.map_or(Ok(false), is_skip)?,
            "omit_children" => feed.omits_children = given.map_or(Ok(false), flag)?,
            "check_destination" => options.skips_probe = !given.map_or(Ok(true), flag)?,
            "authorization" => to.authorization = secret()?,
            "ca_file" => to.ca_file = text()?,
            "crl_file" => to.crl_file = text()?,
            "cert_file" => to.cert_file = text()?,
            "key_file" => to.key_file = text()?,
            "compression" => to.compression = text()?,
            "sasl_mechanism" => to.sasl_mechanism = text()?,
            "sasl_user" => to.sasl_user = text()?,
            "sasl_password" => to.sasl_password = secret()?,
            "sasl_token_url" => to.sasl_token_url = secret()?,
            "sasl_scope" => to.sasl_scope = text()?,
            "sasl_extensions" => to.sasl_extensions = text()?,
            other => unreachable!("the option {other} has passed the check of the names"),
        }
    }
    Ok(options)
}

fn resolved_ms(option: &Setting) -> SqlResult<u64> {
    if option.value.is_none() { Ok(RESOLVED_MS) } else { parse_duration(&text(option)?) }
}

fn is_skip(option: &Setting) -> SqlResult<bool> {
    match text(option)?.to_ascii_lowercase().as_str() {
        "retry" => Ok(false),
        "skip" => Ok(true),
        _ => Err(SqlError::invalid_parameter("on_error must be retry or skip")),
    }
}
