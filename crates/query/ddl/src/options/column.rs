//! `SET STATISTICS`, `SET STORAGE`, `SET COMPRESSION` and `SET (…)` of a column.

use catalog::ColumnDescriptor;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{ColumnHint, Setting};

use crate::options::Values;
use crate::{Editor, options};

/// The names in [`ColumnDescriptor::hints`] of the two hints that depend on the column's type.
const STORAGE: &str = "storage";
const COMPRESSION: &str = "compression";

/// PostgreSQL lowers a higher statistics target to this.
const STATISTICS_MAX: i64 = 10_000;

pub fn apply(editor: &Editor<'_>, column: &mut ColumnDescriptor, hint: &ColumnHint) -> SqlResult<()> {
    let is_fixed_size = column.ty.is_enum() || column.ty.entry().is_some_and(|entry| entry.storage == 'p');
    let refusal = |what: &str| {
        let message = format!("column data type {} {what}", editor.lookup().type_name(column.declared_type().oid));
        Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message))
    };
    match hint {
        ColumnHint::Statistics(target) => column.statistics_target = statistics_target(*target)?,
        ColumnHint::Storage(name) => match name.as_str() {
            "default" => set(column, STORAGE, None),
            "external" | "extended" | "main" if is_fixed_size => return refusal("can only have storage PLAIN"),
            "external" | "extended" | "main" | "plain" => set(column, STORAGE, Some(name.as_str())),
            _ => return Err(options::invalid(format!("invalid storage type \"{name}\""))),
        },
        ColumnHint::Compression(name) => match name.as_str() {
            "default" => set(column, COMPRESSION, None),
            _ if is_fixed_size => return refusal("does not support compression"),
            "pglz" | "lz4" => set(column, COMPRESSION, Some(name.as_str())),
            _ => return Err(options::invalid(format!("invalid compression method \"{name}\""))),
        },
        ColumnHint::Options(settings) => options::merge(&mut column.hints, parameters(settings)?),
        ColumnHint::ResetOptions(settings) => options::reset(&mut column.hints, settings)?,
    }
    Ok(())
}

/// `None` is the default.
pub fn statistics_target(target: i64) -> SqlResult<Option<i32>> {
    if target < -1 {
        return Err(options::invalid(format!("statistics target {target} is too low")));
    }
    Ok((target >= 0).then(|| target.min(STATISTICS_MAX) as i32))
}

/// The hints that a child inherits with a column.
pub fn inherited_hints(column: &ColumnDescriptor) -> Vec<(String, String)> {
    column.hints.iter().filter(|(name, _)| name == STORAGE || name == COMPRESSION).cloned().collect()
}

/// Fails unless two definitions of a column that are merged have the same storage.
pub fn check_same_storage(first: &ColumnDescriptor, second: &ColumnDescriptor) -> SqlResult<()> {
    let [own, other] = [first, second].map(|column| {
        let of_type = match column.ty.entry().map(|entry| entry.storage) {
            Some('p') => "plain",
            Some('m') => "main",
            _ => "extended",
        };
        let hint = column.hints.iter().find(|(name, _)| name == STORAGE);
        hint.map_or(of_type, |(_, value)| value.as_str()).to_uppercase()
    });
    if own == other {
        return Ok(());
    }
    let message = format!("inherited column \"{}\" has a storage parameter conflict", first.name);
    Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message).with_detail(format!("{own} versus {other}")))
}

/// Removes the hints that may not suit a column's new type.
pub fn reset_storage(column: &mut ColumnDescriptor) {
    [STORAGE, COMPRESSION].into_iter().for_each(|name| set(column, name, None));
}

fn set(column: &mut ColumnDescriptor, name: &str, value: Option<&str>) {
    column.hints.retain(|(known, _)| known != name);
    column.hints.extend(value.map(|value| (name.to_owned(), value.to_owned())));
}

fn parameters(settings: &[Setting]) -> SqlResult<Vec<(String, String)>> {
    options::check_distinct(settings)?;
    let parameter = |setting: &Setting| {
        let (name, value) = (setting.name.as_str(), options::value_of(setting));
        let values = matches!(name, "n_distinct" | "n_distinct_inherited").then_some(Values::Real(-1.0, f64::MAX));
        options::check_value(name, &value, values).map(|()| (name.to_owned(), value))
    };
    settings.iter().map(parameter).collect()
}
