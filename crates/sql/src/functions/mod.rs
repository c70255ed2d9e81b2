//! Functions that only a session can answer: who it is, its settings, sequences, the catalog.
//!
//! Evaluation never waits. A function that has to wait leaves a request here and stops the evaluation.
//! [`Functions::answer`] carries the request out, and the function finds the result when the expression is evaluated again
//! (`exec/eval.rs`).

mod catalog_info;
mod host;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use expr::{Datum, Environment, EvalContext, EvalError, EvalResult, FunctionId, Oid, SqlState, SqlType, functions};
use parking_lot::Mutex;

use self::catalog_info::size::{self, Extent};
use crate::session::advisory::{LockName, Scope, Wanted};
use crate::session::block::warning;
use crate::session::run::read_only_error;
use crate::session::sequence::StatementSequences;
use crate::session::signal::{self, Signal};
use crate::session::state::{Effect, SessionState};
use crate::session::{Active, Server, Sharing};
use crate::session::{neighbours, shared_snapshot};
use catalog::SqlError;
use catalog::SqlResult;
use catalog::sequence::SequenceState;
use catalog::{Catalog, SearchPath};
use executor::Context;

/// The session behind one statement.
pub(crate) struct Functions {
    pub server: Arc<Server>,
    pub state: Arc<SessionState>,
    pub catalog: Arc<Catalog>,
    pub active: Arc<Active>,
    pub sharing: Sharing,
    path: OnceLock<SearchPath>,
    pub(crate) sequences: Mutex<StatementSequences>,
    asks: Mutex<Asks>,
}

#[derive(Default)]
struct Asks {
    /// What an evaluation stopped for.
    waiting: Option<Ask>,
    /// Its result, until the next evaluation takes it.
    answer: Option<Datum>,
}

/// Something that takes time.
#[derive(Clone, Debug)]
enum Ask {
    NextValue(Oid),
    SetValue {
        sequence: Oid,
        value: i64,
        is_called: bool,
    },
    Sleep(Duration),
    /// The sessions that this one waits for.
    Blockers(u32),
    ExportSnapshot,
    StoredBytes(Vec<Extent>),
    AdvisoryLock(Wanted),
    AdvisoryUnlock {
        name: LockName,
        is_shared: bool,
    },
    AdvisoryUnlockAll,
    Signal {
        process: i32,
        signal: Signal,
        patience: Option<Duration>,
    },
}

impl Ask {
    /// What it leaves behind after a rollback. `nextval` is not counted, because repeating it only leaves a gap.
    fn effect(&self) -> Option<Effect> {
        match self {
            Ask::AdvisoryLock(_) => Some(Effect::AdvisoryLock),
            Ask::SetValue { .. } | Ask::AdvisoryUnlock { .. } | Ask::AdvisoryUnlockAll | Ask::Signal { .. } => {
                Some(Effect::Irreversible)
            }
            _ => None,
        }
    }

    /// What a read-only transaction may not do.
    fn writes(&self) -> Option<&'static str> {
        match self {
            Ask::NextValue(_) => Some("nextval()"),
            Ask::SetValue { .. } => Some("setval()"),
            _ => None,
        }
    }
}

/// The state of the error that stops an evaluation; never seen outside.
const WAITING: SqlState = SqlState::new("CWAIT");

impl Functions {
    pub fn new(server: Arc<Server>, state: Arc<SessionState>, catalog: Arc<Catalog>) -> Functions {
        Functions {
            server,
            active: state.active(),
            sharing: Sharing::default(),
            state,
            catalog,
            path: OnceLock::new(),
            sequences: Mutex::default(),
            asks: Mutex::default(),
        }
    }

    pub fn with_sharing(self, sharing: Sharing) -> Functions {
        Functions { sharing, ..self }
    }

    /// Where unqualified names are looked for.
    pub fn path(&self) -> &SearchPath {
        self.path.get_or_init(|| {
            let active = self.state.active();
            self.catalog.search_path(self.state.database.oid, &self.state.role().name, &active.search_path)
        })
    }

    pub fn is_waiting(&self, error: &EvalError) -> bool {
        error.0.state == WAITING
    }

    /// Drops a result that no evaluation has taken.
    pub fn forget_answer(&self) {
        self.asks.lock().answer = None;
    }

