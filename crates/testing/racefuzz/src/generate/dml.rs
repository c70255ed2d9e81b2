//! Queries and writes. Each returns the whole of the rows that it has touched.

use super::generator::{Feature, Generator, Kind, SCHEMA, VALUES};
use crate::script::{Access, Condition, Effect, Statement, Target};

/// Enough rows for the bulk paths of INSERT.
const BULK_ROWS: usize = 70;

/// A table, a view or a partition, with a WHERE clause.
struct Source {
    relation: String,
    filter: String,
    target: Target,
    is_partition: bool,
}

impl Generator {
    pub fn dml(&mut self) -> Statement {
        if self.has(Feature::Sequences) && self.percent(45) {
            return Statement::new("SELECT nextval('counter')", Effect::Nextval);
        }
        if self.has(Feature::Swaps) && self.percent(60) {
            return self.write_pair();
        }
        let table = self.table();
        match self.below(100) {
            // A referenced table is of interest when it loses keys, and a referencing one when it gains or moves rows.
            _ if self.has(Feature::ForeignKeys) && self.percent(40) => {
                if table == 0 {
                    self.delete_key(table)
                } else if self.percent(30) {
                    self.move_child(table)
                } else {
                    self.insert(table)
                }
            }
            0..20 => self.insert(table),
            20..28 => self.upsert(table),
            28 => self.insert_series(table, VALUES + self.serial, BULK_ROWS),
            // A partition can be detached between the write and the query that finds its rows.
            29..36 if !self.partitioned[table] => self.marked_write(table),
            _ => self.repeatable_dml(table),
        }
    }

    /// A statement that uses no new id, and so can run more than once.
    pub fn repeatable_dml(&mut self, table: usize) -> Statement {
        let Source { relation, filter, mut target, is_partition } = self.source(table);
        let output = self.output();
        let (sql, access) = match self.below(100) {
            0..42 => {
                // A detached partition would accept any key, but the model finds a row's partition by its key.
                let (set, access) = self.assignments(table, !is_partition);
                (format!("UPDATE {relation} SET v = v + 1, {set}{filter} RETURNING {output}"), access)
            }
            42..58 if !filter.is_empty() => {
                (format!("DELETE FROM {relation}{filter} RETURNING {output}"), Access::Delete)
            }
            66..73 => {
                let mode = self.pick(&["UPDATE", "NO KEY UPDATE", "SHARE", "KEY SHARE"]);
                let wait = self.pick(&["", "", "", " NOWAIT", " SKIP LOCKED"]);
                target.is_exhaustive = wait != " SKIP LOCKED";
                (format!("SELECT {output} FROM {relation}{filter} FOR {mode}{wait}"), Access::Lock)
            }
            _ => (format!("SELECT {output} FROM {relation}{filter}"), Access::Read),
        };
        Statement::new(sql, Effect::Rows(access, target))
    }

    fn delete_key(&mut self, table: usize) -> Statement {
        let key = self.small_value();
        let target = Target { conditions: vec![Condition { column: "k", values: key..=key }], ..Target::all(table) };
        let sql = format!("DELETE FROM t{table} WHERE k = {key} RETURNING {}", self.output());
        Statement::new(sql, Effect::Rows(Access::Delete, target))
    }

    /// Gives a row another key, which needs no lock on the parent that it references.
    fn move_child(&mut self, table: usize) -> Statement {
        let (old, new) = (self.small_value(), self.key());
        let target = Target { conditions: vec![Condition { column: "k", values: old..=old }], ..Target::all(table) };
        let sql = format!("UPDATE t{table} SET v = v + 1, k = {new} WHERE k = {old} RETURNING {}", self.output());
        Statement::new(sql, Effect::Rows(Access::Write(vec!["k".into()]), target))
    }

