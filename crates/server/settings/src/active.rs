//! The settings that every statement reads, decoded.

use std::sync::Arc;
use std::time::Duration;

use catalog::ServerVersion;
use syntax::ast::IsolationLevel;
use types::encoding::{Converter, Encoding};
use types::{ByteaOutput, Conventions, DateStyle, IntervalStyle, Locales, Oid, TimeZone};

use crate::check::restricts_views;
use crate::ids::IDS;
use crate::{Settings, Value, split_identifiers};

#[derive(Clone, Debug)]
pub struct Active {
    pub server_version: ServerVersion,
    pub statement_timeout: Option<Duration>,
    pub lock_timeout: Option<Duration>,
    pub transaction_timeout: Option<Duration>,
    pub event_triggers: bool,
    /// Bytes that a statement may hold.
    pub statement_memory: usize,
    /// Bytes that the session's temporary files may have together.
    pub temp_file_limit: usize,
    pub resource_group: Option<Arc<str>>,
    pub idle_in_transaction: Option<Duration>,
    pub idle_session: Option<Duration>,
    pub default_isolation: IsolationLevel,
    pub default_read_only: bool,
    pub default_deferrable: bool,
    /// As `SET search_path` gave it, `$user` not yet replaced.
    pub search_path: Vec<String>,
    /// The settings that affect the text form of values.
    pub eval: types::Settings,
    pub client_encoding: Converter,
    pub array_nulls: bool,
    pub quote_all_identifiers: bool,
    /// Notices of this rank and above reach the client.
    pub notice_rank: u8,
    /// `cairn.optimizer`: when false, plans run as they were bound.
    pub optimizer: bool,
    /// `session_replication_role = replica`.
    pub is_replica: bool,
    /// When false, a query that policies would restrict fails instead.
    pub row_security: bool,
    /// `restrict_nonsystem_relation_kind` names views.
    pub restricts_views: bool,
    /// `enable_seqscan = off`.
    pub avoids_seq_scans: bool,
    /// `enable_indexscan` is off.
    pub avoids_vector_indexes: bool,
    /// `cairn.random_costs`.
    pub random_costs: u32,
    /// `cairn.shuffle_rows`; `None` if nothing is shuffled.
    pub shuffle_rows: Option<u64>,
    pub tracking: Tracking,
}

/// How a client's statements are recorded.
#[derive(Clone, Copy, Debug)]
pub struct Tracking {
    /// The current role outside routines.
    pub role: Oid,
    /// `pg_stat_statements.track`.
    pub statements: bool,
    /// `pg_stat_statements.track_utility`.
    pub utility: bool,
    /// `log_min_duration_statement`, or the largest number if it is off.
    pub slow_micros: u64,
}

impl Active {
    pub(crate) fn defaults() -> Active {
        Active {
            server_version: ServerVersion::default(),
            statement_timeout: None,
            lock_timeout: None,
            transaction_timeout: None,
            event_triggers: true,
            statement_memory: usize::MAX,
            temp_file_limit: usize::MAX,
            resource_group: None,
            idle_in_transaction: None,
            idle_session: None,
            default_isolation: IsolationLevel::Serializable,
            default_read_only: false,
            default_deferrable: false,
            search_path: Vec::new(),
            eval: types::Settings::default(),
            client_encoding: Converter::default(),
            array_nulls: true,
            quote_all_identifiers: false,
            notice_rank: rank("notice"),
            optimizer: true,
            is_replica: false,
            row_security: true,
            restricts_views: false,
            avoids_seq_scans: false,
            avoids_vector_indexes: false,
            random_costs: 0,
            shuffle_rows: None,
            tracking: Tracking { role: Oid(0), statements: false, utility: false, slow_micros: u64::MAX },
        }
    }