    /// Does what the evaluation stopped for.
    pub async fn answer(&self, ctx: &Context) -> SqlResult<()> {
        let ask = self.asks.lock().waiting.take();
        let Some(ask) = ask else {
            return Err(SqlError::new(sqlstate::INTERNAL_ERROR, "an evaluation stopped and asked for nothing"));
        };
        if let Some(what) = ask.writes().filter(|_| self.sharing.is_read_only()) {
            return Err(read_only_error(what));
        }
        if let Some(effect) = ask.effect() {
            self.state.note_effect(effect);
        }
        let answer = match ask {
            Ask::Sleep(duration) => {
                ctx.shared.env.sleep(duration).await;
                Datum::text("")
            }
            Ask::Blockers(session) => int4_array(Box::pin(neighbours::blockers(self.server.views(), session)).await?),
            Ask::ExportSnapshot => shared_snapshot::export(self, ctx)?,
            Ask::StoredBytes(extents) => Datum::Int8(Box::pin(size::measure(&self.server, ctx, &extents)).await?),
            Ask::AdvisoryLock(wanted) => {
                let timeout = self.state.active().lock_timeout;
                Datum::Bool(Box::pin(self.state.advisory.lock(&self.server, wanted, timeout, self.state.txn())).await?)
            }
            Ask::AdvisoryUnlock { name, is_shared } => {
                let had = Box::pin(self.state.advisory.unlock(&self.server, name, is_shared)).await?;
                if !had {
                    let mode = if is_shared { "ShareLock" } else { "ExclusiveLock" };
                    self.state.notice(warning(sqlstate::WARNING, format!("you don't own a lock of type {mode}")));
                }
                Datum::Bool(had)
            }
            Ask::AdvisoryUnlockAll => {
                self.state.advisory.unlock_all(&self.server).await?;
                Datum::text("")
            }
            Ask::Signal { process, signal, patience } => {
                let sent = Box::pin(signal::send(self, process, signal, patience)).await?;
                // It may have been for this very session.
                ctx.shared.cancel.check()?;
                Datum::Bool(sent)
            }
            Ask::NextValue(sequence) => Datum::Int8(self.nextval(ctx.txn(), sequence).await?),
            Ask::SetValue { sequence, value, is_called } => {
                Box::pin(self.setval(ctx.txn(), sequence, SequenceState { last_value: value, is_called })).await?;
                Datum::Int8(value)
            }
        };
        self.asks.lock().answer = Some(answer);
        Ok(())
    }

    /// The answer, or the error that stops the evaluation until it is there.
    fn ask(&self, ask: Ask) -> EvalResult<Datum> {
        let asks = &mut *self.asks.lock();
        if let Some(answer) = asks.answer.take() {
            return Ok(answer);
        }
        asks.waiting = Some(ask);
        let mut error = EvalError::new(sqlstate::INTERNAL_ERROR, "this function cannot be used here");
        error.0.state = WAITING;
        Err(error)
    }

    /// The total size of the extents.
    pub(crate) fn stored_bytes(&self, extents: Vec<Extent>) -> EvalResult<Datum> {
        self.ask(Ask::StoredBytes(extents))
    }

    /// `pg_[try_]advisory_[xact_]lock[_shared]`, `pg_advisory_unlock[_shared]`, with one number or two.
    fn advisory(&self, source: &str, args: &[&Datum]) -> EvalResult<Datum> {
        if source == "pg_advisory_unlock_all" {
            return self.ask(Ask::AdvisoryUnlockAll);
        }
        let (is_pair, number) = match args {
            [high, low] => (true, u64::from(integer(high) as u32) << 32 | u64::from(integer(low) as u32)),
            _ => (false, integer(args[0]) as u64),
        };
        let name = LockName { database: self.state.database.oid, is_pair, number };
        let is_shared = source.contains("_shared_");
        if source.starts_with("pg_advisory_unlock") {
            return self.ask(Ask::AdvisoryUnlock { name, is_shared });
        }
        let scope = if source.contains("_xact_") { Scope::Transaction } else { Scope::Session };
        let wait = !source.starts_with("pg_try_");
        let got = self.ask(Ask::AdvisoryLock(Wanted { name, is_shared, scope, wait }))?;
        Ok(if wait { Datum::text("") } else { got })
    }

