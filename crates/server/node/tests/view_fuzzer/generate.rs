//! Random queries, writes and schema changes. Every table and query has the columns `a int, b int, c numeric`, so they nest
//! freely. Values come from small domains, which makes duplicates, NULLs and emptied groups common.

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// `shifted` is inlined, finds `sqrt` only under the right search path, and reaches `step` through a body in a string.
pub const SCHEMA: &str = "
    CREATE TABLE keyed (a int PRIMARY KEY, b int, c numeric, spare int);
    CREATE TABLE heap (spare int, a int, b int, c numeric);
    CREATE TABLE child () INHERITS (heap);
    CREATE TABLE parted (a int, b int, c numeric, spare int) PARTITION BY LIST (a);
    CREATE TABLE low PARTITION OF parted FOR VALUES IN (0, 1);
    CREATE TABLE rest PARTITION OF parted DEFAULT;
    CREATE FUNCTION step() RETURNS int IMMUTABLE RETURN 1;
    CREATE FUNCTION sqrt(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN (n + step()) % 4; END';
    CREATE FUNCTION shifted(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT sqrt($1)'";

const TABLES: [&str; 5] = ["keyed", "keyed", "heap", "child", "parted"];

pub struct Generator {
    random: StdRng,
    /// The views that later queries may read.
    pub views: Vec<String>,
}

impl Generator {
    pub fn new(seed: u64) -> Generator {
        Generator { random: StdRng::seed_from_u64(seed), views: Vec::new() }
    }

    pub fn below(&mut self, bound: usize) -> usize {
        self.random.random_range(0..bound)
    }

    fn pick(&mut self, choices: &[&'static str]) -> &'static str {
        choices[self.below(choices.len())]
    }

    pub fn query(&mut self, depth: usize) -> String {
        if depth == 0 {
            let choice = self.below(10);
            let relation = self.views.get(choice).cloned().unwrap_or_else(|| TABLES[choice % TABLES.len()].to_owned());
            return format!("SELECT a, b, c FROM {relation}");
        }
        let other_depth = self.below(depth);
        let (x, y) = (self.query(depth - 1), self.query(other_depth));
        match self.below(23) {
            0 => format!("SELECT * FROM ({x}) x WHERE {}", self.condition()),
            1 => format!("SELECT coalesce(b, 0) AS a, shifted(a + b) AS b, -c AS c FROM ({x}) x"),
            2 => format!("SELECT DISTINCT a % 2 AS a, b, c FROM ({x}) x"),
            3 | 4 => format!("({x}) {} ({y})", self.pick(&["UNION ALL", "UNION ALL", "UNION"])),
            5 => {
                let (test, table) = (self.pick(&["EXISTS", "NOT EXISTS"]), self.pick(&TABLES));
                format!("SELECT * FROM ({x}) x WHERE {test} (SELECT FROM {table} y WHERE x.a = y.b)")
            }
            14 => {
                let (key, table, condition) = (self.pick(&["a", "b", "a, b"]), self.pick(&TABLES), self.condition());
                format!("SELECT * FROM ({x}) x WHERE ({key}) NOT IN (SELECT {key} FROM {table} WHERE {condition})")
            }
            6..9 => self.aggregation(&x),
            15..19 => self.per_group(&x),
            19.. => self.per_row(&x, &y),
            9 => {
                let table = self.pick(&TABLES);
                format!("SELECT y.a, x.b, z.c FROM ({x}) x, ({y}) y, {table} z WHERE x.a = z.a AND y.b = z.b")
            }
            _ => {
                let kind = self.pick(&["", "", "LEFT", "LEFT", "LEFT", "RIGHT", "FULL"]);
                let on = self.pick(&["x.a = y.a", "x.b = y.a", "x.a = y.b + 1", "x.b = y.b", "x.c = y.c"]);
                let and = self.pick(&["", "", "AND x.a <= y.b", "AND y.c > 0", "AND x.b IS NOT NULL"]);
                let [a, b, c] = [(); 3].map(|()| self.pick(&["x", "y"]));
                format!("SELECT {a}.a, {b}.b, {c}.c FROM ({x}) x {kind} JOIN ({y}) y ON {on} {and}")
            }
        }
    }

    /// An operator that computes the changed groups again. Rows tie only if they are equal.
    fn per_group(&mut self, input: &str) -> String {
        let key = self.pick(&["a", "b", "b % 2", "c", "a, b"]);
        match self.below(6) {
            0 => format!("SELECT DISTINCT ON ({key}) * FROM ({input}) x ORDER BY {key}, c DESC, b, a"),
            1 => format!("SELECT * FROM ({input}) x ORDER BY b, c, a LIMIT 3 OFFSET {}", self.below(2)),
            2 => {
                let call = self.pick(&["rank()", "row_number()", "lag(b)", "count(b)", "first_value(b)"]);
                format!("SELECT a, ({call} OVER (PARTITION BY {key} ORDER BY a, b, c))::int AS b, c FROM ({input}) x")
            }
            _ => {
                let b =
                    self.pick(&["(array_agg(b ORDER BY c, b))[2]", "bit_or(b)", "length(string_agg(b::text, '-'))"]);
                let c = self.pick(&["percentile_disc(0.5) WITHIN GROUP (ORDER BY c)", "var_pop(b)", "sum(c)"]);
                let groups = [key, key, "ROLLUP (a, b)", "a, CUBE (b)", "()"][self.below(5)];
                format!("SELECT min(a) AS a, {b} AS b, trim_scale({c}) AS c FROM ({input}) x GROUP BY {groups}")
            }
        }
    }

    /// A subquery or a function for each row of `outer`.
    fn per_row(&mut self, outer: &str, inner: &str) -> String {
        let on =
            self.pick(&["y.a = x.a", "y.b = x.a", "y.a = x.b + 1", "y.a = x.a AND y.c > x.c", "y.b < x.b", "true"]);
        let (rows, table) = (format!("FROM ({inner}) y WHERE {on}"), self.pick(&TABLES));
        let (b, lateral) = match self.below(9) {
            0 | 1 => (format!("(SELECT {} {rows})::int", self.pick(&["count(*)", "max(b)", "sum(y.b + x.a)"])), None),
            2 => (format!("(SELECT b {rows} ORDER BY c, b LIMIT 1)"), None),
            3 => (format!("(x.b IN (SELECT b {rows}) OR EXISTS (SELECT FROM {table} WHERE b = x.a))::int"), None),
            4 => (format!("(ARRAY(SELECT b {rows} ORDER BY b DESC))[2]"), None),
            5 => (format!("(SELECT sum((SELECT count(*) FROM {table} WHERE a = y.b AND b <> x.b)) {rows})::int"), None),
            6 => ("l.b".to_owned(), Some(format!("(SELECT b {rows} ORDER BY c, b LIMIT 2)"))),
            7 => ("l.b".to_owned(), Some("generate_series(2, x.b)".to_owned())),
            _ => ("unnest(ARRAY[b, length(concat(a, c))])".to_owned(), None),
        };
        let join = lateral.map_or(String::new(), |item| format!("LEFT JOIN LATERAL {item} l (b) ON true"));
        format!("SELECT x.a, {b} AS b, x.c FROM ({outer}) x {join}")
    }

    /// Equal numbers get equal texts, so that the result does not depend on which of them a group shows.
    fn aggregation(&mut self, input: &str) -> String {
        let b = self.pick(&["count(*)", "count(b)", "count(DISTINCT c)", "sum(b)", "min(b)", "max(a)"]);
        let c = self.pick(&["sum(c)", "avg(c)", "avg(b)", "sum(DISTINCT c)", "min(c)", "max(c)"]);
        let filter = if self.below(4) == 0 { format!("FILTER (WHERE {})", self.condition()) } else { String::new() };
        let groupings = [("a", "GROUP BY 1"), ("b % 2", "GROUP BY 1"), ("a", "GROUP BY a, x.b"), ("min(a)", "")];
        let (a, group) = groupings[self.below(groupings.len())];
        let having = self.pick(&["", "", "HAVING count(*) > 1"]);
        format!("SELECT {a} AS a, ({b} {filter})::int AS b, trim_scale({c}) AS c FROM ({input}) x {group} {having}")
    }

    fn condition(&mut self) -> &'static str {
        self.pick(&["a < 2", "a = 3", "b IS NULL", "a <> b", "b = 1 OR c > 1", "c IS NOT NULL", "b IN (0, 2)"])
    }

    fn row(&mut self) -> String {
        let (a, b) = (self.below(6), self.pick(&["0", "1", "2", "3", "NULL"]));
        format!("({a}, {b}, {})", self.pick(&["0", "1", "1", "2.5", "-0.125", "NULL", "'NaN'"]))
    }

    /// It may violate a constraint.
    pub fn write(&mut self) -> String {
        let (table, condition) = (self.pick(&TABLES), self.condition());
        match self.below(8) {
            0..3 => {
                format!("INSERT INTO {table} (a, b, c) VALUES {}, {} ON CONFLICT DO NOTHING", self.row(), self.row())
            }
            3 => format!("DELETE FROM {table} WHERE {condition}"),
            4 => format!("UPDATE {table} SET (a, b, c) = {} WHERE a = {}", self.row(), self.below(6)),
            5 => format!("UPDATE {table} SET b = (coalesce(b, 0) + 1) % 4 WHERE {condition}"),
            6 => format!("UPDATE {table} SET c = b, spare = 1 WHERE {condition}"),
            _ => format!("{}; {}", self.write(), self.write()),
        }
    }

    /// A statement that may fail, and whether views may have to be computed again after it.
    pub fn schema_change(&mut self, view: &str) -> (String, bool) {
        let table = self.pick(&["keyed", "heap", "parted"]);
        let attach = "ALTER TABLE parted ATTACH PARTITION low FOR VALUES IN (0, 1)";
        match self.below(16) {
            0 | 1 => (format!("CREATE INDEX ON {table} ({})", self.pick(&["a", "b", "c, a"])), false),
            2 => (format!("CREATE INDEX ON {view} (b)"), false),
            3 => (format!("ALTER TABLE {table} DROP spare, ADD spare int DEFAULT 7"), false),
            4 => (format!("ANALYZE {table}"), false),
            5 => (format!("ALTER TABLE keyed SPLIT AT VALUES ({})", self.below(6)), false),
            6 => (format!("DROP INDEX {table}_b_idx"), false),
            7 => (format!("TRUNCATE {table}; {}", self.write()), false),
            8 => {
                let how = self.pick(&["", "CONCURRENTLY"]);
                (format!("ALTER TABLE {how} {table} ALTER spare TYPE bigint USING spare + 1"), false)
            }
            9 => (self.pick(&["ALTER TABLE parted DETACH PARTITION low", attach]).to_owned(), false),
            10 => (format!("ALTER TABLE child {} heap", self.pick(&["INHERIT", "NO INHERIT"])), true),
            11 => (
                format!("ALTER TABLE keyed {}", self.pick(&["DROP CONSTRAINT keyed_pkey", "ADD PRIMARY KEY (a)"])),
                true,
            ),
            12 => (format!("ALTER TABLE {table} ALTER b {} NOT NULL", self.pick(&["SET", "DROP", "DROP"])), true),
            13 | 14 => {
                (format!("CREATE OR REPLACE FUNCTION step() RETURNS int IMMUTABLE RETURN {}", self.below(4)), true)
            }
            _ => (format!("{}; REFRESH MATERIALIZED VIEW {view}; {}", self.write(), self.write()), true),
        }
    }
}
