//! Tokens, which tell the rows of a workload apart, so that an audit can count them. A sum would miss a lost row of value zero.
//!
//! The token of an acknowledged write is stored exactly once, that of a failed write never, and any other at most once. A workload that
//! deletes its rows keeps the tokens of their transactions in a table of its own.

use std::collections::BTreeSet;
use std::sync::Arc;

use env::sync::Mutex;
use sql::SqlResult;
use types::Datum;

use super::errors::PermittedErrors;
use super::sql_client::{SqlClient, in_session};
use crate::World;
use crate::gateway::Gateways;

/// Stands for the token in the text of a transaction.
const PLACEHOLDER: &str = "$token";

/// Cheap to clone.
#[derive(Clone)]
pub struct Tokens {
    world: World,
    errors: PermittedErrors,
    database: &'static str,
    /// Returns each stored token, as a `bigint`.
    query: Arc<str>,
    /// By token.
    writes: Arc<Mutex<Vec<Write>>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Write {
    Unknown,
    Failed,
    /// It was acknowledged, or an audit has seen it.
    Committed,
}

impl Tokens {
    pub(super) fn new(world: &World, errors: PermittedErrors, database: &'static str, query: &str) -> Tokens {
        Tokens { world: world.clone(), errors, database, query: query.into(), writes: Arc::default() }
    }

    /// Runs one simple query. If its text has `$token`, it is one transaction, which stores that once.
    pub(super) async fn run(&self, client: &mut SqlClient, text: &str) -> SqlResult<()> {
        if !text.contains(PLACEHOLDER) {
            return client.run(text).await;
        }
        let token = self.issue();
        let result = client.run(&text.replace(PLACEHOLDER, &token.to_string())).await;
        self.record(token, &result);
        result
    }

    /// Like [`Tokens::run`], in a new session. Returns `None` if the node is down, or crashes.
    pub(super) async fn run_once(&self, gateways: &Gateways, node: usize, text: &str) -> Option<SqlResult<()>> {
        let (tokens, text) = (self.clone(), text.to_owned());
        in_session(&self.world, self.errors, gateways, node, self.database, |client| {
            Box::pin(async move { tokens.run(client, &text).await })
        })
        .await
    }

    /// The token of a new write, whose outcome is unknown until it is recorded.
    pub(super) fn issue(&self) -> usize {
        let mut writes = self.writes.lock();
        writes.push(Write::Unknown);
        writes.len() - 1
    }

    /// Takes the result of the transaction that has written the token.
    pub(super) fn record(&self, token: usize, result: &SqlResult<()>) {
        // A session may be terminated just after its commit.
        const UNKNOWN: [&str; 2] = [sqlstate::STATEMENT_COMPLETION_UNKNOWN, sqlstate::ADMIN_SHUTDOWN];
        match result {
            Ok(()) => self.decide(token, Write::Committed),
            Err(error) if UNKNOWN.contains(&error.state()) => {}
            Err(_) => self.decide(token, Write::Failed),
        }
    }

    fn decide(&self, token: usize, outcome: Write) {
        let before = std::mem::replace(&mut self.writes.lock()[token], outcome);
        if before != Write::Unknown && before != outcome {
            self.world
                .violation(self.errors.invariant(), format!("token {token} is stored although its statement failed"));
        }
    }

    /// The number of writes that are known to have committed.
    pub(super) fn committed(&self) -> u64 {
        self.writes.lock().iter().filter(|write| **write == Write::Committed).count() as u64
    }

    /// Reads all tokens in a new session. Returns false if there was no response.
    pub async fn audit(&self, gateways: &Gateways, node: usize) -> bool {
        // Before the first write, the table may not exist.
        if self.writes.lock().is_empty() {
            return true;
        }
        let (Tokens { world, errors, database, .. }, tokens) = (self, self.clone());
        in_session(world, *errors, gateways, node, database, |client| Box::pin(tokens.count(client))).await
            == Some(Ok(()))
    }

    async fn count(self, client: &mut SqlClient) -> SqlResult<()> {
        let (before, mut stored) = (self.writes.lock().clone(), BTreeSet::new());
        for row in client.query(&self.query).await?.rows {
            let [Datum::Int8(token)] = row[..] else { panic!("a token is a bigint") };
            if !stored.insert(token as usize) {
                self.world.violation(self.errors.invariant(), format!("token {token} is stored twice"));
            }
            self.decide(token as usize, Write::Committed);
        }
        let is_lost = |token: &usize| before[*token] == Write::Committed && !stored.contains(token);
        let lost: Vec<usize> = (0..before.len()).filter(is_lost).collect();
        if !lost.is_empty() {
            self.world.violation(
                self.errors.invariant(),
                format!("the committed tokens {lost:?} are missing from: {}", self.query),
            );
        }
        Ok(())
    }
}
