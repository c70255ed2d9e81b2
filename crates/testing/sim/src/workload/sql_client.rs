//! A SQL session for workloads that need the outcome of a statement and not its rows.

use std::sync::Arc;

use bytes::Bytes;
use env::BoxFuture;
use planner::plan::Field;
use sql::SqlResult;
use sql::session::replication::Decoder;
use sql::session::{CopyFormat, Mark, Notice, Output, Server, Session, Startup};
use types::{EvalContext, Row};

pub(super) struct SqlClient {
    pub session: Session,
}

impl SqlClient {
    pub async fn connect(server: &Arc<Server>) -> SqlResult<SqlClient> {
        SqlClient::connect_to(server, "cairn").await
    }

    pub async fn connect_to(server: &Arc<Server>, database: &str) -> SqlResult<SqlClient> {
        let startup = Startup { user: "root".into(), database: database.into(), ..Startup::default() };
        Ok(SqlClient { session: server.connect(startup).await? })
    }

    pub async fn start_replication(&mut self, command: &str) -> SqlResult<Decoder> {
        let mut replication = self.session.begin_replication().await?;
        let streaming = self.session.replication_query(&mut replication, command, &mut Discard).await?;
        Ok(streaming.expect("the command is START_REPLICATION").decoder)
    }

    /// Runs one simple query message.
    pub async fn run(&mut self, text: &str) -> SqlResult<()> {
        self.session.simple(text, &mut Discard).await
    }
}

struct Discard;

fn done<'a, T: Send + 'a>(value: T) -> BoxFuture<'a, SqlResult<T>> {
    Box::pin(std::future::ready(Ok(value)))
}

impl Output for Discard {
    fn fields(&mut self, _: &[Field]) -> SqlResult<()> {
        Ok(())
    }

    fn rows<'a>(&'a mut self, _: &'a [Field], _: &'a [Row], _: &'a EvalContext<'a>) -> BoxFuture<'a, SqlResult<()>> {
        done(())
    }

    fn complete(&mut self, _: &str) -> SqlResult<()> {
        Ok(())
    }

    fn empty_query(&mut self) -> SqlResult<()> {
        Ok(())
    }

    fn suspended(&mut self) -> SqlResult<()> {
        Ok(())
    }

    fn notice(&mut self, _: &Notice) -> SqlResult<()> {
        Ok(())
    }

    fn parameter(&mut self, _: &str, _: &str) -> SqlResult<()> {
        Ok(())
    }

    fn copy_in(&mut self, _: CopyFormat, _: usize) -> BoxFuture<'_, SqlResult<()>> {
        done(())
    }

    fn copy_data(&mut self) -> BoxFuture<'_, SqlResult<Option<Bytes>>> {
        done(None)
    }

    fn copy_out(&mut self, _: CopyFormat, _: usize) -> SqlResult<()> {
        Ok(())
    }

    fn copy_out_data<'a>(&'a mut self, _: &'a [u8]) -> BoxFuture<'a, SqlResult<()>> {
        done(())
    }

    fn copy_out_done(&mut self) -> SqlResult<()> {
        Ok(())
    }

    fn flush(&mut self) -> BoxFuture<'_, SqlResult<()>> {
        done(())
    }

    fn mark(&self) -> Mark {
        Mark { sent: 0, waiting: 0 }
    }

    fn rewind(&mut self, _: Mark) -> bool {
        true
    }
}