    /// The rows of a set-returning function that only a session can answer.
    pub fn call_set(&self, function: FunctionId, args: &[&Datum]) -> SqlResult<Vec<expr::Row>> {
        let name = functions::by_id(function).map_or("", |entry| entry.name);
        if functions::by_id(function).is_some_and(|entry| entry.strict) && args.iter().any(|arg| arg.is_null()) {
            return Ok(Vec::new());
        }
        Err(SqlError::not_supported(format!("function {name}")))
    }

    fn sequence_named(&self, oid: u32) -> EvalResult<Oid> {
        let oid = Oid(oid);
        match self.catalog.table(oid) {
            Some(table) if matches!(table.kind, catalog::RelationKind::Sequence(_)) => Ok(oid),
            Some(table) => {
                Err(EvalError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" is not a sequence", table.name)))
            }
            None => Err(EvalError::new(sqlstate::UNDEFINED_TABLE, format!("relation with OID {oid} does not exist"))),
        }
    }

    fn sequence_name(&self, oid: Oid) -> String {
        self.catalog.table(oid).map_or_else(|| oid.to_string(), |table| table.name.clone())
    }

    fn currval(&self, oid: u32) -> EvalResult<Datum> {
        let sequence = self.sequence_named(oid)?;
        self.state.sequences(|sequences| sequences.currval(sequence)).map(Datum::Int8).ok_or_else(|| {
            let name = self.sequence_name(sequence);
            EvalError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("currval of sequence \"{name}\" is not yet defined in this session"),
            )
        })
    }

    fn current_setting(&self, name: &str, missing_ok: bool) -> EvalResult<Datum> {
        if let Some(value) = self.state.transaction_setting(name) {
            return Ok(Datum::text(value));
        }
        match self.state.settings(|settings| settings.show(name)) {
            Ok(value) => Ok(Datum::text(value)),
            Err(_) if missing_ok => Ok(Datum::Null),
            Err(error) => Err(EvalError::new(sqlstate::UNDEFINED_OBJECT, error.0.message)),
        }
    }

    fn set_config(&self, name: &str, value: Option<&str>, local: bool) -> EvalResult<Datum> {
        let set = match self.state.transaction_setting(name) {
            Some(now) if value.is_some_and(|value| now.eq_ignore_ascii_case(value)) => Ok(now.to_owned()),
            // The modes are the block's, and this statement has begun under them.
            Some(_) => {
                Err(SqlError::not_supported(format!("changing {name} by set_config")).with_hint("Use SET TRANSACTION."))
            }
            None => self.state.settings(|settings| {
                match value {
                    Some(value) => settings.set(&self.catalog, name, value, local)?,
                    None => settings.reset(name, local)?,
                }
                settings.show(name)
            }),
        };
        set.map(Datum::text).map_err(|error| {
            let mut out = EvalError::new(sqlstate::INTERNAL_ERROR, error.0.message);
            (out.0.state, out.0.detail, out.0.hint) = (error.0.state, error.0.detail, error.0.hint);
            out
        })
    }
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

fn int4_array(list: Vec<u32>) -> Datum {
    let elements: Vec<Datum> = list.into_iter().map(|value| Datum::Int4(value as i32)).collect();
    let dimensions = if elements.is_empty() { Vec::new() } else { vec![(elements.len() as i32, 1)] };
    Datum::Array(Arc::new(expr::ArrayValue { element: SqlType::INT4, dimensions, elements }))
}

fn elements(value: &Datum) -> &[Datum] {
    match value {
        Datum::Array(array) => &array.elements,
        _ => &[],
    }
}

fn names(list: Vec<String>) -> Datum {
    let elements: Vec<Datum> = list.into_iter().map(Datum::text).collect();
    let dimensions = if elements.is_empty() { Vec::new() } else { vec![(elements.len() as i32, 1)] };
    Datum::Array(Arc::new(expr::ArrayValue { element: SqlType::NAME, dimensions, elements }))
}

