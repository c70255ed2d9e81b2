//! Short statements on one table, as applications send them. These are the ones that take the server's fast paths.

use super::Generator;
use super::dml::{TARGET, target_scope};
use super::schema::{Column, Table};
use super::scope::Scope;
use super::types::Family;
use crate::sql::{Sql, sql};
use crate::statement::{Kind, Statement};

impl Generator<'_> {
    pub(super) fn point_query(mut self) -> Statement {
        self.scans = 0;
        let table = self.random.pick(&self.schema.tables);
        let (columns, condition) = (self.column_list(&table), self.point_condition(&table));
        let lock = self.maybe(15, |this| sql!(" FOR {}", this.random.pick(&["UPDATE", "SHARE"])));
        self.finish(Kind::Query, sql!("SELECT {} FROM {} {} WHERE {}{}", columns, &table.name, TARGET, condition, lock))
    }

    pub(super) fn point_write(mut self) -> Statement {
        self.scans = 0;
        self.latitude.any_violation = true;
        let table = self.random.pick(&self.schema.tables);
        let write = match self.random.below(10) {
            0..4 => {
                let names = Sql::commas(table.columns.iter().map(|column| &column.name));
                let values = Sql::commas(table.columns.iter().map(|column| self.plain_value(column)));
                sql!("INSERT INTO {} ({}) VALUES ({})", &table.name, names, values)
            }
            4..9 => {
                let assignments = self.assignments(&table, &target_scope(&table, &Scope::default()));
                sql!("UPDATE {} {} SET {} WHERE {}", &table.name, TARGET, assignments, self.point_condition(&table))
            }
            _ => sql!("DELETE FROM {} {} WHERE {}", &table.name, TARGET, self.point_condition(&table)),
        };
        let returning = self.maybe(30, |this| sql!(" RETURNING {}", this.column_list(&table)));
        self.finish(Kind::Write, sql!("{}{}", write, returning))
    }

    fn column_list(&mut self, table: &Table) -> Sql {
        if self.random.percent(50) {
            return sql!("*");
        }
        self.list(1, 3, |this| this.random.pick(&table.columns).name.into())
    }

    /// Equalities on all columns of a unique key, or a single test.
    fn point_condition(&mut self, table: &Table) -> Sql {
        let scope = target_scope(table, &Scope::default());
        let key = self.random.choose_where(&table.indexes, |index| index.unique);
        let Some(key) = key.filter(|_| self.random.percent(60)) else {
            let field = self.random.pick(&scope.local);
            return if self.random.percent(60) {
                self.reversed_test(&scope, &field)
            } else {
                self.test(&scope, &field, 0)
            };
        };
        let equality = |column: Column| sql!("{} = {}", &column.name, self.plain_value(&column));
        let equalities = Sql::join(" AND ", table.columns_of(&key).into_iter().map(equality));
        sql!("{}{}", equalities, self.maybe(15, |this| sql!(" AND {}", this.predicate(&scope, 0))))
    }

    fn plain_value(&mut self, column: &Column) -> Sql {
        if matches!(column.family, Family::Integer | Family::Record) || self.parameters.is_some() {
            return self.constant(column.family);
        }
        self.untyped_literal(column.family)
    }
}
