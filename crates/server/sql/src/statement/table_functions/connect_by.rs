//! `connectby`: the descendants of a row in a table with a parent column, depth first.

use catalog::quote::quote_literal;
use executor::Context;
use session_functions::bind_arguments;
use sqlstate::{SqlError, SqlResult};
use types::{Datum, SqlType};

use super::rows::{Output, Source, wrong_result};
use crate::statement::StatementContext;

/// The names among the arguments are SQL text, as PostgreSQL documents. `is_ordered` adds a sort key and a column that
/// numbers the rows. A delimiter adds a column with the path.
pub async fn walk(
    cx: &StatementContext,
    ctx: &Context,
    args: &[Datum],
    is_ordered: bool,
    output: &mut Output<'_>,
) -> SqlResult<()> {
    bind_arguments!(args.iter(); table: &str, key: &str, parent: &str, sort_key: &str);
    let order = if is_ordered { format!(" ORDER BY {sort_key}") } else { String::new() };
    bind_arguments!(args[3 + usize::from(is_ordered)..].iter(); root: &str, depth_max: i64, delimiter: Option<&str>);
    check_columns(&output.types, delimiter.is_some(), is_ordered)?;
    let (mut path, mut number, mut memory) = (Vec::<String>::new(), 0_u64, ctx.reservation());
    let mut unvisited = vec![(root.to_owned(), 0_usize)];
    while let Some((node, depth)) = unvisited.pop() {
        ctx.yield_if_due().await?;
        path.truncate(depth);
        if path.contains(&node) {
            return Err(SqlError::new(sqlstate::INVALID_RECURSION, "infinite recursion detected"));
        }
        let literal = quote_literal(&node);
        let mut row = vec![Some(node.clone()), path.last().cloned(), Some(depth.to_string())];
        path.push(node);
        number += 1;
        row.extend(delimiter.map(|delimiter| Some(path.join(delimiter))));
        row.extend(is_ordered.then(|| Some(number.to_string())));
        output.push(row)?;
        if depth_max > 0 && depth as i64 == depth_max {
            continue;
        }
        let query =
            format!("SELECT {key}, {parent} FROM {table} WHERE {parent} = {literal} AND {key} <> {parent}{order}");
        let (mut children, first) = (Source::start(cx, ctx, &query).await?, unvisited.len());
        while let Some(child) = children.next().await? {
            if children.types.iter().zip(&output.types[..2]).any(|(given, wanted)| given.oid != wanted.oid) {
                return Err(wrong_result(
                    "The types of the key and the parent key do not match the first two columns.",
                ));
            }
            let Some(child) = child.into_iter().next().flatten() else { continue };
            memory.grow(size_of::<(String, usize)>() + child.len())?;
            unvisited.push((child, depth + 1));
        }
        unvisited[first..].reverse();
    }
    Ok(())
}

fn check_columns(types: &[SqlType], has_path: bool, is_numbered: bool) -> SqlResult<()> {
    let key = types.first().map(|ty| ty.base());
    let wanted =
        [key, key, Some(SqlType::INT4), has_path.then_some(SqlType::TEXT), is_numbered.then_some(SqlType::INT4)];
    if types.iter().map(|ty| ty.base()).eq(wanted.into_iter().flatten()) {
        return Ok(());
    }
    Err(wrong_result(
        "The columns must be two keys of one type, an integer, a text if there is a delimiter, and an integer if there is an order.",
    ))
}
