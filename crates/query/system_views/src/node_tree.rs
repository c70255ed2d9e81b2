//! Values of type `pg_node_tree`, such as `pg_attrdef.adbin`.
//!
//! PostgreSQL's are serialised expression trees, which clients only pass to `pg_get_expr`. Here the value names the
//! expression, and `pg_get_expr` prints it from the catalog.

use catalog::{ColumnDescriptor, Deparser, TableDescriptor};
use sqlstate::SqlResult;
use types::{Datum, Oid};

use crate::row::ToDatum;

#[derive(Clone, Copy)]
pub enum NodeTree {
    /// Of a table and an attribute number.
    Default(Oid, i16),
    /// Of a constraint.
    Check(Oid),
    IndexKeys(Oid),
    IndexPredicate(Oid),
    StatisticsKeys(Oid),
    TriggerCondition(Oid),
    PartitionKeys(Oid),
    PartitionBound(Oid),
    DomainDefault(Oid),
    ArgumentDefaults(Oid),
    PolicyUsing(Oid),
    PolicyCheck(Oid),
    /// Of a row of `pg_publication_rel`.
    RowFilter(Oid),
    /// Of a routine. `pg_get_expr` cannot print it.
    Query(Oid),
}

impl ToDatum for NodeTree {
    fn to_datum(self) -> Datum {
        let (tag, oid) = match self {
            NodeTree::Default(table, attnum) => return Datum::text(format!("{{DEFAULT {table} {attnum}}}")),
            NodeTree::Check(oid) => ("CHECK", oid),
            NodeTree::IndexKeys(oid) => ("INDEXKEYS", oid),
            NodeTree::IndexPredicate(oid) => ("INDEXPREDICATE", oid),
            NodeTree::StatisticsKeys(oid) => ("STATISTICSKEYS", oid),
            NodeTree::TriggerCondition(oid) => ("TRIGGERCONDITION", oid),
            NodeTree::PartitionKeys(oid) => ("PARTITIONKEYS", oid),
            NodeTree::PartitionBound(oid) => ("PARTITIONBOUND", oid),
            NodeTree::DomainDefault(oid) => ("DOMAINDEFAULT", oid),
            NodeTree::ArgumentDefaults(oid) => ("ARGUMENTDEFAULTS", oid),
            NodeTree::PolicyUsing(oid) => ("POLICYUSING", oid),
            NodeTree::PolicyCheck(oid) => ("POLICYCHECK", oid),
            NodeTree::RowFilter(oid) => ("ROWFILTER", oid),
            NodeTree::Query(oid) => ("QUERY", oid),
        };
        Datum::text(format!("{{{tag} {oid}}}"))
    }
}

impl NodeTree {
    pub fn parse(text: &str) -> Option<NodeTree> {
        let mut words = text.strip_prefix('{')?.strip_suffix('}')?.split(' ');
        let (tag, oid) = (words.next()?, Oid(words.next()?.parse().ok()?));
        Some(match tag {
            "DEFAULT" => NodeTree::Default(oid, words.next()?.parse().ok()?),
            "CHECK" => NodeTree::Check(oid),
            "INDEXKEYS" => NodeTree::IndexKeys(oid),
            "INDEXPREDICATE" => NodeTree::IndexPredicate(oid),
            "STATISTICSKEYS" => NodeTree::StatisticsKeys(oid),
            "TRIGGERCONDITION" => NodeTree::TriggerCondition(oid),
            "PARTITIONKEYS" => NodeTree::PartitionKeys(oid),
            "PARTITIONBOUND" => NodeTree::PartitionBound(oid),
            "DOMAINDEFAULT" => NodeTree::DomainDefault(oid),
            "ARGUMENTDEFAULTS" => NodeTree::ArgumentDefaults(oid),
            "POLICYUSING" => NodeTree::PolicyUsing(oid),
            "POLICYCHECK" => NodeTree::PolicyCheck(oid),
            "ROWFILTER" => NodeTree::RowFilter(oid),
            "QUERY" => NodeTree::Query(oid),
            _ => return None,
        })
    }

    /// `None` if the object no longer exists.
    pub fn print(self, deparser: Deparser<'_>) -> Option<SqlResult<String>> {
        let catalog = deparser.catalog;
        let list = |expressions: &[catalog::StoredExpr], table: &TableDescriptor| {
            expressions.iter().map(|expr| deparser.expression(expr, table)).collect::<Vec<_>>().join(", ")
        };
        let text = match self {
            NodeTree::Default(table, attnum) => {
                let table = catalog.table(table)?;
                default_text(deparser, table, table.visible_columns().find(|column| column.attnum == attnum)?)
            }
            NodeTree::Check(oid) => match catalog.constraint(oid) {
                Some(table) => {
                    Some(deparser.expression(&table.checks.iter().find(|check| check.oid == oid)?.condition, table))
                }
                None => Some(deparser.value_expression(&catalog.domain_constraint(oid)?.1.condition)),
            },
            NodeTree::IndexKeys(oid) => catalog.index(oid).map(|(table, index)| list(&index.expressions, table)),
            NodeTree::IndexPredicate(oid) => catalog
                .index(oid)
                .and_then(|(table, index)| Some(deparser.expression(index.predicate.as_ref()?, table))),
            NodeTree::StatisticsKeys(oid) => deparser.statistics_expressions(oid).map(|keys| keys.join(", ")),
            NodeTree::TriggerCondition(oid) => catalog
                .trigger(oid)
                .and_then(|(table, trigger)| Some(deparser.trigger_condition(trigger.condition.as_ref()?, table))),
            NodeTree::PartitionKeys(oid) => {
                catalog.table(oid).and_then(|table| Some(list(&table.partition_scheme()?.expressions, table)))
            }
            NodeTree::PartitionBound(oid) => {
                Some(deparser.partition_bound(catalog.partition_bound(catalog.table(oid)?)?.1))
            }
            NodeTree::DomainDefault(oid) => {
                Some(deparser.default_expression(catalog.user_type(oid)?.domain()?.default.as_ref()?))
            }
            NodeTree::ArgumentDefaults(oid) => {
                let defaults =
                    catalog.routine(oid)?.parameters.iter().filter_map(|parameter| parameter.default.as_ref());
                Some(defaults.map(|default| deparser.default_expression(default)).collect::<Vec<_>>().join(", "))
            }
            NodeTree::PolicyUsing(oid) => {
                let (table, policy) = catalog.policy(oid)?;
                return Some(deparser.policy_condition(policy.using.as_ref()?, table));
            }
            NodeTree::PolicyCheck(oid) => {
                let (table, policy) = catalog.policy(oid)?;
                return Some(deparser.policy_condition(policy.with_check.as_ref()?, table));
            }
            NodeTree::RowFilter(oid) => {
                let publication = catalog.publication_by_oid(catalog.object(oid)?.descriptor().1)?;
                let entry = publication.tables.iter().find(|entry| entry.oid == oid)?;
                Some(deparser.expression(entry.filter.as_ref()?, catalog.table(entry.table)?))
            }
            NodeTree::Query(_) => None,
        };
        text.map(Ok)
    }
}

/// A column's default or generation expression.
pub(super) fn default_text(
    deparser: Deparser<'_>,
    table: &TableDescriptor,
    column: &ColumnDescriptor,
) -> Option<String> {
    let generated = || deparser.generation_expression(column, table);
    column.default.as_ref().map(|expr| deparser.default_expression(expr)).or_else(generated)
}
