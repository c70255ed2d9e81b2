//! Aggregates, GROUP BY and HAVING.
//!
//! Only aggregates whose result does not depend on the order of their input appear: no sums of floats, and lists
//! only with ORDER BY.

use super::Generator;
use super::query::Output;
use super::scope::{Field, Scope};
use super::types::Family;
use crate::sql::{Sql, sql};

impl Generator<'_> {
    /// GROUP BY and HAVING, and the scope of the select list: the keys, and an aggregate for each output.
    pub(super) fn grouping(&mut self, scope: &Scope, outputs: &[Output]) -> (Sql, Scope) {
        self.latitude.any_representative = true;
        let mut keys = self.random.some(&scope.local, 3);
        let columns: Vec<Sql> = keys.iter().map(|key| key.sql.clone()).collect();
        let group_by = match self.random.below(10) {
            0..3 => {
                keys.clear();
                self.maybe(15, |_| sql!(" GROUP BY ()"))
            }
            3..5 => {
                if self.random.percent(25) {
                    keys.push(Field::computed(sql!("GROUPING({})", Sql::commas(&columns)), Family::Integer));
                }
                sql!(" GROUP BY {}", self.grouping_sets(&columns))
            }
            5 if keys[0].family == Family::Integer => {
                keys[0] = Field::computed(sql!("({} % 2)", &keys[0].sql), Family::Integer);
                sql!(" GROUP BY {}", Sql::commas(keys.iter().map(|key| &key.sql)))
            }
            _ => sql!(" GROUP BY {}", Sql::commas(columns.into_iter().map(|column| self.removable(column)))),
        };
        keys.extend(outputs.iter().map(|output| Field::computed(self.aggregate(scope, output.family), output.family)));
        let grouped = scope.with_local(keys);
        let having = self.maybe(30, |this| sql!(" HAVING {}", this.predicate(&grouped, 1)));
        (sql!("{}{}", group_by, having), grouped)
    }

    fn grouping_sets(&mut self, columns: &[Sql]) -> Sql {
        let all = Sql::commas(columns);
        match self.random.below(4) {
            0 => sql!("ROLLUP ({})", all),
            1 => sql!("CUBE ({})", all),
            2 => sql!("{}{}, ROLLUP ({})", self.maybe(30, |_| sql!("DISTINCT ")), &columns[0], all),
            _ => {
                let subset =
                    |this: &mut Self| sql!("({})", Sql::commas(columns.iter().filter(|_| this.random.percent(40))));
                sql!("GROUPING SETS ({})", Sql::commas([sql!("({})", all), self.list(1, 2, subset)]))
            }
        }
    }

    pub(super) fn aggregate(&mut self, scope: &Scope, family: Family) -> Sql {
        let scope = scope.without_outer();
        let distinct = self.maybe(20, |_| sql!("DISTINCT "));
        let call = match family {
            Family::Text if self.random.percent(40) => {
                let argument = sql!("{}::text", self.expression(&scope, family, 1));
                sql!("string_agg({}{}, ',' ORDER BY {})", distinct, &argument, self.sort_key(argument.clone()))
            }
            Family::Array if self.random.percent(70) => {
                let argument = sql!("({} % 9)::int4", self.expression(&scope, Family::Integer, 1));
                sql!("array_agg({}{} ORDER BY {})", distinct, &argument, self.sort_key(argument.clone()))
            }
            Family::Integer if self.random.percent(10) => sql!("count(DISTINCT {})", self.row_value(&scope.local)),
            Family::Json if self.random.percent(70) => {
                let operand = self.random.pick(&[Family::Enum, Family::Json, Family::Integer]);
                let argument = self.expression(&scope, operand, 1);
                sql!("jsonb_agg({}{} ORDER BY {})", distinct, &argument, self.sort_key(argument.clone()))
            }
            _ => self.unordered_aggregate(&scope, family, distinct),
        };
        sql!("{}{}", call, self.aggregate_filter(&scope))
    }

    /// A call that is also valid as a window function if `distinct` is empty.
    pub(super) fn unordered_aggregate(&mut self, scope: &Scope, family: Family, distinct: Sql) -> Sql {
        self.latitude.any_representative = true;
        let (template, operand) = match (family, self.random.below(6)) {
            (Family::Integer, 0) => return sql!("count(*)"),
            (Family::Integer, 1 | 2) => ("count({}{})", self.family_in(scope)),
            (Family::Integer, 3) => ("sum({}({} % 100)::int4)", family),
            (Family::Numeric, 0 | 1) => ("sum({}{})", family),
            (Family::Numeric, 2) => ("avg({}{})", Family::Integer),
            (Family::Boolean, 0..3) => ("bool_and({}{})", family),
            (Family::Boolean, _) => ("bool_or({}{})", family),
            (Family::Range, _) => ("range_intersect_agg({}{})", family),
            (Family::Json, _) => return sql!("jsonb_agg({}1)", distinct),
            _ if !family.has_min_and_max() => ("smallest({}{})", family),
            _ => (self.random.pick(&["min({}{})", "max({}{})"]), family),
        };
        sql!(template, distinct, self.expression(scope, operand, 1))
    }

    pub(super) fn aggregate_filter(&mut self, scope: &Scope) -> Sql {
        self.maybe(15, |this| sql!(" FILTER (WHERE {})", this.predicate(scope, 0)))
    }
}
