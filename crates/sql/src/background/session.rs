//! A session without a client, in which a job runs SQL.

use std::sync::Arc;

use bytes::Bytes;
use catalog::{SqlError, SqlResult};
use env::BoxFuture;
use expr::{EvalContext, Row};
use planner::plan::Field;

use crate::session::{CopyFormat, Mark, Notice, Output, Server, Session, Startup};

/// They override the defaults of the role and the database, so that names and values mean the same everywhere.
const SETTINGS: [(&str, &str); 4] = [
    ("application_name", "cairn job"),
    ("datestyle", "ISO"),
    ("intervalstyle", "postgres"),
    ("default_transaction_isolation", "read committed"),
];

pub struct JobSession(Session);

/// What a job needs of a statement's result.
#[derive(Default)]
pub struct Outcome {
    /// The first value of the last row, as text.
    pub value: Option<String>,
    pub row_count: u64,
}

impl JobSession {
    /// The session belongs to `user` itself, so that a trigger cannot return to a more powerful role.
    pub async fn open(server: &Arc<Server>, user: &str, database: &str) -> SqlResult<JobSession> {
        let settings = SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let (user, database) = (user.to_owned(), database.to_owned());
        server.connect(Startup { user, database, settings, is_job: true, ..Startup::default() }).await.map(JobSession)
    }

    pub async fn run(&mut self, statement: &str) -> SqlResult<Outcome> {
        let mut outcome = Outcome::default();
        self.0.simple(statement, &mut outcome).await.map(|()| outcome)
    }
}

fn no_client<T>() -> SqlResult<T> {
    Err(SqlError::not_supported("COPY or a suspended portal in a job"))
}

impl Output for Outcome {
    fn rows<'a>(
        &'a mut self,
        fields: &'a [Field],
        rows: &'a [Row],
        ctx: &'a EvalContext<'a>,
    ) -> BoxFuture<'a, SqlResult<()>> {
        if let Some((field, value)) = fields.first().zip(rows.last().and_then(|row| row.first())) {
            self.value = (!value.is_null()).then(|| value.text_form(field.ty, ctx));
        }
        self.flush()
    }

    fn complete(&mut self, tag: &str) -> SqlResult<()> {
        self.row_count = tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0);
        Ok(())
    }

    fn fields(&mut self, _: &[Field]) -> SqlResult<()> {
        Ok(())
    }

    fn empty_query(&mut self) -> SqlResult<()> {
        Ok(())
    }

    fn notice(&mut self, _: &Notice) -> SqlResult<()> {
        Ok(())
    }

    fn parameter(&mut self, _: &str, _: &str) -> SqlResult<()> {
        Ok(())
    }

    fn flush(&mut self) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(async { Ok(()) })
    }

    fn mark(&self) -> Mark {
        Mark { sent: 0, waiting: 0 }
    }

    fn rewind(&mut self, _: Mark) -> bool {
        true
    }

    fn suspended(&mut self) -> SqlResult<()> {
        no_client()
    }

    fn copy_in(&mut self, _: CopyFormat, _: usize) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(async { no_client() })
    }

    fn copy_data(&mut self) -> BoxFuture<'_, SqlResult<Option<Bytes>>> {
        Box::pin(async { no_client() })
    }

    fn copy_out(&mut self, _: CopyFormat, _: usize) -> SqlResult<()> {
        no_client()
    }

    fn copy_out_data<'a>(&'a mut self, _: &'a [u8]) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async { no_client() })
    }

    fn copy_out_done(&mut self) -> SqlResult<()> {
        no_client()
    }
}
