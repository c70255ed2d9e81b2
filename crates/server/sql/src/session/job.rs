//! What a background job needs of its session beyond the wire protocol.

use std::sync::Arc;

use catalog::Catalog;
use sqlstate::SqlResult;
use txn::Transaction;

use super::Session;
use crate::statement::{Placement, snapshot};

impl Session {
    /// Makes the triggers and stored expressions of a table run as its owner.
    pub(crate) fn run_code_as_owners(&self) {
        self.context.run_code_as_owners();
    }

    /// Begins a step of the open block, in which the caller reads and writes keys itself.
    pub(crate) async fn transaction(&self) -> SqlResult<(Arc<Transaction>, Arc<Catalog>)> {
        let step = snapshot::begin_statement(&self.statement_context(Placement::default())).await?;
        Ok((step.open.txn, step.catalog))
    }
}
