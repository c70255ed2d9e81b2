//! Schemata, tables, views, sequences.

use catalog::{CheckOption, RelationKind, Table, TriggerEvent};
use sqlstate::SqlResult;
use types::Row;

use super::data_type::integer_bits;
use super::shared::{relations, yes_or_no};
use crate::class::relkind;
use crate::row::row;
use crate::selection::Selection;
use crate::updatable::{has_instead_trigger, is_updatable};
use crate::{VirtualContext, collation, view_definition};

pub(super) fn catalog_name(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    vec![row! { selection; catalog_name: cx.database_name() }]
}

pub(super) fn schemata(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |schema: &catalog::SchemaDescriptor| {
        row! { selection;
            catalog_name: cx.database_name(),
            schema_name: &schema.name,
            schema_owner: cx.role_name(schema.owner),
        }
    };
    cx.schemas_for(selection.filter("schema_name"))
        .into_iter()
        .filter(|schema| cx.is_listed(schema.oid))
        .map(make)
        .collect()
}

pub(super) fn tables(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |table: &Table| {
        row! { selection;
            table_catalog: cx.database_name(),
            table_schema: cx.schema_name(table.schema),
            table_name: &table.name,
            table_type: match relkind(table) {
                _ if table.is_temporary() => "LOCAL TEMPORARY",
                'v' => "VIEW",
                _ => "BASE TABLE",
            },
            is_insertable_into: yes_or_no(is_updatable(cx.catalog, cx.path, table)),
            is_typed: "NO",
        }
    };
    relations(cx, selection, "table_schema", "table_name").into_iter().map(make).collect()
}

pub(super) fn views(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    let make = |view: &Table| -> SqlResult<Row> {
        let is_updatable = yes_or_no(is_updatable(cx.catalog, cx.path, view));
        Ok(row! { selection;
            table_catalog: cx.database_name(),
            table_schema: cx.schema_name(view.schema),
            table_name: &view.name,
            view_definition: view_definition(cx.deparser(), view)?,
            check_option: match view.check_option() {
                None => "NONE",
                Some(CheckOption::Local) => "LOCAL",
                Some(CheckOption::Cascaded) => "CASCADED",
            },
            is_updatable: is_updatable,
            is_insertable_into: is_updatable,
            is_trigger_updatable: yes_or_no(has_instead_trigger(view, TriggerEvent::Update)),
            is_trigger_deletable: yes_or_no(has_instead_trigger(view, TriggerEvent::Delete)),
            is_trigger_insertable_into: yes_or_no(has_instead_trigger(view, TriggerEvent::Insert)),
        })
    };
    relations(cx, selection, "table_schema", "table_name")
        .into_iter()
        .filter(|table| relkind(table) == 'v')
        .map(make)
        .collect()
}

pub(super) fn sequences(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |table: &Table| match &table.kind {
        // The sequence of an identity column is part of the column.
        RelationKind::Sequence(sequence) if !is_identity(cx, sequence) => Some(row! { selection;
            sequence_catalog: cx.database_name(),
            sequence_schema: cx.schema_name(table.schema),
            sequence_name: &table.name,
            data_type: types::format_type(sequence.ty.oid, None),
            numeric_precision: integer_bits(sequence.ty),
            numeric_precision_radix: 2,
            numeric_scale: 0,
            start_value: sequence.start.to_string(),
            minimum_value: sequence.min.to_string(),
            maximum_value: sequence.max.to_string(),
            increment: sequence.increment.to_string(),
            cycle_option: yes_or_no(sequence.cycle),
        }),
        _ => None,
    };
    cx.relations_named(selection, "sequence_schema", "sequence_name").into_iter().filter_map(make).collect()
}

fn is_identity(cx: &VirtualContext<'_>, sequence: &catalog::SequenceDescriptor) -> bool {
    let column = sequence.owned_by.and_then(|(table, column)| cx.catalog.table(table)?.column(column));
    column.is_some_and(|column| column.identity.is_some())
}

pub(super) fn character_sets(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    vec![row! { selection;
        character_set_name: "UTF8",
        character_repertoire: "UCS",
        form_of_use: "UTF8",
        default_collate_catalog: cx.database_name(),
    }]
}

pub(super) fn collations(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |(schema, name): (&str, &str)| {
        row! { selection;
            collation_catalog: cx.database_name(),
            collation_schema: schema,
            collation_name: name,
            pad_attribute: "NO PAD",
        }
    };
    collation::identities(cx).into_iter().map(make).collect()
}

pub(super) fn collation_character_sets(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |(schema, name): (&str, &str)| {
        row! { selection;
            collation_catalog: cx.database_name(),
            collation_schema: schema,
            collation_name: name,
            character_set_name: "UTF8",
        }
    };
    collation::identities(cx).into_iter().map(make).collect()
}
