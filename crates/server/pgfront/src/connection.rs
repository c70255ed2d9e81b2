//! The message loop of one connection.
//!
//! Responses are buffered until ReadyForQuery, or until no further input is waiting, so a thousand messages before one
//! Sync cost few writes. When a message of the extended protocol fails, its error is sent at once and messages up to the next Sync
//! are skipped.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use env::Env;
use futures::FutureExt;
use sql::session::replication::Replication;
use sql::session::{self, Formats, Output, ResultShape, Session, TransactionStatus};
use sql::{Severity, SqlError, SqlResult};
use tokio::io::{AsyncRead, AsyncWrite};
use types::Oid;

use crate::backend::{self, Signal, fatal};
use crate::front::Front;
use crate::frontend::{
    Bind, COPIED_BYTES_MAX, DESCRIBE_UNNAMED, EXECUTE_UNNAMED, FunctionCall, List, Message, Received, SYNC,
};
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

/// What ends the wait for a message.
enum Wakeup {
    Input(Result<(), WireError>),
    Notified,
    End(SqlError),
}

pub(crate) async fn run<S>(
    front: &Arc<Front>,
    wire: &Wire<S>,
    session: Session,
    replication: Option<Replication>,
    greeting: Vec<u8>,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let mut out = SocketOutput::new(wire.clone());
    out.greet(&session.parameters(), &greeting);
    let mut connection = Connection { front, wire, session, replication, out, skipping: false };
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
        // It stays registered, so that a wait for the client only has to poll it.
        let mut terminated = pin!(self.session.terminated());
        let mut received = Received::default();
        loop {
            let arrival = match self.wire.take_buffered(&mut received) {
                Ok(false) => self.receive(&mut received, terminated.as_mut()).await,
                arrival => arrival,
            };
            match arrival {
                Ok(true) => {}
                Ok(false) => continue,
                Err(WireError::Gone) => return,
                Err(WireError::Violation(violation)) => return self.die(violation.into()).await,
            }
            if self.skipping && !matches!(received.kind, b'S' | b'X') {
                continue;
            }
            match self.handle(received.kind, received.body()).await {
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

    /// Writes the buffered responses and waits for the next message. Returns false if it has buffered notifications instead.
    async fn receive(
        &mut self,
        received: &mut Received,
        mut terminated: Pin<&mut impl Future<Output = SqlError>>,
    ) -> Result<bool, WireError> {
        if !self.out.is_empty() {
            self.flush().await?;
        }
        let (wire, session) = (self.wire, &self.session);
        let mut timeout = session.idle_limit().map(|(limit, error)| (self.front.env.sleep(limit), error));
        // Inside a transaction block, notifications wait for its end.
        let is_notifiable = session.is_listening() && session.status() == TransactionStatus::Idle;
        let mut notified = is_notifiable.then(|| Box::pin(session.notified()));
        let wakeup = poll_fn(|cx| {
            if let Poll::Ready(input) = wire.poll_receive(cx, received) {
                return Poll::Ready(Wakeup::Input(input));
            }
            if let Poll::Ready(error) = terminated.as_mut().poll(cx) {
                return Poll::Ready(Wakeup::End(error));
            }
            if notified.as_mut().is_some_and(|notified| notified.poll_unpin(cx).is_ready()) {
                return Poll::Ready(Wakeup::Notified);
            }
            let Some((timer, error)) = &mut timeout else { return Poll::Pending };
            timer.poll_unpin(cx).map(|()| Wakeup::End(error.clone()))
        })
        .await;
        let error = match wakeup {
            Wakeup::Input(input) => return input.map(|()| true),
            Wakeup::Notified => match self.send_notifications() {
                Ok(()) => return Ok(false),
                Err(error) => error,
            },
            Wakeup::End(error) => error,
        };
        self.die(error).await;
        Err(WireError::Gone)
    }

    /// Writes the buffered responses. A client that does not read cannot keep a terminated session alive.
    async fn flush(&mut self) -> Result<(), WireError> {
        let session = &self.session;
        let terminated = pin!(async {
            session.terminated().await;
            Err(WireError::Gone)
        });
        first_of(pin!(self.out.write()), terminated).await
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

    async fn handle(&mut self, kind: u8, body: &[u8]) -> Next {
        let mut converted = Vec::new();
        let message = match self.out.transcoder.decode(kind, body, &mut converted) {
            Ok(message) => message,
            Err(error) => return self.malformed(kind, error).await,
        };
        let result = match message {
            Message::Query { text } => return self.query(text).await,
            Message::Sync => return self.sync().await,
            Message::Terminate => return Next::End,
            Message::Flush => return Next::Write,
            // What is left of a COPY that failed before its end.
            Message::CopyData | Message::CopyDone | Message::CopyFail { .. } => Ok(()),
            Message::Password => {
                return self.end(SqlError::new(sqlstate::PROTOCOL_VIOLATION, "unexpected password message"));
            }
            Message::FunctionCall(call) => return Box::pin(self.call_function(call)).await,
            Message::Parse { name, text, types } => self.parse(name, text, types).await,
            // A large message is freed before its statement runs.
            Message::Bind(bind) if body.len() > COPIED_BYTES_MAX => self.bind(&bind).await,
            Message::Bind(bind) => match self.bind_and_run(&bind).await {
                Ok(()) if self.wire.take_if_next(SYNC) => return self.sync().await,
                result => result,
            },
            Message::Describe { portal: false, name } => self.describe_statement(name).await,
            Message::Describe { portal: true, name } => self.describe_portal(name).await,
            Message::Execute { portal, rows_max } => self.execute(portal, rows_max).await,
            Message::Close { portal, name } => {
                if portal {
                    self.session.close_portal(name);
                } else {
                    self.session.close_statement(name);
                }
                backend::signal(self.out.buffer(), Signal::CloseComplete);
                Ok(())
            }
        };
        match result {
            Ok(()) => Next::Go,
            Err(error) => self.fail(error).await,
        }
    }

    async fn query(&mut self, text: &str) -> Next {
        let Connection { front, wire, session, out, .. } = self;
        let result = match &mut self.replication {
            None => watch(&front.env, wire, session.simple(text, out)).await,
            Some(state) => Box::pin(replication_query(&front.env, wire, session, state, out, text)).await,
        };
        if let Err(error) = result {
            backend::error(self.out.buffer(), &error);
            if error.0.severity == Severity::Fatal {
                return Next::End;
            }
        }
        self.ready().await
    }

    async fn call_function(&mut self, call: FunctionCall<'_>) -> Next {
        let (arguments, formats) = (call.arguments.to_list(), call.argument_formats.to_list());
        self.out.set_formats(Formats::All(call.result_format));
        self.out.is_function_call = true;
        let work = self.session.call_function(Oid(call.function), &arguments, &formats, &mut self.out);
        let result = watch(&self.front.env, self.wire, work).await;
        self.out.is_function_call = false;
        match result {
            Ok(()) => self.sync().await,
            Err(error) if error.0.severity == Severity::Fatal => self.fail(error).await,
            Err(error) => self.fail_and_sync(error).await,
        }
    }

    async fn parse(&mut self, name: &str, text: &str, types: &[[u8; 4]]) -> SqlResult<()> {
        let types: List<Oid> = types.iter().map(|oid| Oid(u32::from_be_bytes(*oid))).collect();
        if self.wire.execute_is_next() {
            self.session.execute_follows();
        }
        watch(&self.front.env, self.wire, self.session.parse(name, text, &types)).await?;
        backend::signal(self.out.buffer(), Signal::ParseComplete);
        Ok(())
    }

    /// Handles Bind, and the usual Describe and Execute if they have arrived with it.
    async fn bind_and_run(&mut self, bind: &Bind<'_>) -> SqlResult<()> {
        self.bind(bind).await?;
        if self.wire.take_if_next(DESCRIBE_UNNAMED) {
            self.describe_portal("").await?;
        }
        if self.wire.take_if_next(EXECUTE_UNNAMED) {
            self.execute("", 0).await?;
        }
        Ok(())
    }

    async fn bind(&mut self, bind: &Bind<'_>) -> SqlResult<()> {
        let mut params = List::new();
        bind.parameters.append_to(&mut params);
        let (param_formats, result_formats) = (bind.parameter_formats.to_list(), bind.result_formats.to_list());
        let bind = session::Bind {
            portal: bind.portal,
            statement: bind.statement,
            params: &params,
            param_formats: &param_formats,
            result_formats: &result_formats,
        };
        self.session.bind_message(&bind).await?;
        backend::signal(self.out.buffer(), Signal::BindComplete);
        Ok(())
    }

    async fn describe_portal(&mut self, name: &str) -> SqlResult<()> {
        let (shape, formats) = self.session.describe_portal(name).await?;
        self.describe(&shape, &formats);
        Ok(())
    }

    async fn describe_statement(&mut self, name: &str) -> SqlResult<()> {
        let (types, shape) = self.session.describe_statement(name).await?;
        backend::parameter_description(self.out.buffer(), &types);
        self.describe(&shape, &Formats::default());
        Ok(())
    }

    fn describe(&mut self, shape: &ResultShape, formats: &Formats) {
        let out = self.out.buffer();
        match (shape.fields(), shape) {
            (Some(fields), ResultShape::Planned(planned)) => {
                backend::kept_row_description(out, fields, formats, &planned.row_description);
            }
            (Some(fields), ResultShape::Command { .. }) => backend::row_description(out, fields, formats),
            (None, _) => backend::signal(out, Signal::NoData),
        }
    }

    async fn execute(&mut self, portal: &str, rows_max: u32) -> SqlResult<()> {
        self.out.expects_sync = self.wire.sync_is_next();
        if self.out.expects_sync {
            self.session.sync_follows();
        }
        let result = watch(&self.front.env, self.wire, self.session.execute(portal, rows_max, &mut self.out)).await;
        self.out.expects_sync = false;
        result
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
        if status == TransactionStatus::Idle && self.session.is_listening() {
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
    out.set_formats(Formats::default());
    let streaming = watch(env, wire, pin!(session.replication_query(state, text, out))).await?;
    let Some(streaming) = streaming else { return Ok(()) };
    replication::stream(env, wire, session, out, streaming, text).await
}

/// Runs a statement while watching for the client to disconnect. The statement is polled first, so that one that finishes
/// at once never touches the socket here. It is pinned by the caller, because moving it could copy kilobytes.
async fn watch<S, T>(env: &Env, wire: &Wire<S>, statement: impl Future<Output = SqlResult<T>> + Unpin) -> SqlResult<T>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let abandoned = pin!(async {
        wire.gone().await;
        env.sleep(DISCONNECT_GRACE).await;
        Err(fatal(SqlError::new(sqlstate::CONNECTION_FAILURE, "connection to client lost")))
    });
    first_of(statement, abandoned).await
}

/// The output of the future that completes first. `other` starts only once `work` has to wait.
fn first_of<T>(
    mut work: impl Future<Output = T> + Unpin,
    mut other: impl Future<Output = T> + Unpin,
) -> impl Future<Output = T> {
    poll_fn(move |cx| match work.poll_unpin(cx) {
        Poll::Pending => other.poll_unpin(cx),
        done => done,
    })
}
