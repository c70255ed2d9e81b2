//! The message loop of one connection.
//!
//! Responses are buffered until ReadyForQuery, or until no further input is waiting, so a thousand messages before one
//! Sync cost few writes. When a message of the extended protocol fails, its error is sent at once and messages up to the next Sync
//! are skipped.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use env::Env;
use futures::FutureExt;
use pgwire::messages::data::{NoData, ParameterDescription};
use pgwire::messages::extendedquery::{BindComplete, CloseComplete, ParseComplete};
use sql::session::replication::Replication;
use sql::session::{ResultShape, Session, TransactionStatus};
use sql::{Severity, SqlError, SqlResult};
use tokio::io::{AsyncRead, AsyncWrite};
use types::Oid;

use crate::backend::{self, Formats, fatal};
use crate::front::Front;
use crate::frontend::{self, Bind, FunctionCall, Message};
use crate::output::SocketOutput;
use crate::replication;
use crate::wire::{Wire, WireError};

/// How long a statement continues after the end of its client's input. A client may close its socket right after a
/// write, or close only its sending half and still read. But an abandoned statement must not keep its locks
/// indefinitely.
const DISCONNECT_GRACE: Duration = Duration::from_secs(5);

struct Connection<'a, S> {
    front: &'a Front,
    wire: &'a Wire<S>,
    session: Session,
    /// On a connection with `replication=database`.
    replication: Option<Replication>,
    out: SocketOutput<S>,
    /// Result formats of open portals by name, each with the portal's serial number, unless they are all text.
    formats: BTreeMap<String, (u64, Formats)>,
    /// The length of `formats` after the last removal of closed portals.
    formats_kept: usize,
    /// An extended-protocol message failed: skip until Sync.
    skipping: bool,
}

/// What the loop does next.
#[derive(PartialEq, Eq)]
enum Next {
    Go,
    /// Write the buffered responses even if more input is waiting.
    Write,
    End,
}

pub(crate) async fn run<S>(
    front: &Arc<Front>,
    wire: &Wire<S>,
    session: Session,
    replication: Option<Replication>,
    greeting: bytes::BytesMut,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let mut out = SocketOutput::new(wire.clone());
    out.greet(&session.parameters(), &greeting);
    let mut connection = Connection {
        front,
        wire,
        session,
        replication,
        out,
        formats: BTreeMap::new(),
        formats_kept: 0,
        skipping: false,
    };
    backend::ready_for_query(connection.out.buffer(), TransactionStatus::Idle);
    // A statement that panics ends its session, not the node.
    let ended = AssertUnwindSafe(connection.serve()).catch_unwind().await;
    if let Err(payload) = ended {
        // A checkpoint outside every scope unwinds with its error as a last resort.
        let error = payload.downcast::<SqlError>().map(|error| *error).unwrap_or_else(|_| {
            tracing::error!("a session ended by a panic");
            SqlError::new(sqlstate::INTERNAL_ERROR, "terminating connection because of an internal error")
                .with_hint("Please report it. The server log has the details.")
        });
        connection.die(error).await;
    }
    connection.session.close().await;
}

