//! The conditions that the scan of a system view passes to the view, so that it generates fewer rows.

use catalog::builtin::{INFORMATION_SCHEMA, PG_CATALOG};
use catalog::{ColumnId, TableDescriptor};
use functions::Expr;

/// A condition on a column of OIDs or texts. The plan's filter implies it, and still tests every row.
#[derive(Clone, Debug)]
pub struct ViewKey {
    pub column: ColumnId,
    pub test: ViewTest,
    /// They read no column.
    pub operands: Vec<Expr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ViewTest {
    Equal,
    /// An IN list, with an operand for each value.
    OneOf,
    /// `= ANY` of an array.
    AnyOf,
    Like,
    Regex,
    StartsWith,
    NotNull,
    /// The column is the OID of a schema on the search path.
    OnSearchPath,
}

/// How a view finds the rows that have a value in some column, from the narrowest way to the widest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ViewLookup {
    /// The value identifies one object.
    Object,
    /// The value is a name, which an object in each schema may have.
    Name,
    /// Like `Object`, but some values, such as 0, take the whole view.
    Usually,
    /// The value identifies a schema, which may hold most objects of its database.
    Schema,
    /// The view generates all its rows.
    Never,
}

impl ViewLookup {
    /// This describes the generators of the crate `system_views`. Results do not depend on it.
    pub fn of(view: &TableDescriptor, column: ColumnId) -> ViewLookup {
        match (view.schema, view.column(column)) {
            (PG_CATALOG, Some(column)) => ViewLookup::in_pg_catalog(&view.name, &column.name),
            (INFORMATION_SCHEMA, Some(column)) => ViewLookup::in_information_schema(&view.name, &column.name),
            _ => ViewLookup::Never,
        }
    }

    fn in_pg_catalog(view: &str, column: &str) -> ViewLookup {
        let counts_usage = || view.starts_with("pg_stat") && (view.contains("_all_") || view.contains("_user_"));
        match (view, column) {
            ("pg_am" | "pg_collation" | "pg_language" | "pg_opclass" | "pg_proc" | "pg_tablespace", "oid")
            | ("pg_attrdef", "adrelid")
            | ("pg_attribute", "attrelid")
            | ("pg_authid" | "pg_roles", "oid" | "rolname")
            | ("pg_class" | "pg_type", "oid")
            | ("pg_constraint", "oid" | "conrelid")
            | ("pg_description" | "pg_shdescription", "objoid")
            | ("pg_enum", "enumtypid")
            | ("pg_index", "indexrelid" | "indrelid")
            | ("pg_inherits", "inhrelid" | "inhparent")
            | ("pg_namespace", "oid" | "nspname")
            | ("pg_partitioned_table", "partrelid")
            | ("pg_policy", "polrelid")
            | ("pg_rewrite", "oid" | "ev_class")
            | ("pg_sequence", "seqrelid")
            | ("pg_trigger", "oid" | "tgrelid") => ViewLookup::Object,
            ("pg_class", "relname")
            | ("pg_constraint", "conname")
            | ("pg_indexes" | "pg_policies" | "pg_stats" | "pg_tables", "tablename")
            | ("pg_matviews", "matviewname")
            | ("pg_proc", "proname")
            | ("pg_sequences", "sequencename")
            | ("pg_type", "typname")
            | ("pg_views", "viewname") => ViewLookup::Name,
            ("pg_class", "reltype")
            | ("pg_constraint", "confrelid" | "conindid" | "contypid")
            | ("pg_depend", "objid" | "refobjid")
            | ("pg_indexes", "indexname")
            | ("pg_type", "typelem" | "typrelid") => ViewLookup::Usually,
            // Each lookup sends a request to all nodes, so none is narrow.
            (_, "relid" | "relname" | "schemaname") if counts_usage() => ViewLookup::Schema,
            ("pg_class", "relnamespace")
            | ("pg_constraint", "connamespace")
            | ("pg_type", "typnamespace")
            | (
                "pg_indexes" | "pg_matviews" | "pg_policies" | "pg_sequences" | "pg_stats" | "pg_tables" | "pg_views",
                "schemaname",
            ) => ViewLookup::Schema,
            _ => ViewLookup::Never,
        }
    }

    fn in_information_schema(view: &str, column: &str) -> ViewLookup {
        let lists_relations = matches!(
            view,
            "column_privileges"
                | "columns"
                | "constraint_column_usage"
                | "constraint_table_usage"
                | "key_column_usage"
                | "role_column_grants"
                | "role_table_grants"
                | "table_constraints"
                | "table_privileges"
                | "tables"
                | "views"
        );
        let lists_keys = matches!(
            view,
            "constraint_column_usage" | "constraint_table_usage" | "key_column_usage" | "referential_constraints"
        );
        // The names of NOT NULL constraints are not indexed.
        let lists_not_nulls = matches!(view, "check_constraints" | "table_constraints");
        match (view, column) {
            ("schemata", "schema_name") => ViewLookup::Object,
            ("sequences", "sequence_name") | ("triggers", "event_object_table") => ViewLookup::Name,
            ("sequences", "sequence_schema") | ("triggers", "event_object_schema") => ViewLookup::Schema,
            (_, "table_name") if lists_relations => ViewLookup::Name,
            (_, "table_schema") if lists_relations => ViewLookup::Schema,
            (_, "constraint_name") if lists_keys => ViewLookup::Name,
            (_, "constraint_name") if lists_not_nulls => ViewLookup::Usually,
            (_, "constraint_schema") if lists_keys || lists_not_nulls => ViewLookup::Schema,
            _ => ViewLookup::Never,
        }
    }
}
