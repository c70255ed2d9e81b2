//! The functions that read or change the state of the session itself: its roles, settings, addresses and transaction.

use std::sync::atomic::Ordering;

use catalog::{Privileges, Securable};
use sqlstate::{SqlError, SqlResult};
use system_views::row::{ToDatum, inet};
use types::convert::TimestampTz;
use types::{Datum, Oid, SqlType};

use crate::table::{Entry, Immediate, immediate, void};
use crate::{Functions, eval_error};

/// These depend only on the role and the settings.
pub(crate) const PORTABLE: &[Entry<Immediate>] = &[
    immediate!("current_user", |session| Datum::text(&*session.state.role().name)),
    immediate!("session_user", |session| Datum::text(&*session.state.session_user().name)),
    immediate!("current_database", |session| &*session.state.database.name),
    immediate!("current_schema", |session| session.path().creation().and_then(|oid| session.schema_name(oid))),
    immediate!("show_config_by_name" | "show_config_by_name_missing_ok", |session; name: &str, missing_ok: Option<bool>| {
        session.current_setting(name, missing_ok.unwrap_or(false))
    }),
];

/// These read or change only the session, and a retry of the transaction undoes the change.
pub(crate) const REPEATABLE: &[Entry<Immediate>] = &[
    immediate!("system_user", |session| session.state.system_user.get().map(String::as_str)),
    immediate!("current_schemas", |session; with_implicit: bool| {
        let schemas = if with_implicit { &session.path().schemas[..] } else { session.path().explicit() };
        Datum::array(SqlType::NAME, schemas.iter().filter_map(|oid| session.schema_name(*oid)).collect())
    }),
    immediate!("pgsql_version", |session| {
        let (arch, os) = (std::env::consts::ARCH, std::env::consts::OS);
        let major = session.settings.at_start().server_version.major();
        format!("PostgreSQL {major}.0 (Cairn {}) on {arch}-{os}, distributed", session.server.config.version)
    }),
    immediate!("pg_backend_pid", |session| session.state.id as i32),
    immediate!("set_config_by_name", |session; name: Option<&str>, value: Option<&str>, is_local: Option<bool>| {
        let name = name.ok_or_else(|| SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "SET requires parameter name"))?;
        session.set_config(name, value, is_local.unwrap_or(false))
    }),
    immediate!("pg_notify", |session; channel: Option<&str>, payload: Option<&str>| {
        session.state.notify(channel.unwrap_or_default(), payload.unwrap_or_default()).map(void)
    }),
    immediate!("checked_ctid", |session; ctid: &Datum| {
        session.ctids.clone().unwrap_or_default().resolve(ctid, &session.catalog)?;
        ctid.clone()
    }),
    immediate!("compare_ctids", |session; lesser: i64, greater: i64| {
        session.ctids.clone().unwrap_or_default().compare(lesser, greater, &session.catalog)? as i32
    }),
    immediate!("ctid_position", |session; ctid: i64| {
        Datum::Uuid(session.ctids.clone().unwrap_or_default().position(ctid, &session.catalog)?.to_be_bytes())
    }),
    immediate!("require_execute", |session; routine: Oid| {
        session.principal().require(&Securable::Routine(routine), Privileges::EXECUTE).map(|()| true)
    }),
    immediate!("pg_trigger_depth", |session| i32::from(session.trigger_depth)),
    immediate!("inet_server_addr", |session| session.state.server_address.map(|it| inet(it.ip())).to_datum()),
    immediate!("inet_server_port", |session| session.state.server_address.map(|it| i32::from(it.port()))),
    immediate!("inet_client_addr", |session| session.state.client_address.map(|it| inet(it.ip())).to_datum()),
    immediate!("inet_client_port", |session| session.state.client_address.map(|it| i32::from(it.port()))),
    immediate!("current_query", |session| session.state.query()),
    immediate!("pg_postmaster_start_time" | "pg_conf_load_time", |session| TimestampTz(session.server.started_at)),
];

