//! Plans for the writes of schema changes.

use catalog::Table;
use keyspace::IndexId;

use crate::plan::write::Operation;
use crate::plan::{Modify, Node, Plan};

/// A plan that stores the rows of `input`, which has the table's visible columns, without triggers and foreign key checks.
///
/// With `only_index`, the input has existing table rows, including the hidden row id, and only that index is written.
pub fn load_rows(table: &Table, input: Plan, only_index: Option<IndexId>) -> Plan {
    let operation = only_index.map_or(Operation::Load, Operation::BuildIndex);
    Plan::new(Node::Modify(Box::new(Modify::new(table.clone(), input, operation))), Vec::new())
}
