//! Row-level security policies.

use std::sync::Arc;

use types::Oid;

use super::StoredQuery;

#[derive(Clone, Debug, PartialEq)]
pub struct PolicyDescriptor {
    pub oid: Oid,
    pub name: String,
    pub command: PolicyCommand,
    /// A row must satisfy one of the permissive policies, and all of the others.
    pub permissive: bool,
    /// It applies to the roles that have the privileges of one of these, which may be [`PUBLIC_ROLE`](super::PUBLIC_ROLE).
    pub roles: Vec<Oid>,
    /// The condition for existing rows. The text of each condition is a bare expression over the table's columns.
    pub using: Option<Arc<StoredQuery>>,
    /// The condition for new rows. Without one, `using` applies to them too.
    pub with_check: Option<Arc<StoredQuery>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyCommand {
    All,
    Select,
    Insert,
    Update,
    Delete,
}

impl PolicyDescriptor {
    pub fn conditions(&self) -> impl Iterator<Item = &Arc<StoredQuery>> {
        self.using.iter().chain(&self.with_check)
    }
}

impl PolicyCommand {
    /// The keyword, and the letter in `pg_policy.polcmd`.
    pub fn spelling(self) -> (&'static str, char) {
        match self {
            PolicyCommand::All => ("ALL", '*'),
            PolicyCommand::Select => ("SELECT", 'r'),
            PolicyCommand::Insert => ("INSERT", 'a'),
            PolicyCommand::Update => ("UPDATE", 'w'),
            PolicyCommand::Delete => ("DELETE", 'd'),
        }
    }
}
