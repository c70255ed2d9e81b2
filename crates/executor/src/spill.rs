//! Temporary files for the rows that do not fit into an operator's memory.

use std::sync::Arc;

use env::Budget;
use txn::Scratch;

/// Where a node's queries put temporary files, and how large these may be together.
#[derive(Clone)]
pub struct SpillSpace {
    pub scratch: Arc<dyn Scratch>,
    pub quota: Budget,
}
