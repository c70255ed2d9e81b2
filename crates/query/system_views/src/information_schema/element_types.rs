//! `information_schema.element_types`: the elements of the arrays among columns, attributes, domains, parameters and results.

use types::{Collation, Oid, Row, SqlType};

use super::data_type::DataType;
use super::routine_list;
use super::shared::relations;
use super::user_types::{all_domains, composites};
use crate::pg_type::type_collation;
use crate::row::row;
use crate::selection::Selection;
use crate::{VirtualContext, collation};

/// The collation of a parameter or a result.
const NO_COLLATION: Oid = Oid(0);

pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    // `number` is the `dtd_identifier` that `ty` has in the view of its object.
    let mut add = |kind: &str, schema: Oid, name: &str, number: i32, ty: SqlType, declared: Option<Oid>| {
        let Some(element) = ty.element().map(|element| DataType::of(cx, element)) else { return };
        let oid = declared.unwrap_or_else(|| type_collation(cx.catalog, ty));
        let is_named = Collation::from_oid(oid) != Collation::DEFAULT;
        let collation = if is_named { collation::identity(cx, oid) } else { None };
        rows.push(row! { selection;
            object_catalog: cx.database_name(),
            object_schema: cx.schema_name(schema),
            object_name: name,
            object_type: kind,
            collection_type_identifier: number.to_string(),
            data_type: element.name,
            collation_catalog: collation.map(|_| cx.database_name()),
            collation_schema: collation.map(|(schema, _)| schema),
            collation_name: collation.map(|(_, name)| name),
            udt_catalog: cx.database_name(),
            udt_schema: element.udt_schema,
            udt_name: element.udt_name,
            dtd_identifier: format!("a{number}"),
        });
    };
    let tables =
        relations(cx, selection, "object_schema", "object_name").into_iter().map(|table| ("TABLE", cx.layout(table)));
    for (kind, table) in tables.chain(composites(cx).map(|composite| ("USER-DEFINED TYPE", composite))) {
        for column in table.visible_columns() {
            add(kind, table.schema, &table.name, column.attnum.into(), column.declared_type(), column.collation);
        }
    }
    for (ty, domain) in all_domains(cx) {
        add("DOMAIN", ty.schema, &ty.name, 1, domain.base, domain.collation);
    }
    for routine in routine_list::list(cx, selection, &["object_schema"]) {
        let (name, arguments) = (routine.specific_name(), routine.arguments(cx));
        let types = std::iter::once(routine.result).chain(arguments.iter().map(|argument| argument.ty));
        for (number, ty) in (0..).zip(types) {
            add("ROUTINE", routine.schema, &name, number, ty.into(), Some(NO_COLLATION));
        }
    }
    rows
}
