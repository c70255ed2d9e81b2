//! Constraints and the columns that they use.

use catalog::quote::quote_ident;
use catalog::{
    AclClass, ColumnDescriptor, ColumnId, ForeignKeyDescriptor, IndexDescriptor, Privileges, Table, TableDescriptor,
    action_keywords,
};
use types::Row;

use super::shared::{relations, yes_or_no};
use super::user_types::all_domains;
use crate::VirtualContext;
use crate::candidates::in_oid_order;
use crate::class::relkind;
use crate::row::row;
use crate::selection::{Filter, Selection};

/// The standard treats NOT NULL as a check constraint. Version 15 builds its name from OIDs.
fn not_null_columns<'a>(cx: &VirtualContext<'_>, table: &'a TableDescriptor) -> Vec<(String, &'a ColumnDescriptor)> {
    if cx.is_version_18() {
        let plain = cx.catalog.not_null_constraints(table).into_iter().filter(|it| it.column.not_null);
        return plain.map(|it| (it.name, it.column)).collect();
    }
    let name = |column: &ColumnDescriptor| match table.stored_not_null(column) {
        Some(check) => check.name.clone(),
        None => format!("{}_{}_{}_not_null", table.schema, table.oid, column.attnum),
    };
    let columns = table.visible_columns().filter(|column| table.is_table() && column.not_null);
    columns.map(|column| (name(column), column)).collect()
}

fn is_enforced(table: &TableDescriptor, name: &str) -> bool {
    table.check_named(name).is_none_or(|check| !check.not_enforced)
        && !table.foreign_keys.iter().any(|key| key.not_enforced && key.name == name)
}

/// The indexes of PRIMARY KEY and UNIQUE constraints. The standard has no exclusion constraints.
fn key_indexes(table: &TableDescriptor) -> impl Iterator<Item = &IndexDescriptor> {
    table.named_indexes().filter(|index| index.constraint.is_some() && (index.unique || index.without_overlaps))
}

/// At least the tables that have a constraint which is selected by `constraint_schema` and `constraint_name`.
fn constrained<'a>(cx: &VirtualContext<'a>, selection: &Selection<'_>) -> Vec<&'a Table> {
    if cx.is_version_18() {
        return cx.relations_with_not_null(selection.filter("constraint_schema"), selection.filter("constraint_name"));
    }
    // The index of names lacks those that are built from OIDs.
    let is_indexed = |name: &&Filter| name.texts().is_some_and(|all| !all.iter().any(|it| it.ends_with("_not_null")));
    cx.constrained_relations(
        selection.filter("constraint_schema"),
        selection.filter("constraint_name").filter(is_indexed),
    )
}

/// The tables of a view whose rows name both a constraint and its table.
fn tables_or_constrained<'a>(cx: &VirtualContext<'a>, selection: &Selection<'_>) -> Vec<&'a Table> {
    let has = |column| selection.filter(column).is_some();
    if !has("table_name") && !has("table_schema") && (has("constraint_name") || has("constraint_schema")) {
        let mut tables = constrained(cx, selection);
        tables.retain(|table| matches!(relkind(table), 'r' | 'p' | 'v'));
        return tables;
    }
    relations(cx, selection, "table_schema", "table_name")
}

/// At least the tables whose constraints are selected, in a view whose rows name the table that a constraint uses.
fn using<'a>(cx: &VirtualContext<'a>, selection: &Selection<'_>) -> Vec<&'a Table> {
    let has = |column| selection.filter(column).is_some();
    if has("table_name") || has("table_schema") && !has("constraint_name") {
        let used = cx.own_relations_named(selection, "table_schema", "table_name").into_iter();
        return cx.unshadowed(in_oid_order(used.flat_map(|table| cx.with_referencing_tables(table))));
    }
    constrained(cx, selection)
}

