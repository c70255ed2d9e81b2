//! Partition bounds, and the constraints that they imply.

use super::Deparser;
use super::relation::join;
use crate::descriptor::{IndexColumn, PartitionBound, PartitionScheme, RangeDatum, StoredExpr, TableDescriptor};

impl Deparser<'_> {
    /// `FOR VALUES …` or `DEFAULT`.
    pub fn partition_bound(self, bound: &PartitionBound) -> String {
        let value = |value: &StoredExpr| value.value().map(|datum| self.literal(datum, value.ty())).unwrap_or_default();
        let limit = |datums: &[RangeDatum]| {
            join(datums.iter().map(|datum| match datum {
                RangeDatum::MinValue => "MINVALUE".to_owned(),
                RangeDatum::Value(constant) => value(constant),
                RangeDatum::MaxValue => "MAXVALUE".to_owned(),
            }))
        };
        match bound {
            PartitionBound::Default => "DEFAULT".to_owned(),
            PartitionBound::List(values) => format!("FOR VALUES IN ({})", join(values.iter().map(value))),
            PartitionBound::Range { from, to } => format!("FOR VALUES FROM ({}) TO ({})", limit(from), limit(to)),
            PartitionBound::Hash { modulus, remainder } => {
                format!("FOR VALUES WITH (modulus {modulus}, remainder {remainder})")
            }
        }
    }

    /// `pg_get_partition_constraintdef`: the condition that the rows of a partition satisfy; `None` if there is none.
    pub fn partition_constraint(self, partition: &TableDescriptor) -> Option<String> {
        let levels = std::iter::successors(self.catalog.partition_bound(partition), |(parent, _)| {
            self.catalog.partition_bound(parent)
        });
        let mut levels: Vec<_> = levels.collect();
        levels.reverse();
        let terms = levels
            .into_iter()
            .filter_map(|(parent, bound)| Some(self.bound_terms(parent, parent.partition_scheme()?, bound)));
        connect(terms.flatten().collect(), " AND ")
    }

    /// The conjuncts of one bound.
    fn bound_terms(self, parent: &TableDescriptor, scheme: &PartitionScheme, bound: &PartitionBound) -> Vec<String> {
        let key = |part: &IndexColumn| match scheme.expression(part) {
            Some(expression) => self.expression(expression, parent),
            None => self.key_value(parent, part, None),
        };
        let keys: Vec<String> = scheme.columns.iter().map(key).collect();
        let not_null = || keys.iter().map(|key| format!("({key} IS NOT NULL)"));
        match bound {
            PartitionBound::List(values) => self.list_terms(&keys[0], values),
            PartitionBound::Range { from, to } => not_null().chain(self.range_terms(&keys, from, to)).collect(),
            PartitionBound::Hash { modulus, remainder } => {
                vec![format!(
                    "satisfies_hash_partition('{}'::oid, {modulus}, {remainder}, {})",
                    parent.oid,
                    keys.join(", ")
                )]
            }
            PartitionBound::Default => {
                let others = scheme.partitions.iter().map(|partition| &partition.bound);
                let (mut values, mut ranges) = (Vec::new(), Vec::new());
                for other in others {
                    match other {
                        PartitionBound::List(list) => values.extend(list.iter().cloned()),
                        PartitionBound::Range { from, to } => {
                            ranges.extend(connect(self.range_terms(&keys, from, to), " AND "))
                        }
                        PartitionBound::Default | PartitionBound::Hash { .. } => {}
                    }
                }
                let taken = match connect(ranges, " OR ") {
                    Some(ranges) => not_null().chain([ranges]).collect(),
                    None => self.list_terms(&keys[0], &values),
                };
                connect(taken, " AND ").map(|taken| format!("(NOT {taken})")).into_iter().collect()
            }
        }
    }

    fn list_terms(self, key: &str, values: &[StoredExpr]) -> Vec<String> {
        let (nulls, values): (Vec<_>, Vec<_>) =
            values.iter().partition(|value| value.value().is_some_and(|value| value.is_null()));
        let matches = match &values[..] {
            [] => None,
            [only] => Some(format!("({key} = {})", self.value_expression(only))),
            all => {
                Some(format!("({key} = ANY (ARRAY[{}]))", join(all.iter().map(|value| self.value_expression(value)))))
            }
        };
        if nulls.is_empty() {
            return matches.map(|matches| vec![format!("({key} IS NOT NULL)"), matches]).unwrap_or_default();
        }
        connect([format!("({key} IS NULL)")].into_iter().chain(matches).collect(), " OR ").into_iter().collect()
    }

    fn range_terms(self, keys: &[String], from: &[RangeDatum], to: &[RangeDatum]) -> Vec<String> {
        let is_fixed = |(from, to): &(&RangeDatum, &RangeDatum)| matches!(from, RangeDatum::Value(_)) && from == to;
        let fixed = from.iter().zip(to).take_while(is_fixed).count();
        let equalities = (0..fixed).filter_map(|at| self.comparison(&keys[at], "=", &from[at]));
        let lower = self.limit_term(&keys[fixed..], &from[fixed..], true);
        equalities.chain(lower).chain(self.limit_term(&keys[fixed..], &to[fixed..], false)).collect()
    }

    /// Compares the key with one end of a range, in lexicographic order.
    fn limit_term(self, keys: &[String], limit: &[RangeDatum], is_lower: bool) -> Option<String> {
        let finite = limit.iter().take_while(|datum| matches!(datum, RangeDatum::Value(_))).count();
        let arm = |at: usize| {
            let symbol = match (is_lower, limit.get(at + 1)) {
                (true, None | Some(RangeDatum::MinValue)) => ">=",
                (true, _) => ">",
                (false, Some(RangeDatum::MaxValue)) => "<=",
                (false, _) => "<",
            };
            let terms = (0..=at)
                .filter_map(|part| self.comparison(&keys[part], if part < at { "=" } else { symbol }, &limit[part]));
            connect(terms.collect(), " AND ")
        };
        connect((0..finite).filter_map(arm).collect(), " OR ")
    }

    fn comparison(self, key: &str, symbol: &str, datum: &RangeDatum) -> Option<String> {
        let RangeDatum::Value(value) = datum else { return None };
        Some(format!("({key} {symbol} {})", self.value_expression(value)))
    }
}

/// Joins conditions with AND or OR; `None` if there are none.
fn connect(mut terms: Vec<String>, keyword: &str) -> Option<String> {
    if terms.len() > 1 { Some(format!("({})", terms.join(keyword))) } else { terms.pop() }
}
