//! CREATE TABLE, CREATE INDEX and CREATE VIEW. Each returns the schema that its success leads to.
//!
//! `unique` is a number that no other statement of the round uses in a name.

use super::Generator;
use super::query::{Ordering, Output};
use super::schema::{Column, ForeignKey, Index, Relation, Schema, Table};
use super::scope::Scope;
use super::types::Family;
use crate::sql::{Sql, sql};
use crate::statement::{Kind, Statement};

const ACTIONS: &[&str] = &["CASCADE", "CASCADE", "SET NULL", "SET DEFAULT", "RESTRICT", "NO ACTION"];

const PARTITIONINGS: &[(&str, [&str; 3])] = &[
    ("RANGE", ["FOR VALUES FROM (MINVALUE) TO (2)", "FOR VALUES FROM (2) TO (5)", "DEFAULT"]),
    ("LIST", ["FOR VALUES IN (1, 3, NULL)", "FOR VALUES IN (2)", "DEFAULT"]),
    (
        "HASH",
        [
            "FOR VALUES WITH (MODULUS 2, REMAINDER 0)",
            "FOR VALUES WITH (MODULUS 4, REMAINDER 1)",
            "FOR VALUES WITH (MODULUS 4, REMAINDER 3)",
        ],
    ),
];

impl Generator<'_> {
    pub(super) fn create_table(mut self, unique: usize) -> (Statement, Schema) {
        let mut table = Table { name: format!("t{unique}"), ..Table::default() };
        let mut elements = Vec::new();
        for position in 0..self.random.between(3, 6) {
            let family =
                if position == 0 && self.random.percent(70) { Family::Integer } else { Family::random(self.random) };
            elements.push(self.add_column(&mut table, family, position));
        }
        table.partitioned = table.columns[0].family == Family::Integer && self.random.percent(30);
        if self.random.percent(75) {
            elements.push(self.add_key(&mut table, "PRIMARY KEY", format!("pk{unique}")));
        }
        if self.random.percent(30) {
            elements.push(self.add_key(&mut table, "UNIQUE", format!("key{unique}")));
        }
        if self.random.percent(25) {
            elements.push(self.check(&table));
        }
        if self.random.percent(65) {
            elements.extend(self.add_foreign_key(&mut table));
        }
        let elements = Sql::commas(elements.into_iter().map(|element| self.removable(element)));
        let partitions = self.maybe(if table.partitioned { 100 } else { 0 }, |this| this.partitions(&table));
        let create = sql!("CREATE TABLE {} ({}){}", &table.name, elements, partitions);
        self.finish_ddl(create, table)
    }

    /// PARTITION BY, and the statements that create the partitions.
    fn partitions(&mut self, table: &Table) -> Sql {
        let (strategy, bounds) = self.random.pick(PARTITIONINGS);
        let create = |(number, bound): (usize, &str)| {
            sql!("; CREATE TABLE {}_{} PARTITION OF {} {}", &table.name, number, &table.name, bound)
        };
        let partitions = Sql::join("", bounds.into_iter().enumerate().map(create));
        sql!(" PARTITION BY {} ({}){}", strategy, &table.columns[0].name, partitions)
    }

    pub(super) fn finish_ddl(self, sql: Sql, table: Table) -> (Statement, Schema) {
        let schema = self.schema.with_table(table);
        (self.finish(Kind::Utility, sql), schema)
    }

    pub(super) fn add_column(&mut self, table: &mut Table, family: Family, position: usize) -> Sql {
        let type_name = family.column_type(self.random);
        let (name, not_null) = (family.column_name(position), self.random.percent(20));
        let column = Column { name, family, type_name, not_null };
        let not_null = self.maybe(if column.not_null { 100 } else { 0 }, |_| sql!(" NOT NULL"));
        let default = self.maybe(25, |this| sql!(" DEFAULT {}", this.stored_literal(&column)));
        let definition = sql!("{} {}{}{}", &column.name, type_name, not_null, default);
        table.columns.push(column);
        definition
    }

    /// A literal for a default or a check of `column`.
    pub(super) fn stored_literal(&mut self, column: &Column) -> Sql {
        let value = self.random.pick(column.family.common_values());
        if column.family.is_number() {
            return Sql::from(value);
        }
        sql!("'{}'", value)
    }

    /// Up to `most` columns, with a bias towards the first. A unique key must include the partition key.
    fn key_columns(&mut self, table: &Table, most: usize) -> Vec<String> {
        let names: Vec<String> = table.columns.iter().map(|column| column.name.clone()).collect();
        let mut chosen = if self.random.percent(30) { vec![names[0].clone()] } else { self.random.some(&names, most) };
        if table.partitioned && !chosen.contains(&names[0]) {
            chosen.push(names[0].clone());
        }
        chosen
    }

    pub(super) fn add_key(&mut self, table: &mut Table, kind: &str, name: String) -> Sql {
        let columns = self.key_columns(table, 2);
        for column in &mut table.columns {
            column.not_null |= kind == "PRIMARY KEY" && columns.contains(&column.name);
        }
        let definition = sql!("CONSTRAINT {} {} ({})", &name, kind, Sql::commas(&columns));
        table.indexes.push(Index { name, columns, unique: true, constraint: true });
        definition
    }

    pub(super) fn check(&mut self, table: &Table) -> Sql {
        let position = self.random.below(table.columns.len());
        let column = table.columns[position].clone();
        let other = self
            .random
            .choose_where(&table.columns, |other| other.family == column.family && other.name != column.name);
        match other {
            Some(other) if self.random.percent(40) => sql!("CHECK ({} <> {})", &column.name, &other.name),
            _ if column.family.is_number() && self.random.percent(50) => sql!("CHECK ({} < 7)", &column.name),
            _ => sql!("CHECK ({} <> {})", &column.name, self.stored_literal(&column)),
        }
    }

    /// A foreign key to a unique key of some table, if this table has columns that can match one.
    pub(super) fn add_foreign_key(&mut self, table: &mut Table) -> Option<Sql> {
        let parent = self.random.choose(&self.schema.tables).filter(|_| table.foreign_key.is_none())?;
        let key = self.random.choose_where(&parent.indexes, |index| index.unique)?;
        let mut names: Vec<String> = Vec::new();
        for referenced in parent.columns_of(&key) {
            let matches = |column: &Column| column.family == referenced.family && !names.contains(&column.name);
            let column = self.random.choose_where(&table.columns, matches)?;
            names.push(column.name);
        }
        let options = [
            self.maybe(15, |_| sql!(" MATCH FULL")),
            self.maybe(80, |this| sql!(" ON DELETE {}", this.random.pick(ACTIONS))),
            self.maybe(80, |this| sql!(" ON UPDATE {}", this.random.pick(ACTIONS))),
        ];
        let (columns, referenced, options) = (Sql::commas(&names), Sql::commas(&key.columns), Sql::join("", options));
        let definition = sql!("FOREIGN KEY ({}) REFERENCES {} ({}){}", columns, &parent.name, referenced, options);
        table.foreign_key = Some(ForeignKey { columns: names, parent: parent.name, referenced: key.columns });
        Some(definition)
    }

    pub(super) fn create_index(mut self, unique: usize) -> (Statement, Schema) {
        let mut table = self.random.pick(&self.schema.tables);
        let columns = self.key_columns(&table, 3);
        let index =
            Index { name: format!("index{unique}"), columns, unique: self.random.percent(20), constraint: false };
        let keys = Sql::commas(index.columns.iter().map(|name| self.maybe(100, |this| this.sort_key(Sql::from(name)))));
        let include = self.maybe(15, |this| sql!(" INCLUDE ({})", this.random.pick(&table.columns).name));
        let kind = self.maybe(if index.unique { 100 } else { 0 }, |_| sql!("UNIQUE "));
        let create = sql!("CREATE {}INDEX {} ON {} ({}){}", kind, &index.name, &table.name, keys, include);
        table.indexes.push(index);
        self.finish_ddl(create, table)
    }

    pub(super) fn create_view(mut self, unique: usize) -> (Statement, Schema) {
        const SCANS: usize = 2;
        self.scans = SCANS;
        let outputs = self.random_outputs();
        let query = self.query(&Scope::default(), &outputs, 1, Ordering::Any);
        let view = Relation { name: format!("view{unique}"), columns: Output::columns(&outputs), scans: SCANS };
        let create = sql!("CREATE {}VIEW {} AS {}", self.maybe(25, |_| sql!("MATERIALIZED ")), &view.name, query);
        let mut schema = self.schema.clone();
        schema.views.push(view);
        (self.finish(Kind::Utility, create), schema)
    }
}
