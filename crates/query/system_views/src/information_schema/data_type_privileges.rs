//! `information_schema.data_type_privileges`: the data type descriptors that other views show to the current role.

use catalog::builtin::INFORMATION_SCHEMA;
use catalog::virtual_relations;
use sqlstate::SqlResult;
use types::Row;

use crate::VirtualContext;
use crate::access::position;
use crate::row::row;
use crate::selection::Selection;
use crate::visibility::Viewer;

/// A view, the kind of its objects, and the columns that hold an object's schema and name.
const SOURCES: [(&str, &str, &str, &str); 5] = [
    ("attributes", "USER-DEFINED TYPE", "udt_schema", "udt_name"),
    ("columns", "TABLE", "table_schema", "table_name"),
    ("domains", "DOMAIN", "domain_schema", "domain_name"),
    ("parameters", "ROUTINE", "specific_schema", "specific_name"),
    ("routines", "ROUTINE", "specific_schema", "specific_name"),
];

pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    let mut rows = Vec::new();
    for (view, kind, schema, name) in SOURCES {
        let relation = virtual_relations::by_name(INFORMATION_SCHEMA, view).expect("the view is built in");
        let [schema, name, identifier] =
            [schema, name, "dtd_identifier"].map(|column| position(relation, column).expect("the view has the column"));
        let mut described = super::rows(cx, &selection.passed_to("object_schema", relation, schema))?;
        if let Some(viewer) = Viewer::of(cx, relation) {
            viewer.restrict(&mut described);
        }
        rows.extend(described.iter().map(|source| {
            row! { selection;
                object_catalog: cx.database_name(),
                object_schema: source[schema].clone(),
                object_name: source[name].clone(),
                object_type: kind,
                dtd_identifier: source[identifier].clone(),
            }
        }));
    }
    Ok(rows)
}
