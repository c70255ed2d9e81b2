//! FROM and WHERE clauses: relations, derived tables and joins.

use super::Generator;
use super::query::{Ordering, Output};
use super::schema::Relation;
use super::scope::{Field, Scope};
use super::types::Family;
use crate::sql::{Sql, sql};

/// An item of a FROM clause and the fields that it provides.
pub(super) struct Source {
    pub sql: Sql,
    pub fields: Vec<Field>,
}

impl Source {
    /// The name of each column, once for each range variable that has it.
    fn names(&self) -> impl Iterator<Item = (&String, Family)> {
        self.fields.iter().filter_map(|field| Some((&field.column.as_ref()?.1, field.family)))
    }

    fn has_once(&self, name: &str) -> bool {
        self.names().filter(|(other, _)| *other == name).count() == 1
    }
}

impl Generator<'_> {
    /// FROM and WHERE, and the scope of the rest of the query.
    pub(super) fn filtered_source(&mut self, scope: &Scope, depth: usize) -> (Sql, Scope) {
        let source = self.source(scope, depth);
        self.filter(scope, source, depth)
    }

    pub(super) fn filter(&mut self, scope: &Scope, source: Source, depth: usize) -> (Sql, Scope) {
        let inner = scope.with_local(source.fields);
        let correlation = if self.random.percent(60) { self.equality(&inner.local, &scope.outer) } else { None };
        let condition = match correlation {
            Some(equality) => {
                let rest = self.maybe(35, |this| sql!(" AND {}", this.predicate(&inner, depth)));
                self.removable(sql!(" WHERE {}{}", equality, rest))
            }
            None => self.maybe(60, |this| sql!(" WHERE {}", this.predicate(&inner, depth + 1))),
        };
        (sql!(" FROM {}{}", source.sql, condition), inner)
    }

    pub(super) fn source(&mut self, scope: &Scope, depth: usize) -> Source {
        let mut source = self.primary(scope, depth);
        while self.scans > 0 && self.random.percent(40) {
            source = self.join(scope, source, depth);
        }
        source
    }

    fn join(&mut self, scope: &Scope, mut left: Source, depth: usize) -> Source {
        // The merged column of an earlier USING could become ambiguous.
        left.fields.retain(|field| field.column.is_some());
        let kind =
            self.random.pick(&["JOIN", "JOIN", "LEFT JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN", "CROSS JOIN"]);
        let mut right = match self.random.below(10) {
            0..3 if depth > 0 && !matches!(kind, "RIGHT JOIN" | "FULL JOIN") => {
                let lateral = scope.with_local(left.fields.clone()).nested();
                let source =
                    if self.random.percent(75) { self.derived(&lateral, depth - 1) } else { self.function(&lateral) };
                Source { sql: sql!("LATERAL {}", source.sql), ..source }
            }
            3 if self.scans > 1 => {
                let first = self.primary(scope, 0);
                let source = self.join(scope, first, 0);
                Source { sql: sql!("({})", source.sql), ..source }
            }
            _ => self.primary(scope, depth),
        };
        right.fields.retain(|field| field.column.is_some());
        let mut fields = [left.fields.clone(), right.fields.clone()].concat();
        let shared: Vec<_> = left
            .names()
            .filter(|column| right.names().any(|other| other == *column))
            .filter(|(name, _)| left.has_once(name) && right.has_once(name))
            .collect();
        let condition = if kind == "CROSS JOIN" {
            Sql::empty()
        } else if self.random.percent(20)
            && let Some((name, family)) = self.random.choose(&shared)
        {
            self.latitude.any_representative = true;
            fields.push(Field::computed(Sql::from(name), family));
            sql!(" USING ({})", name)
        } else {
            let both = scope.with_local(fields.clone());
            // PostgreSQL needs an equality for a full join.
            let wanted = kind == "FULL JOIN" || self.random.percent(75);
            let condition = match self.equality(&left.fields, &right.fields).filter(|_| wanted) {
                Some(equality) => {
                    sql!("{}{}", equality, self.maybe(35, |this| sql!(" AND {}", this.predicate(&both, depth))))
                }
                None => self.predicate(&both, depth),
            };
            sql!(" ON {}", condition.or_simpler(self.tag(), vec![sql!("true")]))
        };
        let joined = sql!("{} {} {}{}", &left.sql, kind, &right.sql, condition);
        Source { sql: joined.or_simpler(self.tag(), vec![left.sql.clone(), right.sql]), fields }
    }

    fn primary(&mut self, scope: &Scope, depth: usize) -> Source {
        let scans = self.scans;
        let affordable = |relation: &Relation| relation.scans <= scans;
        let relation = match self.random.below(20) {
            _ if scans == 0 => None,
            0..5 if depth > 0 => return self.derived(scope, depth - 1),
            5 => return self.function(scope),
            6 => None,
            choice => self
                .random
                .choose_where(&scope.ctes, affordable)
                .filter(|_| choice < 16)
                .or_else(|| self.random.choose_where(&self.schema.views, affordable).filter(|_| choice > 16))
                .or_else(|| {
                    self.random
                        .choose_where(&self.schema.tables, |table| affordable(&table.relation()))
                        .map(|table| table.relation())
                }),
        };
        match relation {
            Some(relation) => self.scan(&relation),
            None => self.values(scope),
        }
    }

    pub(super) fn scan(&mut self, relation: &Relation) -> Source {
        self.scans = self.scans.saturating_sub(relation.scans);
        self.latitude.any_representative |= self.schema.views.iter().any(|view| view.name == relation.name);
        let alias = self.alias("r");
        Source { sql: sql!("{} {}", &relation.name, &alias), fields: Field::all_of(&alias, &relation.columns) }
    }

    fn derived(&mut self, scope: &Scope, depth: usize) -> Source {
        let outputs = self.random_outputs();
        let query = self.query(scope, &outputs, depth, Ordering::Any);
        let alias = self.alias("q");
        Source { sql: sql!("({}) {}", query, &alias), fields: Field::all_of(&alias, &Output::columns(&outputs)) }
    }

    fn values(&mut self, scope: &Scope) -> Source {
        let outputs = self.random_outputs();
        let rows = self.list(1, 3, |this| {
            let values = outputs.iter().map(|output| this.expression(scope, output.family, 0).removable(output.tag));
            sql!("({})", Sql::commas(values))
        });
        let alias = self.alias("v");
        let sql = sql!("(VALUES {}) {}({})", rows, &alias, Output::names(&outputs));
        Source { sql, fields: Field::all_of(&alias, &Output::columns(&outputs)) }
    }

    fn function(&mut self, scope: &Scope) -> Source {
        self.scans = self.scans.saturating_sub(1);
        let call = if self.random.percent(50) {
            sql!("unnest({})", self.expression(scope, Family::Array, 0))
        } else {
            sql!("generate_series(1, {} % 4)", self.expression(scope, Family::Integer, 0))
        };
        let alias = self.alias("g");
        let columns = ["i0", "i1"].map(|name| (name.to_owned(), Family::Integer));
        Source { sql: sql!("{} WITH ORDINALITY {}(i0, i1)", call, &alias), fields: Field::all_of(&alias, &columns) }
    }
}
