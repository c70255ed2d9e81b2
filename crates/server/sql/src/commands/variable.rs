//! SET, RESET and SHOW.

use std::sync::Arc;

use catalog::Catalog;
use planner::plan::Field;
use settings::{Definition, Modes};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::SetVariable;
use types::Datum;

use super::fields::text_field;
use crate::statement::{Execution, StatementContext, transaction};

pub async fn set(cx: &StatementContext, variable: &SetVariable) -> SqlResult<Execution> {
    let SetVariable { local, name, .. } = variable;
    transaction::ensure_block(cx.session());
    if *local {
        transaction::warn_outside_block(cx, "SET LOCAL");
    }
    let catalog = catalog_for(cx, name).await?;
    match assigned_text(cx, &catalog, variable)? {
        None => reset_one(cx, &catalog, name, *local)?,
        Some(text) => set_text(cx, &catalog, name, &text, *local)?,
    }
    Ok(Execution::done("SET"))
}

/// `None` if the setting is reset.
pub fn assigned_text(cx: &StatementContext, catalog: &Catalog, variable: &SetVariable) -> SqlResult<Option<String>> {
    if variable.is_from_current {
        settings::check_may_show(&cx.principal(catalog), &variable.name)?;
        return value_of(cx, &variable.name).map(Some);
    }
    variable.value.as_deref().map(|values| settings::set_text(&variable.name, values)).transpose()
}

fn set_text(cx: &StatementContext, catalog: &Catalog, name: &str, text: &str, local: bool) -> SqlResult<()> {
    if let Some(mode) = Modes::assigned_by(name, text)? {
        return transaction::set_modes(cx.session(), &[mode]);
    }
    settings::check_objects(catalog, || cx.search_path(catalog), name, text)?;
    cx.state().settings(|settings| settings.set(catalog, name, text, local))
}

/// Only a setting that names an object or needs a privilege consults the catalog.
async fn catalog_for(cx: &StatementContext, name: &str) -> SqlResult<Arc<Catalog>> {
    if settings::names_object(name) || settings::needs_privileges(name) {
        cx.latest_catalog().await
    } else {
        Ok(Arc::default())
    }
}

pub async fn reset(cx: &StatementContext, name: Option<&str>) -> SqlResult<Execution> {
    transaction::ensure_block(cx.session());
    match name {
        Some(name) => reset_one(cx, &*catalog_for(cx, name).await?, name, false)?,
        None => cx.state().settings(|settings| settings.reset_all()),
    }
    Ok(Execution::done("RESET"))
}

fn reset_one(cx: &StatementContext, catalog: &Catalog, name: &str, local: bool) -> SqlResult<()> {
    if matches!(name, "transaction_isolation" | "transaction_read_only" | "transaction_deferrable") {
        return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("parameter \"{name}\" cannot be reset")));
    }
    cx.state().settings(|settings| settings.reset(catalog, name, local))
}

pub async fn show(cx: &StatementContext, name: Option<&str>) -> SqlResult<Execution> {
    let catalog = if name.is_none_or(settings::is_confidential) { cx.latest_catalog().await? } else { Arc::default() };
    let principal = cx.principal(&catalog);
    let rows = match name {
        Some(name) => {
            settings::check_may_show(&principal, name)?;
            vec![vec![Datum::text(value_of(cx, name)?)]]
        }
        None => {
            let listed = cx.state().settings(|settings| settings.listed()).into_iter();
            let shown = listed.map(|id| id.definition()).filter(|it| settings::may_show(&principal, it.name));
            let row = |it: &Definition| {
                [it.name, &value_of(cx, it.name).unwrap_or_default(), it.description()].map(Datum::text).to_vec()
            };
            shown.map(row).collect()
        }
    };
    Ok(Execution::with_rows("SHOW", fields(cx, name)?, rows))
}

/// A setting as SHOW prints it. Outside a block, the transaction modes are those that the next block would have.
pub fn value_of(cx: &StatementContext, name: &str) -> SqlResult<String> {
    let modes = cx.session().block(|block| block.modes).unwrap_or_else(|| Modes::of(&cx.state().active()));
    match modes.setting(name) {
        Some(value) => Ok(value.to_owned()),
        None => cx.state().settings(|settings| settings.show(name)),
    }
}

pub fn fields(cx: &StatementContext, name: Option<&str>) -> SqlResult<Vec<Field>> {
    let Some(name) = name else { return Ok(["name", "setting", "description"].map(text_field).to_vec()) };
    value_of(cx, name)?;
    Ok(vec![text_field(settings::find(name).map_or(name, |id| id.definition().name))])
}