pub(crate) const FUNCTIONS: &[Entry<Immediate>] = &[
    immediate!("pg_current_xact_id" | "pg_current_xact_id_if_assigned", |session| session.transaction_id()),
    immediate!("checked_xmin", |session; value: &Datum| {
        if resembles_transaction_id(value, session.state.txn().0) {
            let hint = "xmin is a hash of that id. Compare it with pg_current_xact_id()::xid.";
            return Err(SqlError::not_supported("a comparison of xmin with a transaction id").with_hint(hint));
        }
        value.clone()
    }),
    immediate!("pg_notification_queue_usage", |session| session.server.notifications.usage()),
    immediate!("setseed", |session; seed: f64| session.state.random(|random| random.set_seed(seed)).map(void)),
];

/// Whether the value or an element of it is the low half of the transaction id `own`, which is the `xmin` of PostgreSQL, or is a whole
/// id. Ids count time, so they all have the same magnitude.
fn resembles_transaction_id(value: &Datum, own: u64) -> bool {
    let number = match value {
        Datum::Array(array) => return array.elements.iter().any(|element| resembles_transaction_id(element, own)),
        Datum::Int4(number) => Some(u64::from(number.cast_unsigned())),
        Datum::Oid(number) => Some(u64::from(*number)),
        Datum::Int8(number) => u64::try_from(*number).ok(),
        Datum::Numeric(number) => number.to_i64().ok().and_then(|number| u64::try_from(number).ok()),
        Datum::Text(text) => text.parse().ok(),
        _ => None,
    };
    number.is_some_and(|number| match u32::try_from(number) {
        Ok(half) => half == own as u32 && !Datum::xid(own).is_identical(&Datum::Oid(half)),
        Err(_) => number.abs_diff(own) < own / 2,
    })
}

impl Functions {
    /// Each transaction has an id from its start.
    fn transaction_id(&self) -> SqlResult<i64> {
        if let Some(open) = self.state.open() {
            open.handle.reveal_id().inspect_err(|_| self.state.asks_for_ids.store(true, Ordering::Relaxed))?;
        }
        Ok(self.state.txn().0 as i64)
    }

    fn schema_name(&self, schema: Oid) -> Option<Datum> {
        self.catalog.schema_by_oid(schema).map(|schema| Datum::text(schema.name.as_str()))
    }

    fn current_setting(&self, name: &str, missing_ok: bool) -> SqlResult<Datum> {
        if let Some(value) = self.state.transaction_setting(name) {
            return Ok(Datum::text(value));
        }
        self.check_may_show(name)?;
        match self.state.settings(|settings| settings.show(name)) {
            Ok(value) => Ok(Datum::text(value)),
            Err(_) if missing_ok => Ok(Datum::Null),
            Err(error) => Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, error.0.message)),
        }
    }

    fn check_may_show(&self, name: &str) -> SqlResult<()> {
        if settings::is_confidential(name) { settings::check_may_show(&self.principal(), name) } else { Ok(()) }
    }

    fn set_config(&self, name: &str, value: Option<&str>, local: bool) -> SqlResult<Datum> {
        // A default or a check would change the settings under which the tables of all other roles are written.
        if self.calls_as_owner
            || self.state.runs_code_as_owners.load(Ordering::Relaxed)
                && self.trigger_depth == 0
                && self.state.role().oid == self.state.user.oid
        {
            return Err(SqlError::permission_denied(
                "a table's expression cannot change the settings of a subscription",
            ));
        }
        self.check_may_show(name)?;
        if let Some(value) = value {
            settings::check_objects(&self.catalog, || self.path().clone(), name, value).map_err(eval_error)?;
        }
        self.state.keep_settings();
        self.state.note_transactional_change();
        let before = self.state.active();
        let set = match self.state.transaction_setting(name) {
            Some(now) if value.is_some_and(|value| now.eq_ignore_ascii_case(value)) => Ok(now.to_owned()),
            // The modes are the block's, and this statement has begun under them.
            Some(_) => {
                Err(SqlError::not_supported(format!("changing {name} by set_config")).with_hint("Use SET TRANSACTION."))
            }
            None => self.state.settings(|settings| {
                match value {
                    Some(value) => settings.set(&self.catalog, name, value, local)?,
                    None => settings.reset(&self.catalog, name, local)?,
                }
                settings.show(name)
            }),
        };
        self.settings.follow(&self.state, &before)?;
        set.map(Datum::text).map_err(eval_error)
    }
}
