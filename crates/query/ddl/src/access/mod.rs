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
pub mod role_powers;

use sqlstate::SqlResult;
use syntax::ast::{Access, Ddl, ObjectKind};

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
