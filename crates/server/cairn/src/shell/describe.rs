//! The `\d` family: lists of objects, and the description of a relation.

use super::Shell;
use super::input::Input;
use super::pattern::Pattern;
use crate::table;

/// A command that lists objects. Its query calls the schema `n`, if the objects have one.
pub struct Listing {
    pub command: &'static str,
    pub subject: &'static str,
    select: &'static str,
    /// The further columns of its variant with `+`.
    details: &'static str,
    condition: &'static str,
    /// The column that a pattern is matched against.
    name: &'static str,
    /// `None` if the objects have no schema.
    is_visible: Option<Visibility>,
}

/// How to ask whether the search path finds an object.
#[derive(Clone, Copy)]
struct Visibility {
    catalog: &'static str,
    /// What the listing's query calls that catalog.
    alias: &'static str,
    function: &'static str,
}

const RELATIONS: &str = r#"SELECT n.nspname AS "Schema", c.relname AS "Name",
    CASE c.relkind WHEN 'r' THEN 'table' WHEN 'p' THEN 'partitioned table' WHEN 'v' THEN 'view'
        WHEN 'm' THEN 'materialized view' WHEN 'S' THEN 'sequence' WHEN 'c' THEN 'composite type' ELSE 'index' END AS "Type",
    pg_catalog.pg_get_userbyid(c.relowner) AS "Owner"
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace"#;
const RELATION_IS_VISIBLE: Visibility = Visibility { catalog: "pg_class", alias: "c", function: "pg_table_is_visible" };

const fn relations(command: &'static str, subject: &'static str, condition: &'static str) -> Listing {
    let details = r#"pg_catalog.pg_size_pretty(pg_catalog.pg_table_size(c.oid)) AS "Size",
        pg_catalog.obj_description(c.oid, 'pg_class') AS "Description""#;
    Listing {
        command,
        subject,
        select: RELATIONS,
        details,
        condition,
        name: "c.relname",
        is_visible: Some(RELATION_IS_VISIBLE),
    }
}

const fn global(
    command: &'static str,
    subject: &'static str,
    select: &'static str,
    details: &'static str,
    name: &'static str,
) -> Listing {
    Listing { command, subject, select, details, condition: "true", name, is_visible: None }
}

pub const LISTINGS: [Listing; 13] = [
    relations("d", "tables, views and sequences; with a name, describes it", "c.relkind IN ('r', 'p', 'v', 'm', 'S')"),
    relations("dt", "tables", "c.relkind IN ('r', 'p')"),
    relations("di", "indexes", "c.relkind IN ('i', 'I')"),
    relations("dv", "views", "c.relkind = 'v'"),
    relations("dm", "materialized views", "c.relkind = 'm'"),
    relations("ds", "sequences", "c.relkind = 'S'"),
    Listing {
        select: r#"SELECT n.nspname AS "Schema", c.relname AS "Name",
            pg_catalog.array_to_string(c.relacl, E'\n') AS "Access privileges"
            FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace"#,
        ..relations("dp", "privileges on tables, views and sequences", "c.relkind IN ('r', 'p', 'v', 'm', 'S')")
    },
    Listing {
        command: "df",
        subject: "functions and procedures",
        select: r#"SELECT n.nspname AS "Schema", p.proname AS "Name",
            pg_catalog.pg_get_function_arguments(p.oid) AS "Arguments", pg_catalog.pg_get_function_result(p.oid) AS "Result"
            FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace"#,
        details: r#"p.prosrc AS "Source", pg_catalog.obj_description(p.oid, 'pg_proc') AS "Description""#,
        condition: "true",
        name: "p.proname",
        is_visible: Some(Visibility { catalog: "pg_proc", alias: "p", function: "pg_function_is_visible" }),
    },
    Listing {
        command: "dT",
        subject: "types and domains",
        select: r#"SELECT n.nspname AS "Schema", t.typname AS "Name"
            FROM pg_catalog.pg_type t JOIN pg_catalog.pg_namespace n ON n.oid = t.typnamespace
            LEFT JOIN pg_catalog.pg_class c ON c.oid = t.typrelid"#,
        details: r#"(SELECT string_agg(enumlabel::text, E'\n' ORDER BY enumsortorder) FROM pg_catalog.pg_enum
            WHERE enumtypid = t.oid) AS "Elements", pg_catalog.obj_description(t.oid, 'pg_type') AS "Description""#,
        condition: "(t.typcategory <> 'A' OR t.typtype = 'd') AND (c.oid IS NULL OR c.relkind = 'c')",
        name: "t.typname",
        is_visible: Some(Visibility { catalog: "pg_type", alias: "t", function: "pg_type_is_visible" }),
    },
    Listing {
        condition: "nspname !~ '^pg_' AND nspname <> 'information_schema'",
        ..global(
            "dn",
            "schemas",
            r#"SELECT nspname AS "Name", pg_catalog.pg_get_userbyid(nspowner) AS "Owner" FROM pg_catalog.pg_namespace"#,
            r#"pg_catalog.array_to_string(nspacl, E'\n') AS "Access privileges",
                pg_catalog.obj_description(oid, 'pg_namespace') AS "Description""#,
            "nspname",
        )
    },
    Listing {
        condition: "rolname !~ '^pg_'",
        ..global(
            "du",
            "roles",
            r#"SELECT rolname AS "Role", rolsuper AS "Superuser", rolcanlogin AS "Login" FROM pg_catalog.pg_roles"#,
            r#"rolconnlimit AS "Connection limit", rolvaliduntil AS "Valid until""#,
            "rolname",
        )
    },
    global(
        "dx",
        "extensions",
        r#"SELECT extname AS "Name", extversion AS "Version" FROM pg_catalog.pg_extension"#,
        r#"pg_catalog.obj_description(oid, 'pg_extension') AS "Description""#,
        "extname",
    ),
    global(
        "l",
        "databases",
        r#"SELECT datname AS "Name", pg_catalog.pg_get_userbyid(datdba) AS "Owner" FROM pg_catalog.pg_database"#,
        r#"pg_catalog.pg_size_pretty(pg_catalog.pg_database_size(oid)) AS "Size""#,
        "datname",
    ),
];

