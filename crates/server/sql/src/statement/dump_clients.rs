//! Keeps PostgreSQL's dump programs from silently changing what they do not know.
//!
//! At server version 15, an old `pg_dump` does not expect the values that later versions put into the
//! catalogs. A dump that would restore with more rights fails. `pg_dump --verbose` prints the warnings about the rest.

use catalog::{Catalog, Privileges, virtual_relations};
use gateway::SessionState;
use sqlstate::{Notice, SqlError, SqlResult};
use types::{Datum, Oid, Row, SqlType};

const PG_ATTRIBUTE: Oid = Oid(1249);
const PG_AUTH_MEMBERS: Oid = Oid(1261);
const PG_DB_ROLE_SETTING: Oid = Oid(2964);

/// The programs do not state their versions, and a user may change their `application_name`. So these parts of their queries
/// tell them apart: that of `pg_dump` for columns, an output that it has from version 18 on, that of `pg_dumpall` for
/// memberships, and an output that it has if both it and the server have version 16 or later.
const COLUMNS_OF_DUMP: &str = "AS src(tbloid)";
const COLUMNS_OF_VERSION_18: &str = "notnull_invalidoid";
const MEMBERS_OF_DUMP: &str = "um.rolname AS member";
const MEMBERS_WITH_OPTIONS: &str = "inherit_option";

/// Sees the rows of a system relation before the session's statement does.
pub(super) fn adapt(state: &SessionState, catalog: &Catalog, relation: Oid, rows: &mut [Row]) -> SqlResult<()> {
    let is_client =
        |name: &str| state.settings(|settings| settings.show("application_name")).is_ok_and(|it| it == name);
    let has = |part: &str| state.query().contains(part);
    match relation {
        PG_ATTRIBUTE if has(COLUMNS_OF_DUMP) && has("attgenerated") && !has(COLUMNS_OF_VERSION_18) => {
            for warning in adapt_columns(catalog, rows) {
                state.notice(Notice::warning(sqlstate::WARNING, warning));
            }
        }
        PG_AUTH_MEMBERS if has(MEMBERS_OF_DUMP) && !has(MEMBERS_WITH_OPTIONS) => require_plain_memberships(catalog)?,
        PG_DB_ROLE_SETTING if is_client("pg_dump") || is_client("pg_dumpall") => {
            rows.iter_mut().flatten().for_each(hide_server_version);
        }
        _ => {}
    }
    Ok(())
}

/// Removes `server_version` from a list of stored settings, because PostgreSQL would refuse to restore it.
fn hide_server_version(value: &mut Datum) {
    let Datum::Array(list) = &*value else { return };
    let is_kept = |item: &&Datum| !matches!(item, Datum::Text(text) if text.starts_with("server_version="));
    *value = Datum::array(SqlType::TEXT, list.elements.iter().filter(is_kept).cloned().collect());
}

/// Shows virtual columns as stored ones, because their expressions would be dumped as defaults. Returns warnings.
fn adapt_columns(catalog: &Catalog, rows: &mut [Row]) -> Vec<String> {
    let columns = &virtual_relations::by_oid(PG_ATTRIBUTE).expect("pg_attribute exists").table.columns;
    let [owner, name, number, generated] = ["attrelid", "attname", "attnum", "attgenerated"]
        .map(|name| columns.iter().position(|column| column.name == name).expect("pg_attribute has the column"));
    let mut warnings = Vec::new();
    for row in rows {
        let (Datum::Oid(oid), Datum::Text(column)) = (&row[owner], &row[name]) else { continue };
        let Some(table) = catalog.table(Oid(*oid)) else { continue };
        let shown = catalog.qualified_name(table.schema, &table.name);
        let mut grants = table.acl.items.iter().flatten().filter(|item| item.grantee != table.owner);
        // Each table is reported once, at its first column.
        if matches!(row[number], Datum::Int2(1)) && grants.any(|item| item.privileges.contains(Privileges::MAINTAIN)) {
            warnings.push(format!("pg_dump before version 17 leaves out the privilege MAINTAIN on {shown}"));
        }
        if matches!(&row[generated], Datum::Text(kind) if &**kind == "v") {
            warnings.push(format!("pg_dump before version 18 makes the virtual column \"{column}\" of {shown} STORED"));
            row[generated] = Datum::text("s");
        }
    }
    warnings
}

/// Fails if a plain GRANT would give a member other rights than it has.
fn require_plain_memberships(catalog: &Catalog) -> SqlResult<()> {
    for member in catalog.roles() {
        for membership in &member.member_of {
            let is_plain = membership.is_inherited_by(member) == member.inherit && !membership.forbids_set;
            let Some(role) = catalog.role_by_oid(membership.role).filter(|_| !is_plain) else { continue };
            let message = format!(
                "the dump would lose the options of the membership of role \"{}\" in role \"{}\"",
                member.name, role.name
            );
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
                .with_hint("Run pg_dumpall 18 with PGOPTIONS='-c server_version=18'."));
        }
    }
    Ok(())
}
