//! The table of settings: the names, types and ranges of PostgreSQL 15 (data/settings.tsv), with Cairn's defaults,
//! its own settings, and the meaning of each that has an effect. data/settings_18.tsv has those that PostgreSQL 18 adds.

use std::sync::LazyLock;

use catalog::ServerVersion;

/// The definition of a setting.
#[derive(Debug)]
pub struct Definition {
    pub name: &'static str,
    pub category: &'static str,
    pub context: Context,
    pub kind: Kind,
    /// In the form `pg_settings.setting` has it: in `unit`.
    pub boot: &'static str,
    /// Its value is a list (`SET search_path = a, b`).
    pub list: bool,
    /// The first version that has it.
    pub since: ServerVersion,
    /// The first version in which ParameterStatus tells clients of its changes.
    pub reported_since: Option<ServerVersion>,
    /// Not in SHOW ALL.
    pub hidden: bool,
    /// Only members of `pg_read_all_settings` may see its value.
    pub confidential: bool,
    /// What it does in Cairn. `None` for a parameter of PostgreSQL that has no effect.
    pub meaning: Option<&'static str>,
}

impl Definition {
    /// `pg_settings.short_desc`.
    pub fn description(&self) -> &'static str {
        self.meaning.unwrap_or("Accepted for compatibility with PostgreSQL; it has no effect.")
    }

    /// True if ALTER SYSTEM can set it: a default of sessions, one of Cairn's own settings, or a limit of the cluster.
    pub fn is_cluster_wide(&self) -> bool {
        matches!(self.context, Context::User | Context::Superuser)
            || self.name.contains('.')
            || matches!(self.name, "max_prepared_transactions" | "server_version")
    }
}

/// Position in [`definitions`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SettingId(pub u16);

/// When a value may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Context {
    Internal,
    Postmaster,
    Sighup,
    SuperuserBackend,
    Backend,
    Superuser,
    User,
}

impl Context {
    pub fn sql(self) -> &'static str {
        match self {
            Context::Internal => "internal",
            Context::Postmaster => "postmaster",
            Context::Sighup => "sighup",
            Context::SuperuserBackend => "superuser-backend",
            Context::Backend => "backend",
            Context::Superuser => "superuser",
            Context::User => "user",
        }
    }
}

#[derive(Debug)]
pub enum Kind {
    Bool,
    Integer { min: i64, max: i64, unit: Unit },
    Real { min: f64, max: f64, unit: Unit },
    Text,
    Enum(Vec<&'static str>),
}

impl Kind {
    pub fn sql(&self) -> &'static str {
        match self {
            Kind::Bool => "bool",
            Kind::Integer { .. } => "integer",
            Kind::Real { .. } => "real",
            Kind::Text => "string",
            Kind::Enum(_) => "enum",
        }
    }
}

/// The unit of a numeric setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    None,
    /// Units of so many bytes.
    Bytes {
        each: i64,
        name: &'static str,
    },
    /// Units of so many milliseconds.
    Time {
        each_ms: i64,
        name: &'static str,
    },
}

impl Unit {
    pub fn name(self) -> Option<&'static str> {
        match self {
            Unit::None => None,
            Unit::Bytes { name, .. } | Unit::Time { name, .. } => Some(name),
        }
    }

    fn read(name: &'static str) -> Unit {
        let bytes = |each| Unit::Bytes { each, name };
        let time = |each_ms| Unit::Time { each_ms, name };
        match name {
            "" => Unit::None,
            "B" => bytes(1),
            "kB" => bytes(1 << 10),
            "8kB" => bytes(8 << 10),
            "MB" => bytes(1 << 20),
            "ms" => time(1),
            "s" => time(1000),
            "min" => time(60_000),
            other => unreachable!("the table has no unit {other}"),
        }
    }
}

/// All, ordered by name as SHOW ALL has them.
pub fn definitions() -> &'static [Definition] {
    &DEFINITIONS
}

/// Names are compared without regard to case.
pub fn find(name: &str) -> Option<SettingId> {
    fn folded(name: &str) -> impl Iterator<Item = u8> {
        name.bytes().map(|byte| byte.to_ascii_lowercase())
    }
    let at = DEFINITIONS.binary_search_by(|definition| folded(definition.name).cmp(folded(name))).ok()?;
    Some(SettingId(at as u16))
}

impl SettingId {
    pub fn definition(self) -> &'static Definition {
        &DEFINITIONS[usize::from(self.0)]
    }

    /// The id of a setting that must exist.
    pub fn of(name: &str) -> SettingId {
        find(name).unwrap_or_else(|| unreachable!("the table has the setting {name}"))
    }
}

