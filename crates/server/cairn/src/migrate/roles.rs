//! Finds the roles that a database needs, and those of them that cannot do without SUPERUSER.

use std::collections::{BTreeMap, BTreeSet};

use postgres_protocol::escape::escape_literal;

use super::source::RELATIONS;
use crate::peer::{DATABASE, Peer};
use crate::verb::Failure;

/// The roles that the source's database names or that may read all of it, their members, those in `others`, and the groups of them
/// all. A group needs no privilege to matter, because a policy or an application can test for its members.
///
/// A role that has created another one only administers it, which does not make that a group.
pub async fn used(source: &Peer, others: &BTreeSet<String>) -> Result<BTreeSet<String>, Failure> {
    // `pg_shdepend` has no rows for the role that initdb has created, whose OID is 10.
    let query = format!(
        "WITH RECURSIVE used (oid) AS (
             SELECT refobjid FROM pg_shdepend WHERE refclassid = 'pg_authid'::regclass
                 AND (dbid = {DATABASE} OR classid = 'pg_database'::regclass AND objid = {DATABASE})
             UNION SELECT 10 UNION SELECT relowner FROM {RELATIONS}
             UNION SELECT setrole FROM pg_db_role_setting WHERE setdatabase = {DATABASE}
             UNION SELECT r.oid FROM pg_policy, pg_roles r, regexp_matches(
                     concat(pg_get_expr(polqual, polrelid), pg_get_expr(polwithcheck, polrelid)), $$'([^']+)'::name$$, 'g') found
                 WHERE rolname = found[1] AND rolname !~ '^pg_'
             UNION SELECT member FROM pg_auth_members
                 WHERE pg_get_userbyid(roleid) IN ('pg_read_all_data', 'pg_write_all_data')
                     AND has_database_privilege(member, {DATABASE}, 'CONNECT')
             UNION SELECT member FROM pg_auth_members JOIN used ON used.oid = roleid
         ), with_groups (oid) AS (
             TABLE used UNION SELECT oid FROM pg_roles WHERE {}::jsonb ? rolname
             UNION SELECT roleid FROM pg_auth_members m JOIN with_groups ON with_groups.oid = member
                 WHERE NOT to_jsonb(m) @> jsonb_build_object('inherit_option', false, 'set_option', false))
         SELECT rolname FROM pg_roles JOIN with_groups USING (oid) WHERE rolname !~ '^pg_'",
        escape_literal(&serde_json::to_string(others)?)
    );
    Ok(source.column(&query).await?.into_iter().chain(others.iter().cloned()).collect())
}

/// For each role in Cairn, an object that runs with its privileges and may need more than it has.
///
/// The needs of a routine are not known, so its owner must own all relations, and its body must not read the catalogs that
/// show a superuser more.
pub async fn lacking_privileges(target: &Peer) -> Result<BTreeMap<String, String>, Failure> {
    let query = format!(
        "SELECT pg_get_userbyid(relowner), 'the view ' || c.oid::regclass::text
         FROM {RELATIONS} JOIN pg_rewrite w ON ev_class = c.oid JOIN pg_depend ON objid = w.oid
         WHERE classid = 'pg_rewrite'::regclass AND refclassid = 'pg_class'::regclass
             AND NOT has_table_privilege(relowner, refobjid, 'SELECT')
             AND coalesce(reloptions::text, '') !~ 'security_invoker=(t|on|y|1)'
         UNION SELECT pg_get_userbyid(proowner), 'the routine ' || p.oid::regprocedure::text FROM pg_proc p
         WHERE prosecdef AND (prosrc ~* 'pg_(stat|shadow|authid|settings|has_role)|information_schema'
             OR EXISTS (SELECT FROM {RELATIONS} WHERE NOT pg_has_role(proowner, relowner, 'USAGE')))
         ORDER BY 2 DESC"
    );
    Ok(target.rows(&query).await?.into_iter().map(<(String, String)>::from).collect())
}
