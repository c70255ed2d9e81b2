//! `crosstab`: turns consecutive rows that have the same first column into the columns of one row.

use std::collections::BTreeMap;

use sqlstate::{SqlError, SqlResult};

use super::rows::{Output, Source, TextRow, wrong_result};

/// No result has more columns.
const CATEGORIES_MAX: usize = 1600;

/// Fills the columns from the left. Surplus values are dropped.
pub async fn by_position(mut source: Source<'_>, output: &mut Output<'_>) -> SqlResult<()> {
    let Some(mut group) = source.next().await? else { return Ok(()) };
    let [name, _, value] = source.types[..] else { return Err(wrong_source()) };
    if output.types.len() > 1 && output.types[0].oid != name.oid {
        return Err(wrong_result("SQL rowid datatype does not match return rowid datatype."));
    }
    if output.types.len() < 2 || output.types[1..].iter().any(|ty| ty.oid != value.oid) {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "return and sql tuple descriptions are incompatible"));
    }
    group.remove(1);
    while let Some(mut row) = source.next().await? {
        row.remove(1);
        if row[0] != group[0] {
            output.push(std::mem::replace(&mut group, row))?;
        } else if group.len() < output.types.len() {
            group.extend(row.pop());
        }
    }
    output.push(group)
}

/// The position of each category among the value columns.
pub async fn categories(mut source: Source<'_>) -> SqlResult<BTreeMap<String, usize>> {
    let mut positions = BTreeMap::new();
    while let Some(row) = source.next().await? {
        let [name] = <[_; 1]>::try_from(row).map_err(|_| wrong_categories())?;
        let is_null =
            || SqlError::new(sqlstate::SYNTAX_ERROR, "provided \"categories\" SQL must not return NULL values");
        if positions.insert(name.ok_or_else(is_null)?, positions.len()).is_some() {
            return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, "duplicate category name"));
        }
        if positions.len() > CATEGORIES_MAX {
            return Err(SqlError::new(
                sqlstate::TOO_MANY_COLUMNS,
                format!("crosstab can have at most {CATEGORIES_MAX} categories"),
            ));
        }
    }
    Ok(positions)
}

/// The last two columns of the source are a category and its value. The others are taken from the first row of a group.
pub async fn by_category(
    mut source: Source<'_>,
    categories: &BTreeMap<String, usize>,
    output: &mut Output<'_>,
) -> SqlResult<()> {
    let (leading, width) = (source.types.len().saturating_sub(2), output.types.len());
    let mut group: Option<TextRow> = None;
    while let Some(mut row) = source.next().await? {
        check_widths(leading, categories.len(), width)?;
        let (value, category) = (row.pop().flatten(), row.pop().flatten());
        if let Some(complete) = group.take_if(|group| group[0] != row[0]) {
            output.push(complete)?;
        }
        let group = group.get_or_insert(row);
        group.resize(width, None);
        if let Some(position) = category.and_then(|name| categories.get(&name)) {
            group[leading + position] = value;
        }
    }
    group.map_or(Ok(()), |last| output.push(last))
}

fn check_widths(leading: usize, categories: usize, width: usize) -> SqlResult<()> {
    match leading + categories {
        _ if categories == 0 => Err(wrong_categories()),
        _ if leading == 0 => Err(wrong_source()),
        returned if returned == width => Ok(()),
        returned => Err(SqlError::new(sqlstate::SYNTAX_ERROR, "invalid return type")
            .with_detail(format!("Query-specified return tuple has {width} columns but crosstab returns {returned}."))),
    }
}

fn wrong_source() -> SqlError {
    SqlError::invalid_parameter("invalid source data SQL statement")
        .with_detail("The provided SQL must return 3 columns: rowid, category, and values.")
}

fn wrong_categories() -> SqlError {
    SqlError::new(sqlstate::SYNTAX_ERROR, "provided \"categories\" SQL must return 1 column of at least one row")
}
