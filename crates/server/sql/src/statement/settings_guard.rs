//! Changes the current role and the settings for the duration of a routine.

use std::sync::Arc;

use catalog::RoutineDescriptor;
use gateway::SessionState;
use settings::{Identity, Modes, Overridden};
use sqlstate::SqlResult;
use syntax::ast::TransactionMode;
use types::Oid;

use super::{SessionContext, StatementContext, transaction};

/// Restores the current role, and the settings that a routine's SET clauses have replaced.
#[must_use]
pub struct SettingsGuard {
    state: Arc<SessionState>,
    overridden: Vec<Overridden>,
    /// The definer of the enclosing routine, if this guard has replaced it.
    definer: Option<Option<Identity>>,
    /// Whether the session's block was read-only, if a SET clause has assigned a transaction mode.
    was_read_only: Option<(Arc<SessionContext>, bool)>,
}

impl Drop for SettingsGuard {
    fn drop(&mut self) {
        while let Some(overridden) = self.overridden.pop() {
            self.state.settings(|settings| settings.undo_override(overridden));
        }
        if let Some(outer) = self.definer.take() {
            self.state.settings(|settings| settings.replace_definer(outer));
        }
        if let Some((session, before)) = self.was_read_only.take() {
            session.block(|block| block.restore_read_only(before));
            transaction::publish_modes(&session);
        }
    }
}

impl StatementContext {
    /// Applies a routine's SET clauses until the guard is dropped.
    pub fn override_settings(&self, values: &[(String, String)]) -> SqlResult<SettingsGuard> {
        let catalog = self.catalog();
        let mut guard = SettingsGuard {
            state: self.session.state.clone(),
            overridden: Vec::new(),
            definer: None,
            was_read_only: None,
        };
        for (name, text) in values {
            guard.overridden.push(self.state().settings(|settings| settings.override_with(&catalog, name, text))?);
        }
        Ok(guard)
    }

    /// Applies a routine's SECURITY DEFINER and its SET clauses until the guard is dropped.
    pub fn enter_routine(&self, routine: &RoutineDescriptor) -> SqlResult<Option<SettingsGuard>> {
        if !routine.security_definer && routine.settings.is_empty() {
            return Ok(None);
        }
        let catalog = self.catalog();
        let mut guard = match routine.security_definer {
            true => self.act_as(catalog.definer_of(routine)?),
            false => self.override_settings(&[])?,
        };
        for (name, text) in &routine.settings {
            if let Some(mode) = Modes::assigned_by(name, text)? {
                // A routine that names PostgreSQL's default level must also run under the stronger default here.
                if let TransactionMode::Isolation(level) = mode
                    && self.session.block_is(|block| block.modes.isolation >= level)
                {
                    continue;
                }
                // The transaction has begun, so READ ONLY is the only change that it accepts.
                let before = self.session.block_is(|block| block.modes.read_only);
                guard.was_read_only.get_or_insert_with(|| (self.session.clone(), before));
                transaction::set_modes(&self.session, &[mode])?;
            } else {
                guard.overridden.push(self.state().settings(|settings| settings.override_with(&catalog, name, text))?);
            }
        }
        Ok(Some(guard))
    }

    /// Makes `role` the current role until the guard is dropped. SET ROLE fails meanwhile.
    pub fn act_as(&self, role: Oid) -> SettingsGuard {
        let name = self.catalog().role_by_oid(role).map(|role| role.name.as_str().into()).unwrap_or_default();
        let outer = self.state().settings(|settings| settings.replace_definer(Some(Identity { oid: role, name })));
        SettingsGuard {
            state: self.session.state.clone(),
            overridden: Vec::new(),
            definer: Some(outer),
            was_read_only: None,
        }
    }
}
