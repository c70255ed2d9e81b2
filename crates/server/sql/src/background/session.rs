//! A session without a client, in which a job runs SQL.

use std::sync::Arc;

use bytes::Bytes;
use catalog::{Catalog, DatabaseDescriptor, RoleDescriptor, TableDescriptor};
use changes::subscribe::LocalSession;
use env::BoxFuture;
use futures::stream::{BoxStream, TryStreamExt};
use planner::plan::Field;
use sqlstate::{SqlError, SqlResult};
use txn::Transaction;
use types::{EvalContext, Oid, Row};

use crate::session::{CopyFormat, Mark, Notice, Output, Server, Session, Startup};

/// They override the defaults of the role and the database, so that names and values mean the same everywhere.
const SETTINGS: [(&str, &str); 8] = [
    // The owner of the database can set a default role, from which its code could return to the job's.
    ("role", "none"),
    ("application_name", "cairn job"),
    ("statement_timeout", "0"),
    ("transaction_timeout", "0"),
    ("datestyle", "ISO"),
    ("intervalstyle", "postgres"),
    ("default_transaction_isolation", "read committed"),
    // A role for bulk loads may have `replica`, under which its jobs would skip foreign keys and triggers.
    ("session_replication_role", "origin"),
];

pub struct JobSession(Session);

/// What a job needs of a statement's result.
#[derive(Default)]
pub struct Outcome {
    /// The first value of the last row, as text.
    pub value: Option<String>,
    pub row_count: u64,
}

/// Stands in for the client of a statement.
#[derive(Default)]
struct Client<'a> {
    outcome: Outcome,
    /// The data of COPY FROM STDIN.
    input: Option<BoxStream<'a, SqlResult<Bytes>>>,
}

impl JobSession {
    /// The session belongs to `user` itself, so that a trigger cannot return to a more powerful role.
    /// The `further` settings take precedence, and need no privilege.
    pub async fn open(
        server: &Arc<Server>,
        user: &RoleDescriptor,
        database: &DatabaseDescriptor,
        further: &[(&str, &str)],
    ) -> SqlResult<JobSession> {
        // The owner of the database can also set a default session user.
        let identity = [("session_authorization", user.name.as_str())];
        let settings = identity
            .iter()
            .chain(&SETTINGS)
            .chain(further)
            .map(|&(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        let startup = Startup {
            user: user.name.clone(),
            database: database.name.clone(),
            settings,
            is_job: true,
            ..Startup::default()
        };
        let session = server.connect(startup).await?;
        if !session.is_of(user.oid, database.oid) {
            let message = "the role or the database of the job was renamed";
            return Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, message));
        }
        Ok(JobSession(session))
    }

    /// A session of a table's owner, in the table's database.
    pub async fn of_owner(server: &Arc<Server>, catalog: &Catalog, table: &TableDescriptor) -> SqlResult<JobSession> {
        let (user, database) = owner_and_database(catalog, table)?;
        let mut session = JobSession::open(server, user, database, &[]).await?;
        if !catalog.has_trusted_search_path(table) {
            session.run("SET search_path = ''").await?;
        }
        Ok(session)
    }

    /// See [`Session::run_code_as_owners`].
    pub fn run_code_as_owners(&self) {
        self.0.run_code_as_owners();
    }

    pub async fn run(&mut self, statement: &str) -> SqlResult<Outcome> {
        let mut client = Client::default();
        self.0.simple(statement, &mut client).await.map(|()| client.outcome)
    }

    /// For work that is not a statement.
    pub fn inner(&self) -> &Session {
        &self.0
    }

    /// See [`Session::run_rewrite`].
    pub async fn run_rewrite(&mut self, job: &jobs::Job, statement: &str) -> SqlResult<()> {
        self.0.run_rewrite(job, statement, &mut Client::default()).await
    }

    /// Rolls back an open transaction.
    pub async fn close(self) {
        self.0.close().await;
    }
}

impl LocalSession for JobSession {
    fn id(&self) -> u32 {
        self.0.id()
    }

    fn pin_name(&self, catalog: &Catalog, table: Oid) {
        self.0.pin_name(catalog, table);
    }

    fn unpin_names(&self) {
        self.0.unpin_names();
    }

    fn run<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move { JobSession::run(self, sql).await.map(drop) })
    }

    fn prepare<'a>(&'a mut self, name: &'a str, sql: &'a str, parameters: &'a [Oid]) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(self.0.parse(name, sql, parameters))
    }

    fn execute<'a>(&'a mut self, name: &'a str, parameters: Vec<Option<Bytes>>) -> BoxFuture<'a, SqlResult<u64>> {
        Box::pin(async move {
            let mut client = Client::default();
            self.0.bind("", name, parameters, &[]).await?;
            self.0.execute("", 0, &mut client).await.map(|()| client.outcome.row_count)
        })
    }

    fn copy<'a>(&'a mut self, sql: &'a str, data: BoxStream<'a, SqlResult<Bytes>>) -> BoxFuture<'a, SqlResult<()>> {
        let mut client = Client { outcome: Outcome::default(), input: Some(data) };
        Box::pin(async move { self.0.simple(sql, &mut client).await })
    }

    fn transaction(&mut self) -> BoxFuture<'_, SqlResult<(Arc<Transaction>, Arc<Catalog>)>> {
        Box::pin(self.0.transaction())
    }
}

/// The names of the table's owner and database.
pub fn login(catalog: &Catalog, table: &TableDescriptor) -> SqlResult<(String, String)> {
    owner_and_database(catalog, table).map(|(owner, database)| (owner.name.clone(), database.name.clone()))
}

pub fn owner_and_database<'c>(
    catalog: &'c Catalog,
    table: &TableDescriptor,
) -> SqlResult<(&'c Arc<RoleDescriptor>, &'c Arc<DatabaseDescriptor>)> {
    let found = catalog.role_by_oid(table.owner).zip(catalog.database_by_oid(table.database));
    found.ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "a table has no owner or no database"))
}

fn no_client<T>() -> SqlResult<T> {
    Err(SqlError::not_supported("COPY or a suspended portal in a job"))
}

impl Output for Client<'_> {
    fn rows<'a>(
        &'a mut self,
        fields: &'a [Field],
        rows: &'a [Row],
        ctx: &'a EvalContext<'a>,
    ) -> BoxFuture<'a, SqlResult<()>> {
        if let Some((field, value)) = fields.first().zip(rows.last().and_then(|row| row.first())) {
            match (!value.is_null()).then(|| value.text_form(field.ty, ctx)).transpose() {
                Ok(text) => self.outcome.value = text,
                Err(error) => return Box::pin(std::future::ready(Err(error))),
            }
        }
        self.flush()
    }

    fn complete(&mut self, tag: &str) -> SqlResult<()> {
        self.outcome.row_count = tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0);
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
        self.flush()
    }

    fn copy_data(&mut self) -> BoxFuture<'_, SqlResult<Option<Bytes>>> {
        Box::pin(async {
            match &mut self.input {
                Some(input) => input.try_next().await,
                None => no_client(),
            }
        })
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
