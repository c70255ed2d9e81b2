//! Reads the attributes and the memberships of roles.

use std::collections::BTreeSet;

use super::{Attribute, Property, Value};
use crate::peer::Peer;
use crate::verb::Failure;

/// Each attribute with the SQL for its clause, which is NULL for a role without it. A superuser always bypasses row security.
const ATTRIBUTES: [(Attribute, &str); 10] = [
    (Attribute::Password, "'PASSWORD ' || quote_literal(substring(rolpassword FROM '^(?:md5|SCRAM-SHA-256).*'))"),
    (Attribute::Login, "CASE WHEN rolcanlogin THEN 'LOGIN' END"),
    (Attribute::ValidUntil, "'VALID UNTIL ' || quote_literal(nullif(rolvaliduntil, 'infinity'))"),
    (Attribute::ConnectionLimit, "'CONNECTION LIMIT ' || nullif(rolconnlimit, -1)"),
    (Attribute::NoInherit, "CASE WHEN NOT rolinherit THEN 'NOINHERIT' END"),
    (Attribute::BypassRls, "CASE WHEN rolbypassrls OR rolsuper THEN 'BYPASSRLS' END"),
    (Attribute::CreateDb, "CASE WHEN rolcreatedb THEN 'CREATEDB' END"),
    (Attribute::CreateRole, "CASE WHEN rolcreaterole THEN 'CREATEROLE' END"),
    (Attribute::Replication, "CASE WHEN rolreplication THEN 'REPLICATION' END"),
    (Attribute::Superuser, "CASE WHEN rolsuper THEN 'SUPERUSER' END"),
];

/// From PostgreSQL 16 on, a membership has a row for each grantor, and the options INHERIT and SET. The last column has
/// those that differ from a plain GRANT, after which a member can SET ROLE and inherits according to its own attribute.
const MEMBERSHIPS: &str = "
    SELECT pg_get_userbyid(roleid), rolname, 'WITH ' || nullif(concat_ws(', ',
        CASE WHEN bool_or(admin_option) THEN 'ADMIN OPTION' END,
        'INHERIT ' || upper(nullif(bool_or((to_jsonb(m)->>'inherit_option')::bool), rolinherit)::text),
        CASE WHEN NOT bool_or((to_jsonb(m)->>'set_option')::bool) THEN 'SET FALSE' END), '')
    FROM pg_auth_members m JOIN pg_roles r ON r.oid = member GROUP BY roleid, rolname, rolinherit";

/// These roles, all their members, and their memberships in predefined roles. Only a superuser sees the passwords.
pub(super) async fn read(peer: &Peer, names: &BTreeSet<String>) -> Result<Vec<(Property, Value)>, Failure> {
    let may_read = peer.value("SELECT has_table_privilege('pg_authid', 'SELECT')").await? == "t";
    let (clauses, mut found) = (ATTRIBUTES.map(|(_, sql)| sql).join(", "), Vec::new());
    let query = format!("SELECT rolname, {clauses} FROM {}", if may_read { "pg_authid" } else { "pg_roles" });
    for [role, clauses @ ..] in peer.rows::<{ ATTRIBUTES.len() + 1 }>(&query).await? {
        if !names.contains(&role) {
            continue;
        }
        for ((attribute, _), clause) in ATTRIBUTES.into_iter().zip(clauses).filter(|(_, clause)| !clause.is_empty()) {
            found.push((Property::Attribute { role: role.clone(), attribute }, Value::chosen(clause)));
        }
        found.push((Property::Role(role), Value::chosen(String::new())));
    }
    for [group, member, options] in peer.rows(MEMBERSHIPS).await? {
        if names.contains(&group) || names.contains(&member) && group.starts_with("pg_") {
            found.push((Property::Membership { group, member }, Value::chosen(options)));
        }
    }
    Ok(found)
}