/// In these queries `$oid` stands for the relation.
const COLUMNS: &str = "SELECT a.attname, pg_catalog.format_type(a.atttypid, a.atttypmod),
    CASE WHEN a.attnotnull THEN 'not null' END,
    CASE WHEN a.attidentity = 'a' THEN 'generated always as identity'
        WHEN a.attidentity = 'd' THEN 'generated by default as identity'
        WHEN a.attgenerated = 's' THEN 'generated always as (' || pg_catalog.pg_get_expr(d.adbin, d.adrelid) || ') stored'
        WHEN a.attgenerated = 'v' THEN 'generated always as (' || pg_catalog.pg_get_expr(d.adbin, d.adrelid) || ')'
        ELSE pg_catalog.pg_get_expr(d.adbin, d.adrelid) END,
    pg_catalog.col_description(a.attrelid, a.attnum)
    FROM pg_catalog.pg_attribute a LEFT JOIN pg_catalog.pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
    WHERE a.attrelid = $oid AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum";

const SECTIONS: [(&str, &str); 8] = [
    (
        "Partition key",
        "SELECT pg_catalog.pg_get_partkeydef(oid) FROM pg_catalog.pg_class WHERE oid = $oid AND relkind = 'p'",
    ),
    ("Partitions", "SELECT inhrelid::pg_catalog.regclass::text FROM pg_catalog.pg_inherits WHERE inhparent = $oid"),
    (
        "Indexes",
        "SELECT pg_catalog.quote_ident(c.relname)
            || CASE WHEN i.indisprimary THEN ' PRIMARY KEY,' WHEN i.indisunique THEN ' UNIQUE,' ELSE '' END
            || substr(d, strpos(d, ' USING ' || a.amname || ' (') + length(' USING'))
            || CASE WHEN i.indisvalid THEN '' ELSE ' INVALID' END
        FROM pg_catalog.pg_index i JOIN pg_catalog.pg_class c ON c.oid = i.indexrelid
        JOIN pg_catalog.pg_am a ON a.oid = c.relam, pg_catalog.pg_get_indexdef(i.indexrelid) d
        WHERE $oid IN (i.indrelid, i.indexrelid)",
    ),
    (
        "Constraints",
        "SELECT pg_catalog.quote_ident(conname) || ' ' || pg_catalog.pg_get_constraintdef(oid)
        FROM pg_catalog.pg_constraint WHERE conrelid = $oid AND NOT (contype = 'n' AND convalidated)",
    ),
    (
        "Referenced by",
        "SELECT conrelid::pg_catalog.regclass::text || ' ' || pg_catalog.pg_get_constraintdef(oid)
        FROM pg_catalog.pg_constraint WHERE confrelid = $oid",
    ),
    (
        "Triggers",
        "SELECT pg_catalog.pg_get_triggerdef(oid) FROM pg_catalog.pg_trigger WHERE tgrelid = $oid AND NOT tgisinternal",
    ),
    (
        "Policies",
        "SELECT pg_catalog.quote_ident(polname) || coalesce(' USING ' || pg_catalog.pg_get_expr(polqual, polrelid), '')
        || coalesce(' WITH CHECK ' || pg_catalog.pg_get_expr(polwithcheck, polrelid), '')
        FROM pg_catalog.pg_policy WHERE polrelid = $oid",
    ),
    (
        "Definition",
        "SELECT pg_catalog.pg_get_viewdef(oid) FROM pg_catalog.pg_class WHERE oid = $oid AND relkind IN ('v', 'm')",
    ),
];

