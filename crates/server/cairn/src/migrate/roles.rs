//! Copies the roles that the database names, which `pg_dump` leaves out.

use std::collections::BTreeSet;

use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::defaults::ISOLATION;
use super::peer::{DATABASE, Peer};
use super::report::Report;
use super::source::RELATIONS;
use crate::verb::Failure;

/// The attributes of a role that are both copied and compared, as SQL.
const ATTRIBUTES: &str = "concat_ws(' ', CASE WHEN NOT rolinherit THEN 'NOINHERIT' END,
    CASE WHEN rolcreatedb THEN 'CREATEDB' END, CASE WHEN rolbypassrls THEN 'BYPASSRLS' END,
    'CONNECTION LIMIT ' || rolconnlimit, 'VALID UNTIL ' || quote_literal(rolvaliduntil))";

/// From PostgreSQL 16 on, a membership has a row for each grantor, and the options INHERIT and SET. The last column has
/// those that differ from a plain GRANT, after which a member can SET ROLE and inherits according to its own attribute.
const MEMBERSHIPS: &str = "
    SELECT pg_get_userbyid(roleid), rolname, CASE WHEN bool_or(admin_option) THEN 'ADMIN OPTION' END,
        concat_ws(', ', 'INHERIT ' || upper(nullif(bool_or((to_jsonb(m)->>'inherit_option')::bool), rolinherit)::text),
            CASE WHEN NOT bool_or((to_jsonb(m)->>'set_option')::bool) THEN 'SET FALSE' END)
    FROM pg_auth_members m JOIN pg_roles r ON r.oid = member GROUP BY roleid, rolname, rolinherit ORDER BY 1, 2";

/// The roles that the source's database names, and their members.
pub async fn used(source: &Peer) -> Result<BTreeSet<String>, Failure> {
    // `pg_shdepend` has no rows for the role that initdb has created, whose OID is 10.
    let query = format!(
        "WITH RECURSIVE used (oid) AS (
             SELECT refobjid FROM pg_shdepend WHERE refclassid = 'pg_authid'::regclass AND dbid = {DATABASE}
             UNION SELECT 10 UNION SELECT relowner FROM {RELATIONS}
             UNION SELECT member FROM pg_auth_members JOIN used ON used.oid = roleid)
         SELECT rolname FROM pg_roles JOIN used USING (oid) WHERE rolname !~ '^pg_'"
    );
    Ok(source.column(&query).await?.into_iter().collect())
}

/// The subject and the definition of these roles and of the memberships among them, for a comparison.
pub async fn describe(peer: &Peer, names: &BTreeSet<String>) -> Result<Vec<(String, String)>, Failure> {
    let mut described = Vec::new();
    for [name, attributes] in peer.rows(&format!("SELECT rolname, {ATTRIBUTES} FROM pg_roles")).await? {
        described.extend(names.contains(&name).then(|| (format!("ROLE {name}"), attributes)));
    }
    for [role, member, admin, options] in peer.rows(MEMBERSHIPS).await? {
        if names.contains(&member) && (names.contains(&role) || role.starts_with("pg_")) {
            described.push((membership(&role, &member), format!("GRANT {admin} {options}")));
        }
    }
    Ok(described)
}

/// Returns the roles that it has created. A role that Cairn has already is left as it is.
pub async fn copy(source: &Peer, target: &Peer, report: &mut Report) -> Result<BTreeSet<String>, Failure> {
    let may_read = source.value("SELECT has_table_privilege('pg_authid', 'SELECT')").await? == "t";
    // From PostgreSQL 16 on, CREATEROLE covers only the roles that its holder administers.
    let is_limited = "(current_setting('server_version_num')::int >= 160000 AND NOT rolsuper)";
    let roles = format!(
        "SELECT rolname, rolsuper OR rolreplication, rolcreaterole AND {is_limited}, rolpassword,
             concat_ws(' ', CASE WHEN rolcanlogin THEN 'LOGIN' END,
                 CASE WHEN rolcreaterole AND NOT {is_limited} THEN 'CREATEROLE' END, {ATTRIBUTES})
         FROM {} ORDER BY 1",
        if may_read { "pg_authid" } else { "pg_roles" }
    );
    let existing = target.column("SELECT rolname FROM pg_roles").await?;
    let mut created = used(source).await?;
    created.retain(|name| !existing.contains(name));
    for [name, is_privileged, loses_createrole, password, attributes] in source.rows(&roles).await? {
        if created.contains(&name) {
            create(target, &name, is_privileged == "t", &password, attributes, report).await?;
            let note = || format!("role {name} is created without CREATEROLE, which in Cairn lets it join other roles");
            report.notes.extend((loses_createrole == "t").then(note));
        }
    }
    for [name, setting] in source.rows("SELECT rolname, split_part(unnest(rolconfig), '=', 1) FROM pg_roles").await? {
        if created.contains(&name) && setting != ISOLATION {
            report.notes.push(format!("the default {setting} of role {name} is not copied"));
        }
    }
    for [role, member, admin, options] in source.rows(MEMBERSHIPS).await? {
        let options: Vec<String> = [admin, options].into_iter().filter(|option| !option.is_empty()).collect();
        let with = if options.is_empty() { String::new() } else { format!("WITH {}", options.join(", ")) };
        let grant = format!("GRANT {} TO {} {with}", escape_identifier(&role), escape_identifier(&member));
        // A role that Cairn had before may have other powers than its namesake.
        if created.contains(&member) && (created.contains(&role) || role.starts_with("pg_")) {
            report.leave_out(&membership(&role, &member), target.attempt(&grant).await?);
        } else if created.contains(&member) && existing.contains(&role) {
            report.notes.push(format!("role {member} is not made a member of Cairn's own role {role}"));
        } else if created.contains(&role) {
            report.notes.push(format!("Cairn's own role {member} is not made a member of role {role}"));
        }
    }
    Ok(created)
}

fn membership(role: &str, member: &str) -> String {
    format!("GRANT {role} TO {member}")
}

/// A role whose password cannot be copied gets no LOGIN, because a node on loopback would admit it without one.
async fn create(
    target: &Peer,
    name: &str,
    is_privileged: bool,
    password: &str,
    mut attributes: String,
    report: &mut Report,
) -> Result<(), Failure> {
    let is_md5 = password.starts_with("md5");
    if is_md5 {
        report.notes.push(format!("role {name} has an MD5 hash; give it a new password, or a host rule for md5"));
    }
    if is_md5 || password.starts_with("SCRAM-SHA-256$") {
        attributes += &format!(" PASSWORD {}", escape_literal(password));
    } else if let Some(others) = attributes.strip_prefix("LOGIN") {
        report.notes.push(format!("role {name} has no password to copy; give it LOGIN and a password in Cairn"));
        attributes = others.to_owned();
    }
    if is_privileged {
        report.notes.push(format!("role {name} is created without SUPERUSER and REPLICATION"));
    }
    let refusal = target.attempt(&format!("CREATE ROLE {} {attributes}", escape_identifier(name))).await?;
    report.leave_out(&format!("ROLE {name}"), refusal);
    Ok(())
}
