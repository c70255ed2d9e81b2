//! One client connection, in the terms of the wire protocol.
//!
//! `pgfront` calls a [`Session`] once per message and gives it an [`Output`] to stream into. The session turns messages
//! into statements and portals, and [`crate::statement`] runs them.
//!
//! [`Session::simple`] handles its own failures. When another method fails, the caller must call [`Session::fail`], skip
//! messages up to Sync, and then call [`Session::sync`].

mod admission;
mod drain;
mod extended;
mod forwarded;
mod function_call;
mod job;
mod login;
mod record;
mod redact;
pub mod replication;
mod run;
mod simple;
mod unknown_names;

use std::sync::Arc;
use std::time::Duration;

use env::BoxFuture;
pub use notifications::Notification;
use settings::Settings;
pub use sqlstate::Notice;
use sqlstate::{Severity, SqlError, SqlResult};
pub use syntax::ast::CopyFormat;

use self::admission::Admission;
pub use self::extended::Bind;
pub use self::forwarded::ProxySessions;
pub use self::job::{JobSession, Outcome};
pub use self::login::{MAX_CONNECTIONS_LIMIT, Startup};
pub use crate::statement::owner_settings::view_settings;
pub use crate::statement::{Formats, Mark, Output, ResultRows, ResultShape, TransactionStatus};
use crate::statement::{Placement, SessionContext, StatementContext, audit, transaction};

/// One connection. One task uses it at a time; others can only cancel its statement or terminate it.
pub struct Session {
    context: Arc<SessionContext>,
    admission: Admission,
    reported: Reported,
    sync_follows: bool,
    execute_follows: bool,
    cancel_key: u32,
    /// Reused for the tag of each CommandComplete.
    tag: String,
    /// Reused for the values of each Bind.
    spare_values: Vec<types::Datum>,
}

/// The values that the client has been sent in ParameterStatus messages.
#[derive(Clone)]
struct Reported {
    /// The generation of the settings when they were last compared.
    generation: u64,
    values: Vec<String>,
}

impl Session {
    /// Unique among the open sessions of the cluster: `pg_backend_pid()` and BackendKeyData.
    pub fn id(&self) -> u32 {
        self.context.state.id
    }

    /// Records how the client has proved that it is `user`, for SYSTEM_USER.
    pub fn note_authentication(&self, method: &str, user: &str) {
        let prefix = if method == "cert" { "CN=" } else { "" };
        if method != "trust" {
            self.context.state.system_user.get_or_init(|| format!("{method}:{prefix}{user}"));
        }
    }

    /// Records the encryption of the connection, for `pg_stat_ssl`.
    pub fn note_tls(&self, tls: gateway::Tls) {
        self.context.state.tls.get_or_init(|| tls);
    }

    /// The secret of BackendKeyData, for [`gateway::Server::cancel_query`].
    pub fn cancel_key(&self) -> u32 {
        self.cancel_key
    }

    /// Completes with the error for the client when an idle session is terminated.
    pub fn terminated(&self) -> impl Future<Output = SqlError> + Send + use<> {
        let cancel = self.context.state.cancel.clone();
        async move { cancel.terminated().await }
    }

    pub fn status(&self) -> TransactionStatus {
        match self.context.block(|block| (block.explicit, block.failed)) {
            Some((_, true)) => TransactionStatus::Failed,
            Some((true, _)) => TransactionStatus::InTransaction,
            _ => TransactionStatus::Idle,
        }
    }

    /// How long the client may stay idle now, and the error that ends the session afterwards.
    pub fn idle_limit(&self) -> Option<(Duration, SqlError)> {
        let limits = |settings: &mut Settings| (settings.active().idle_session, settings.active().idle_in_transaction);
        let (of_session, in_transaction) = self.context.state.settings(limits);
        of_session.or(in_transaction)?;
        let (limit, state, what) = match self.status() {
            TransactionStatus::Idle => (of_session?, sqlstate::IDLE_SESSION_TIMEOUT, "idle-session"),
            _ => (in_transaction?, sqlstate::IDLE_IN_TRANSACTION_SESSION_TIMEOUT, "idle-in-transaction"),
        };
        Some((limit, fatal(SqlError::new(state, format!("terminating connection due to {what} timeout")))))
    }

