//! INSERT, UPDATE, DELETE and MERGE, alone and in common table expressions.

use super::query::{Ordering, Output};
use super::schema::{Column, Relation, Table};
use super::scope::{Field, Scope};
use super::types::{Family, INTEGER_DOMAIN, holds};
use super::{
    CARDINALITY_VIOLATION, CHECK_VIOLATION, Generator, INSUFFICIENT_PRIVILEGE, OUT_OF_RANGE, STRING_TOO_LONG,
    UNIQUE_VIOLATION,
};
use crate::sql::{Sql, sql};
use crate::statement::{Kind, Statement};

/// The range variable of the table that is written.
pub const TARGET: &str = "x";

pub fn target_scope(table: &Table, scope: &Scope) -> Scope {
    scope.with_local(Field::all_of(TARGET, &table.relation().columns))
}

impl Generator<'_> {
    /// Inserts a few rows, skipping those that conflict.
    pub(super) fn load(&mut self, table: &Table) -> Sql {
        let rows = self.rows(table, &table.columns, 3);
        sql!("INSERT INTO {} {}{}", &table.name, rows, self.removable(sql!(" ON CONFLICT DO NOTHING")))
    }

    /// Fills a large table. The first column is unique, and the others repeat the common values in runs.
    pub(super) fn bulk_load(&mut self, table: &Table) -> Sql {
        let values = table.columns[1..].iter().map(|column| {
            // The integer domain rejects 6.
            let accepted = column.family.common_values().iter().filter(|value| **value != "6");
            let values: Vec<Sql> = accepted.map(|value| sql!("'{}'", *value)).collect();
            // A subscript beyond the end gives NULL.
            let period = values.len() + usize::from(!column.not_null);
            let (run, ty) = (self.random.pick(&[1_usize, 1, 3, 17, 150]), column.family.wide_types()[0]);
            sql!("(ARRAY[{}])[1 + n / {} % {}]::{}", Sql::commas(values), run, period, ty)
        });
        let values = Sql::commas(values);
        let last = Sql::from(self.random.between(1100, 2200)).or_simpler(self.tag(), vec![sql!("12"), sql!("40")]);
        sql!("INSERT INTO {} SELECT n, {} FROM generate_series(11, {}) n", &table.name, values, last)
    }

    pub(super) fn write_statement(mut self) -> Statement {
        let (mut table, is_in_cte) = (self.random.pick(&self.schema.tables), self.random.percent(15));
        self.scans -= table.relation().scans;
        if let Some(view) = table.writable_view.take().filter(|_| !is_in_cte && self.random.percent(50)) {
            table.name = view;
            // A view has no constraints that ON CONFLICT could name.
            table.indexes.iter_mut().for_each(|index| index.constraint = false);
            self.latitude.any_violation = true;
        }
        let write = self.write(&table, &Scope::default());
        let outputs = self.random_outputs();
        let statement = if is_in_cte {
            let definition = sql!("{}{}", &write, self.returning(&table, &outputs));
            let written =
                Relation { name: "written".into(), columns: Output::columns(&outputs), scans: table.relation().scans };
            let main = self.main_statement(&table, written);
            sql!("WITH written AS ({}) {}", definition, main).or_simpler(self.tag(), vec![write])
        } else {
            sql!("{}{}", write, self.maybe(40, |this| this.returning(&table, &outputs)))
        };
        self.finish(Kind::Write, statement)
    }

    pub(super) fn merge_statement(mut self) -> Statement {
        self.latitude.any_violation = true;
        self.may_raise(CARDINALITY_VIOLATION);
        let table = self.random.pick(&self.schema.tables);
        self.scans -= table.relation().scans;
        let outputs = self.outputs(&table.columns.iter().map(|column| column.family).collect::<Vec<_>>());
        let query = self.query(&Scope::default(), &outputs, 1, Ordering::First(3));
        self.scans = self.scans.min(1);
        let source = Field::all_of("source", &Output::columns(&outputs));
        let mut both = target_scope(&table, &Scope::default());
        let join = self.equality(&both.local, &source).unwrap_or_else(|| sql!("false"));
        both.local.extend(source.iter().cloned());
        // One row that matches twice is an error for UPDATE and DELETE alike, so the outcome is determined.
        let condition = self.maybe(40, |this| sql!(" AND {}", this.predicate(&both, 0)));
        let deletes = !self.random.percent(70);
        let action = if deletes { sql!("DELETE") } else { sql!("UPDATE SET {}", self.assignments(&table, &both)) };
        let names = Sql::commas(table.columns.iter().map(|column| &column.name));
        let values = table.columns.iter().zip(source).map(|(column, field)| self.assigned(column, field.sql));
        let insert = sql!(" WHEN NOT MATCHED THEN INSERT ({}) VALUES ({})", names, Sql::commas(values));
        let insert = self.maybe(60, |this| {
            // The join decides whether a key is deleted before it is inserted again.
            if deletes {
                this.may_raise(UNIQUE_VIOLATION);
            }
            insert
        });
        let clauses = sql!("WHEN MATCHED{} THEN {}{}", condition, action, insert);
        let clauses = if self.schema.additions { sql!("{}{}", clauses, self.merge_additions(&table)) } else { clauses };
        self.finish(
            Kind::Write,
            sql!("MERGE INTO {} {} USING ({}) source ON {} {}", &table.name, TARGET, query, join, clauses),
        )
    }

    /// The statement after a data-modifying CTE. It writes only tables that the CTE's cascades cannot reach, since
    /// the order of two writes to one row is unspecified.
    fn main_statement(&mut self, modified: &Table, written: Relation) -> Sql {
        self.scans = 2;
        let scope = Scope { ctes: vec![written], ..Scope::default() };
        let independent = |other: &Table| {
            other.name != modified.name
                && !other.large
                && other.foreign_keys.is_empty()
                && modified.foreign_keys.is_empty()
        };
        match self.random.choose_where(&self.schema.tables, independent) {
            Some(other) if self.random.percent(40) => {
                self.latitude.any_violation = true;
                self.write(&other, &scope)
            }
            _ => {
                let outputs = self.random_outputs();
                let (from, inner) = self.filtered_source(&scope, 1);
                self.select(from, inner, &outputs, 1, Ordering::Any)
            }
        }
    }

    fn write(&mut self, table: &Table, scope: &Scope) -> Sql {
        let target = target_scope(table, scope);
        match self.random.below(10) {
            0..5 => self.insert(table, scope),
            5..9 => {
                let assignments = self.assignments(table, &target);
                sql!("UPDATE {} {} SET {}{}", &table.name, TARGET, assignments, self.selection("FROM", &target, 85))
            }
            _ => sql!("DELETE FROM {} {}{}", &table.name, TARGET, self.selection("USING", &target, 97)),
        }
    }

    /// Chooses the rows of UPDATE or DELETE. A joined relation appears only here, as any of its matches may be used.
    fn selection(&mut self, keyword: &str, target: &Scope, chance_of_where: usize) -> Sql {
        self.latitude.any_violation = true;
        if self.scans > 0 && self.random.percent(20) {
            let mut source = self.source(&target.with_local(Vec::new()), 1);
            source.fields.retain(|field| field.column.is_some());
            let both = target.with_local([target.local.clone(), source.fields.clone()].concat());
            let join = self.equality(&target.local, &source.fields).unwrap_or_else(|| sql!("true"));
            let rest = self.maybe(50, |this| sql!(" AND {}", this.predicate(&both, 1)));
            return self.removable(sql!(" {} {} WHERE {}{}", keyword, source.sql, join, rest));
        }
        self.maybe(chance_of_where, |this| sql!(" WHERE {}", this.predicate(target, 2)))
    }

    fn insert(&mut self, table: &Table, scope: &Scope) -> Sql {
        let columns: Vec<Column> =
            table.columns.iter().filter(|column| column.not_null || self.random.percent(85)).cloned().collect();
        let source = match self.random.below(10) {
            _ if columns.is_empty() => sql!("DEFAULT VALUES"),
            0..3 => self.inserted_query(&columns, scope),
            _ => {
                let most = self.random.pick(&[1, 3]);
                self.rows(table, &columns, most)
            }
        };
        sql!("INSERT INTO {} AS {} {}{}", &table.name, TARGET, source, self.maybe(55, |this| this.on_conflict(table)))
    }

    /// A column list and VALUES with up to `most` rows.
    fn rows(&mut self, table: &Table, columns: &[Column], most: usize) -> Sql {
        self.latitude.any_violation |= most > 1;
        let tags: Vec<_> = columns.iter().map(|_| self.tag()).collect();
        let names = columns.iter().zip(&tags).map(|(column, tag)| Sql::from(&column.name).removable(*tag));
        let rows = self.list(most.min(2), most, |this| {
            let parent_row = this.random.percent(85).then(|| this.random.below(4));
            let values = columns.iter().zip(&tags).map(|(column, tag)| {
                let reference = parent_row.and_then(|row| this.parent_value(table, column, row));
                reference.unwrap_or_else(|| this.stored_value(column)).removable(*tag)
            });
            sql!("({})", Sql::commas(values))
        });
        sql!("({}) VALUES {}", Sql::commas(names), rows)
    }

    /// If `column` is part of a foreign key, a subquery for the matching column of the parent's row at `offset`.
    fn parent_value(&mut self, table: &Table, column: &Column, offset: usize) -> Option<Sql> {
        let key =
            table.foreign_keys.iter().find(|key| key.columns.contains(&column.name) && self.schema.resolves(key))?;
        let referenced = &key.referenced[key.columns.iter().position(|name| *name == column.name)?];
        self.latitude.any_violation = true;
        // Keys with NULLs may be equal and yet print differently.
        let order = sql!("{}, {}::text COLLATE \"C\"", Sql::commas(&key.referenced), referenced);
        let value = sql!("(SELECT {} FROM {} ORDER BY {} LIMIT 1 OFFSET {})", referenced, &key.parent, order, offset);
        Some(value.or_simpler(self.tag(), vec![sql!("'{}'", column.family.common_values()[1])]))
    }

    /// A constant that the column accepts, with rare exceptions.
    fn stored_value(&mut self, column: &Column) -> Sql {
        match self.random.below(100) {
            0..3 if !column.not_null => sql!("DEFAULT"),
            3..18 if !column.not_null => sql!("NULL"),
            18..22 => {
                self.latitude.any_violation = true;
                let family = column.family.neighbour(self.random);
                self.constant(family)
            }
            _ => {
                let value = column.family.value(self.random);
                let fits = holds(column.type_name, value)
                    && (column.family == Family::Time || !column.type_name.contains('('));
                let common = column.family.common_values();
                sql!("'{}'", if fits { self.varying(value, common) } else { self.one_of(common) })
            }
        }
    }

    /// The rows are ordered, because the first of two conflicting rows wins.
    fn inserted_query(&mut self, columns: &[Column], scope: &Scope) -> Sql {
        self.latitude.any_violation = true;
        let outputs = self.outputs(&columns.iter().map(|column| column.family).collect::<Vec<_>>());
        let query = self.query(scope, &outputs, 1, Ordering::First(3));
        let pairs = || columns.iter().zip(&outputs);
        let names = pairs().map(|(column, output)| Sql::from(&column.name).removable(output.tag));
        let values =
            pairs().map(|(column, output)| self.assigned(column, Sql::from(&output.name)).removable(output.tag));
        sql!("({}) SELECT {} FROM ({}) source", Sql::commas(names), Sql::commas(values), query)
    }

    /// Prepares a computed value for storage. It fixes the spelling of values that have several, so that the tables
    /// stay identical.
    fn assigned(&mut self, column: &Column, value: Sql) -> Sql {
        // PostgreSQL coerces a constant while it plans, even if no row is written.
        match column.type_name {
            "numeric" => return sql!("round({}::numeric, 2)", value),
            "varchar(3)" | "char(3)" => self.may_raise(STRING_TOO_LONG),
            INTEGER_DOMAIN => self.latitude.plan_dependent_errors.extend([OUT_OF_RANGE, CHECK_VIOLATION]),
            _ if column.family.ignores_case() && self.latitude.any_representative => {
                return sql!("lower({}::text)::{}", value, column.family.wide_types()[0]);
            }
            _ if column.family.is_number() => self.may_raise(OUT_OF_RANGE),
            _ => {}
        }
        value
    }

    pub(super) fn assignments(&mut self, table: &Table, scope: &Scope) -> Sql {
        let columns = self.random.some(&table.columns, 2);
        let assignment = |column: &Column| {
            // Uniqueness is checked row by row, so a transient duplicate depends on the order of the rows.
            if table.is_unique(column) || !table.foreign_keys.is_empty() {
                self.may_raise(UNIQUE_VIOLATION);
            }
            if column.family == Family::Record && self.random.percent(30) {
                let (field, family) = self.random.pick(&[("word", Family::Citext), ("label", Family::Caseless)]);
                return self.maybe(100, |this| sql!("{}.{} = {}", &column.name, field, this.constant(family)));
            }
            let family = column.family.neighbour(self.random);
            let value = match self.random.below(10) {
                0 => sql!("DEFAULT"),
                1 | 2 if column.family.is_number() => self.assigned(column, sql!("{}.{} + 1", TARGET, &column.name)),
                choice => {
                    let value = if choice < 6 { self.constant(family) } else { self.expression(scope, family, 2) };
                    self.assigned(column, value)
                }
            };
            self.removable(sql!("{} = {}", &column.name, value))
        };
        Sql::commas(columns.iter().map(assignment))
    }

    fn on_conflict(&mut self, table: &Table) -> Sql {
        let arbiter = self.random.choose_where(&table.indexes, |index| index.unique);
        let Some(arbiter) = arbiter.filter(|_| self.random.percent(80)) else { return sql!(" ON CONFLICT DO NOTHING") };
        let target = if arbiter.constraint && self.random.percent(20) {
            sql!("ON CONSTRAINT {}", &arbiter.name)
        } else {
            sql!("({})", Sql::commas(&arbiter.columns))
        };
        if self.random.percent(25) {
            return sql!(" ON CONFLICT {} DO NOTHING", target);
        }
        self.latitude.any_violation = true;
        let mut scope = target_scope(table, &Scope::default());
        scope.local.extend(Field::all_of("excluded", &table.relation().columns));
        let assignments = self.assignments(table, &scope);
        let condition = self.maybe(30, |this| {
            // Cairn checks the policies on the existing row before this condition, and PostgreSQL after it.
            if table.has_policies {
                this.may_raise(INSUFFICIENT_PRIVILEGE);
            }
            sql!(" WHERE {}", this.predicate(&scope, 1))
        });
        sql!(" ON CONFLICT {} DO UPDATE SET {}{}", target, assignments, condition)
    }

    pub(super) fn returning(&mut self, table: &Table, outputs: &[Output]) -> Sql {
        let mut scope = target_scope(table, &Scope::default());
        if self.schema.additions {
            scope
                .local
                .extend(["old", "new"].into_iter().flat_map(|row| Field::all_of(row, &table.relation().columns)));
        }
        let values = outputs.iter().map(|output| self.expression(&scope, output.family, 1));
        sql!(" RETURNING {}", Output::select_list(outputs, values))
    }
}