    pub(crate) fn of(settings: &Settings) -> Active {
        let text = |id| match settings.get(id) {
            Value::Text(text) => text.clone(),
            other => unreachable!("a text, not {other:?}"),
        };
        let number = |id| match settings.get(id) {
            Value::Integer(value) => *value,
            other => unreachable!("an integer, not {other:?}"),
        };
        let flag = |id| *settings.get(id) == Value::Bool(true);
        let limit = |id| Some(number(id)).filter(|ms| *ms > 0).map(|ms| Duration::from_millis(ms as u64));
        let is_chosen = |version: &ServerVersion| version.number() == number(IDS.server_version_num);
        Active {
            server_version: ServerVersion::ALL.into_iter().find(is_chosen).unwrap_or_default(),
            statement_timeout: limit(IDS.statement_timeout),
            lock_timeout: limit(IDS.lock_timeout),
            transaction_timeout: limit(IDS.transaction_timeout),
            event_triggers: flag(IDS.event_triggers),
            statement_memory: (number(IDS.statement_memory) as usize) << 10,
            temp_file_limit: usize::try_from(number(IDS.temp_file_limit))
                .map_or(usize::MAX, |kilobytes| kilobytes << 10),
            resource_group: Some(text(IDS.resource_group)).filter(|name| !name.is_empty()),
            idle_in_transaction: limit(IDS.idle_in_transaction),
            idle_session: limit(IDS.idle_session),
            default_isolation: isolation(&text(IDS.default_isolation)),
            default_read_only: flag(IDS.default_read_only),
            default_deferrable: flag(IDS.default_deferrable),
            search_path: split_identifiers(&text(IDS.search_path)).unwrap_or_default(),
            eval: types::Settings {
                time_zone: TimeZone::from_setting(&text(IDS.time_zone)).unwrap_or_else(|_| TimeZone::utc()),
                date_style: DateStyle::default().parse(&text(IDS.date_style)).unwrap_or_default(),
                interval_style: IntervalStyle::parse(&text(IDS.interval_style)).unwrap_or_default(),
                bytea_output: match &*text(IDS.bytea_output) {
                    "escape" => ByteaOutput::Escape,
                    _ => ByteaOutput::Hex,
                },
                extra_float_digits: number(IDS.extra_float_digits) as i32,
                is_version_18: is_chosen(&ServerVersion::V18),
                locales: Locales {
                    monetary: Conventions::of(&text(IDS.lc_monetary)),
                    numeric: apart_from_currency(&text(IDS.lc_numeric)),
                    time: apart_from_currency(&text(IDS.lc_time)),
                },
            },
            client_encoding: Encoding::named(&text(IDS.client_encoding))
                .and_then(|encoding| encoding.converter().ok())
                .unwrap_or_default(),
            array_nulls: flag(IDS.array_nulls),
            quote_all_identifiers: flag(IDS.quote_all_identifiers),
            notice_rank: match &*text(IDS.client_min_messages) {
                // The level lies between LOG and NOTICE.
                "info" => rank("notice"),
                level => rank(level),
            },
            optimizer: flag(IDS.optimizer),
            is_replica: &*text(IDS.replication_role) == "replica",
            row_security: flag(IDS.row_security),
            restricts_views: restricts_views(&text(IDS.restricted_kinds)) == Ok(true),
            avoids_seq_scans: !flag(IDS.enable_seqscan),
            avoids_vector_indexes: !flag(IDS.enable_indexscan),
            random_costs: number(IDS.random_costs) as u32,
            shuffle_rows: u64::try_from(number(IDS.shuffle_rows)).ok(),
            tracking: Tracking {
                role: settings.get(IDS.role).identity().or(settings.session_user()).map_or(Oid(0), |role| role.oid),
                statements: &*text(IDS.track) != "none",
                utility: flag(IDS.track_utility),
                slow_micros: u64::try_from(number(IDS.log_min_duration)).map_or(u64::MAX, |ms| ms * 1000),
            },
        }
    }
}

/// Most English locales have the separators of `en_US`, and its names of months and days.
fn apart_from_currency(locale: &str) -> Conventions {
    match locale.split(['.', '@']).next() {
        Some("en_AU" | "en_CA" | "en_GB" | "en_IE" | "en_IN" | "en_NZ" | "en_SG") => Conventions::American,
        _ => Conventions::of(locale),
    }
}

/// Of a notice's severity, or of `client_min_messages`.
pub fn rank(severity: &str) -> u8 {
    match severity.to_ascii_lowercase().as_str() {
        "debug5" => 0,
        "debug4" => 1,
        "debug3" => 2,
        "debug2" => 3,
        "debug1" | "debug" => 4,
        "log" => 5,
        "notice" => 6,
        "warning" => 7,
        "error" => 8,
        // INFO always reaches the client.
        _ => u8::MAX,
    }
}

pub fn isolation(text: &str) -> IsolationLevel {
    match text {
        "read uncommitted" => IsolationLevel::ReadUncommitted,
        "read committed" => IsolationLevel::ReadCommitted,
        "repeatable read" => IsolationLevel::RepeatableRead,
        _ => IsolationLevel::Serializable,
    }
}
