//! Roles, privileges and policies.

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
    /// `ALTER GROUP … ADD USER`, or with `revoke` `DROP USER`.
    Members {
        revoke: bool,
        members: Vec<RoleName>,
    },
    Set {
        database: Option<Name>,
        variable: super::SetVariable,
    },
}

/// The statements that decide who may use an object.
#[derive(Clone, Debug)]
pub enum Access {
    /// GRANT or REVOKE on objects. The role is that of GRANTED BY.
    Grant {
        change: PrivilegeChange,
        objects: GrantObjects,
        grantor: Option<RoleName>,
    },
    Membership(MembershipChange),
    /// ALTER DEFAULT PRIVILEGES. An empty list means the current role, or all schemas.
    DefaultPrivileges {
        change: PrivilegeChange,
        kind: ObjectKind,
        roles: Vec<RoleName>,
        schemas: Vec<Name>,
    },
    CreatePolicy {
        policy: PolicyClauses,
        permissive: bool,
        command: PolicyCommand,
    },
    AlterPolicy(PolicyClauses),
    RenamePolicy {
        name: Name,
        table: ObjectName,
        to: Name,
    },
    ReassignOwned {
        roles: Vec<RoleName>,
        to: RoleName,
    },
    DropOwned {
        roles: Vec<RoleName>,
        behavior: DropBehavior,
    },
}

#[derive(Clone, Debug)]
pub struct PrivilegeChange {
    pub revoke: bool,
    /// WITH GRANT OPTION, or REVOKE GRANT OPTION FOR.
    pub grant_option: bool,
    /// Empty for ALL without a column list.
    pub privileges: Vec<Privilege>,
    pub grantees: Vec<RoleName>,
    pub behavior: DropBehavior,
}

#[derive(Clone, Debug)]
pub struct Privilege {
    /// `None` is ALL.
    pub name: Option<Name>,
    pub columns: Vec<Name>,
}

#[derive(Clone, Debug)]
pub enum GrantObjects {
    Named(ObjectKind, Vec<ObjectName>),
    Routines(Vec<ObjectReference>),
    AllInSchema(ObjectKind, Vec<Name>),
    /// Configuration parameters, by their dotted names.
    Parameters(Vec<String>),
}

/// GRANT or REVOKE of roles.
#[derive(Clone, Debug)]
pub struct MembershipChange {
    pub revoke: bool,
    /// `REVOKE … OPTION FOR` has one option, which is false.
    pub options: MembershipOptions,
    pub groups: Vec<RoleName>,
    pub members: Vec<RoleName>,
    pub grantor: Option<RoleName>,
    pub behavior: DropBehavior,
}

/// The options that a GRANT or REVOKE of roles names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MembershipOptions {
    pub admin: Option<bool>,
    pub inherit: Option<bool>,
    pub set: Option<bool>,
}

/// The clauses that CREATE POLICY and ALTER POLICY share.
#[derive(Clone, Debug)]
pub struct PolicyClauses {
    pub name: Name,
    pub table: ObjectName,
    /// Empty without TO.
    pub roles: Vec<RoleName>,
    pub using: Option<SourceExpr>,
    pub with_check: Option<SourceExpr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyCommand {
    All,
    Select,
    Insert,
    Update,
    Delete,
}

impl PolicyCommand {
    /// The keyword, and the letter in `pg_policy.polcmd`.
    pub fn spelling(self) -> (&'static str, char) {
        match self {
            PolicyCommand::All => ("ALL", '*'),
            PolicyCommand::Select => ("SELECT", 'r'),
            PolicyCommand::Insert => ("INSERT", 'a'),
            PolicyCommand::Update => ("UPDATE", 'w'),
            PolicyCommand::Delete => ("DELETE", 'd'),
        }
    }
}

impl Access {
    /// The command tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Access::Grant { change, .. } if change.revoke => "REVOKE",
            Access::Grant { .. } => "GRANT",
            Access::Membership(change) if change.revoke => "REVOKE ROLE",
            Access::Membership(_) => "GRANT ROLE",
            Access::DefaultPrivileges { .. } => "ALTER DEFAULT PRIVILEGES",
            Access::CreatePolicy { .. } => "CREATE POLICY",
            Access::AlterPolicy(_) | Access::RenamePolicy { .. } => "ALTER POLICY",
            Access::ReassignOwned { .. } => "REASSIGN OWNED",
            Access::DropOwned { .. } => "DROP OWNED",
        }
    }
}
