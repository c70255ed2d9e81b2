//! Turns `column IN (…)` into one lookup for each value, where a view can find its rows by that column.

use catalog::virtual_relations::VirtualRelation;
use types::Datum;

/// For a longer list the whole view is generated.
const VALUES_MAX: usize = 256;

/// The columns by which a view finds its rows without generating the others, the most selective first.
fn lookup_columns(view: &str) -> &'static [&'static str] {
    match view {
        "pg_attrdef" => &["adrelid"],
        "pg_attribute" => &["attrelid"],
        "pg_class" => &["oid", "reltype", "relname", "relnamespace"],
        "pg_constraint" => &["oid", "conrelid", "confrelid"],
        "pg_description" => &["objoid"],
        "pg_enum" => &["enumtypid"],
        "pg_index" => &["indexrelid", "indrelid"],
        "pg_indexes" | "pg_tables" => &["tablename", "schemaname"],
        "pg_inherits" => &["inhrelid", "inhparent"],
        "pg_proc" => &["oid"],
        "pg_trigger" => &["tgrelid"],
        "pg_type" => &["oid", "typname"],
        "pg_views" => &["viewname", "schemaname"],
        "columns" | "key_column_usage" | "table_constraints" | "tables" => &["table_name", "table_schema"],
        _ => &[],
    }
}

/// Removes the lists from `conditions`, which are by column position. Returns the column and the different values of the
/// best list, unless an equality is at least as good.
pub(crate) fn take_best(
    relation: &VirtualRelation,
    conditions: &mut Vec<(usize, Datum)>,
) -> Option<(usize, Vec<Datum>)> {
    let columns = &relation.table.columns;
    let on_column = |name: &&str| conditions.iter().find(|(position, _)| columns[*position].name == *name);
    let best = lookup_columns(&relation.table.name).iter().find_map(on_column).cloned();
    conditions.retain(|(_, value)| !matches!(value, Datum::Array(_)));
    let (position, Datum::Array(list)) = best? else { return None };
    if list.elements.len() > VALUES_MAX {
        return None;
    }
    let mut values: Vec<Datum> = list.elements.iter().filter(|value| !value.is_null()).cloned().collect();
    values.sort_by(|a, b| types::compare(a, b, list.element));
    values.dedup_by(|a, b| a.is_identical(b));
    Some((position, values))
}
