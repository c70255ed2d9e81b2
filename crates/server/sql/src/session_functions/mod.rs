//! Built-in functions that need the session, the catalog or the cluster.
//!
//! Those that never wait are evaluated synchronously, through [`Environment`]. The others are in [`blocking`].

pub mod blocking;
mod catalog_info;
mod code_owner;
mod counters;
mod ddl_scope;
mod definitions;
mod input;
mod monitoring;
mod sequence;
mod signal;
mod statement_settings;
mod statistics_import;

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use catalog::{Catalog, Principal, Privileges, SearchPath, Securable};
use env::sync::Mutex;
use executor::Ctids;
use sqlstate::{SqlError, SqlResult};
use system_views::row::{ToDatum, inet};
use types::{Datum, Definitions, Environment, EvalContext, FunctionId, Oid, SqlType};

use self::sequence::StatementSequences;
use self::statement_settings::StatementSettings;
use crate::prepared::Planned;
use crate::services::uncommitted_statistics::UncommittedStatistics;
use crate::services::{Server, SessionState};
use crate::settings;

/// The functions of this module that a proxy session computes as the client's own would.
const PROXY_FUNCTIONS: [&str; 6] = [
    "current_user",
    "session_user",
    "current_database",
    "current_schema",
    "show_config_by_name",
    "show_config_by_name_missing_ok",
];

/// The session as the expressions of one statement see it.
pub(crate) struct Functions {
    pub server: Arc<Server>,
    pub state: Arc<SessionState>,
    pub catalog: Arc<Catalog>,
    pub settings: StatementSettings,
    block: BlockStatus,
    trigger_depth: u16,
    /// The running plan.
    pub planned: Option<Arc<Planned>>,
    /// The statement is a superuser's, and evaluates expressions of another role's table.
    pub calls_as_owner: bool,
    /// `None` outside a running plan.
    pub own_statistics: Option<Arc<UncommittedStatistics>>,
    ctids: Option<Arc<Ctids>>,
    /// See [`Environment::at_statement_start`].
    at_start: OnceLock<Box<Functions>>,
    sequences: Mutex<StatementSequences>,
}

/// The properties of the transaction block that restrict some functions.
#[derive(Clone, Copy, Default)]
pub(crate) struct BlockStatus {
    pub is_serializable: bool,
    pub read_only: bool,
    pub has_savepoints: bool,
    /// [`TableLocks::ends`](crate::services::table_locks::TableLocks::ends) before the transaction began.
    pub lock_ends: u64,
}

/// An evaluation context outside a plan, for converting parameters and results.
pub(crate) struct EvalScope {
    functions: Functions,
    transaction_time: i64,
    statement_time: i64,
}

impl EvalScope {
    pub fn new(functions: Functions, transaction_time: i64, statement_time: i64) -> EvalScope {
        EvalScope { functions, transaction_time, statement_time }
    }

    /// Adopts the session's settings, which computing rows may have changed.
    pub fn refresh(&mut self) {
        let active = self.functions.state.active();
        if !Arc::ptr_eq(&active, self.functions.settings.at_start()) {
            self.functions.settings = StatementSettings::new(active);
        }
    }

    pub fn eval(&self) -> EvalContext<'_> {
        EvalContext::new(self.functions.settings.eval(), &self.functions)
            .with_times(self.statement_time, self.transaction_time)
    }
}

impl Functions {
    pub fn new(server: Arc<Server>, state: Arc<SessionState>, catalog: Arc<Catalog>) -> Functions {
        let (active, block) = (state.active(), BlockStatus::default());
        Functions {
            server,
            state,
            catalog,
            settings: StatementSettings::new(active),
            block,
            trigger_depth: 0,
            planned: None,
            calls_as_owner: false,
            own_statistics: None,
            ctids: None,
            at_start: OnceLock::new(),
            sequences: Mutex::default(),
        }
    }

    pub fn within(
        self,
        block: BlockStatus,
        trigger_depth: u16,
        planned: Option<Arc<Planned>>,
        ctids: Option<Arc<Ctids>>,
    ) -> Functions {
        Functions { block, trigger_depth, planned, ctids, ..self }
    }

    pub fn with_catalog(&self, catalog: Arc<Catalog>) -> Functions {
        let functions = Functions::new(self.server.clone(), self.state.clone(), catalog);
        let own_statistics = self.own_statistics.clone();
        Functions { calls_as_owner: self.calls_as_owner, own_statistics, ..functions }.within(
            self.block,
            self.trigger_depth,
            self.planned.clone(),
            self.ctids.clone(),
        )
    }

    /// Where unqualified names are looked for.
    pub fn path(&self) -> &SearchPath {
        self.settings.path(|| {
            let active = self.state.active();
            self.catalog.search_path_of(self.state.database.oid, self.state.role().oid, &active.search_path)
        })
    }

