//! The privileges required to see or change a setting, and the role as which a session's statements run.

use catalog::builtin::roles;
use catalog::{Catalog, Principal, Privileges, Securable};
use sqlstate::{SqlError, SqlResult};

use crate::definition::{self, Context};
use crate::ids::IDS;
use crate::objects::TEXT_SEARCH_CONFIG;
use crate::{Identity, SettingId, Settings, Value};

/// Fails with 42501 for a parameter that is reserved for superusers, unless SET on it was granted to the role.
pub fn check_may_change(principal: &Principal<'_>, name: &str) -> SqlResult<()> {
    let Some(name) = definition::find(name).filter(|id| id.is_reserved()).map(|id| id.definition().name) else {
        return Ok(());
    };
    if principal.has(&Securable::Parameter(name.to_ascii_lowercase()), Privileges::SET) {
        return Ok(());
    }
    Err(SqlError::permission_denied(format!("permission denied to set parameter \"{name}\"")))
}

/// Fails with 42501 for a confidential parameter, unless the role may see all.
pub fn check_may_show(principal: &Principal<'_>, name: &str) -> SqlResult<()> {
    if may_show(principal, name) {
        return Ok(());
    }
    Err(SqlError::permission_denied(format!(
        "must be superuser or have privileges of pg_read_all_settings to examine \"{name}\""
    )))
}

pub fn may_show(principal: &Principal<'_>, name: &str) -> bool {
    !is_confidential(name) || principal.has_privileges_of(roles::READ_ALL_SETTINGS)
}

pub fn is_confidential(name: &str) -> bool {
    definition::find(name).is_some_and(|id| id.definition().confidential)
}

/// True if changing this setting consults roles or privileges.
pub fn needs_privileges(name: &str) -> bool {
    definition::find(name).is_some_and(|id| id.is_reserved() || id.is_identity() || id.definition().confidential)
}

/// True if the value of this setting must name an object in the catalog other than a role.
pub fn names_object(name: &str) -> bool {
    definition::find(name).is_some_and(|id| id.definition().name == TEXT_SEARCH_CONFIG)
}

impl SettingId {
    fn is_reserved(self) -> bool {
        matches!(self.definition().context, Context::Superuser | Context::SuperuserBackend)
            || self == IDS.statement_memory
    }

    pub(crate) fn is_identity(self) -> bool {
        self == IDS.role || self == IDS.session_authorization
    }
}

impl Settings {
    /// Fails unless the session may give the setting this value. `None` is RESET.
    pub(crate) fn authorize(&self, catalog: &Catalog, id: SettingId, value: Option<&Value>) -> SqlResult<()> {
        let (Some((login, database)), Some(session_user), Some(role)) = (self.login, self.session_user(), self.role())
        else {
            return Ok(());
        };
        let name = id.definition().name;
        if !id.is_identity() {
            return if id.is_reserved() && !self.is_within_grant(id, value) {
                check_may_change(&catalog.principal(database, role.oid), name)
            } else {
                Ok(())
            };
        }
        if self.definer.is_some() {
            let message = format!("cannot set parameter \"{name}\" within security-definer function");
            return Err(SqlError::permission_denied(message));
        }
        let message = match value.and_then(Value::identity) {
            Some(to) if id == IDS.role && !catalog.principal(database, session_user.oid).may_set_role(to.oid) => {
                format!("permission denied to set role \"{}\"", to.name)
            }
            Some(to) if id != IDS.role && to.oid != login && !catalog.is_superuser(login) => {
                format!("permission denied to set session authorization \"{}\"", to.name)
            }
            _ => return Ok(()),
        };
        Err(SqlError::permission_denied(message))
    }

    /// Any role may lower its `statement_memory`, and go back up to the value that it was given.
    fn is_within_grant(&self, id: SettingId, value: Option<&Value>) -> bool {
        id == IDS.statement_memory
            && match (value, self.default_of(id)) {
                (Some(Value::Integer(wanted)), Value::Integer(given)) => wanted <= given,
                (value, _) => value.is_none(),
            }
    }

    /// Makes `definer` the current role, whatever SET ROLE has chosen. Returns the previous one, to be restored.
    pub fn replace_definer(&mut self, definer: Option<Identity>) -> Option<Identity> {
        self.generation += 1;
        std::mem::replace(&mut self.definer, definer)
    }
}
