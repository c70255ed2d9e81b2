//! Window functions.
//!
//! A function that can tell peers apart is ordered by every field of its input, and a query level has only one, so
//! exchanging two tied rows leaves the result unchanged.

use super::Generator;
use super::scope::Scope;
use super::types::Family;
use crate::sql::{Sql, sql};

const STARTS: &[&str] = &["UNBOUNDED PRECEDING", "2 PRECEDING", "1 PRECEDING", "CURRENT ROW"];
const ENDS: &[&str] = &["CURRENT ROW", "1 FOLLOWING", "2 FOLLOWING", "UNBOUNDED FOLLOWING"];

impl Generator<'_> {
    pub(super) fn window(&mut self, scope: &Scope, family: Family) -> Sql {
        self.latitude.any_representative = true;
        let partition = self.maybe(50, |this| sql!("PARTITION BY {}", this.random.pick(&scope.local).sql));
        let (call, order) = if self.schema.is_large() || self.random.percent(50) {
            self.window_over_rows(scope, family)
        } else {
            self.window_over_peers(scope, family)
        };
        sql!("{} OVER ({})", call, Sql::join(" ", [partition, order]))
    }

    fn window_over_rows(&mut self, scope: &Scope, family: Family) -> (Sql, Sql) {
        let value = self.expression(scope, family, 0);
        let call = match self.random.below(8) {
            0..3 if family == Family::Integer => {
                Sql::from(self.random.pick(&["row_number()", "row_number()", "ntile(3)"]))
            }
            0..6 => {
                let templates = ["lag({})", "lead({}, 2)", "first_value({})", "last_value({})", "nth_value({}, 2)"];
                // The cast gives a string literal a type, which polymorphic functions need.
                let value =
                    if matches!(family, Family::Text | Family::Caseless) { sql!("{}::text", value) } else { value };
                sql!(self.random.pick(&templates), value)
            }
            _ => self.unordered_aggregate(scope, family, Sql::empty()),
        };
        let keys = self.random.shuffled(&scope.local).into_iter().map(|field| self.sort_key(field.sql));
        let keys = Sql::commas(keys);
        // An unbounded frame can take quadratic time.
        let frame =
            if self.schema.is_large() { sql!(" ROWS 2 PRECEDING") } else { self.maybe(60, |this| this.frame("ROWS")) };
        (call, sql!("ORDER BY {}{}", keys, frame))
    }

    fn window_over_peers(&mut self, scope: &Scope, family: Family) -> (Sql, Sql) {
        let call = match family {
            Family::Integer if self.random.percent(40) => Sql::from(self.random.pick(&["rank()", "dense_rank()"])),
            Family::Float if self.random.percent(60) => Sql::from(self.random.pick(&["percent_rank()", "cume_dist()"])),
            _ => sql!("{}{}", self.unordered_aggregate(scope, family, Sql::empty()), self.aggregate_filter(scope)),
        };
        let order = self.maybe(80, |this| {
            let key = this.random.pick(&scope.local);
            let unit = if key.family.is_number() && this.random.percent(60) { "RANGE" } else { "GROUPS" };
            sql!("ORDER BY {}{}", this.sort_key(key.sql), this.maybe(60, |this| this.frame(unit)))
        });
        (call, order)
    }

    fn frame(&mut self, unit: &str) -> Sql {
        let exclusion = self.maybe(25, |this| sql!(" EXCLUDE {}", this.random.pick(&["CURRENT ROW", "GROUP", "TIES"])));
        sql!(" {} BETWEEN {} AND {}{}", unit, self.random.pick(STARTS), self.random.pick(ENDS), exclusion)
    }
}