impl<S> Connection<'_, S>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    async fn serve(&mut self) {
        loop {
            let frame = match self.next_frame().await {
                Ok(Some(frame)) => frame,
                Ok(None) => continue,
                Err(WireError::Gone) => return,
                Err(WireError::Violation(violation)) => return self.die(violation.into()).await,
            };
            let kind = frame.kind;
            if self.skipping && !matches!(kind, b'S' | b'X') {
                continue;
            }
            let next = match self.out.transcoder.decode(frame) {
                Ok(message) => self.handle(message).await,
                Err(error) => self.malformed(kind, error).await,
            };
            match next {
                Next::Go if !self.out.is_large() => {}
                Next::Go | Next::Write => {
                    if self.flush().await.is_err() {
                        return;
                    }
                }
                Next::End => {
                    let _client_may_be_gone = self.flush().await;
                    return;
                }
            }
        }
    }

    /// The next message. Buffered responses are written before it waits for one. `None` means that the caller must poll
    /// again.
    async fn next_frame(&mut self) -> Result<Option<frontend::Frame>, WireError> {
        if let Some(frame) = self.wire.buffered_frame()? {
            return Ok(Some(frame));
        }
        self.flush().await?;
        let env = &self.front.env;
        let (limit, too_long) = self.session.idle_limit().unzip();
        let over = async {
            match limit {
                Some(limit) => env.sleep(limit).await,
                None => std::future::pending().await,
            }
        };
        // Inside a transaction block, notifications wait for its end.
        let is_idle = self.session.status() == TransactionStatus::Idle;
        let (terminated, notified) = (self.session.terminated(), self.session.notified());
        let error = tokio::select! {
            biased;
            frame = self.wire.frame() => return frame.map(Some),
            error = terminated => Some(error),
            () = notified, if is_idle => match self.send_notifications() {
                Ok(()) => return Ok(None),
                Err(error) => Some(error),
            },
            () = over => too_long,
        };
        if let Some(error) = error {
            self.die(error).await;
        }
        Err(WireError::Gone)
    }

    /// Writes the buffered responses. A client that does not read cannot keep a terminated session alive.
    async fn flush(&mut self) -> Result<(), WireError> {
        let session = &self.session;
        tokio::select! {
            biased;
            written = self.out.write() => written,
            _ = async { session.terminated().await } => Err(WireError::Gone),
        }
    }

    /// Fails a message whose body cannot be decoded. Its length was valid, so the next message can be read.
    async fn malformed(&mut self, kind: u8, error: SqlError) -> Next {
        match kind {
            b'Q' | b'S' | b'F' => self.fail_and_sync(error).await,
            // The rest of a COPY that has already failed.
            b'c' | b'f' => Next::Go,
            _ => self.fail(error).await,
        }
    }

    async fn handle(&mut self, message: Message) -> Next {
        match message {
            Message::Query { text } => self.query(text).await,
            Message::Sync => self.sync().await,
            Message::Terminate => Next::End,
            Message::Flush => Next::Write,
            // What is left of a COPY that failed before its end.
            Message::CopyData(_) | Message::CopyDone | Message::CopyFail { .. } => Next::Go,
            Message::Password(_) => {
                self.end(SqlError::new(sqlstate::PROTOCOL_VIOLATION, "unexpected password message"))
            }
            Message::FunctionCall(call) => Box::pin(self.call_function(call)).await,
            Message::Parse { name, text, types } => {
                let types: Vec<Oid> = types.into_iter().map(Oid).collect();
                if self.wire.execute_is_next() {
                    self.session.execute_follows();
                }
                let result = watch(&self.front.env, self.wire, pin!(self.session.parse(&name, &text, &types))).await;
                self.acknowledge(result, ParseComplete::new()).await
            }
            Message::Bind(bind) => {
                let result = self.bind(bind).await;
                self.acknowledge(result, BindComplete::new()).await
            }
            Message::Describe { portal: false, name } => self.describe_statement(&name).await,
            Message::Describe { portal: true, name } => self.describe_portal(&name).await,
            Message::Execute { portal, rows_max } => self.execute(&portal, rows_max).await,
            Message::Close { portal, name } => {
                if portal {
                    self.formats.remove(&name);
                    self.session.close_portal(&name);
                } else {
                    self.session.close_statement(&name);
                }
                self.acknowledge(Ok(()), CloseComplete::new()).await
            }
        }
    }

    async fn query(&mut self, text: String) -> Next {
        self.out.formats = Formats::default();
        let Connection { front, wire, session, out, .. } = self;
        let result = match &mut self.replication {
            None => watch(&front.env, wire, pin!(session.simple(&text, out))).await,
            Some(state) => Box::pin(replication_query(&front.env, wire, session, state, out, &text)).await,
        };
        if let Err(error) = result {
            backend::error(self.out.buffer(), &error);
            if error.0.severity == Severity::Fatal {
                return Next::End;
            }
        }
        self.ready().await
    }

    async fn call_function(&mut self, call: FunctionCall) -> Next {
        let FunctionCall { function, argument_formats, arguments, result_format } = call;
        (self.out.formats, self.out.is_function_call) = (Formats(vec![result_format]), true);
        let work = self.session.call_function(Oid(function), &arguments, &argument_formats, &mut self.out);
        let result = watch(&self.front.env, self.wire, pin!(work)).await;
        self.out.is_function_call = false;
        match result {
            Ok(()) => self.sync().await,
            Err(error) if error.0.severity == Severity::Fatal => self.fail(error).await,
            Err(error) => self.fail_and_sync(error).await,
        }
    }

    async fn bind(&mut self, bind: Bind) -> SqlResult<()> {
        let Bind { portal, statement, parameter_formats, parameters, result_formats } = bind;
        self.session.bind(&portal, &statement, parameters, &parameter_formats).await?;
        if result_formats.len() > 1 {
            let columns = self.session.describe_portal(&portal).await?.fields().map_or(0, <[_]>::len);
            if result_formats.len() != columns {
                self.session.close_portal(&portal);
                let message =
                    format!("bind message has {} result formats but query has {columns} columns", result_formats.len());
                return Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, message));
            }
        }
        if result_formats.iter().all(|format| *format == 0) {
            self.formats.remove(&portal);
        } else if let Some(serial) = self.session.portal_serial(&portal) {
            // Portals also end without a Close message, as in a rollback to a savepoint.
            if self.formats.len() > 2 * self.formats_kept {
                self.forget_closed_portals();
            }
            self.formats.insert(portal, (serial, Formats(result_formats)));
        }
        Ok(())
    }

    /// A cursor may have taken the name of a portal that has ended without a Close message.
    fn formats_of(&self, portal: &str) -> Formats {
        match self.formats.get(portal) {
            Some((serial, formats)) if self.session.portal_serial(portal) == Some(*serial) => formats.clone(),
            _ => Formats::default(),
        }
    }

    fn forget_closed_portals(&mut self) {
        self.formats.retain(|name, (serial, _)| self.session.portal_serial(name) == Some(*serial));
        self.formats_kept = self.formats.len();
    }

    async fn describe_statement(&mut self, name: &str) -> Next {
        match self.session.describe_statement(name).await {
            Ok((types, shape)) => {
                let types: Vec<u32> = types.iter().map(|oid| oid.0).collect();
                backend::put(self.out.buffer(), &ParameterDescription::new(types));
                self.describe(&shape, &Formats::default())
            }
            Err(error) => self.fail(error).await,
        }
    }

    async fn describe_portal(&mut self, name: &str) -> Next {
        match self.session.describe_portal(name).await {
            Ok(shape) => self.describe(&shape, &self.formats_of(name)),
            Err(error) => self.fail(error).await,
        }
    }

    fn describe(&mut self, shape: &ResultShape, formats: &Formats) -> Next {
        match shape.fields() {
            Some(fields) => backend::row_description(self.out.buffer(), fields, formats),
            None => backend::put(self.out.buffer(), &NoData::new()),
        }
        Next::Go
    }

    async fn execute(&mut self, portal: &str, rows_max: u32) -> Next {
        self.out.formats = self.formats_of(portal);
        self.out.expects_sync = self.wire.sync_is_next();
        if self.out.expects_sync {
            self.session.sync_follows();
        }
        let result =
            watch(&self.front.env, self.wire, pin!(self.session.execute(portal, rows_max, &mut self.out))).await;
        self.out.expects_sync = false;
        match result {
            Ok(()) => Next::Go,
            Err(error) => self.fail(error).await,
        }
    }

    async fn sync(&mut self) -> Next {
        self.skipping = false;
        let result = watch(&self.front.env, self.wire, pin!(self.session.sync(&mut self.out))).await;
        if let Err(error) = result {
            backend::error(self.out.buffer(), &error);
            // An abandoned commit has not finished its deferred checks, so no later message may complete it.
            if error.0.severity == Severity::Fatal {
                return Next::End;
            }
        }
        self.ready().await
    }

    async fn acknowledge(&mut self, result: SqlResult<()>, message: impl pgwire::messages::Message) -> Next {
        match result {
            Ok(()) => {
                backend::put(self.out.buffer(), &message);
                Next::Go
            }
            Err(error) => self.fail(error).await,
        }
    }

    /// A message of the extended protocol failed: its error is written at once, the rest up to Sync is skipped.
    async fn fail(&mut self, error: SqlError) -> Next {
        self.skipping = true;
        self.session.fail().await;
        backend::error(self.out.buffer(), &error);
        if error.0.severity == Severity::Fatal { Next::End } else { Next::Write }
    }

    /// Fails a message that no Sync follows.
    async fn fail_and_sync(&mut self, error: SqlError) -> Next {
        self.fail(error).await;
        self.sync().await
    }

    fn end(&mut self, error: SqlError) -> Next {
        backend::error(self.out.buffer(), &fatal(error));
        Next::End
    }

    async fn die(&mut self, error: SqlError) {
        self.end(error);
        let _client_may_be_gone = self.flush().await;
    }

    /// ReadyForQuery, after pending notifications if no transaction block is open. It is written at once, as in PostgreSQL,
    /// because the next statement of a pipeline may run for long.
    async fn ready(&mut self) -> Next {
        let status = self.session.status();
        if status == TransactionStatus::Idle {
            self.forget_closed_portals();
            self.session.wait_for_delivery().await;
            if let Err(error) = self.send_notifications() {
                return self.end(error);
            }
        }
        backend::ready_for_query(self.out.buffer(), status);
        Next::Write
    }

    fn send_notifications(&mut self) -> SqlResult<()> {
        for notification in self.session.take_notifications()? {
            backend::notification(self.out.buffer(), &notification);
        }
        Ok(())
    }
}

async fn replication_query<S: AsyncRead + AsyncWrite + Unpin + Send>(
    env: &Env,
    wire: &Wire<S>,
    session: &mut Session,
    state: &mut Replication,
    out: &mut SocketOutput<S>,
    text: &str,
) -> SqlResult<()> {
    let streaming = watch(env, wire, pin!(session.replication_query(state, text, out))).await?;
    let Some(streaming) = streaming else { return Ok(()) };
    replication::stream(env, wire, session, out, streaming, text).await
}

/// Runs a statement while watching for the client to disconnect. The statement is polled first, so that one that finishes
/// at once never touches the socket here. It is pinned by the caller, because moving it would copy kilobytes.
async fn watch<S, T>(env: &Env, wire: &Wire<S>, statement: Pin<&mut impl Future<Output = SqlResult<T>>>) -> SqlResult<T>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let abandoned = async {
        wire.gone().await;
        env.sleep(DISCONNECT_GRACE).await;
    };
    tokio::select! {
        biased;
        result = statement => result,
        () = abandoned => Err(fatal(SqlError::new(sqlstate::CONNECTION_FAILURE, "connection to client lost"))),
    }
}
