//! Keeps PostgreSQL's dump programs from silently changing what they do not know.
//!
//! At server version 15, an old `pg_dump` does not expect the values that later versions put into the
//! catalogs. `pg_dumpall` prints the warnings of the server, and `pg_dump` does so with `--verbose`.

use catalog::{Catalog, Privileges, virtual_relations};
use gateway::SessionState;
use sqlstate::Notice;
use types::{Datum, Oid, Row, SqlType, quote_identifier};

const PG_ATTRIBUTE: Oid = Oid(1249);
const PG_AUTH_MEMBERS: Oid = Oid(1261);
const PG_DB_ROLE_SETTING: Oid = Oid(2964);

/// `pg_dump` does not state its version. From version 18 on, its query of the columns has an output with this name.
const MARK_OF_VERSION_18: &str = "notnull_invalidoid";

/// Sees the rows of a system relation before the session's statement does.
pub(super) fn adapt(state: &SessionState, catalog: &Catalog, relation: Oid, rows: &mut [Row]) {
    let is_client =
        |name: &str| state.settings(|settings| settings.show("application_name")).is_ok_and(|it| it == name);
    let is_old = |query: &str| query.contains("attgenerated") && !query.contains(MARK_OF_VERSION_18);
    let warnings = if relation == PG_ATTRIBUTE && is_client("pg_dump") && is_old(&state.query()) {
        adapt_columns(catalog, rows)
    } else if relation == PG_AUTH_MEMBERS && is_client("pg_dumpall") {
        lost_membership_options(catalog)
    } else if relation == PG_DB_ROLE_SETTING && (is_client("pg_dump") || is_client("pg_dumpall")) {
        return rows.iter_mut().flatten().for_each(hide_server_version);
    } else {
        return;
    };
    for warning in warnings {
        state.notice(Notice::warning(sqlstate::WARNING, warning));
    }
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

fn lost_membership_options(catalog: &Catalog) -> Vec<String> {
    let mut warnings = Vec::new();
    for member in catalog.roles() {
        for membership in &member.member_of {
            let (inherits, may_set) = (membership.is_inherited_by(member), !membership.forbids_set);
            let is_plain = inherits == member.inherit && may_set;
            let Some(role) = catalog.role_by_oid(membership.role).filter(|_| !is_plain) else { continue };
            let (role, member) = (quote_identifier(&role.name), quote_identifier(&member.name));
            warnings.push(format!(
                "pg_dumpall leaves out the options of a membership; after a restore, run: \
                 GRANT {role} TO {member} WITH INHERIT {inherits}, SET {may_set}"
            ));
        }
    }
    warnings
}