pub(super) fn table_constraints(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |table: &Table, name: &str, kind: &str, deferrable: bool, deferred: bool| {
        row! { selection;
            constraint_catalog: cx.database_name(),
            constraint_schema: cx.schema_name(table.schema),
            constraint_name: name,
            table_catalog: cx.database_name(),
            table_schema: cx.schema_name(table.schema),
            table_name: &table.name,
            constraint_type: kind,
            is_deferrable: yes_or_no(deferrable),
            initially_deferred: yes_or_no(deferred),
            enforced: yes_or_no(is_enforced(table, name)),
            nulls_distinct: (kind == "UNIQUE").then(|| yes_or_no(key_indexes(table).any(|index| index.name == name && !index.nulls_not_distinct))),
        }
    };
    let of = |table: &Table| {
        let mut rows = Vec::new();
        for check in table.listed_checks() {
            rows.push(make(table, &check.name, "CHECK", false, false));
        }
        for index in key_indexes(table) {
            rows.push(make(
                table,
                &index.name,
                if index.primary { "PRIMARY KEY" } else { "UNIQUE" },
                index.deferrable,
                index.initially_deferred,
            ));
        }
        for key in table.listed_foreign_keys() {
            rows.push(make(table, &key.name, "FOREIGN KEY", key.deferrable, key.initially_deferred));
        }
        for (name, _) in not_null_columns(cx, table) {
            rows.push(make(table, &name, "CHECK", false, false));
        }
        rows
    };
    tables_or_constrained(cx, selection).into_iter().flat_map(of).collect()
}

/// Keys of a table: name, columns, and for references the position of each column in the referenced key.
fn keys(cx: &VirtualContext<'_>, table: &Table) -> Vec<(String, Vec<ColumnId>, Option<Vec<i32>>)> {
    let own = key_indexes(table);
    let mut keys: Vec<_> =
        own.map(|index| (index.name.clone(), index.columns.iter().map(|key| key.column).collect(), None)).collect();
    for key in table.listed_foreign_keys() {
        keys.push((key.name.clone(), key.columns.clone(), positions_in_target(cx, key)));
    }
    keys
}

fn positions_in_target(cx: &VirtualContext<'_>, key: &ForeignKeyDescriptor) -> Option<Vec<i32>> {
    let target = cx.catalog.table(key.target)?;
    let index = target.referenced_index(key)?;
    let position = |id: &ColumnId| index.columns.iter().position(|key| key.column == *id).map(|at| at as i32 + 1);
    key.target_columns.iter().map(position).collect()
}

pub(super) fn key_columns(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in tables_or_constrained(cx, selection) {
        for (name, columns, positions) in keys(cx, table) {
            if !selection.admits_text("constraint_name", &name) {
                continue;
            }
            for (at, id) in columns.iter().enumerate() {
                rows.push(row! { selection;
                    constraint_catalog: cx.database_name(),
                    constraint_schema: cx.schema_name(table.schema),
                    constraint_name: &name,
                    table_catalog: cx.database_name(),
                    table_schema: cx.schema_name(table.schema),
                    table_name: &table.name,
                    column_name: table.column(*id).map(|column| &column.name),
                    ordinal_position: at as i32 + 1,
                    position_in_unique_constraint: positions.as_ref().map(|positions| positions[at]),
                });
            }
        }
    }
    rows
}

/// `(constraint's table, constraint, table that is used, columns that are used)`
type Use<'a> = (&'a Table, String, &'a Table, Vec<ColumnId>);