/// The thirteen of PostgreSQL 15.
const REPORTED: [&str; 13] = [
    "application_name",
    "client_encoding",
    "DateStyle",
    "default_transaction_read_only",
    "in_hot_standby",
    "integer_datetimes",
    "IntervalStyle",
    "is_superuser",
    "server_encoding",
    "server_version",
    "session_authorization",
    "standard_conforming_strings",
    "TimeZone",
];

const REPORTED_SINCE_18: [&str; 2] = ["scram_iterations", "search_path"];

const HIDDEN: [&str; 6] =
    ["default_with_oids", "is_superuser", "role", "seed", "session_authorization", "ssl_renegotiation_limit"];

/// Those with `GUC_SUPERUSER_ONLY` in PostgreSQL.
const CONFIDENTIAL: [&str; 25] = [
    "config_file",
    "data_directory",
    "dynamic_library_path",
    "extension_control_path",
    "extension_destdir",
    "external_pid_file",
    "hba_file",
    "ident_file",
    "jit_provider",
    "krb_server_keyfile",
    "log_directory",
    "log_filename",
    "oauth_validator_libraries",
    "primary_conninfo",
    "session_preload_libraries",
    "shared_preload_libraries",
    "ssl_ciphers",
    "ssl_dh_params_file",
    "ssl_ecdh_curve",
    "ssl_groups",
    "ssl_max_protocol_version",
    "ssl_min_protocol_version",
    "ssl_passphrase_command",
    "ssl_tls13_ciphers",
    "unix_socket_directories",
];

const LISTS: [&str; 9] = [
    "DateStyle",
    "search_path",
    "temp_tablespaces",
    "local_preload_libraries",
    "session_preload_libraries",
    "shared_preload_libraries",
    "listen_addresses",
    "unix_socket_directories",
    "log_destination",
];

static DEFINITIONS: LazyLock<Vec<Definition>> = LazyLock::new(|| {
    let of_15 = include_str!("../data/settings.tsv").lines().map(|line| read(line, ServerVersion::V15));
    let of_18 = include_str!("../data/settings_18.tsv").lines().map(|line| read(line, ServerVersion::V18));
    let mut all: Vec<Definition> = of_15.chain(of_18).collect();
    all.sort_by_cached_key(|definition| definition.name.to_ascii_lowercase());
    all
});

fn read(line: &'static str, since: ServerVersion) -> Definition {
    let mut fields = line.split('\t');
    let mut next = || fields.next().unwrap_or("");
    let (name, unit, category, context, kind) = (next(), Unit::read(next()), next(), next(), next());
    let (min, max, words, boot) = (next(), next(), next(), next());
    let meaning = Some(next()).filter(|text| !text.is_empty());
    let number = |text: &str| text.parse().unwrap_or_else(|_| unreachable!("{name} has a number as a bound"));
    let kind = match kind {
        "bool" => Kind::Bool,
        "integer" => Kind::Integer { min: number(min) as i64, max: number(max) as i64, unit },
        "real" => Kind::Real { min: number(min), max: number(max), unit },
        "enum" => Kind::Enum(words.trim_matches(['{', '}']).split(',').map(|word| word.trim_matches('"')).collect()),
        _ => Kind::Text,
    };
    let context = match context {
        "internal" => Context::Internal,
        "postmaster" => Context::Postmaster,
        "sighup" => Context::Sighup,
        "superuser-backend" => Context::SuperuserBackend,
        "backend" => Context::Backend,
        "superuser" => Context::Superuser,
        _ => Context::User,
    };
    let (list, hidden) = (LISTS.contains(&name), HIDDEN.contains(&name));
    let reported_since = match REPORTED.contains(&name) {
        true => Some(ServerVersion::V15),
        false => REPORTED_SINCE_18.contains(&name).then_some(ServerVersion::V18),
    };
    let confidential = CONFIDENTIAL.contains(&name);
    Definition { name, category, context, kind, boot, list, since, reported_since, hidden, confidential, meaning }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_sorted_and_complete() {
        let names: Vec<_> = definitions().iter().map(|definition| definition.name.to_ascii_lowercase()).collect();
        assert!(names.is_sorted_by(|a, b| a < b), "look-ups search by halves, and no name occurs twice");
        let reported = definitions().iter().filter(|definition| definition.reported_since.is_some());
        assert_eq!(reported.count(), REPORTED.len() + REPORTED_SINCE_18.len());
        assert_eq!(find("timezone"), Some(SettingId::of("TimeZone")));
        assert_eq!(find("no_such_setting"), None);
    }
}
