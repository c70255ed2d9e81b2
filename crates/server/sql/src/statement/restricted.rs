//! Runs a table's stored expressions as its owner: PostgreSQL's security-restricted operation.
//!
//! The functions in an index or a materialized view belong to another role. They must leave nothing in the session that
//! would later run as the role that started the operation: no deferred trigger, cursor, prepared statement, temporary object
//! or changed setting.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use catalog::{SearchPath, TableDescriptor, TableUse};
use settings::{Hidden, Layers, SettingId, Value};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{Statement, Utility};
use types::Oid;

use super::settings_guard::SettingsGuard;
use super::{Planned, SessionContext, StatementContext};

/// Ends the operation when dropped.
#[must_use]
pub struct Restriction {
    session: Arc<SessionContext>,
    _settings: PreservedSettings,
    portals: u64,
    was_restricted: bool,
    _role: SettingsGuard,
}

/// Restores the session's settings when dropped.
#[must_use]
pub struct PreservedSettings {
    session: Arc<SessionContext>,
    settings: Layers,
}

impl Drop for PreservedSettings {
    fn drop(&mut self) {
        self.session.state.settings(|settings| settings.restore(std::mem::take(&mut self.settings)));
    }
}

/// Gives the session its custom settings back when dropped.
struct HiddenSettings {
    session: Arc<SessionContext>,
    hidden: Hidden,
}

impl Drop for HiddenSettings {
    fn drop(&mut self) {
        self.session.state.settings(|settings| settings.unhide_custom(std::mem::take(&mut self.hidden)));
    }
}

/// Restores the session's `lastval` when dropped.
struct PreservedLastval {
    session: Arc<SessionContext>,
    sequence: Option<Oid>,
}

impl Drop for PreservedLastval {
    fn drop(&mut self) {
        self.session.state.sequences(|sequences| sequences.replace_last(self.sequence));
    }
}

/// Ends the conversion of rows when dropped.
struct Conversion {
    session: Arc<SessionContext>,
    outer: Option<(u64, Option<i64>)>,
}

impl Drop for Conversion {
    fn drop(&mut self) {
        *self.session.converts_for.lock() = self.outer;
    }
}

impl StatementContext {
    /// Makes the session compute the values of an online rewrite as any other would, until the result is dropped.
    pub(super) fn enter_rewrite(&self, table: &TableDescriptor) -> SqlResult<Option<Box<dyn Send>>> {
        let Some(rewrite) = &table.rewrite else { return Ok(None) };
        let sequence = self.state().sequences(|sequences| sequences.replace_last(None));
        let lastval = PreservedLastval { session: self.session.clone(), sequence };
        let hidden = self.state().settings(|settings| settings.hide_custom());
        let custom = HiddenSettings { session: self.session.clone(), hidden };
        let as_owner = self.restrict_to(table.owner);
        let outer = self.session.converts_for.lock().replace((rewrite.job, rewrite.began_at));
        let conversion = Conversion { session: self.session.clone(), outer };
        // The fields of a tuple are dropped in order.
        Ok(Some(Box::new((self.override_settings(&rewrite.settings)?, as_owner, custom, lastval, conversion))))
    }

    /// Fails if a function that converts rows for an online rewrite would change their table. The copies that are being made
    /// would undo that change.
    pub(super) fn check_conversion(&self, planned: &Planned) -> SqlResult<()> {
        let Some((job, _)) = *self.session.converts_for.lock() else { return Ok(()) };
        match planned.tables.iter().find(|(table, how)| *how == TableUse::Write && table.is_rewritten_by(job)) {
            Some((table, _)) => {
                let message = format!("cannot change table \"{}\" in a function that converts its rows", table.name);
                Err(SqlError::new(sqlstate::OBJECT_IN_USE, message))
            }
            None => Ok(()),
        }
    }

    pub fn preserve_settings(&self) -> PreservedSettings {
        PreservedSettings { session: self.session.clone(), settings: self.state().settings(|settings| settings.mark()) }
    }

