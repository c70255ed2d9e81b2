//! Queries: select lists, DISTINCT, set operations, ORDER BY and LIMIT.
//!
//! LIMIT, OFFSET and DISTINCT ON appear only with an ORDER BY that names every output column. Tied rows are then
//! equal, so it does not matter which of them a server returns.

use super::Generator;
use super::scope::{Field, Scope};
use super::types::Family;
use crate::sql::{Sql, Tag, sql};
use crate::statement::{Kind, Statement};

/// A column that a query must produce.
#[derive(Clone, Debug)]
pub(super) struct Output {
    pub name: String,
    pub family: Family,
    /// Marks every mention that must be removed together with the column.
    pub tag: Tag,
}

impl Output {
    pub fn columns(outputs: &[Output]) -> Vec<(String, Family)> {
        outputs.iter().map(|output| (output.name.clone(), output.family)).collect()
    }

    pub fn names(outputs: &[Output]) -> Sql {
        Sql::commas(outputs.iter().map(|output| Sql::from(&output.name).removable(output.tag)))
    }

    pub fn select_list(outputs: &[Output], values: impl IntoIterator<Item = Sql>) -> Sql {
        let item = |(output, value): (&Output, Sql)| sql!("{} AS {}", value, &output.name).removable(output.tag);
        Sql::commas(outputs.iter().zip(values).map(item))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ordering {
    /// The consumer does not depend on the order.
    Any,
    Total,
    /// A total order and at most this many rows.
    First(usize),
}

impl Generator<'_> {
    pub(super) fn query_statement(mut self) -> Statement {
        let outputs = self.random_outputs();
        let ordering = self.random.pick(&[Ordering::Any, Ordering::Total]);
        let depth = self.random.between(1, 3);
        let query = self.query(&Scope::default(), &outputs, depth, ordering);
        Statement { ordered: ordering == Ordering::Total, ..self.finish(Kind::Query, query) }
    }

    /// A query on one table whose conditions, order or aggregates an index could serve.
    pub(super) fn index_probe(mut self) -> Statement {
        let table = self.random.pick(&self.schema.tables);
        let Some(index) = self.random.choose(&table.indexes) else { return self.query_statement() };
        let source = self.scan(&table.relation());
        let is_named = |field: &&Field, name: &String| field.column.as_ref().is_some_and(|column| column.1 == *name);
        let find = |name: &String| source.fields.iter().find(|field| is_named(field, name)).cloned();
        let mut keys: Vec<Field> = index.columns.iter().filter_map(find).collect();
        let condition = self.maybe(85, |this| {
            let first = this.key_condition(&keys);
            match this.random.below(10) {
                0 | 1 => sql!(" WHERE {}{}", first, this.maybe(100, |this| sql!(" OR {}", this.key_condition(&keys)))),
                2 => sql!(
                    " WHERE {} OR {}",
                    first,
                    this.predicate(&Scope::default().with_local(source.fields.clone()), 0)
                ),
                3 | 4 => sql!(" WHERE {}{}", first, this.maybe(100, |this| sql!(" AND {}", this.key_condition(&keys)))),
                _ => sql!(" WHERE {}", first),
            }
        });
        let from = sql!(" FROM {}{}", &source.sql, condition);
        if self.random.percent(20)
            && let Some(key) = self.random.choose_where(&keys, |key| key.family.has_min_and_max())
        {
            self.latitude.any_representative = true;
            let list = self.list(1, 2, |this| sql!("{}({})", this.random.pick(&["min", "max"]), &key.sql));
            return self.finish(Kind::Query, sql!("SELECT {}{}", list, from));
        }
        if self.random.percent(40) {
            keys.push(self.random.pick(&source.fields));
        }
        let outputs = self.outputs(&keys.iter().map(|key| key.family).collect::<Vec<_>>());
        let list = Output::select_list(&outputs, keys.into_iter().map(|key| key.sql));
        let ordering = self.random.pick(&[Ordering::Any, Ordering::Total, Ordering::Total]);
        let query = sql!("SELECT {}{}{}", list, from, self.order_and_limit(&outputs, Sql::empty(), ordering));
        Statement { ordered: ordering == Ordering::Total, ..self.finish(Kind::Query, query) }
    }

    /// A condition on a prefix of an index's columns.
    fn key_condition(&mut self, keys: &[Field]) -> Sql {
        let prefix = &keys[..self.random.between(1, keys.len())];
        let scope = Scope::default();
        if prefix.len() > 1 && self.random.percent(30) {
            return self.row_comparison(&scope, prefix);
        }
        Sql::join(" AND ", prefix.iter().map(|key| self.maybe(100, |this| this.test(&scope, key, 1))))
    }

    pub(super) fn outputs(&mut self, families: &[Family]) -> Vec<Output> {
        let output = |(position, family): (usize, &Family)| Output {
            name: family.column_name(position),
            family: *family,
            tag: self.tag(),
        };
        families.iter().enumerate().map(output).collect()
    }

    /// One to three outputs, mostly of families that the tables have.
    pub(super) fn random_outputs(&mut self) -> Vec<Output> {
        let columns = self.schema.tables.iter().flat_map(|table| &table.columns);
        let mut families: Vec<Family> = columns.map(|column| column.family).collect();
        families.push(Family::random(self.random));
        let families = self.random.some(&families, 3);
        self.outputs(&families)
    }

    pub(super) fn query(&mut self, scope: &Scope, outputs: &[Output], depth: usize, ordering: Ordering) -> Sql {
        match self.random.below(20) {
            0..3 if depth > 0 && self.scans > 1 => self.with_query(scope, outputs, depth - 1, ordering),
            3..6 if depth > 0 => {
                let operation = self.set_operation(scope, outputs, depth - 1);
                sql!("{}{}", operation, self.order_and_limit(outputs, Sql::empty(), ordering))
            }
            _ => {
                let (from, inner) = self.filtered_source(scope, depth);
                self.select(from, inner, outputs, depth, ordering)
            }
        }
    }

    fn set_operation(&mut self, scope: &Scope, outputs: &[Output], depth: usize) -> Sql {
        self.latitude.any_representative = true;
        let operator = self.random.pick(&[
            "UNION",
            "UNION ALL",
            "UNION ALL",
            "INTERSECT",
            "INTERSECT ALL",
            "EXCEPT",
            "EXCEPT ALL",
        ]);
        // The costs of the operands add up, so both may use the same scans.
        let available = self.scans;
        let left = self.query(scope, outputs, depth, Ordering::Any);
        let remaining = std::mem::replace(&mut self.scans, available);
        let right = self.query(scope, outputs, depth, Ordering::Any);
        self.scans = self.scans.min(remaining);
        let operands = [left, right].map(|operand| sql!("({})", operand));
        sql!("{} {} {}", &operands[0], operator, &operands[1]).or_simpler(self.tag(), operands.into())
    }

    /// Completes a SELECT whose FROM and WHERE clauses provide `scope`.
    pub(super) fn select(
        &mut self,
        from: Sql,
        scope: Scope,
        outputs: &[Output],
        depth: usize,
        ordering: Ordering,
    ) -> Sql {
        let (grouping, scope) =
            if self.random.percent(22) { self.grouping(&scope, outputs) } else { (Sql::empty(), scope) };
        let mut values: Vec<Sql> = outputs.iter().map(|output| self.expression(&scope, output.family, depth)).collect();
        if self.random.percent(14) {
            let position = self.random.below(outputs.len());
            let plain = values[position].clone();
            values[position] = self.window(&scope, outputs[position].family).or_simpler(self.tag(), vec![plain]);
        }
        let body = sql!("{}{}{}", Output::select_list(outputs, values), from, grouping);
        match self.random.below(20) {
            0 | 1 => {
                self.latitude.any_representative = true;
                let order = self.order_and_limit(outputs, Sql::empty(), ordering);
                sql!("SELECT {}{}{}", self.removable(sql!("DISTINCT ")), body, order)
            }
            2 => {
                let ordering = if ordering == Ordering::Any { Ordering::Total } else { ordering };
                let order = self.order_and_limit(outputs, Sql::empty(), ordering);
                sql!("SELECT {}{}{}", self.removable(sql!("DISTINCT ON ({}) ", &outputs[0].name)), body, order)
            }
            _ => {
                let hidden_key = match self.random.choose_where(&scope.local, |field| field.column.is_some()) {
                    Some(_) if self.random.percent(10) => self.maybe(100, |this| {
                        let row = this.row_value(&scope.local);
                        this.sort_key(row)
                    }),
                    Some(field) => self.maybe(30, |this| this.sort_key(field.sql)),
                    None => Sql::empty(),
                };
                sql!("SELECT {}{}", body, self.order_and_limit(outputs, hidden_key, ordering))
            }
        }
    }

    pub(super) fn sort_key(&mut self, key: Sql) -> Sql {
        let direction = self.maybe(35, |_| sql!(" DESC"));
        let nulls = self.maybe(20, |this| Sql::from(this.random.pick(&[" NULLS FIRST", " NULLS LAST"])));
        sql!("{}{}{}", key, direction, nulls)
    }

    fn order_and_limit(&mut self, outputs: &[Output], first_key: Sql, ordering: Ordering) -> Sql {
        if ordering == Ordering::Any && self.random.percent(75) {
            return Sql::empty();
        }
        self.latitude.any_representative = true;
        let keys = outputs.iter().map(|output| self.sort_key(Sql::from(&output.name)).removable(output.tag));
        let order = sql!(" ORDER BY {}", Sql::commas([first_key].into_iter().chain(keys)));
        let limit = match ordering {
            Ordering::First(rows) => sql!(" LIMIT {}", rows),
            _ => self.maybe(55, |this| match this.random.below(10) {
                0 => sql!(" FETCH FIRST {} ROWS WITH TIES", this.random.between(1, 3)),
                _ => sql!(" LIMIT {}", this.row_count()),
            }),
        };
        let clauses = sql!("{}{}{}", order, limit, self.maybe(15, |this| sql!(" OFFSET {}", this.row_count())));
        if ordering == Ordering::Any { self.removable(clauses) } else { clauses }
    }

    fn row_count(&mut self) -> Sql {
        let count = self.one_of(&["0", "1", "1", "1", "2", "2", "3", "5", "NULL"]);
        self.or_parameter(count.clone(), "int4", count.to_string())
    }
}
