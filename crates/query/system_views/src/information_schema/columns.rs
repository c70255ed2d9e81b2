//! `information_schema.columns`.

use catalog::{ColumnDescriptor, Identity, RelationKind, SequenceDescriptor, Table};
use types::{Row, SqlType, format_type};

use super::data_type::{DataType, Size};
use super::shared::{relations, yes_or_no};
use crate::node_tree::default_text;
use crate::row::row;
use crate::selection::Selection;
use crate::updatable::is_column_updatable;
use crate::{VirtualContext, collation};

pub(super) fn columns(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let tables = relations(cx, selection, "table_schema", "table_name").into_iter().map(|table| cx.layout(table));
    let columns = tables.flat_map(|table| table.visible_columns().map(move |column| (table, column)));
    let selected = columns.filter(|(_, column)| selection.admits_text("column_name", &column.name));
    selected.map(|(table, column)| one(cx, selection, table, column)).collect()
}

fn one(cx: &VirtualContext<'_>, selection: &Selection<'_>, table: &Table, column: &ColumnDescriptor) -> Row {
    let text = || default_text(cx.deparser(), table, column);
    let (identity, sequence) = (cx.identity_of(table, column), sequence_of(cx, column));
    let domain = column.domain.and_then(|oid| cx.catalog.user_type(oid));
    let definition = domain.and_then(|domain| domain.domain());
    let shown = definition.map_or(column.declared_type(), |domain| domain.base);
    let (ty, size) = (DataType::of(cx, shown), Size::of(shown));
    let collation = column.collation.and_then(|oid| collation::identity(cx, oid));
    row! { selection;
        table_catalog: cx.database_name(),
        table_schema: cx.schema_name(table.schema),
        table_name: &table.name,
        column_name: &column.name,
        ordinal_position: i32::from(column.attnum),
        column_default: (identity.is_none() && column.generated.is_none()).then(text).flatten(),
        is_nullable: yes_or_no(!cx.shows_not_null(table, column) && !definition.is_some_and(|domain| domain.not_null)),
        data_type: ty.name,
        character_maximum_length: size.characters,
        character_octet_length: size.bytes,
        numeric_precision: size.precision,
        numeric_precision_radix: size.radix,
        numeric_scale: size.scale,
        datetime_precision: size.fraction,
        interval_type: interval_fields(column.ty),
        collation_catalog: collation.map(|_| cx.database_name()),
        collation_schema: collation.map(|(schema, _)| schema),
        collation_name: collation.map(|(_, name)| name),
        domain_catalog: domain.map(|_| cx.database_name()),
        domain_schema: domain.map(|domain| cx.schema_name(domain.schema)),
        domain_name: domain.map(|domain| &domain.name),
        udt_catalog: cx.database_name(),
        udt_schema: ty.udt_schema,
        udt_name: ty.udt_name,
        dtd_identifier: column.attnum.to_string(),
        is_self_referencing: "NO",
        is_identity: yes_or_no(identity.is_some()),
        identity_generation: identity.map(|identity| match identity {
            Identity::Always => "ALWAYS",
            Identity::ByDefault => "BY DEFAULT",
        }),
        identity_start: sequence.map(|sequence| sequence.start.to_string()),
        identity_increment: sequence.map(|sequence| sequence.increment.to_string()),
        identity_maximum: sequence.map(|sequence| sequence.max.to_string()),
        identity_minimum: sequence.map(|sequence| sequence.min.to_string()),
        identity_cycle: yes_or_no(sequence.is_some_and(|sequence| sequence.cycle)),
        is_generated: if column.generated.is_some() { "ALWAYS" } else { "NEVER" },
        generation_expression: column.generated.as_ref().and_then(|_| text()),
        is_updatable: yes_or_no(is_column_updatable(cx.catalog, cx.path, table, column)),
    }
}

fn sequence_of<'a>(cx: &VirtualContext<'a>, column: &ColumnDescriptor) -> Option<&'a SequenceDescriptor> {
    match &cx.catalog.table(column.identity_sequence()?)?.kind {
        RelationKind::Sequence(sequence) => Some(sequence),
        _ => None,
    }
}

/// The fields that an interval type is restricted to, such as `DAY TO SECOND(2)`.
fn interval_fields(ty: SqlType) -> Option<String> {
    let name = format_type(ty.oid, Some(ty.typmod));
    name.strip_prefix("interval ").map(str::to_uppercase)
}

pub(super) fn column_types(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |table: &Table, column: &ColumnDescriptor| {
        let ty = DataType::of(cx, column.ty);
        row! { selection;
            udt_catalog: cx.database_name(),
            udt_schema: ty.udt_schema,
            udt_name: ty.udt_name,
            table_catalog: cx.database_name(),
            table_schema: cx.schema_name(table.schema),
            table_name: &table.name,
            column_name: &column.name,
        }
    };
    let tables = relations(cx, selection, "table_schema", "table_name").into_iter();
    tables.flat_map(|table| table.visible_columns().map(move |column| make(table, column))).collect()
}

/// The columns that generated columns are computed from.
pub(super) fn generated_from(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in relations(cx, selection, "table_schema", "table_name") {
        for column in table.visible_columns() {
            let sources =
                column.generated.iter().flat_map(|expression| expression.columns()).filter_map(|id| table.column(id));
            rows.extend(sources.map(|source| {
                row! { selection;
                    table_catalog: cx.database_name(),
                    table_schema: cx.schema_name(table.schema),
                    table_name: &table.name,
                    column_name: &source.name,
                    dependent_column: &column.name,
                }
            }));
        }
    }
    rows
}