    /// True for a superuser's own statement after [`SessionContext::run_code_as_owners`].
    pub(super) fn calls_as_owner(&self) -> bool {
        !self.is_nested()
            && self.state().runs_code_as_owners.load(Ordering::Relaxed)
            && self.catalog().is_superuser(self.state().role().oid)
    }

    /// Restricts a call of user code to `owner` if the statement [calls as the owner](Self::calls_as_owner).
    pub(super) fn restrict_call(&self, owner: impl FnOnce() -> Oid) -> Option<Restriction> {
        self.restrict_to(self.calls_as_owner().then(owner)?)
    }

    /// Makes `owner` the current role and restricts the session. Returns `None` if it is the current role already,
    /// and is also the one that logged in. After SET ROLE its code could otherwise return to a more powerful role.
    pub fn restrict_to(&self, owner: Oid) -> Option<Restriction> {
        (owner != self.state().role().oid || owner != self.state().user.oid).then(|| Restriction {
            session: self.session.clone(),
            _settings: self.settings_for(owner),
            portals: self.session.portals.mark(),
            was_restricted: self.session.is_restricted.swap(true, Ordering::Relaxed),
            _role: self.act_as(owner),
        })
    }

    /// [`StatementContext::restrict_to`] for a maintenance command, which leaves no changed setting even in the owner's session.
    pub fn maintain_as(&self, owner: Oid) -> (Option<Restriction>, PreservedSettings) {
        let settings = self.preserve_settings();
        (self.restrict_to(owner), settings)
    }

    /// A role that may only maintain a table must not choose what the names in its owner's functions mean.
    fn settings_for(&self, owner: Oid) -> PreservedSettings {
        let (preserved, state, catalog) = (self.preserve_settings(), self.state(), self.catalog());
        let is_trusted = |role: Oid| catalog.principal(state.database.oid, role).has_privileges_of(owner);
        // A client's statement may already act as the owner of a parent. In a routine, the definer has chosen the path.
        let is_from_trusted_client = !self.is_nested() && is_trusted(state.outer_role().oid);
        if !is_trusted(state.role().oid) && !is_from_trusted_client {
            let path = Value::Text(SearchPath::BUILT_IN_ONLY.into());
            state.settings(|settings| settings.put(SettingId::of("search_path"), Some(path), true));
        }
        preserved
    }
}

impl Drop for Restriction {
    fn drop(&mut self) {
        self.session.portals.close_since(self.portals);
        self.session.is_restricted.store(self.was_restricted, Ordering::Relaxed);
    }
}

impl SessionContext {
    /// For a session that writes to the tables of other roles as a superuser, and must not lend them its privileges.
    pub(crate) fn run_code_as_owners(&self) {
        self.state.runs_code_as_owners.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_restricted(&self) -> bool {
        self.is_restricted.load(Ordering::Relaxed)
    }
}

/// Fails for a command whose effect on the session would outlast the operation.
pub(super) fn check_command(session: &SessionContext, statement: Option<&Statement>) -> SqlResult<()> {
    if !session.is_restricted() {
        return Ok(());
    }
    let action = match statement {
        Some(Statement::Ddl(_)) => "change the schema",
        Some(Statement::Explain(explain)) => return check_command(session, Some(&explain.statement)),
        Some(Statement::Utility(utility)) => match &**utility {
            Utility::DeclareCursor(declare) if declare.hold => "create a cursor WITH HOLD",
            Utility::Prepare { .. } | Utility::Deallocate(_) => "change prepared statements",
            Utility::Discard(_) | Utility::CloseCursor(_) | Utility::Listen(_) | Utility::Unlisten(_) => {
                "change the session"
            }
            _ => return Ok(()),
        },
        _ => return Ok(()),
    };
    Err(SqlError::permission_denied(format!("cannot {action} within security-restricted operation")))
}
