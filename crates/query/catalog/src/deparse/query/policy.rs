//! The conditions of policies, as `pg_get_expr` prints them.

use sqlstate::SqlResult;

use crate::deparse::Deparser;
use crate::descriptor::{Referent, StoredQuery, TableDescriptor};

impl Deparser<'_> {
    pub fn policy_condition(self, stored: &StoredQuery, table: &TableDescriptor) -> SqlResult<String> {
        let (Ok(condition), Some(Referent::Relation(bound)), Some(Referent::Column(named))) = (
            syntax::parse_expression(&stored.text),
            stored.referent(StoredQuery::POLICY_TABLE_POSITION),
            stored.referent(StoredQuery::POLICY_TABLE_NAME_POSITION),
        ) else {
            return Ok(stored.text.clone());
        };
        let range = named.qualifier.as_ref().unwrap_or(&table.name);
        self.print_query(stored, |writer| {
            writer.naming.targets.insert(table.oid);
            writer.naming.add_relation(table, bound, range, false);
            writer.naming.fixed = Some((range.clone(), Some(table.oid)));
            writer.ranges = vec![(range.clone(), Some(table.oid))];
            writer.has_implicit_range = true;
            writer.expr(&condition);
        })
    }
}
