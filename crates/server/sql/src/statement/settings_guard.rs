//! Changes the current role and the settings for the duration of a routine.

use std::sync::Arc;

use catalog::RoutineDescriptor;
use sqlstate::SqlResult;
use types::Oid;

use super::StatementContext;
use crate::services::SessionState;
use crate::settings::{Identity, Overridden};

/// Restores the current role, and the settings that a routine's SET clauses have replaced.
#[must_use]
pub struct SettingsGuard {
    state: Arc<SessionState>,
    overridden: Vec<Overridden>,
    /// The definer of the enclosing routine, if this guard has replaced it.
    definer: Option<Option<Identity>>,
}

impl Drop for SettingsGuard {
    fn drop(&mut self) {
        while let Some(overridden) = self.overridden.pop() {
            self.state.settings(|settings| settings.undo_override(overridden));
        }
        if let Some(outer) = self.definer.take() {
            self.state.settings(|settings| settings.replace_definer(outer));
        }
    }
}

impl StatementContext {
    /// Applies a routine's SET clauses until the guard is dropped.
    pub fn override_settings(&self, values: &[(String, String)]) -> SqlResult<SettingsGuard> {
        let catalog = self.catalog();
        let mut guard = SettingsGuard { state: self.session.state.clone(), overridden: Vec::new(), definer: None };
        for (name, text) in values {
            guard.overridden.push(self.state().settings(|settings| settings.override_with(&catalog, name, text))?);
        }
        Ok(guard)
    }

    /// Applies a routine's SECURITY DEFINER and its SET clauses until the guard is dropped.
    pub fn enter_routine(&self, routine: &RoutineDescriptor) -> SqlResult<Option<SettingsGuard>> {
        if !routine.security_definer {
            return (!routine.settings.is_empty()).then(|| self.override_settings(&routine.settings)).transpose();
        }
        let catalog = self.catalog();
        let mut guard = self.act_as(catalog.definer_of(routine)?);
        for (name, text) in &routine.settings {
            guard.overridden.push(self.state().settings(|settings| settings.override_with(&catalog, name, text))?);
        }
        Ok(Some(guard))
    }

    /// Makes `role` the current role until the guard is dropped. SET ROLE fails meanwhile.
    pub fn act_as(&self, role: Oid) -> SettingsGuard {
        let name = self.catalog().role_by_oid(role).map(|role| role.name.as_str().into()).unwrap_or_default();
        let outer = self.state().settings(|settings| settings.replace_definer(Some(Identity { oid: role, name })));
        SettingsGuard { state: self.session.state.clone(), overridden: Vec::new(), definer: Some(outer) }
    }
}
