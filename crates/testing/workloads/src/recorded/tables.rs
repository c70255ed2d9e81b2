//! Runs the statements of a history workload on a real server.
//!
//! Each of the workload's tables is a SQL table. Its rows are read by primary key, by a secondary index or by a scan. A write
//! uses ON CONFLICT, or an UPDATE that is followed by an insert if there was no row.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use rand::Rng;
use rand::rngs::StdRng;

use super::Name;
use crate::history::sql::{self, Parameter};
use crate::history::{Body, Client, Isolation, Numbers, RowKey, Statement, Table, Transaction, Workload};
use crate::session::{Ended, Response, Session};

/// The SQL tables of a workload.
pub struct Schema {
    name: Name,
    tables: BTreeSet<Table>,
    /// The secondary index is unique if the workload expects duplicate keys.
    is_unique: bool,
    split_keys: Vec<RowKey>,
    more_split_keys: Vec<RowKey>,
}

impl Schema {
    pub(super) fn of<W: Workload>(name: Name) -> Schema {
        let (split_keys, more_split_keys) = (W::split_keys(), W::more_split_keys());
        let tables = more_split_keys.iter().map(|key| key.table).collect();
        Schema { name, tables, is_unique: W::ERRORS.contains(&sqlstate::UNIQUE_VIOLATION), split_keys, more_split_keys }
    }

    /// At least two.
    pub fn tables(&self) -> Vec<String> {
        self.tables.iter().map(|table| table_name(self.name, *table)).collect()
    }

    /// Statements that split a table among the rows in use.
    pub fn splits(&self) -> Vec<String> {
        self.more_split_keys.iter().map(|key| self.split_at(key)).collect()
    }

    pub(super) fn statements(&self) -> Vec<String> {
        let unique = if self.is_unique { "UNIQUE" } else { "" };
        let create = |table: String| {
            let (twin, key) = ("twin int GENERATED ALWAYS AS (major) STORED", "PRIMARY KEY (major, minor, part)");
            [
                format!("DROP TABLE IF EXISTS {table}"),
                format!("CREATE TABLE {table} ({}, {twin}, {key})", sql::COLUMNS),
                format!("CREATE {unique} INDEX {table}_twin ON {table} (twin, minor)"),
            ]
        };
        self.tables().into_iter().flat_map(create).chain(self.split_keys.iter().map(|key| self.split_at(key))).collect()
    }

    fn split_at(&self, key: &RowKey) -> String {
        let [_, major, minor] = sql::primary_key(key);
        format!("ALTER TABLE {} SPLIT AT VALUES ({major}, {minor})", table_name(self.name, key.table))
    }
}

fn table_name(name: Name, Table(number): Table) -> String {
    format!("history_{}_{number}", name.to_string().replace('-', "_"))
}

/// The client of one operation. The session's default isolation level must be `isolation`.
pub(super) struct Tables<'a> {
    name: Name,
    session: &'a Session,
    begin: String,
    /// What reads compare in place of the column `major`. It decides how they find their rows.
    major: &'static str,
    updates_first: bool,
    rng: &'a mut StdRng,
}

impl<'a> Tables<'a> {
    pub fn new(name: Name, session: &'a Session, isolation: Isolation, only_reads: bool, rng: &'a mut StdRng) -> Self {
        let access = if only_reads && rng.random() { " READ ONLY" } else { "" };
        let begin = format!("BEGIN ISOLATION LEVEL {}{access}", isolation.sql());
        let major = match rng.random_range(0..10) {
            0 => "twin",
            1 => "major + 0",
            _ => "major",
        };
        Tables { name, session, begin, major, updates_first: rng.random(), rng }
    }

    fn text(&self, statement: &Statement) -> String {
        let table = table_name(self.name, statement.table());
        let (text, values) = sql::statement(statement, &table, &format!("SELECT numbers FROM {table}"));
        let text = Parameter::substitute(&text, &values);
        let is_read = matches!(statement, Statement::Get { .. } | Statement::Scan(_));
        if is_read { text.replace("major = ", &format!("{} = ", self.major)) } else { text }
    }
}

fn numbers_of(response: &Response) -> Result<Vec<Numbers>, Ended> {
    let parse = |row: &Vec<String>| sql::parse(&row[0]).ok_or_else(|| Ended::Unknown(format!("a row holds {row:?}")));
    response.rows.iter().map(parse).collect()
}

impl Transaction for Tables<'_> {
    fn execute(&self, statement: Statement) -> BoxFuture<'_, Result<Vec<Numbers>, Ended>> {
        Box::pin(async move {
            if let Statement::GetAll(rows) = statement {
                let gets = rows.into_iter().map(|row| Statement::Get { row, locks: false });
                return Ok(Transaction::execute_all(self, gets.collect()).await?.concat());
            }
            let update = sql::update(&statement, &table_name(self.name, statement.table()));
            if let Some((text, values)) = update.filter(|_| self.updates_first)
                && self.session.query(&Parameter::substitute(&text, &values)).await?.affected > 0
            {
                return Ok(Vec::new());
            }
            numbers_of(&self.session.query(&self.text(&statement)).await?)
        })
    }
}

impl Client for Tables<'_> {
    async fn transact<T: Send + 'static>(&mut self, body: Body<T>) -> Result<(T, Option<u64>), Ended> {
        Ok((self.session.in_block(&self.begin, body(&*self)).await?, None))
    }

    async fn execute(&mut self, statement: Statement) -> Result<Vec<Numbers>, Ended> {
        if matches!(statement, Statement::GetAll(_)) || self.chance(0.3) {
            return self.session.in_block(&self.begin, Transaction::execute(&*self, statement)).await;
        }
        numbers_of(&self.session.single(&self.text(&statement)).await?)
    }

    async fn execute_all(&mut self, statements: Vec<Statement>) -> Result<Vec<Vec<Numbers>>, Ended> {
        self.session.in_block(&self.begin, Transaction::execute_all(&*self, statements)).await
    }

    fn chance(&mut self, probability: f64) -> bool {
        self.rng.random_bool(probability)
    }
}