impl Environment for Functions {
    fn call(&self, function: FunctionId, args: &[&Datum], _ctx: &EvalContext<'_>) -> EvalResult<Datum> {
        let Some(entry) = functions::by_id(function) else {
            return Err(EvalError::new(
                sqlstate::UNDEFINED_FUNCTION,
                format!("function with OID {} does not exist", function.0),
            ));
        };
        if entry.strict && args.iter().any(|arg| arg.is_null()) {
            return Ok(Datum::Null);
        }
        let schema = |schema: &Oid| self.catalog.schema_by_oid(*schema).map(|schema| schema.name.clone());
        Ok(match entry.source {
            "current_user" => Datum::text(&*self.state.role().name),
            "session_user" => Datum::text(&*self.state.session_user().name),
            "current_database" => Datum::text(&*self.state.database.name),
            "current_schema" => match self.path().creation().as_ref().and_then(schema) {
                Some(name) => Datum::text(name),
                None => Datum::Null,
            },
            "current_schemas" => {
                let list = if flag(args.first(), false) { &self.path().schemas[..] } else { self.path().explicit() };
                names(list.iter().filter_map(schema).collect())
            }
            "pgsql_version" => Datum::text(format!(
                "PostgreSQL 15.0 (Cairn {}) on {}-{}, distributed",
                self.server.config.version,
                std::env::consts::ARCH,
                std::env::consts::OS
            )),
            "pg_backend_pid" => Datum::Int4(self.state.id as i32),
            // Each transaction has its number from the start.
            "pg_current_xact_id" | "pg_current_xact_id_if_assigned" => Datum::Int8(self.state.txn().0 as i64),
            "show_config_by_name" => self.current_setting(text(args[0]), false)?,
            "show_config_by_name_missing_ok" => self.current_setting(text(args[0]), flag(args.get(1), false))?,
            "set_config_by_name" if args[0].is_null() => {
                return Err(EvalError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "SET requires parameter name"));
            }
            "set_config_by_name" => {
                let value = (!args[1].is_null()).then(|| text(args[1]));
                self.set_config(text(args[0]), value, flag(args.get(2), false))?
            }
            "nextval_oid" => self.ask(Ask::NextValue(self.sequence_named(oid(args[0]))?))?,
            "currval_oid" => self.currval(oid(args[0]))?,
            "lastval" => match self.state.sequences(|sequences| sequences.lastval()) {
                Some((sequence, value)) if self.catalog.table(sequence).is_some() => Datum::Int8(value),
                _ => {
                    return Err(EvalError::new(
                        sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                        "lastval is not yet defined in this session",
                    ));
                }
            },
            "setval_oid" | "setval3_oid" => {
                let sequence = self.sequence_named(oid(args[0]))?;
                let is_called = flag(args.get(2), true);
                self.ask(Ask::SetValue { sequence, value: integer(args[1]), is_called })?
            }
            "pg_sleep" => {
                let seconds = match args[0] {
                    Datum::Float8(seconds) => seconds.clamp(0.0, 1e9),
                    _ => 0.0,
                };
                self.ask(Ask::Sleep(Duration::from_secs_f64(seconds)))?
            }
            "sql3935" => {
                let micros = match args[0] {
                    Datum::Interval(interval) => u64::try_from(interval.comparison_micros()).unwrap_or(0),
                    _ => 0,
                };
                self.ask(Ask::Sleep(Duration::from_micros(micros)))?
            }
            // Not strict: without a payload it is empty.
            "pg_notify" => {
                self.state.notify(text(args[0]), text(args[1]));
                Datum::text("")
            }
            "pg_notification_queue_usage" => Datum::Float8(self.server.channels.usage()),
            "pg_export_snapshot" => self.ask(Ask::ExportSnapshot)?,
            "pg_blocking_pids" => self.ask(Ask::Blockers(oid(args[0])))?,
            // Isolation tests ask whether one session waits for one of some others.
            "pg_isolation_test_session_is_blocked" => {
                let blockers = self.ask(Ask::Blockers(oid(args[0])))?;
                let others: Vec<i64> = elements(args[1]).iter().map(integer).collect();
                Datum::Bool(elements(&blockers).iter().any(|blocker| others.contains(&integer(blocker))))
            }
            "pg_cancel_backend" => {
                let process = integer(args[0]) as i32;
                self.ask(Ask::Signal { process, signal: Signal::Cancel, patience: None })?
            }
            "pg_terminate_backend" => {
                let process = integer(args[0]) as i32;
                let Ok(patience) = u64::try_from(args.get(1).map_or(0, |timeout| integer(timeout))) else {
                    return Err(EvalError::new(
                        sqlstate::NUMERIC_VALUE_OUT_OF_RANGE,
                        "\"timeout\" must not be negative",
                    ));
                };
                let patience = (patience > 0).then(|| Duration::from_millis(patience));
                self.ask(Ask::Signal { process, signal: Signal::Terminate, patience })?
            }
            source if source.starts_with("pg_advisory_") || source.starts_with("pg_try_advisory_") => {
                self.advisory(source, args)?
            }
            "pg_is_in_recovery" => Datum::Bool(false),
            "inet_client_addr" | "inet_server_addr" | "inet_server_port" => Datum::Null,
            "inet_client_port" => match self.state.client_address {
                Some(address) => Datum::Int4(i32::from(address.port())),
                None => Datum::Null,
            },
            source => match self.call_catalog(source, args)? {
                Some(value) => value,
                None => {
                    return Err(EvalError::new(
                        sqlstate::FEATURE_NOT_SUPPORTED,
                        format!("function {} is not supported", entry.name),
                    ));
                }
            },
        })
    }

    fn oid_of_name(&self, kind: SqlType, name: &str) -> EvalResult<Option<u32>> {
        let Some(parts) = crate::session::settings::split_qualified(name) else {
            return Err(EvalError::new(sqlstate::INVALID_NAME, format!("invalid name syntax: \"{name}\"")));
        };
        let (schema, last) = match &parts[..] {
            [name] => (None, name.as_str()),
            [schema, name] => (Some(schema.as_str()), name.as_str()),
            [database, schema, name] if **database == *self.state.database.name => {
                (Some(schema.as_str()), name.as_str())
            }
            _ => return Ok(None),
        };
        Ok(match kind {
            SqlType::REGCLASS => match self.catalog.resolve_name(self.path(), schema, last) {
                Some(catalog::Named::Relation(oid)) => Some(oid.0),
                Some(catalog::Named::Index { oid, .. }) => Some(oid.0),
                None => None,
            },
            SqlType::REGNAMESPACE => self.catalog.schema(self.state.database.oid, last).map(|schema| schema.oid.0),
            SqlType::REGROLE => self.catalog.role(last).map(|role| role.oid.0),
            _ => None,
        })
    }

    fn name_of_oid(&self, kind: SqlType, oid: u32) -> Option<String> {
        let oid = Oid(oid);
        let quote = |name: &str| self.quote_identifier(name);
        match kind {
            SqlType::REGCLASS => {
                let (schema, name) = match self.catalog.table(oid) {
                    Some(table) => (table.schema, table.name.as_str()),
                    None => {
                        let (table, index) = self.catalog.index(oid)?;
                        (table.schema, index.name.as_str())
                    }
                };
                if self.catalog.is_visible(self.path(), schema, name) {
                    return Some(quote(name));
                }
                let schema = self.catalog.schema_by_oid(schema)?;
                Some(format!("{}.{}", quote(&schema.name), quote(name)))
            }
            SqlType::REGNAMESPACE => self.catalog.schema_by_oid(oid).map(|schema| quote(&schema.name)),
            SqlType::REGROLE => self.catalog.role_by_oid(oid).map(|role| quote(&role.name)),
            _ => None,
        }
    }

    fn check_cancelled(&self) -> EvalResult<()> {
        self.state.watch.check().map_err(|error| {
            let mut cancelled = EvalError::new(sqlstate::QUERY_CANCELED, error.0.message);
            cancelled.0.state = error.0.state;
            cancelled
        })
    }

    fn array_nulls(&self) -> bool {
        self.state.active().array_nulls
    }

    fn quotes_all_identifiers(&self) -> bool {
        self.state.active().quote_all_identifiers
    }

    fn random_u64(&self) -> EvalResult<u64> {
        Ok(self.server.config.env.random_u64())
    }

    fn clock_time(&self, _ctx: &EvalContext<'_>) -> i64 {
        self.server.now_micros()
    }
}
