//! Roles and privileges.

use super::*;

#[derive(Clone, Debug)]
pub enum RoleName {
    Named(Name),
    CurrentUser,
    SessionUser,
    Public,
}

#[derive(Clone, Debug)]
pub struct CreateRole {
    pub name: Name,
    /// CREATE USER implies LOGIN.
    pub login: bool,
    pub options: Vec<RoleOption>,
}

#[derive(Clone, Debug)]
pub enum RoleOption {
    Superuser(bool),
    CreateDb(bool),
    CreateRole(bool),
    Inherit(bool),
    Login(bool),
    Replication(bool),
    BypassRls(bool),
    ConnectionLimit(i64),
    /// `None`: PASSWORD NULL.
    Password(Option<String>),
    ValidUntil(String),
    InRole(Vec<RoleName>),
    Role(Vec<RoleName>),
    Admin(Vec<RoleName>),
}

#[derive(Clone, Debug)]
pub struct AlterRole {
    pub name: RoleName,
    pub change: RoleChange,
}

#[derive(Clone, Debug)]
pub enum RoleChange {
    Options(Vec<RoleOption>),
    Set { database: Option<Name>, variable: super::SetVariable },
}

/// GRANT and REVOKE.
#[derive(Clone, Debug)]
pub struct Grant {
    pub revoke: bool,
    /// REVOKE GRANT OPTION FOR / WITH GRANT OPTION / WITH ADMIN OPTION.
    pub grant_option: bool,
    /// Empty: ALL. With column lists; `all` where ALL has one.
    pub privileges: Vec<(String, Vec<Name>)>,
    /// `None`: membership in the roles named as privileges.
    pub objects: Option<GrantObjects>,
    pub grantees: Vec<RoleName>,
    pub behavior: DropBehavior,
}

#[derive(Clone, Debug)]
pub enum GrantObjects {
    Named(ObjectKind, Vec<ObjectName>),
    Routines(Vec<ObjectReference>),
    AllInSchema(ObjectKind, Vec<Name>),
    /// ALTER DEFAULT PRIVILEGES
    Default(ObjectKind),
}
