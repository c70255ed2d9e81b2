//! Roles and their memberships.

use types::Oid;

use super::BuiltinAcls;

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
    /// Only for the bootstrap superuser: the ACLs of tablespaces and configuration parameters, which it owns.
    pub builtin_acls: BuiltinAcls,
}

impl RoleDescriptor {
    /// A role with the defaults of CREATE ROLE.
    pub fn new(oid: Oid, name: &str) -> RoleDescriptor {
        RoleDescriptor {
            oid,
            name: name.to_owned(),
            superuser: false,
            inherit: true,
            create_role: false,
            create_db: false,
            login: false,
            replication: false,
            bypass_rls: false,
            connection_limit: -1,
            password: None,
            valid_until: None,
            member_of: Vec::new(),
            settings: Vec::new(),
            builtin_acls: Vec::new(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Membership {
    pub role: Oid,
    pub admin: bool,
    pub grantor: Oid,
    /// `WITH INHERIT`. `None` follows the member's attribute INHERIT, as in PostgreSQL 15.
    pub inherit: Option<bool>,
    /// `WITH SET FALSE`.
    pub forbids_set: bool,
}

impl Membership {
    /// A membership without options.
    pub fn new(role: Oid, grantor: Oid) -> Membership {
        Membership { role, admin: false, grantor, inherit: None, forbids_set: false }
    }

    /// True if `member` has the privileges of the role without SET ROLE.
    pub fn is_inherited_by(&self, member: &RoleDescriptor) -> bool {
        self.inherit.unwrap_or(member.inherit)
    }
}
