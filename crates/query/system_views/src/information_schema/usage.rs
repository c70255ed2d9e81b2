//! The `*_usage` views that list edges of the dependency graph.

use catalog::{Dependency, DependencyKind, ObjectId, RelationKind};
use types::{Datum, Row};

use super::routine_list::specific_name;
use crate::VirtualContext;
use crate::selection::Selection;

/// The kind of object at one end of an edge.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    View,
    Table,
    Sequence,
    Column,
    Routine,
    Check,
}

/// A kind of object, and the prefixes of the columns that name it.
type End = (Kind, &'static [&'static str]);

const ROUTINE: End = (Kind::Routine, &["specific", "routine"]);

/// The name of each view, its dependent objects, and the objects that they use.
const VIEWS: [(&str, End, End); 8] = [
    ("view_table_usage", (Kind::View, &["view"]), (Kind::Table, &["table"])),
    ("view_column_usage", (Kind::View, &["view"]), (Kind::Column, &["table"])),
    ("view_routine_usage", (Kind::View, &["table"]), (Kind::Routine, &["specific"])),
    ("check_constraint_routine_usage", (Kind::Check, &["constraint"]), (Kind::Routine, &["specific"])),
    ("routine_table_usage", ROUTINE, (Kind::Table, &["table"])),
    ("routine_column_usage", ROUTINE, (Kind::Column, &["table"])),
    ("routine_sequence_usage", ROUTINE, (Kind::Sequence, &["sequence"])),
    ("routine_routine_usage", (Kind::Routine, &["specific"]), (Kind::Routine, &["routine"])),
];

/// `None` if the relation is not one of these views.
pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Option<Vec<Row>> {
    let table = &selection.relation.table;
    let (_, dependent, referenced) = VIEWS.into_iter().find(|(name, ..)| *name == table.name)?;
    let make = |edge: Dependency| {
        let values = [columns(cx, edge.dependent, dependent)?, columns(cx, edge.referenced, referenced)?].concat();
        let value =
            |name: &String| values.iter().find(|(column, _)| column == name).map(|(_, value)| Datum::text(&**value));
        Some(table.columns.iter().map(|column| value(&column.name).unwrap_or_default()).collect())
    };
    let edges =
        cx.catalog.dependencies_in(cx.database()).into_iter().filter(|edge| edge.kind == DependencyKind::Normal);
    Some(edges.filter(|edge| cx.catalog.database_of(edge.dependent) == Some(cx.database())).filter_map(make).collect())
}

/// The columns that name an object, with their values; `None` if it is of another kind.
fn columns(cx: &VirtualContext<'_>, object: ObjectId, (kind, prefixes): End) -> Option<Vec<(String, String)>> {
    let (table, routine) = (cx.catalog.table(object.descriptor().1), cx.catalog.routine(object.oid()));
    let mut columns = Vec::new();
    let (schema, name) = match (kind, object) {
        (Kind::View | Kind::Table | Kind::Sequence, ObjectId::Relation(_)) => {
            let is_of_kind = match table?.kind {
                RelationKind::View { .. } => kind != Kind::Sequence,
                RelationKind::Sequence(_) => kind == Kind::Sequence,
                _ => kind == Kind::Table && table?.is_table(),
            };
            table.filter(|_| is_of_kind).map(|table| (table.schema, table.name.as_str()))?
        }
        (Kind::Column, ObjectId::Column { column, .. }) => {
            columns.push(("column_name".to_owned(), table?.column(column)?.name.clone()));
            (table?.schema, table?.name.as_str())
        }
        (Kind::Routine, ObjectId::Routine(_)) => (routine?.schema, routine?.name.as_str()),
        (Kind::Check, ObjectId::Constraint { constraint, .. }) => {
            (table?.schema, table?.checks.iter().find(|check| check.oid == constraint)?.name.as_str())
        }
        _ => return None,
    };
    for (position, prefix) in prefixes.iter().enumerate() {
        // The first set of columns identifies one overload of a routine.
        let name = routine.filter(|_| position == 0).map_or_else(|| name.to_owned(), |it| specific_name(name, it.oid));
        let values =
            [("catalog", cx.database_name().to_owned()), ("schema", cx.schema_name(schema).to_owned()), ("name", name)];
        columns.extend(values.map(|(suffix, value)| (format!("{prefix}_{suffix}"), value)));
    }
    Some(columns)
}
