//! What the server derives from rows: partial, expression and inverted indexes, generated columns, triggers, and writable views.

use super::Generator;
use super::schema::{Column, DerivedIndex, Schema};
use super::scope::{Field, Scope};
use super::types::Family::{
    self, Array, Boolean, Caseless, Citext, Enum, Float, Integer, Interval, Json, Numeric, Range, Record, Text, Time,
    Words,
};
use crate::sql::{Sql, sql};
use crate::statement::{Kind, ROLE, Statement};

/// The table to which AFTER triggers write.
pub const AUDIT: &str = "audit";

/// What each round creates first. The bodies avoid `$`, which marks a statement with parameters.
pub const PRELUDE: [&str; 9] = [
    "CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false)",
    "CREATE TYPE item AS (amount int4, word citext, label text COLLATE caseless)",
    "CREATE FUNCTION lesser(a anyelement, b anyelement) RETURNS anyelement LANGUAGE sql IMMUTABLE AS \
     'SELECT least(a, b)'; CREATE AGGREGATE smallest(anyelement) (sfunc = lesser, stype = anyelement)",
    "CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy')",
    "CREATE DOMAIN not_six AS int4 CHECK (VALUE <> 6)",
    "CREATE TABLE audit (operation text, old text, new text)",
    "CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS \
     'BEGIN INSERT INTO audit VALUES (TG_OP, OLD::text, NEW::text); RETURN NULL; END'",
    "CREATE FUNCTION same(value anyelement) RETURNS anyelement LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN value; END'",
    "CREATE FUNCTION clamp(value int8) RETURNS int8 LANGUAGE sql IMMUTABLE AS 'SELECT least(value, 3)'",
];

/// Immutable expressions over a column that cannot fail, with the family of their result.
fn keys(family: Family) -> &'static [(&'static str, Family)] {
    match family {
        Integer => &[("({} % 3)", Integer), ("clamp({})", Integer), ("same({})", Integer), ("nullif({}, 1)", Integer)],
        Numeric => &[("floor({})", Numeric), ("round({}, 1)", Numeric)],
        Text => &[
            ("lower({})", Text),
            ("length({})", Integer),
            ("coalesce({}, 'a')", Text),
            ("to_tsvector('simple', {})", Words),
        ],
        Array => &[("cardinality({})", Integer), ("(({})[1])", Integer)],
        Range => &[("lower({})", Integer), ("isempty({})", Boolean)],
        Json => &[("({} ->> 'a')", Text), ("({} -> 'b')", Json)],
        Citext => &[("lower({})", Text), ("same({})", Citext)],
        Caseless => &[("left({}, 1)", Caseless), ("length({})", Integer)],
        Record => &[("(({}).amount)", Integer), ("(({}).word)", Citext), ("(({}).label)", Caseless)],
        Words => &[("strip({})", Words), ("length({})", Integer)],
        Boolean | Float | Time | Enum | Interval => &[("({} IS NULL)", Boolean)],
    }
}

/// Conditions of which some imply others, and some nearly do.
fn conditions(family: Family) -> &'static [&'static str] {
    match family {
        Integer | Numeric | Float => &[
            "{} > 1",
            "{} > 2",
            "{} >= 2",
            "{} > 1.5",
            "{} = 2",
            "{} IN (2, 3)",
            "{} <> 1",
            "{} < 3",
            "{} IS NOT NULL",
        ],
        Text => &["{} = 'a'", "{} > 'a'", "{} IN ('a', 'b')", "{} <> ''", "{} LIKE 'a%'", "{} IS NOT NULL"],
        Boolean => &["{}", "NOT {}", "{} = true", "{} IS NOT TRUE", "{} IS NULL"],
        Enum => &["{} = 'ok'", "{} > 'sad'", "{} <> 'happy'"],
        Citext | Caseless => &["{} = 'x'", "{} = 'X'", "{} <> 'X'", "{} > 'x'", "{} >= 'Y'", "{} IN ('x', 'Y')"],
        Record => &["{} IS NULL", "{} IS NOT NULL", "({}).word = 'X'", "{} > '(1,x,y)'::item"],
        Time | Array | Range | Json | Interval | Words => &["{} IS NULL", "{} IS NOT NULL"],
    }
}

