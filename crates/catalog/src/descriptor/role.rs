//! Roles and their memberships.

use expr::Oid;

/// A user or group. Roles belong to the cluster, not to a database.
#[derive(Clone, Debug, PartialEq)]
pub struct RoleDescriptor {
    pub oid: Oid,
    pub name: String,
    pub superuser: bool,
    pub inherit: bool,
    pub create_role: bool,
    pub create_db: bool,
    pub login: bool,
    pub replication: bool,
    pub bypass_rls: bool,
    /// -1 means no limit.
    pub connection_limit: i32,
    /// A SCRAM verifier in PostgreSQL's format, never the password itself.
    pub password: Option<String>,
    /// `VALID UNTIL`, as written.
    pub valid_until: Option<String>,
    pub member_of: Vec<Membership>,
    /// `ALTER ROLE … SET`.
    pub settings: Vec<(String, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Membership {
    pub role: Oid,
    pub admin: bool,
    pub grantor: Oid,
}
