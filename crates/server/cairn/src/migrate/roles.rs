//! Copies the roles that the database names, which `pg_dump` leaves out.

use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::peer::Peer;
use super::report::Report;
use super::source::{RELATIONS, Source};
use crate::verb::Failure;

/// Also copies their members. A role that Cairn has already is left as it is.
pub async fn copy(source: &Source, target: &Peer, report: &mut Report) -> Result<(), Failure> {
    // `pg_shdepend` has no rows for the role that initdb has created, whose OID is 10.
    let used = format!(
        "WITH RECURSIVE used (oid) AS (
             SELECT refobjid FROM pg_shdepend
             WHERE refclassid = 'pg_authid'::regclass AND dbid = (SELECT oid FROM pg_database WHERE datname = current_database())
             UNION SELECT 10 UNION SELECT relowner FROM {RELATIONS}
             UNION SELECT member FROM pg_auth_members JOIN used ON used.oid = roleid)"
    );
    let may_read = source.peer.value("SELECT has_table_privilege('pg_authid', 'SELECT')").await? == "t";
    let roles = format!(
        "{used} SELECT rolname, rolsuper OR rolreplication, rolpassword, concat_ws(' ',
             CASE WHEN rolcanlogin THEN 'LOGIN' END, CASE WHEN NOT rolinherit THEN 'NOINHERIT' END,
             CASE WHEN rolcreatedb THEN 'CREATEDB' END, CASE WHEN rolcreaterole THEN 'CREATEROLE' END,
             CASE WHEN rolbypassrls THEN 'BYPASSRLS' END, 'CONNECTION LIMIT ' || rolconnlimit,
             'VALID UNTIL ' || quote_literal(rolvaliduntil))
         FROM {} JOIN used USING (oid) WHERE rolname !~ '^pg_' ORDER BY 1",
        if may_read { "pg_authid" } else { "pg_roles" }
    );
    let (existing, mut created) = (target.column("SELECT rolname FROM pg_roles").await?, Vec::new());
    for [name, is_privileged, password, attributes] in source.peer.rows(&roles).await? {
        if !existing.contains(&name) {
            create(target, &name, is_privileged == "t", &password, attributes, report).await?;
            created.push(name);
        }
    }
    let defaults = "SELECT rolname, split_part(unnest(rolconfig), '=', 1) FROM pg_roles";
    for [name, setting] in source.peer.rows(defaults).await? {
        if created.contains(&name) {
            report.notes.push(format!("the default {setting} of role {name} is not copied"));
        }
    }
    let memberships = "SELECT pg_get_userbyid(roleid), pg_get_userbyid(member), admin_option FROM pg_auth_members";
    for [role, member, is_admin] in source.peer.rows(memberships).await? {
        let admin = if is_admin == "t" { " WITH ADMIN OPTION" } else { "" };
        let grant = format!("GRANT {} TO {}{admin}", escape_identifier(&role), escape_identifier(&member));
        // A role that Cairn had before may have other powers than its namesake.
        if created.contains(&member) && (created.contains(&role) || role.starts_with("pg_")) {
            report.unsupported.extend(target.attempt(&grant).await?.map(|why| format!("{grant}: {why}")));
        } else if created.contains(&member) && existing.contains(&role) {
            report.notes.push(format!("role {member} is not made a member of Cairn's own role {role}"));
        }
    }
    Ok(())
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
    if password.starts_with("SCRAM-SHA-256$") {
        attributes += &format!(" PASSWORD {}", escape_literal(password));
    } else if let Some(others) = attributes.strip_prefix("LOGIN") {
        report.notes.push(format!("role {name} has no SCRAM password to copy; give it LOGIN and a password in Cairn"));
        attributes = others.to_owned();
    }
    if is_privileged {
        report.notes.push(format!("role {name} is created without SUPERUSER and REPLICATION"));
    }
    let refusal = target.attempt(&format!("CREATE ROLE {} {attributes}", escape_identifier(name))).await?;
    report.unsupported.extend(refusal.map(|why| format!("ROLE {name}: {why}")));
    Ok(())
}
