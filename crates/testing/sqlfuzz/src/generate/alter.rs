//! ALTER TABLE and DROP INDEX.

use super::Generator;
use super::schema::{Schema, Table};
use super::types::Family;
use crate::sql::{Sql, sql};
use crate::statement::Statement;

impl Generator<'_> {
    pub(super) fn alter(mut self, unique: usize) -> (Statement, Schema) {
        let mut table = self.random.pick(&self.schema.tables);
        self.latitude.any_violation = true;
        if self.random.percent(10)
            && let Some(index) = self.random.choose(&table.indexes)
        {
            table.indexes.retain(|other| other.name != index.name);
            let drop = if index.constraint {
                sql!("ALTER TABLE {} DROP CONSTRAINT {}", &table.name, &index.name)
            } else {
                sql!("DROP INDEX {}", &index.name)
            };
            return self.finish_ddl(drop, table);
        }
        let actions = if self.random.percent(8) {
            self.rename_column(&mut table, unique)
        } else {
            let first = self.maybe(100, |this| this.action(&mut table, 2 * unique));
            Sql::commas([first, self.maybe(20, |this| this.additive_action(&mut table, 2 * unique + 1))])
        };
        let alter = sql!("ALTER TABLE {} {}", &table.name, actions);
        self.finish_ddl(alter, table)
    }

    fn rename_column(&mut self, table: &mut Table, unique: usize) -> Sql {
        let position = self.random.below(table.columns.len());
        let column = &mut table.columns[position];
        let new = column.family.column_name(2 * unique);
        let old = std::mem::replace(&mut column.name, new.clone());
        let referencing = table.foreign_keys.iter_mut().flat_map(|key| &mut key.columns);
        for name in table
            .indexes
            .iter_mut()
            .flat_map(|index| &mut index.columns)
            .chain(referencing)
            .filter(|name| **name == old)
        {
            name.clone_from(&new);
        }
        table.derived.retain(|index| index.column.name != old && index.restricted.name != old);
        sql!("RENAME COLUMN {} TO {}", old, new)
    }

    fn action(&mut self, table: &mut Table, unique: usize) -> Sql {
        let position = self.random.below(table.columns.len());
        match self.random.below(10) {
            0 | 1 => {
                let family = Family::random(self.random);
                sql!("ADD COLUMN {}", self.add_column(table, family, unique))
            }
            2 if table.columns.len() > 2 => {
                let column = table.columns.remove(position);
                table.indexes.retain(|index| !index.columns.contains(&column.name));
                sql!("DROP COLUMN {}{}", &column.name, self.maybe(50, |_| sql!(" CASCADE")))
            }
            3..6 => {
                let column = &mut table.columns[position];
                column.family = column.family.neighbour(self.random);
                column.type_name = column.family.column_type(self.random);
                let using = match column.family {
                    Family::Integer => self.maybe(40, |_| sql!(" USING {} / 2", &column.name)),
                    Family::Text => self.maybe(40, |_| sql!(" USING left({}, 1)", &column.name)),
                    _ => Sql::empty(),
                };
                sql!("ALTER COLUMN {} TYPE {}{}", &column.name, column.type_name, using)
            }
            _ => self.additive_action(table, unique),
        }
    }

    /// An action that leaves the names and types of the columns as they are.
    fn additive_action(&mut self, table: &mut Table, unique: usize) -> Sql {
        let position = self.random.below(table.columns.len());
        match self.random.below(10) {
            0 | 1 => {
                let column = &mut table.columns[position];
                column.not_null = !column.not_null;
                sql!("ALTER COLUMN {} {} NOT NULL", &column.name, if column.not_null { "SET" } else { "DROP" })
            }
            2 => {
                let column = &table.columns[position];
                sql!("ALTER COLUMN {} SET DEFAULT {}", &column.name, self.stored_literal(column))
            }
            3 | 4 => {
                let kind = self.random.pick(&["UNIQUE", "UNIQUE", "PRIMARY KEY"]);
                sql!("ADD {}", self.add_key(table, kind, format!("added{unique}")))
            }
            5..8 if let Some(foreign_key) = self.add_foreign_key(table) => sql!("ADD {}", foreign_key),
            _ => sql!("ADD {}", self.check(table)),
        }
    }
}