    /// The current role.
    pub fn principal(&self) -> Principal<'_> {
        self.catalog.principal(self.state.database.oid, self.state.role().oid)
    }

    /// `None` for an object of another database, which does not exist for this session.
    fn local(&self, oid: Oid) -> Option<Oid> {
        (!self.catalog.is_in_other_database(self.state.database.oid, oid)).then_some(oid)
    }

    /// The OID of an object in an argument, or the invalid OID if the object is in another database.
    fn object_in(&self, argument: &Datum) -> Oid {
        self.local(Oid(oid(argument))).unwrap_or_default()
    }

    /// The rows of a set-returning function that needs the session.
    pub fn call_set(&self, function: FunctionId, args: &[&Datum]) -> SqlResult<Vec<types::Row>> {
        let entry = builtin(function)?;
        if entry.strict && args.iter().any(|arg| arg.is_null()) {
            return Ok(Vec::new());
        }
        self.state.require_client()?;
        if let Some(rows) = self.event_rows(entry.source) {
            return rows;
        }
        let rows = self.call_catalog_set(entry.source, args);
        rows.ok_or_else(|| SqlError::not_supported(format!("function {}", entry.name)))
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

pub(crate) fn read_only_error(what: &str) -> SqlError {
    SqlError::new(sqlstate::READ_ONLY_SQL_TRANSACTION, format!("cannot execute {what} in a read-only transaction"))
}

fn builtin(function: FunctionId) -> SqlResult<&'static functions::FunctionEntry> {
    let missing =
        || SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("function with OID {} does not exist", function.0));
    functions::by_id(function).ok_or_else(missing)
}

fn eval_error(error: SqlError) -> SqlError {
    let mut converted = SqlError::new(sqlstate::INTERNAL_ERROR, error.0.message);
    (converted.0.state, converted.0.detail, converted.0.hint) = (error.0.state, error.0.detail, error.0.hint);
    converted
}

pub(crate) fn text(value: &Datum) -> &str {
    match value {
        Datum::Text(text) => text,
        _ => "",
    }
}

pub(crate) fn integer(value: &Datum) -> i64 {
    match value {
        Datum::Int2(value) => i64::from(*value),
        Datum::Int4(value) => i64::from(*value),
        Datum::Int8(value) => *value,
        Datum::Oid(value) => i64::from(*value),
        _ => 0,
    }
}

pub(crate) fn oid(value: &Datum) -> u32 {
    u32::try_from(integer(value)).unwrap_or(0)
}

pub(crate) fn flag(value: Option<&&Datum>, default: bool) -> bool {
    match value {
        Some(Datum::Bool(value)) => *value,
        _ => default,
    }
}

fn name_array(list: Vec<String>) -> Datum {
    Datum::array(SqlType::NAME, list.into_iter().map(Datum::text).collect())
}

