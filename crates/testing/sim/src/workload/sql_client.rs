//! A SQL session for workloads that need the outcome of a statement, and at most one value.

use std::sync::Arc;

use bytes::Bytes;
use env::BoxFuture;
use gateway::Server;
use planner::plan::Field;
use sql::SqlResult;
use sql::session::replication::Decoder;
use sql::session::{CopyFormat, Mark, Notice, Output, Session, Startup};
use types::{Datum, EvalContext, Row};

pub(super) struct SqlClient {
    pub session: Session,
}

impl SqlClient {
    pub async fn connect(server: &Arc<Server>) -> SqlResult<SqlClient> {
        SqlClient::connect_to(server, "cairn").await
    }

    pub async fn connect_to(server: &Arc<Server>, database: &str) -> SqlResult<SqlClient> {
        let startup = Startup { user: "root".into(), database: database.into(), ..Startup::default() };
        Ok(SqlClient { session: Session::connect(server, startup).await? })
    }

    pub async fn start_replication(&mut self, command: &str) -> SqlResult<Decoder> {
        let mut replication = self.session.begin_replication().await?;
        let streaming = self.session.replication_query(&mut replication, command, &mut LastText(None)).await?;
        Ok(streaming.expect("the command is START_REPLICATION").decoder)
    }

    /// Like [`SqlClient::run`], and returns the last text that the message has selected.
    pub async fn text(&mut self, text: &str) -> SqlResult<Option<String>> {
        let mut output = LastText(None);
        self.session.simple(text, &mut output).await?;
        Ok(output.0)
    }

    /// Runs one simple query message.
    pub async fn run(&mut self, text: &str) -> SqlResult<()> {
        self.session.simple(text, &mut LastText(None)).await
    }
}

/// Keeps the first value of the last row, if that is a text.
struct LastText(Option<String>);

fn done<'a, T: Send + 'a>(value: T) -> BoxFuture<'a, SqlResult<T>> {
    Box::pin(std::future::ready(Ok(value)))
}

impl Output for LastText {
    fn fields(&mut self, _: &[Field]) -> SqlResult<()> {
        Ok(())
    }

    fn rows<'a>(&'a mut self, _: &'a [Field], rows: &'a [Row], _: &'a EvalContext<'a>) -> BoxFuture<'a, SqlResult<()>> {
        if let Some(Datum::Text(text)) = rows.last().and_then(|row| row.first()) {
            self.0 = Some(str::to_owned(text));
        }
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
