//! Access control in DDL: the privileges that a statement requires, and the statements that change privileges and policies.
//!
//! Every DDL statement passes [`authorize`] before it runs, and [`complete`] afterwards.

mod acl;
mod authorize;
mod created;
mod defaults;
mod grant;
mod grant_target;
pub mod large_object;
pub mod membership;
pub mod owned;
pub mod ownership;

use catalog::{Principal, Privileges, Securable};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{Access, Ddl, ObjectKind};
use types::Oid;

pub use self::authorize::{authorize, authorize_before_locking, authorize_subcommand};
use crate::{Editor, policy};

pub async fn run(editor: &mut Editor<'_>, statement: &Access) -> SqlResult<()> {
    match statement {
        Access::Grant { change, objects, grantor } => grant::run(editor, change, objects, grantor.as_ref()).await,
        Access::Membership(change) => membership::run(editor, change),
        Access::DefaultPrivileges { change, kind, roles, schemas } => {
            defaults::alter(editor, change, *kind, roles, schemas).await
        }
        Access::CreatePolicy { policy, permissive, command } => {
            policy::create(editor, policy, *permissive, *command).await
        }
        Access::AlterPolicy(policy) => policy::alter(editor, policy),
        Access::RenamePolicy { name, table, to } => policy::rename(editor, table, name.as_str(), to.as_str()),
        Access::ReassignOwned { roles, to } => owned::reassign(editor, roles, to).await,
        Access::DropOwned { roles, behavior } => owned::drop(editor, roles, *behavior).await,
    }
}

pub async fn complete(editor: &mut Editor<'_>, statement: &Ddl) -> SqlResult<()> {
    created::check_and_protect(editor, statement)?;
    match statement {
        Ddl::Drop(drop) if drop.kind == ObjectKind::Role => owned::check_no_new_uses(editor, drop).await,
        Ddl::Drop(drop) if drop.kind == ObjectKind::Database => large_object::drop_with_databases(editor, drop).await,
        _ => Ok(()),
    }
}

impl Editor<'_> {
    /// The current role.
    pub fn principal(&self) -> Principal<'_> {
        self.catalog.principal(self.database(), self.cx.user)
    }

    /// Fails unless the current role may create objects in a schema.
    pub fn require_create(&self, schema: Oid) -> SqlResult<()> {
        self.principal().require(&Securable::Schema(schema), Privileges::CREATE)
    }

    /// Fails unless the current role may create temporary objects.
    pub fn require_temporary(&self) -> SqlResult<()> {
        if self.principal().has(&Securable::Database(self.database()), Privileges::TEMPORARY) {
            return Ok(());
        }
        let name = self.catalog.database_by_oid(self.database()).map_or("", |database| &database.name);
        Err(SqlError::permission_denied(format!("permission denied to create temporary tables in database \"{name}\"")))
    }

    /// Fails unless the current role has the privileges of `owner`. `object` is its kind and name.
    pub fn require_owner(&self, owner: Oid, object: impl FnOnce() -> String) -> SqlResult<()> {
        match self.principal().has_privileges_of(owner) {
            true => Ok(()),
            false => Err(SqlError::permission_denied(format!("must be owner of {}", object()))),
        }
    }

    /// Fails unless the current role could SET ROLE to `role`.
    pub fn require_member(&self, role: Oid) -> SqlResult<()> {
        let principal = self.principal();
        if principal.may_set_role(role) {
            return Ok(());
        }
        let need = if principal.is_member_of(role) { "able to SET ROLE" } else { "member of role" };
        Err(SqlError::permission_denied(format!("must be {need} \"{}\"", self.role_name(role))))
    }

    /// Fails with `must be superuser to …`.
    pub fn require_superuser(&self, to: &str) -> SqlResult<()> {
        match self.principal().is_superuser() {
            true => Ok(()),
            false => Err(SqlError::permission_denied(format!("must be superuser to {to}"))),
        }
    }

    /// Fails with `permission denied to …` unless the current role has CREATEDB.
    pub fn require_create_db(&self, to: &str) -> SqlResult<()> {
        match self.principal().has_attribute(|role| role.create_db) {
            true => Ok(()),
            false => Err(SqlError::permission_denied(format!("permission denied to {to}"))),
        }
    }

    pub fn role_name(&self, role: Oid) -> &str {
        self.catalog.role_by_oid(role).map_or("", |role| &role.name)
    }
}
