//! The checks of the current role's privileges and attributes that many statements share.

use catalog::{Catalog, DatabaseDescriptor, Principal, Privileges, Securable};
use sqlstate::{SqlError, SqlResult};
use types::Oid;

#[derive(Clone, Copy)]
pub struct CurrentRole<'e> {
    pub(super) catalog: &'e Catalog,
    pub(super) database: Oid,
    pub(super) oid: Oid,
}

impl<'e> CurrentRole<'e> {
    pub fn principal(self) -> Principal<'e> {
        self.catalog.principal(self.database, self.oid)
    }

    /// Fails unless the current role may create objects in a schema.
    pub fn require_create(self, schema: Oid) -> SqlResult<()> {
        self.principal().require(&Securable::Schema(schema), Privileges::CREATE)
    }

    /// Fails unless the current role may create temporary objects.
    pub fn require_temporary(self) -> SqlResult<()> {
        if self.principal().has(&Securable::Database(self.database), Privileges::TEMPORARY) {
            return Ok(());
        }
        let name = self.catalog.database_by_oid(self.database).map_or("", |database| &database.name);
        Err(SqlError::permission_denied(format!("permission denied to create temporary tables in database \"{name}\"")))
    }

    /// Fails unless the current role has the privileges of `owner`. `object` is its kind and name.
    pub fn require_owner(self, owner: Oid, object: impl FnOnce() -> String) -> SqlResult<()> {
        match self.principal().has_privileges_of(owner) {
            true => Ok(()),
            false => Err(SqlError::permission_denied(format!("must be owner of {}", object()))),
        }
    }

    /// Fails unless the current role could SET ROLE to `role`.
    pub fn require_member(self, role: Oid) -> SqlResult<()> {
        let principal = self.principal();
        if principal.may_set_role(role) {
            return Ok(());
        }
        let need = if principal.is_member_of(role) { "able to SET ROLE" } else { "member of role" };
        Err(SqlError::permission_denied(format!("must be {need} \"{}\"", name_of_role(self.catalog, role))))
    }

    /// Fails with `must be superuser to …`.
    pub fn require_superuser(self, to: &str) -> SqlResult<()> {
        match self.principal().is_superuser() {
            true => Ok(()),
            false => Err(SqlError::permission_denied(format!("must be superuser to {to}"))),
        }
    }

    /// Fails unless the current role may copy `template`. Its past may have rows and privileges that its owner has since
    /// removed.
    pub fn require_copy(self, template: &DatabaseDescriptor, is_past: bool) -> SqlResult<()> {
        match template.is_template && !is_past || self.principal().has_privileges_of(template.owner) {
            true => Ok(()),
            false => {
                Err(SqlError::permission_denied(format!("permission denied to copy database \"{}\"", template.name)))
            }
        }
    }

    /// Fails with `permission denied to …` unless the current role has CREATEDB.
    pub fn require_create_db(self, to: &str) -> SqlResult<()> {
        match self.principal().has_attribute(|role| role.create_db) {
            true => Ok(()),
            false => Err(SqlError::permission_denied(format!("permission denied to {to}"))),
        }
    }
}

/// Empty if the role does not exist.
pub fn name_of_role(catalog: &Catalog, role: Oid) -> &str {
    catalog.role_by_oid(role).map_or("", |role| &role.name)
}
