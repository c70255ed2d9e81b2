//! The privileges that a statement needs. The binder collects them, and the statement runner checks them.

use sqlstate::SqlResult;
use types::Oid;

use super::{Catalog, Principal, SearchPath};
use crate::descriptor::{ColumnId, Privileges, Securable};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Requirement {
    /// The owner of the view through which the object is used; `None` is the current role.
    pub role: Option<Oid>,
    pub object: Securable,
    /// All of them are needed.
    pub privileges: Privileges,
    pub columns: RequiredColumns,
}

/// The column privileges that can stand in for a privilege on a whole relation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequiredColumns {
    /// None can: DELETE, and objects that are not relations.
    Whole,
    /// The privilege on any one column: `SELECT count(*)`, `FOR UPDATE`, `INSERT … DEFAULT VALUES`.
    Any,
    /// The privilege on each of these columns. An empty list means [`RequiredColumns::Any`].
    Each(Vec<ColumnId>),
}

impl Requirement {
    pub fn on_relation(
        role: Option<Oid>,
        relation: Oid,
        privileges: Privileges,
        columns: RequiredColumns,
    ) -> Requirement {
        Requirement { role, object: Securable::Relation(relation), privileges, columns }
    }

    /// EXECUTE on a built-in or user-defined routine. The current role needs it even within a view.
    pub fn execute(routine: Oid) -> Requirement {
        let (object, privileges) = (Securable::Routine(routine), Privileges::EXECUTE);
        Requirement { role: None, object, privileges, columns: RequiredColumns::Whole }
    }

    fn check(&self, principal: &Principal<'_>) -> SqlResult<()> {
        self.check_privileges(principal)?;
        match self.object {
            Securable::Relation(oid) => principal.require_as_it_was(oid, |earlier| self.check_privileges(earlier)),
            _ => Ok(()),
        }
    }

    pub(super) fn check_privileges(&self, principal: &Principal<'_>) -> SqlResult<()> {
        let table = match self.object {
            Securable::Relation(oid) => principal.catalog.table(oid),
            _ => None,
        };
        let is_held = |privilege| match (table, &self.columns) {
            (None, _) | (_, RequiredColumns::Whole) => principal.has(&self.object, privilege),
            (Some(table), RequiredColumns::Each(columns)) if !columns.is_empty() => {
                principal.has_on_columns(table, columns, privilege)
            }
            (Some(table), _) => principal.has_on_any_column(table, privilege),
        };
        match self.privileges.each().all(|(privilege, ..)| is_held(privilege)) {
            true => Ok(()),
            false => Err(principal.denied(&self.object)),
        }
    }
}

impl Catalog {
    /// Fails with 42501 at the first requirement that is not met. The current role is [`SearchPath::role`].
    pub fn authorize(&self, path: &SearchPath, requirements: &[Requirement]) -> SqlResult<()> {
        let Some(current) = path.role.filter(|_| !requirements.is_empty()) else { return Ok(()) };
        let current = self.principal(path.database, current);
        // As in PostgreSQL, relations are checked before the functions that are applied to their rows.
        let is_relation = |requirement: &&Requirement| matches!(requirement.object, Securable::Relation(_));
        let others = requirements.iter().filter(|requirement| !is_relation(requirement));
        requirements.iter().filter(is_relation).chain(others).try_for_each(|requirement| match requirement.role {
            Some(owner) => requirement.check(&self.principal(path.database, owner)),
            None => requirement.check(&current),
        })
    }
}
