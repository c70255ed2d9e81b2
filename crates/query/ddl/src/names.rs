//! Generated names, as PostgreSQL chooses them: `t_a_seq`, `t_pkey`, `t_a_b_key`, `t_a_fkey1`.

use catalog::generated_name::clip;
pub use catalog::generated_name::{choose, make};
use catalog::{Catalog, ColumnId, TableDescriptor};
use functions::{Expr, ExprDefinitions};
use types::{NAME_BYTES_MAX, Oid};

/// Column names joined with underscores, for the name of an index or foreign key.
pub fn join_columns<'a>(columns: impl IntoIterator<Item = &'a str>) -> String {
    let mut joined = String::new();
    for column in columns {
        if !joined.is_empty() {
            joined.push('_');
        }
        joined.push_str(column);
        if joined.len() >= NAME_BYTES_MAX {
            break;
        }
    }
    clip(&joined, NAME_BYTES_MAX).to_owned()
}

/// [`join_columns`] for the key and INCLUDE columns of an index, where a repeated column gets a number.
pub fn join_index_columns<'a>(columns: impl IntoIterator<Item = &'a str>) -> String {
    let mut names: Vec<String> = Vec::new();
    for column in columns {
        let mut candidates =
            std::iter::once(column.to_owned()).chain((1..=names.len()).map(|n| format!("{column}{n}")));
        let name = candidates.find(|name| !names.contains(name));
        names.extend(name);
    }
    join_columns(names.iter().map(String::as_str))
}

/// [`choose`] for a relation or index in a schema.
pub fn choose_relation(
    catalog: &Catalog,
    schema: Oid,
    first: &str,
    second: Option<&str>,
    label: &str,
    also_taken: impl Fn(&str) -> bool,
) -> String {
    choose(first, second, label, |name| catalog.name_in(schema, name).is_some() || also_taken(name))
}

/// [`choose`] for a constraint. As in PostgreSQL, it avoids the names of all constraints in the schema.
pub fn choose_constraint(catalog: &Catalog, table: &TableDescriptor, second: Option<&str>, label: &str) -> String {
    choose(&table.name, second, label, |name| is_constraint_in_schema(catalog, table, name))
}

/// `table` need not be saved yet.
pub fn is_constraint_in_schema(catalog: &Catalog, table: &TableDescriptor, name: &str) -> bool {
    has_constraint(table, name) || catalog.has_constraint_named(table.schema, name)
}

pub fn has_constraint(table: &TableDescriptor, name: &str) -> bool {
    table.constraints().any(|(_, known)| known == name)
}

/// The name that an index key expression contributes to the name of its index: that of its function or column.
pub fn of_expression(key: &Expr, table: &TableDescriptor) -> String {
    let name = match key {
        Expr::Column { index, .. } => table.column(ColumnId(*index as u32)).map(|column| column.name.as_str()),
        Expr::Cast { arg, ty, explicit, .. } => {
            let inner = of_expression(arg, table);
            return ty.entry().filter(|_| *explicit && inner == "expr").map_or(inner, |entry| entry.name.to_owned());
        }
        Expr::Collate { arg, .. } | Expr::Subscript { array: arg, .. } => return of_expression(arg, table),
        _ if let Some(document) = key.below_json_null_test() => return of_expression(document, table),
        _ if let Some((form, _)) = functions::sql_json::Form::of(key) => form.construct.name(),
        Expr::Call { function, .. } if types::operators::by_function(*function).is_none() => {
            return types::BuiltIn
                .function(*function)
                .map_or_else(|| "expr".to_owned(), |found| found.name().to_owned());
        }
        Expr::Routine { routine, .. } => Some(routine.name.as_str()),
        Expr::Coalesce { .. } => Some("coalesce"),
        Expr::NullIf { .. } => Some("nullif"),
        Expr::Case { .. } => Some("case"),
        Expr::Array { .. } => Some("array"),
        Expr::Extreme { greatest, .. } => Some(if *greatest { "greatest" } else { "least" }),
        _ => None,
    };
    name.unwrap_or("expr").to_owned()
}
