//! What PostgreSQL 16 to 18 added to queries and writes: SQL/JSON, some functions, and clauses of MERGE.

use super::Generator;
use super::dml::target_scope;
use super::schema::Table;
use super::scope::Scope;
use super::types::Family::{self, Array, Integer, Json, Text};
use crate::sql::{Sql, sql};
use crate::statement::{Kind, Statement};

const PATHS: [&str; 10] = [
    "$",
    "$.a",
    "strict $.a",
    "$.b[*]",
    "$[*]",
    "$.*",
    "strict $.**",
    "$.a.string()",
    "$[*].integer()",
    "$.* ? (@ > $n)",
];
const TYPES: [&str; 8] = ["text", "int", "numeric(3,1)", "bool", "varchar(2)", "json", "jsonb", "int[]"];
const WRAPPERS: [&str; 4] = ["", " WITH WRAPPER", " WITH CONDITIONAL WRAPPER", " OMIT QUOTES"];
const OPERATIONS: [(&str, &[Family]); 9] = [
    ("JSON_OBJECT('a': {}, 'b': {} ABSENT ON NULL)", &[Text, Json]),
    ("JSON_ARRAY({}, {} RETURNING text)", &[Integer, Array]),
    ("JSON_SCALAR({})", &[Text]),
    ("{} IS JSON SCALAR", &[Json]),
    ("{}::text IS NOT JSON", &[Text]),
    ("array_sort({}, true)", &[Array]),
    ("array_reverse({})", &[Array]),
    ("{}::bytea", &[Integer]),
    ("pg_input_is_valid({}::text, 'int2')", &[Integer]),
];

impl Generator<'_> {
    /// A query over one table. Nothing in it can fail.
    pub(super) fn json_statement(mut self) -> Statement {
        let table = self.random.pick(&self.schema.tables);
        let scope = target_scope(&table, &Scope::default());
        // For a NULL document, PostgreSQL 18 can apply the ON EMPTY of the previous row.
        let source = sql!(
            "coalesce({}, 'null'::jsonb), '{}' PASSING 1 AS n",
            self.expression(&scope, Json, 0),
            self.random.pick(&PATHS)
        );
        let (ty, wrapper, mut joined) = (self.random.pick(&TYPES), self.random.pick(&WRAPPERS), Sql::empty());
        let list = match self.random.below(6) {
            0 => sql!("JSON_EXISTS({} {} ON ERROR)", source, self.random.pick(&["TRUE", "FALSE", "UNKNOWN"])),
            1 => sql!(
                "JSON_VALUE({} RETURNING {} DEFAULT '1' ON EMPTY DEFAULT '0' ON ERROR)",
                source,
                self.random.pick(&TYPES[..5])
            ),
            2 => sql!("JSON_QUERY({} RETURNING {}{})", source, ty, wrapper),
            3 => {
                let [first, nested] = [self.random.pick(&PATHS), self.random.pick(&PATHS)];
                let columns = sql!(
                    "o FOR ORDINALITY, v {} PATH '{}'{}, NESTED '{}' COLUMNS (w jsonb PATH '$')",
                    ty,
                    first,
                    wrapper,
                    nested
                );
                joined = sql!(" LEFT JOIN JSON_TABLE({} COLUMNS ({})) j ON true", source, columns);
                sql!("j.*")
            }
            _ => {
                let (template, families) = self.random.pick(&OPERATIONS);
                Sql::template(template, families.iter().map(|family| self.expression(&scope, *family, 0)).collect())
            }
        };
        self.finish(Kind::Query, sql!("SELECT {} FROM {} {}{}", list, &table.name, super::dml::TARGET, joined))
    }

    /// WHEN NOT MATCHED BY SOURCE and RETURNING.
    pub(super) fn merge_additions(&mut self, table: &Table) -> Sql {
        let scope = target_scope(table, &Scope::default());
        let by_source = self.maybe(50, |this| {
            let action = if this.random.percent(80) {
                sql!("UPDATE SET {}", this.assignments(table, &scope))
            } else {
                sql!("DELETE")
            };
            sql!(" WHEN NOT MATCHED BY SOURCE AND {} THEN {}", this.predicate(&scope, 0), action)
        });
        let outputs = self.random_outputs();
        sql!("{}{}", by_source, self.maybe(60, |this| sql!("{}, merge_action()", this.returning(table, &outputs))))
    }
}