impl Generator<'_> {
    pub(super) fn create_derived(mut self, unique: usize) -> (Statement, Schema) {
        let mut table = self.random.pick(&self.schema.tables);
        let (column, other) = (self.random.pick(&table.columns), self.random.pick(&table.columns));
        let (template, family) = self.random.pick(keys(column.family));
        self.latitude.any_violation = true;
        let create = match self.random.below(10) {
            0 => {
                let (ty, value) = (family.wide_types()[0], sql!(template, &column.name));
                sql!("ALTER TABLE {} ADD g{} {} GENERATED ALWAYS AS ({}) STORED", &table.name, unique, ty, value)
            }
            1 if table.foreign_keys.len() < 2 => {
                table.audited = true;
                self.audit_trigger(&table.name, unique)
            }
            2 if column.family == Integer => before_trigger(&table.name, &column, unique),
            _ if column.family == Text && self.random.percent(40) => {
                let (template, family, class) =
                    if family == Words { (template, family, "") } else { ("{}", Text, " gin_trgm_ops") };
                let create =
                    sql!("CREATE INDEX ON {} USING gin ({}{})", &table.name, sql!(template, &column.name), class);
                table.derived.push(DerivedIndex { column, template, family, restricted: other });
                create
            }
            _ if matches!(column.family, Array | Json | Range | Words) && self.random.percent(60) => {
                let method = if column.family == Range { "gist" } else { "gin" };
                let create = sql!("CREATE INDEX ON {} USING {} ({})", &table.name, method, &column.name);
                table.derived.push(DerivedIndex { family: column.family, column, template: "{}", restricted: other });
                create
            }
            _ => {
                let (template, family) =
                    if self.random.percent(50) { (template, family) } else { ("{}", column.family) };
                let chance = if template == "{}" { 100 } else { 30 };
                let predicate = self.maybe(chance, |this| sql!(" WHERE {}", this.condition(&other)));
                let create = sql!("CREATE INDEX ON {} ({}){}", &table.name, sql!(template, &column.name), predicate);
                table.derived.push(DerivedIndex { column, template, family, restricted: other });
                create
            }
        };
        self.finish_ddl(create, table)
    }

    /// A view of some rows of one table, through which the table can be written.
    pub(super) fn create_writable_view(mut self, unique: usize) -> (Statement, Schema) {
        let mut table = self.random.pick(&self.schema.tables);
        let (name, column) = (format!("writable{unique}"), self.random.pick(&table.columns));
        let (condition, check) = (self.condition(&column), self.maybe(50, |_| sql!(" WITH CHECK OPTION")));
        let query = sql!("SELECT * FROM {} WHERE {}{}", &table.name, condition, check);
        let grant = self.maybe(90, |_| sql!("; GRANT ALL ON {} TO {}", &name, ROLE));
        let create = sql!("CREATE VIEW {}{} AS {}{}", &name, self.view_options(), query, grant);
        table.writable_view = Some(name);
        self.finish_ddl(create, table)
    }

    fn condition(&mut self, column: &Column) -> Sql {
        sql!(self.random.pick(conditions(column.family)), &column.name)
    }

    fn audit_trigger(&mut self, table: &str, unique: usize) -> Sql {
        let events = self.random.pick(&["INSERT", "UPDATE", "DELETE", "INSERT OR UPDATE OR DELETE"]);
        let changed_row = if events == "UPDATE" { "ROW WHEN (OLD IS DISTINCT FROM NEW)" } else { "ROW" };
        let level = self.random.pick(&["ROW", changed_row, "STATEMENT"]);
        sql!("CREATE TRIGGER audit{} AFTER {} ON {} FOR EACH {} EXECUTE FUNCTION audit()", unique, events, table, level)
    }

    /// A query that a partial or expression index may or may not be able to serve.
    pub(super) fn derived_probe(mut self) -> Statement {
        let Some(table) = self.random.choose_where(&self.schema.tables, |table| !table.derived.is_empty()) else {
            return self.index_probe();
        };
        self.scans -= table.relation().scans;
        let first = self.derived_test(&table.derived);
        let second = self.maybe(30, |this| sql!(" OR {}", this.derived_test(&table.derived)));
        self.finish(Kind::Query, sql!("SELECT * FROM {} WHERE {}{}", &table.name, first, second))
    }

    fn derived_test(&mut self, indexes: &[DerivedIndex]) -> Sql {
        let index = self.random.pick(indexes);
        let key = Field::computed(sql!(index.template, &index.column.name), index.family);
        let test = self.test(&Scope::default(), &key, 0);
        let connective = self.random.pick(&["AND", "AND", "AND", "OR", "AND NOT"]);
        let rest = self.maybe(85, |this| sql!(" {} ({})", connective, this.condition(&index.restricted)));
        sql!("{}{}", test, rest)
    }
}

/// A trigger that skips some rows and changes others.
fn before_trigger(table: &str, column: &Column, unique: usize) -> Sql {
    let name = &column.name;
    let body =
        sql!("BEGIN IF NEW.{} = 5 THEN RETURN NULL; END IF; NEW.{} := NEW.{} % 7; RETURN NEW; END", name, name, name);
    let function = sql!("CREATE FUNCTION before{}() RETURNS trigger LANGUAGE plpgsql AS '{}'", unique, body);
    let trigger = sql!("before{} BEFORE INSERT ON {} FOR EACH ROW EXECUTE FUNCTION before{}()", unique, table, unique);
    sql!("{}; CREATE TRIGGER {}", function, trigger)
}