fn check_uses<'a>(cx: &VirtualContext<'_>, tables: &[&'a Table]) -> Vec<Use<'a>> {
    let mut uses = Vec::new();
    for table in tables.iter().copied() {
        for check in table.listed_checks() {
            uses.push((table, check.name.clone(), table, check.columns.clone()));
        }
        if cx.is_version_18() {
            uses.extend(not_null_columns(cx, table).into_iter().map(|(name, it)| (table, name, table, vec![it.id])));
        }
    }
    uses
}

fn key_uses<'a>(cx: &VirtualContext<'a>, tables: &[&'a Table]) -> Vec<Use<'a>> {
    let mut uses = Vec::new();
    for table in tables.iter().copied() {
        for index in key_indexes(table) {
            uses.push((table, index.name.clone(), table, index.columns.iter().map(|key| key.column).collect()));
        }
        for key in table.listed_foreign_keys() {
            if let Some(target) = cx.catalog.table(key.target) {
                uses.push((table, key.name.clone(), target, key.target_columns.clone()));
            }
        }
    }
    uses
}

pub(super) fn used_columns(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let (tables, mut rows) = (using(cx, selection), Vec::new());
    for (owner, constraint, table, columns) in check_uses(cx, &tables).into_iter().chain(key_uses(cx, &tables)) {
        for column in columns.iter().filter_map(|id| table.column(*id)) {
            rows.push(row! { selection;
                table_catalog: cx.database_name(),
                table_schema: cx.schema_name(table.schema),
                table_name: &table.name,
                column_name: &column.name,
                constraint_catalog: cx.database_name(),
                constraint_schema: cx.schema_name(owner.schema),
                constraint_name: &constraint,
            });
        }
    }
    rows
}

/// The standard lists no checks here.
pub(super) fn used_tables(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |(owner, constraint, table, _): Use<'_>| {
        row! { selection;
            table_catalog: cx.database_name(),
            table_schema: cx.schema_name(table.schema),
            table_name: &table.name,
            constraint_catalog: cx.database_name(),
            constraint_schema: cx.schema_name(owner.schema),
            constraint_name: constraint,
        }
    };
    key_uses(cx, &using(cx, selection)).into_iter().map(make).collect()
}

pub(super) fn references(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let of = |table: &Table, key: &ForeignKeyDescriptor| {
        let target = cx.catalog.table(key.target)?;
        let index = target.referenced_index(key).filter(|index| index.constraint.is_some());
        Some(row! { selection;
            constraint_catalog: cx.database_name(),
            constraint_schema: cx.schema_name(table.schema),
            constraint_name: &key.name,
            unique_constraint_catalog: index.map(|_| cx.database_name()),
            unique_constraint_schema: index.map(|_| cx.schema_name(target.schema)),
            unique_constraint_name: index.map(|index| &index.name),
            match_option: if key.match_full { "FULL" } else { "NONE" },
            update_rule: action_keywords(key.on_update),
            delete_rule: action_keywords(key.on_delete),
        })
    };
    // The rows do not name their table, so they cannot be restricted afterwards like those of other views.
    let (principal, beyond_reading) =
        (cx.catalog.principal(cx.database(), cx.user), AclClass::Table.all() - Privileges::SELECT);
    let tables = constrained(cx, selection)
        .into_iter()
        .filter(|table| principal.has_privileges_of(table.owner) || principal.has_on_any_column(table, beyond_reading));
    tables.flat_map(|table| table.listed_foreign_keys().filter_map(move |key| of(table, key))).collect()
}

/// A role sees only the checks of the tables and domains that it owns. The rows do not name their table, so the
/// copies of an inherited check are listed once.
pub(super) fn checks(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |(schema, name, clause): (types::Oid, String, String)| {
        row! { selection;
            constraint_catalog: cx.database_name(),
            constraint_schema: cx.schema_name(schema),
            constraint_name: name,
            check_clause: clause,
        }
    };
    let enclosed = |clause: String| if cx.is_version_18() { clause } else { format!("({clause})") };
    let (principal, mut listed) = (cx.catalog.principal(cx.database(), cx.user), Vec::new());
    for table in constrained(cx, selection).into_iter().filter(|table| principal.has_privileges_of(table.owner)) {
        for check in table.listed_checks() {
            let clause = cx.deparser().expression(&check.condition, table);
            listed.push((table.schema, check.name.clone(), enclosed(clause)));
        }
        for (name, column) in not_null_columns(cx, table) {
            listed.push((table.schema, name, format!("{} IS NOT NULL", quote_ident(&column.name))));
        }
    }
    for (ty, domain) in all_domains(cx).filter(|(ty, _)| principal.has_privileges_of(ty.owner)) {
        let clause = |check: &catalog::CheckDescriptor| enclosed(cx.deparser().value_expression(&check.condition));
        listed.extend(domain.checks.iter().map(|check| (ty.schema, check.name.clone(), clause(check))));
        let not_null = ty.implied_not_null().filter(|_| cx.is_version_18());
        listed.extend(not_null.map(|(_, name)| (ty.schema, name, "VALUE IS NOT NULL".to_owned())));
    }
    listed.sort_unstable();
    listed.dedup();
    listed.into_iter().map(make).collect()
}
