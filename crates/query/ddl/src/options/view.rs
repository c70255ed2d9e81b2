//! The options of a view.

use std::sync::Arc;

use catalog::TableDescriptor;
use planner::bind;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::Setting;

use crate::Editor;
use crate::options::{Values, check_distinct, check_no_namespace, check_value, invalid, value_of};

/// WITH CHECK OPTION needs an automatically updatable view.
pub fn check_check_option(editor: &Editor<'_>, view: &TableDescriptor) -> SqlResult<()> {
    if view.check_option().is_some()
        && let bind::ViewUpdatability::ReadOnly(reason) =
            bind::view_updatability(&Arc::new(view.clone()), editor.binder().environment())?
    {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "WITH CHECK OPTION is supported only on automatically updatable views",
        )
        .with_hint(reason));
    }
    Ok(())
}

/// The options of a view as its descriptor stores them.
pub fn of_view(settings: &[Setting]) -> SqlResult<Vec<(String, String)>> {
    check_distinct(settings)?;
    let mut options = Vec::new();
    for setting in settings {
        check_no_namespace(setting)?;
        let (name, value) = (setting.name.as_str(), value_of(setting));
        if name == "check_option" {
            if !["local", "cascaded"].iter().any(|known| known.eq_ignore_ascii_case(&value)) {
                return Err(invalid(format!("invalid value for enum option \"{name}\": {value}"))
                    .with_detail("Valid values are \"local\" and \"cascaded\"."));
            }
            options.push((name.to_owned(), value));
            continue;
        }
        let values = matches!(name, "security_barrier" | "security_invoker").then_some(Values::Boolean);
        check_value(name, &value, values)?;
        options.push((name.to_owned(), value));
    }
    Ok(options)
}
