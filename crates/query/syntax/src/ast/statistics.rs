//! CREATE STATISTICS.

use super::*;

#[derive(Clone, Debug)]
pub struct CreateStatistics {
    pub name: Option<ObjectName>,
    pub if_not_exists: bool,
    /// Empty for all kinds.
    pub kinds: Vec<Name>,
    pub keys: Vec<IndexExpr>,
    pub table: ObjectName,
}