    pub fn output(&self) -> &'static str {
        if self.has(Feature::Composites) { "*, (c).*" } else { "*" }
    }

    fn source(&mut self, table: usize) -> Source {
        let is_partition = self.partitioned[table] && self.percent(20);
        let (relation, mut target) = match self.existing(Kind::View, table) {
            _ if is_partition => self.partition(table),
            Some(view) if self.percent(40) => (view, Target::all(table)),
            _ => (format!("t{table}"), Target::all(table)),
        };
        let mut terms = Vec::new();
        if self.percent(80) {
            let column = if self.percent(35) { "k" } else { self.column() };
            let low = self.small_value();
            let high = low + self.pick(&[0, 0, 0, 1, 3]);
            terms.push(if low == high {
                format!("{column} = {low}")
            } else {
                format!("{column} BETWEEN {low} AND {high}")
            });
            target.conditions.push(Condition { column, values: low..=high });
        }
        terms.extend(self.pause());
        let filter = if terms.is_empty() { String::new() } else { format!(" WHERE {}", terms.join(" AND ")) };
        Source { relation, filter, target, is_partition }
    }

    fn value(&mut self, column: &str) -> String {
        match column {
            "k" => self.key().to_string(),
            _ if self.percent(12) => "NULL".into(),
            "u" => self.key().to_string(),
            "e" => self.existing(Kind::Label, SCHEMA).map_or("NULL".into(), |label| format!("'{label}'")),
            "s" => {
                let low = self.key();
                format!("'[{low},{})'", low + 1 + self.below(2))
            }
            _ => self.small_value().to_string(),
        }
    }

    /// The columns for which statements choose values.
    fn data_columns(&self) -> Vec<&'static str> {
        self.columns().into_iter().map(|(name, _)| name).filter(|name| !["id", "v", "w", "c"].contains(name)).collect()
    }

    fn assignments(&mut self, table: usize, may_change_key: bool) -> (String, Access) {
        let columns = self.data_columns().into_iter().filter(|name| may_change_key || *name != "k");
        let mut columns: Vec<String> = columns.map(str::to_owned).collect();
        columns.extend(self.existing(Kind::Column, table));
        if self.has(Feature::Composites) {
            columns.push("c.a0".into());
            columns.extend(self.existing(Kind::Attribute, SCHEMA).map(|name| format!("c.{name}")));
        }
        let mut chosen: Vec<String> = (0..=self.below(2)).map(|_| self.pick(&columns)).collect();
        chosen.dedup();
        let set: Vec<String> = chosen.iter().map(|column| format!("{column} = {}", self.value(column))).collect();
        let names = chosen.iter().map(|column| column.trim_start_matches("c."));
        (set.join(", "), Access::Write(names.map(str::to_owned).collect()))
    }

    /// The column list and the VALUES clause of new rows.
    fn new_rows(&mut self, keys: &[usize], mark: Option<usize>) -> String {
        let columns: Vec<&str> = self.data_columns().into_iter().filter(|it| *it != "k" && self.percent(85)).collect();
        let row = |key: &usize| {
            let fixed = [self.next_number(), 0, *key].into_iter().chain(mark).map(|number| number.to_string());
            fixed.chain(columns.iter().map(|column| self.value(column))).collect::<Vec<_>>().join(", ")
        };
        let rows: Vec<String> = keys.iter().map(row).collect();
        let names: Vec<&str> = ["id", "v", "k"].into_iter().chain(mark.map(|_| "w")).chain(columns).collect();
        format!("({}) VALUES ({})", names.join(", "), rows.join("), ("))
    }

    fn insert(&mut self, table: usize) -> Statement {
        let keys: Vec<usize> = (0..self.pick(&[1, 1, 1, 2])).map(|_| self.key()).collect();
        let (rows, conflict) = (self.new_rows(&keys, None), self.maybe(30, " ON CONFLICT DO NOTHING"));
        let sql = format!("INSERT INTO t{table} {rows}{conflict} RETURNING {}", self.output());
        Statement::new(sql, Effect::Rows(Access::Write(Vec::new()), Target::some(table)))
    }

    fn upsert_key(&mut self) -> usize {
        if self.percent(60) { self.small_value() } else { self.key() }
    }

    fn upsert(&mut self, table: usize) -> Statement {
        let key = self.upsert_key();
        let (rows, (set, access)) = (self.new_rows(&[key], None), self.assignments(table, !self.partitioned[table]));
        let conflict = format!("ON CONFLICT (k) DO UPDATE SET v = t{table}.v + 1, {set}");
        let sql = format!("INSERT INTO t{table} {rows} {conflict} RETURNING {}", self.output());
        Statement::new(sql, Effect::Rows(access, Target::some(table)))
    }

    /// A write without RETURNING, and a query that finds its rows by their mark.
    fn marked_write(&mut self, table: usize) -> Statement {
        let (mark, key) = (self.next_number(), self.upsert_key());
        // A change of a referenced key could cascade to the marked row before the query reads it.
        let set = format!("SET v = v + 1, w = {mark}, n = {}", self.value("n"));
        let rows = self.new_rows(&[key], Some(mark));
        let write = match self.below(4) {
            0 => format!("INSERT INTO t{table} {rows}"),
            1 => format!("UPDATE t{table} {set} WHERE k = {key}"),
            _ => format!(
                "MERGE INTO t{table} USING (VALUES ({key})) AS given (wanted) ON k = wanted \
                 WHEN MATCHED THEN UPDATE {set} WHEN NOT MATCHED THEN INSERT {rows}"
            ),
        };
        let effect = Effect::Rows(Access::Write(vec!["w".into(), "n".into()]), Target::some(table));
        Statement::new(format!("SELECT {} FROM t{table} WHERE w = {mark}", self.output()), effect).after(&write)
    }

    /// Inserts rows with consecutive keys.
    pub fn insert_series(&mut self, table: usize, first_key: usize, count: usize) -> Statement {
        let value = |column: &&str| match *column {
            "k" | "u" => format!("{first_key} + i"),
            "f" => "i % 2".into(),
            "g" => "2 + i % 2".into(),
            "e" => "'l0'".into(),
            "s" => format!("int4range({first_key} + i, {first_key} + i + 1)"),
            _ => "i % 5".into(),
        };
        let columns = self.data_columns();
        let values: Vec<String> = columns.iter().map(value).collect();
        let (names, values, output) = (columns.join(", "), values.join(", "), self.output());
        let rows = format!("SELECT {} + i, 0, {values} FROM generate_series(0, {count} - 1) i", self.serial + 1);
        self.serial += count;
        let sql = format!("INSERT INTO t{table} (id, v, {names}) {rows} RETURNING {output}");
        Statement::new(sql, Effect::Rows(Access::Write(Vec::new()), Target::some(table)))
    }
}
