//! Common table expressions that read, including recursive ones.

use super::Generator;
use super::query::{Ordering, Output};
use super::schema::Relation;
use super::scope::{Field, Scope};
use super::types::Family;
use crate::sql::{Sql, sql};

impl Generator<'_> {
    pub(super) fn with_query(&mut self, scope: &Scope, outputs: &[Output], depth: usize, ordering: Ordering) -> Sql {
        let name = self.alias("w");
        // The body keeps one scan for itself, and reading the result costs as much as computing it.
        let available = self.scans;
        self.scans -= 1;
        let (definition, columns) = if self.random.percent(25) {
            self.recursive_cte(scope, &name)
        } else {
            self.plain_cte(scope, &name, depth)
        };
        let scans = (available - 1 - self.scans).max(1);
        self.scans = available;
        let mut scope = scope.clone();
        scope.ctes.push(Relation { name, columns, scans });
        let with = self.removable(sql!("WITH {} ", definition));
        let (from, inner) = self.filtered_source(&scope, depth);
        sql!("{}{}", with, self.select(from, inner, outputs, depth, ordering))
    }

    fn plain_cte(&mut self, scope: &Scope, name: &str, depth: usize) -> (Sql, Vec<(String, Family)>) {
        let outputs = self.random_outputs();
        let hint = self.maybe(40, |this| Sql::from(this.random.pick(&["MATERIALIZED ", "NOT MATERIALIZED "])));
        let query = self.query(scope, &outputs, depth, Ordering::Any);
        (sql!("{} AS {}({})", name, hint, query), Output::columns(&outputs))
    }

    /// Column `i1` counts the iterations, and each row has at most one successor, which bounds the result.
    fn recursive_cte(&mut self, scope: &Scope, name: &str) -> (Sql, Vec<(String, Family)>) {
        let columns: Vec<_> = ["i0", "i1"].map(|name| (name.to_owned(), Family::Integer)).into();
        let (from, inner) = self.filtered_source(scope, 0);
        let start = sql!("SELECT {}::int8, 0{}", self.expression(&inner, Family::Integer, 1), from);
        let previous = scope.with_local(Field::all_of(name, &columns));
        let next = self.expression(&previous, Family::Integer, 2);
        let condition = self.maybe(40, |this| sql!(" AND {}", this.predicate(&previous, 1)));
        let step = sql!("SELECT {}::int8, {}.i1 + 1 FROM {} WHERE {}.i1 < 2{}", next, name, name, name, condition);
        let union = self.random.pick(&["UNION", "UNION ALL"]);
        (sql!("RECURSIVE {}(i0, i1) AS ({} {} {})", name, start, union, step), columns)
    }
}