impl Environment for Functions {
    fn call(&self, function: FunctionId, args: &[&Datum], ctx: &EvalContext<'_>) -> SqlResult<Datum> {
        let entry = builtin(function)?;
        if entry.strict && args.iter().any(|arg| arg.is_null()) {
            return Ok(Datum::Null);
        }
        if self.state.is_proxy() && !PROXY_FUNCTIONS.contains(&entry.source) {
            self.state.require_client()?;
        }
        let _as_owner = self.act_as_owner();
        let schema = |schema: &Oid| self.catalog.schema_by_oid(*schema).map(|schema| schema.name.clone());
        Ok(match entry.source {
            "current_user" => Datum::text(&*self.state.role().name),
            "session_user" => Datum::text(&*self.state.session_user().name),
            "system_user" => self.state.system_user.get().map_or(Datum::Null, |user| Datum::text(user.as_str())),
            "pg_input_is_valid" => Datum::Bool(self.input_error(text(args[0]), text(args[1]), ctx)?.is_none()),
            "pg_input_error_info" => input::error_info(self.input_error(text(args[0]), text(args[1]), ctx)?),
            "to_regtypemod" => self.type_modifier(text(args[0]))?,
            "current_database" => Datum::text(&*self.state.database.name),
            "current_schema" => match self.path().creation().as_ref().and_then(schema) {
                Some(name) => Datum::text(name),
                None => Datum::Null,
            },
            "current_schemas" => {
                let list = if flag(args.first(), false) { &self.path().schemas[..] } else { self.path().explicit() };
                name_array(list.iter().filter_map(schema).collect())
            }
            "pgsql_version" => Datum::text(format!(
                "PostgreSQL 15.0 (Cairn {}) on {}-{}, distributed",
                self.server.config.version,
                std::env::consts::ARCH,
                std::env::consts::OS
            )),
            "pg_backend_pid" => Datum::Int4(self.state.id as i32),
            // Each transaction has an id from its start.
            "pg_current_xact_id" | "pg_current_xact_id_if_assigned" => {
                if let Some(open) = self.state.open() {
                    open.handle.reveal_id();
                }
                Datum::Int8(self.state.txn().0 as i64)
            }
            "show_config_by_name" => self.current_setting(text(args[0]), false)?,
            "show_config_by_name_missing_ok" => self.current_setting(text(args[0]), flag(args.get(1), false))?,
            "set_config_by_name" if args[0].is_null() => {
                return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "SET requires parameter name"));
            }
            "set_config_by_name" => {
                let value = (!args[1].is_null()).then(|| text(args[1]));
                self.set_config(text(args[0]), value, flag(args.get(2), false))?
            }
            "currval_oid" => Datum::Int8(self.currval(Oid(oid(args[0]))).map_err(eval_error)?),
            "lastval" => Datum::Int8(self.lastval().map_err(eval_error)?),
            // Not strict: without a payload it is empty.
            "pg_notify" => {
                self.state.notify(text(args[0]), text(args[1]))?;
                Datum::text("")
            }
            "pg_notification_queue_usage" => Datum::Float8(self.server.channels.usage()),
            "setseed" => {
                if let Datum::Float8(seed) = args[0] {
                    self.state.random(|random| random.set_seed(*seed))?;
                }
                Datum::text("")
            }
            "checked_ctid" => {
                self.ctids.clone().unwrap_or_default().resolve(args[0], &self.catalog)?;
                args[0].clone()
            }
            "require_execute" => {
                self.principal().require(&Securable::Routine(Oid(oid(args[0]))), Privileges::EXECUTE)?;
                Datum::Bool(true)
            }
            "pg_event_trigger_table_rewrite_oid" => Datum::Oid(self.table_rewrite(entry.name)?.0.0),
            "pg_event_trigger_table_rewrite_reason" => Datum::Int4(self.table_rewrite(entry.name)?.1),
            "pg_extension_config_dump" => self.dump_with_extension(Oid(oid(args[0])), text(args[1]))?,
            "pg_trigger_depth" => Datum::Int4(self.trigger_depth.into()),
            "pg_is_in_recovery" => Datum::Bool(false),
            "inet_server_addr" => self.state.server_address.map(|address| inet(address.ip())).to_datum(),
            "inet_server_port" => self.state.server_address.map(|address| i32::from(address.port())).to_datum(),
            "inet_client_addr" => self.state.client_address.map(|address| inet(address.ip())).to_datum(),
            "inet_client_port" => self.state.client_address.map(|address| i32::from(address.port())).to_datum(),
            "current_query" => Datum::text(self.state.query()),
            "pg_postmaster_start_time" | "pg_conf_load_time" => Datum::TimestampTz(self.server.started_at),
            source => match self.call_catalog(source, args)? {
                Some(value) => value,
                None => {
                    return Err(SqlError::new(
                        sqlstate::FEATURE_NOT_SUPPORTED,
                        format!("function {} is not supported", entry.name),
                    ));
                }
            },
        })
    }

    fn oid_of_name(&self, kind: SqlType, name: &str) -> SqlResult<Option<u32>> {
        self.resolve_name_of(kind, name)
    }

    fn name_of_oid(&self, kind: SqlType, oid: u32) -> Option<String> {
        self.name_of(kind, oid)
    }

    fn definitions(&self) -> &dyn Definitions {
        self
    }

    fn at_statement_start(&self) -> Option<(&types::Settings, &dyn Environment)> {
        if !self.settings.have_changed() {
            return None;
        }
        let at_start: &Functions = self.at_start.get_or_init(|| {
            let (database, role) = (self.state.database.oid, self.state.role().oid);
            let settings = self.settings.unchanged(|schemas| self.catalog.search_path_of(database, role, schemas));
            Box::new(Functions { settings, ..self.with_catalog(self.catalog.clone()) })
        });
        Some((at_start.settings.eval(), at_start as &dyn Environment))
    }

    fn setting(&self, name: &str) -> Option<String> {
        self.state.settings(|settings| settings.show(name)).ok()
    }

    fn check_cancelled(&self) -> SqlResult<()> {
        self.state.cancel.check().map_err(eval_error)
    }

    fn client_encoding(&self) -> types::encoding::Converter {
        self.state.active().client_encoding
    }

    fn array_nulls(&self) -> bool {
        self.state.active().array_nulls
    }

    fn quotes_all_identifiers(&self) -> bool {
        self.state.active().quote_all_identifiers
    }

    fn random_u64(&self) -> SqlResult<u64> {
        Ok(self.server.config.env.random_u64())
    }

    fn seedable_random_u64(&self) -> SqlResult<u64> {
        self.state.require_client()?;
        self.state.random(|random| random.next_u64()).map_or_else(|| self.random_u64(), Ok)
    }

    fn ascending_time(&self, _ctx: &EvalContext<'_>) -> SqlResult<i64> {
        self.state.require_client()?;
        let mut last = self.state.uuid_time.lock();
        *last = self.server.now_micros().max(*last + 1);
        Ok(*last)
    }

    fn clock_time(&self, _ctx: &EvalContext<'_>) -> i64 {
        self.server.now_micros()
    }
}
