//! The configuration parameters that are stored with a role, a database or a routine.

use catalog::StoredSettings;
use sqlstate::SqlResult;
use syntax::ast::SetVariable;

use crate::Editor;

/// Applies a SET or RESET to the stored settings of a role, database or routine. RESET ALL keeps those that the
/// current role may not change.
pub fn assign(editor: &Editor<'_>, settings: &mut StoredSettings, variable: &SetVariable) -> SqlResult<()> {
    let may_change = |name: &str| editor.cx.settings.check_may_set(&editor.principal(), name);
    may_change(&variable.name)?;
    let position = settings.iter().position(|(name, _)| name.eq_ignore_ascii_case(&variable.name));
    match (editor.cx.settings.stored_setting(&editor.catalog, variable)?, position) {
        (Some(assignment), Some(position)) => settings[position] = assignment,
        (Some(assignment), None) => settings.push(assignment),
        (None, _) if variable.name == "all" => settings.retain(|(name, _)| may_change(name).is_err()),
        (None, _) => settings.retain(|(name, _)| !name.eq_ignore_ascii_case(&variable.name)),
    }
    Ok(())
}
