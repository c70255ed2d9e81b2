//! Domains and composite types.

use catalog::{ColumnDescriptor, DomainDefinition, RelationKind, Table, TypeDescriptor};
use types::Row;

use super::data_type::{DataType, Size};
use super::shared::{relations, yes_or_no};
use crate::row::row;
use crate::selection::Selection;
use crate::{VirtualContext, collation};

pub(super) fn all_domains<'a>(
    cx: &VirtualContext<'a>,
) -> impl Iterator<Item = (&'a TypeDescriptor, &'a DomainDefinition)> {
    cx.types().into_iter().filter_map(|ty| Some((&**ty, ty.domain()?)))
}

pub(super) fn domains(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |(ty, domain): (&TypeDescriptor, &DomainDefinition)| {
        let (base, size) = (DataType::of(cx, domain.base), Size::of(domain.base));
        let collation = domain.collation.and_then(|oid| collation::identity(cx, oid));
        row! { selection;
            domain_catalog: cx.database_name(),
            domain_schema: cx.schema_name(ty.schema),
            domain_name: &ty.name,
            data_type: base.name,
            character_maximum_length: size.characters,
            character_octet_length: size.bytes,
            collation_catalog: collation.map(|_| cx.database_name()),
            collation_schema: collation.map(|(schema, _)| schema),
            collation_name: collation.map(|(_, name)| name),
            numeric_precision: size.precision,
            numeric_precision_radix: size.radix,
            numeric_scale: size.scale,
            datetime_precision: size.fraction,
            domain_default: domain.default.as_ref().map(|default| cx.deparser().default_expression(default)),
            udt_catalog: cx.database_name(),
            udt_schema: base.udt_schema,
            udt_name: base.udt_name,
            dtd_identifier: "1",
        }
    };
    all_domains(cx).map(make).collect()
}

pub(super) fn domain_types(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |(ty, domain): (&TypeDescriptor, &DomainDefinition)| {
        let base = DataType::of(cx, domain.base);
        row! { selection;
            udt_catalog: cx.database_name(),
            udt_schema: base.udt_schema,
            udt_name: base.udt_name,
            domain_catalog: cx.database_name(),
            domain_schema: cx.schema_name(ty.schema),
            domain_name: &ty.name,
        }
    };
    all_domains(cx).map(make).collect()
}

pub(super) fn domain_constraints(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |ty: &TypeDescriptor, name: &str| {
        row! { selection;
            constraint_catalog: cx.database_name(),
            constraint_schema: cx.schema_name(ty.schema),
            constraint_name: name,
            domain_catalog: cx.database_name(),
            domain_schema: cx.schema_name(ty.schema),
            domain_name: &ty.name,
            is_deferrable: "NO",
            initially_deferred: "NO",
        }
    };
    let mut rows = Vec::new();
    for (ty, domain) in all_domains(cx) {
        rows.extend(ty.implied_not_null().filter(|_| cx.is_version_18()).map(|(_, name)| make(ty, &name)));
        rows.extend(domain.checks.iter().map(|check| make(ty, &check.name)));
    }
    rows
}

pub(super) fn domain_columns(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |table: &Table, column: &ColumnDescriptor| {
        let domain = cx.catalog.user_type(column.domain?)?;
        Some(row! { selection;
            domain_catalog: cx.database_name(),
            domain_schema: cx.schema_name(domain.schema),
            domain_name: &domain.name,
            table_catalog: cx.database_name(),
            table_schema: cx.schema_name(table.schema),
            table_name: &table.name,
            column_name: &column.name,
        })
    };
    let tables = relations(cx, selection, "table_schema", "table_name").into_iter();
    tables.flat_map(|table| table.visible_columns().filter_map(move |column| make(table, column))).collect()
}

pub(super) fn composites<'a>(cx: &VirtualContext<'a>) -> impl Iterator<Item = &'a Table> {
    cx.own_relations().into_iter().filter(|table| table.kind == RelationKind::Composite)
}

pub(super) fn user_defined_types(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |ty: &Table| {
        row! { selection;
            user_defined_type_catalog: cx.database_name(),
            user_defined_type_schema: cx.schema_name(ty.schema),
            user_defined_type_name: &ty.name,
            user_defined_type_category: "STRUCTURED",
            is_instantiable: "YES",
        }
    };
    composites(cx).map(make).collect()
}

pub(super) fn attributes(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |composite: &Table, column: &ColumnDescriptor| {
        let (ty, size) = (DataType::of(cx, column.declared_type()), Size::of(column.ty));
        let collation = column.collation.and_then(|oid| collation::identity(cx, oid));
        row! { selection;
            udt_catalog: cx.database_name(),
            udt_schema: cx.schema_name(composite.schema),
            udt_name: &composite.name,
            attribute_name: &column.name,
            ordinal_position: i32::from(column.attnum),
            is_nullable: yes_or_no(!column.not_null),
            data_type: ty.name,
            character_maximum_length: size.characters,
            character_octet_length: size.bytes,
            numeric_precision: size.precision,
            numeric_precision_radix: size.radix,
            numeric_scale: size.scale,
            datetime_precision: size.fraction,
            collation_catalog: collation.map(|_| cx.database_name()),
            collation_schema: collation.map(|(schema, _)| schema),
            collation_name: collation.map(|(_, name)| name),
            attribute_udt_catalog: cx.database_name(),
            attribute_udt_schema: ty.udt_schema,
            attribute_udt_name: ty.udt_name,
            dtd_identifier: column.attnum.to_string(),
            is_derived_reference_attribute: "NO",
        }
    };
    composites(cx).flat_map(|ty| ty.visible_columns().map(move |column| make(ty, column))).collect()
}
