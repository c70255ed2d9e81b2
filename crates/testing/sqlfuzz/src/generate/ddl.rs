//! CREATE TABLE, CREATE INDEX and CREATE VIEW. Each returns the schema that its success leads to.
//!
//! `unique` is a number that no other statement of the round uses in a name.

use super::Generator;
use super::query::{Ordering, Output};
use super::schema::{Column, ForeignKey, Index, Relation, Schema, Table};
use super::scope::Scope;
use super::types::Family;
use crate::sql::{Sql, sql};
use crate::statement::{Kind, ROLE, Statement};

/// Where the subject declares tenants, the column at this position of each table can be its home.
pub(super) const HOME_POSITION: usize = 1;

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

fn table_kind(table: &Table) -> &'static str {
    if table.temporary { "TEMP TABLE" } else { "TABLE" }
}

impl Generator<'_> {
    pub(super) fn create_table(mut self, unique: usize) -> (Statement, Schema) {
        let mut table = Table { name: format!("t{unique}"), ..Table::default() };
        table.large = self.schema.tables.is_empty() && self.random.percent(6);
        // A foreign key cannot connect a temporary table with a permanent one, so a round tends to have one kind.
        table.temporary =
            self.random.percent(if self.schema.tables.iter().any(|table| table.temporary) { 80 } else { 8 });
        let mut elements = Vec::new();
        for position in 0..self.random.between(3, 6) {
            let is_home = position == HOME_POSITION && self.schema.has_tenants;
            let family = if is_home || position == 0 && (table.large || self.random.percent(70)) {
                Family::Integer
            } else {
                self.column_family()
            };
            elements.push(self.add_column(&mut table, family, position));
        }
        let (partitioned, keyed) = if self.schema.has_tenants { (5, 95) } else { (30, 75) };
        table.partitioned = table.columns[0].family == Family::Integer && self.random.percent(partitioned);
        if self.random.percent(keyed) {
            elements.push(self.add_key(&mut table, "PRIMARY KEY", format!("pk{unique}")));
        }
        if self.random.percent(30) {
            elements.push(self.add_key(&mut table, "UNIQUE", format!("key{unique}")));
        }
        if !table.large && self.random.percent(25) {
            elements.push(self.check(&table));
        }
        for chance in [65, 40, 20] {
            if self.random.percent(chance) {
                elements.extend(self.add_foreign_key(&mut table));
            }
        }
        let elements = Sql::commas(elements.into_iter().map(|element| self.removable(element)));
        let partitions = self.maybe(if table.partitioned { 100 } else { 0 }, |this| this.partitions(&table));
        let create = sql!("CREATE {} {} ({}){}", table_kind(&table), &table.name, elements, partitions);
        self.finish_ddl(create, table)
    }

    /// Often the family of a column of another table, so that the rare families are joined and referenced too.
    fn column_family(&mut self) -> Family {
        match self.random.choose(&self.schema.tables) {
            Some(other) if self.random.percent(40) => self.random.pick(&other.columns).family,
            _ => Family::random(self.random),
        }
    }

    /// PARTITION BY, and the statements that create the partitions.
    fn partitions(&mut self, table: &Table) -> Sql {
        let (strategy, bounds) = self.random.pick(PARTITIONINGS);
        let create = |(number, bound): (usize, &str)| {
            sql!("; CREATE {} {}_{} PARTITION OF {} {}", table_kind(table), &table.name, number, &table.name, bound)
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
        let is_home = position == HOME_POSITION && self.schema.has_tenants;
        let (name, not_null) = (family.column_name(position), self.random.percent(20) || is_home);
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
        // A comparison would take an untyped literal for an anonymous record.
        sql!("'{}'{}", value, if column.family == Family::Record { "::item" } else { "" })
    }

    /// Up to `most` columns, with a bias towards the first. A unique key must include the partition key, or
    /// the row number of a large table.
    fn key_columns(&mut self, table: &Table, most: usize) -> Vec<String> {
        let names: Vec<String> = table.columns.iter().map(|column| column.name.clone()).collect();
        let mut chosen = if self.random.percent(30) { vec![names[0].clone()] } else { self.random.some(&names, most) };
        if (table.partitioned || table.large) && !chosen.contains(&names[0]) {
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
        let parent = self.random.choose_where(&self.schema.tables, |parent| parent.temporary == table.temporary)?;
        if table.large || (table.audited && !table.foreign_keys.is_empty()) {
            return None;
        }
        let is_free = |name: &String| table.foreign_keys.iter().all(|key| !key.columns.contains(name));
        let key = self.random.choose_where(&parent.indexes, |index| index.unique)?;
        let mut names: Vec<String> = Vec::new();
        for referenced in parent.columns_of(&key) {
            let matches = |column: &Column| {
                column.family == referenced.family && !names.contains(&column.name) && is_free(&column.name)
            };
            let column = self.random.choose_where(&table.columns, matches)?;
            names.push(column.name);
        }
        let actions = match table.foreign_keys.first() {
            Some(first) => first.actions.clone(),
            None => format!(" ON DELETE {} ON UPDATE {}", self.random.pick(ACTIONS), self.random.pick(ACTIONS)),
        };
        let options = sql!("{}{}", self.maybe(15, |_| sql!(" MATCH FULL")), &actions);
        let (columns, referenced) = (Sql::commas(&names), Sql::commas(&key.columns));
        let definition = sql!("FOREIGN KEY ({}) REFERENCES {} ({}){}", columns, &parent.name, referenced, options);
        table.foreign_keys.push(ForeignKey { columns: names, parent: parent.name, referenced: key.columns, actions });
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

    pub(super) fn view_options(&mut self) -> Sql {
        self.maybe(40, |this| sql!(" WITH ({})", this.random.pick(&["security_barrier", "security_invoker"])))
    }

    pub(super) fn create_view(mut self, unique: usize) -> (Statement, Schema) {
        const SCANS: usize = 2;
        self.scans = SCANS;
        let outputs = self.random_outputs();
        let query = self.query(&Scope::default(), &outputs, 1, Ordering::Any);
        let view = Relation { name: format!("view{unique}"), columns: Output::columns(&outputs), scans: SCANS };
        let head = if self.schema.tables.iter().all(|table| !table.temporary) && self.random.percent(25) {
            sql!("{}VIEW {}", self.removable(sql!("MATERIALIZED ")), &view.name)
        } else {
            sql!("VIEW {}{}", &view.name, self.view_options())
        };
        let grant = self.maybe(90, |_| sql!("; GRANT SELECT ON {} TO {}", &view.name, ROLE));
        let create = sql!("CREATE {} AS {}{}", head, query, grant);
        let mut schema = self.schema.clone();
        schema.views.push(view);
        (self.finish(Kind::Utility, create), schema)
    }
}