    /// The settings that ParameterStatus reports at startup. Changes go to [`Output::parameter`].
    pub fn parameters(&self) -> Vec<(String, String)> {
        let state = &self.context.state;
        state.settings(|settings| settings.reported().map(|(_, name, value)| (name.to_owned(), value)).collect())
    }

    /// Call before [`Session::execute`] if Sync is the next message and has arrived. A statement outside a transaction
    /// block can then commit, and be retried, before its result is sent.
    pub fn sync_follows(&mut self) {
        self.sync_follows = true;
    }

    /// Call before [`Session::parse`] if the following Execute has arrived. One timestamp then serves both, because it is
    /// fetched after the client has requested the execution.
    pub fn execute_follows(&mut self) {
        self.execute_follows = true;
    }

    /// False if the session can have no notifications, because it listens on no channel.
    pub fn is_listening(&self) -> bool {
        self.context.listener.is_listening()
    }

    /// Completes when [`Session::take_notifications`] may have something to return.
    pub fn notified(&self) -> impl Future<Output = ()> + Send + use<> {
        self.context.listener.notified()
    }

    /// Waits briefly for the notifications whose commit this node knows of, such as the session's own. PostgreSQL sends
    /// those before ReadyForQuery.
    pub async fn wait_for_delivery(&mut self) {
        self.context.listener.wait_for_delivery().await;
    }

    /// The notifications to send outside a transaction block. An error means that some were lost, and ends the session.
    pub fn take_notifications(&mut self) -> SqlResult<Vec<Notification>> {
        self.context.listener.take()
    }

    /// Handles Terminate, or the loss of the connection.
    pub fn close(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.context.portals.close_all();
            transaction::abort(&self.context).await;
        })
    }

    /// The last step for an error before the client gets it. `text` is the client's statement.
    fn failed(&self, error: SqlError, text: &str) -> SqlError {
        audit::failure(&self.context, &error, text);
        record::error_sent(&self.context.server, &self.context.state, &error, text);
        self.context.state.totals(|totals| {
            totals.errors += 1;
            totals.deadlocks += u64::from(error.state() == sqlstate::DEADLOCK_DETECTED);
        });
        redact::without_secrets(self.context.hide_values(error), text)
    }

    fn statement_context(&self, placement: Placement) -> StatementContext {
        StatementContext::top_level(&self.context, placement)
    }

    /// Sends pending notices, and the reported settings that have changed.
    fn report(&mut self, out: &mut dyn Output) -> SqlResult<()> {
        if self.context.state.has_news(self.reported.generation) { self.report_news(out) } else { Ok(()) }
    }

    #[cold]
    fn report_news(&mut self, out: &mut dyn Output) -> SqlResult<()> {
        let (state, reported) = (&self.context.state, &mut self.reported);
        transaction::update_timer(&self.context);
        for notice in state.take_notices() {
            out.notice(&notice)?;
        }
        let current: Vec<_> = state.settings(|settings| {
            let has_changed =
                std::mem::replace(&mut reported.generation, settings.generation()) != settings.generation();
            if has_changed { settings.reported().collect() } else { Vec::new() }
        });
        for ((_, name, value), known) in current.into_iter().zip(&mut reported.values) {
            if *known != value {
                out.parameter(name, &value)?;
                *known = value;
            }
        }
        Ok(())
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let SessionContext { server, state, portals, listener, .. } = &*self.context;
        // Running portals refer back to the session's context.
        portals.close_all();
        self.context.clear_caches();
        listener.stop();
        // The temporary tables of an open block were never committed. Those of an unfinished commit may have been.
        let catalog = &self.context.catalog;
        let held = if self.context.has_block() { catalog.before_transaction() } else { catalog.current() };
        server.release_temporary_tables(state.id, held);
        state.advisory.clone().close(server.locks.clone());
        server.sessions.remove(state);
    }
}

fn fatal(mut error: SqlError) -> SqlError {
    error.0.severity = Severity::Fatal;
    error
}