/// Only `\d+` shows these.
const DETAILS: [(&str, &str); 2] = [
    ("Options", "SELECT unnest(reloptions) FROM pg_catalog.pg_class WHERE oid = $oid"),
    (
        "Description",
        "SELECT description FROM pg_catalog.pg_description
        WHERE objoid = $oid AND objsubid = 0 AND classoid = 'pg_catalog.pg_class'::pg_catalog.regclass",
    ),
];

impl Listing {
    /// Without the condition of a pattern it lists the objects of all schemas but the system's.
    fn query(&self, matching: Option<String>, is_detailed: bool) -> String {
        let filter = match (matching, self.is_visible) {
            (None, None) => "true".to_owned(),
            (None, Some(_)) => {
                "n.nspname !~ '^pg_(catalog|toast)' AND n.nspname NOT IN ('information_schema', 'cairn')".into()
            }
            (Some(matching), _) => matching,
        };
        let details = if is_detailed { format!(", {}", self.details) } else { String::new() };
        let select = self.select.replacen("FROM", &format!("{details} FROM"), 1);
        format!("{select} WHERE {} AND {filter} ORDER BY 1, 2", self.condition)
    }
}

impl Shell {
    pub(super) fn list(&mut self, listing: &Listing, pattern: &str, is_detailed: bool) -> Result<(), String> {
        let matching = match Pattern::parse(pattern).map(|parsed| self.matching(&parsed, listing)) {
            Some(None) => return Ok(()),
            matching => matching.flatten(),
        };
        let listed = self.with_empty_path(|shell| match matching {
            Some(filter) if listing.command == "d" => shell.describe(&filter, pattern, is_detailed),
            matching => {
                shell.execute(&listing.query(matching, is_detailed), &mut Input::empty());
                Ok(())
            }
        });
        listed.unwrap_or(Ok(()))
    }

    /// The condition for the objects that a pattern means. `None` if a query has failed.
    fn matching(&mut self, pattern: &Pattern, listing: &Listing) -> Option<String> {
        let name = format!("{} OPERATOR(pg_catalog.~) {}", listing.name, pattern.name);
        let scope = match (&pattern.schema, listing.is_visible) {
            (Some(schema), Some(_)) => format!("n.nspname ~ {schema}"),
            (None, Some(Visibility { catalog, alias, function })) => {
                // This query needs the user's search path, so all of its names are qualified.
                let visible = self.query(&format!(
                    "SELECT {alias}.oid FROM pg_catalog.{catalog} {alias} WHERE {name} AND pg_catalog.{function}({alias}.oid)"
                ))?;
                let oids: Vec<&str> = visible.iter().filter_map(|row| row[0].as_deref()).collect();
                format!("{alias}.oid = ANY ('{{{}}}'::oid[])", oids.join(","))
            }
            (schema, None) => schema.is_none().to_string(),
        };
        Some(format!("{name} AND {scope}"))
    }

    fn describe(&mut self, filter: &str, as_typed: &str, is_detailed: bool) -> Result<(), String> {
        let select = RELATIONS.replacen("SELECT", "SELECT c.oid,", 1);
        let Some(found) = self.query(&format!("{select} WHERE {filter} ORDER BY 2, 3")) else { return Ok(()) };
        if found.is_empty() {
            return Err(format!("Did not find any relation named {as_typed}."));
        }
        let mut text = String::new();
        for row in found {
            let [oid, schema, name, kind] = [0, 1, 2, 3].map(|column| row[column].as_deref().unwrap_or_default());
            let Some(description) = self.describe_relation(oid, is_detailed) else { break };
            text += &format!("{}{} \"{schema}.{name}\"\n{description}", kind[..1].to_uppercase(), &kind[1..]);
        }
        self.layout.show(&text);
        Ok(())
    }

    /// `None` if a query has failed.
    fn describe_relation(&mut self, oid: &str, is_detailed: bool) -> Option<String> {
        let header = ["Column", "Type", "Nullable", "Default", "Description"].map(str::to_owned);
        let columns = self.query(&COLUMNS.replace("$oid", oid))?;
        let mut text = table::align(if is_detailed { &header } else { &header[..header.len() - 1] }, &columns);
        for (title, query) in SECTIONS.iter().chain(DETAILS.iter().filter(|_| is_detailed)) {
            let rows = self.query(&format!("{} ORDER BY 1", query.replace("$oid", oid)))?;
            if !rows.is_empty() {
                text += &format!("{title}:\n");
            }
            text.extend(rows.iter().flatten().flatten().flat_map(|it| it.lines()).map(|line| format!("    {line}\n")));
        }
        Some(text)
    }
}
