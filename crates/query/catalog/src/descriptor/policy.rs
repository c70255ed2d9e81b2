//! Row-level security policies.

use std::sync::Arc;

pub use syntax::ast::PolicyCommand;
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

impl PolicyDescriptor {
    pub fn conditions(&self) -> impl Iterator<Item = &Arc<StoredQuery>> {
        self.using.iter().chain(&self.with_check)
    }
}
