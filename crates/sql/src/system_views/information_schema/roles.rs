//! Roles and privileges. An owner has all privileges on its objects. No other privileges are stored.

use catalog::{RoleDescriptor, RoutineDescriptor, Table};
use expr::Row;

use super::relations;
use crate::system_views::VirtualContext;
use crate::system_views::row::{Equal, row};

const TABLE_PRIVILEGES: [&str; 7] = ["INSERT", "SELECT", "UPDATE", "DELETE", "TRUNCATE", "REFERENCES", "TRIGGER"];
const COLUMN_PRIVILEGES: [&str; 4] = ["INSERT", "SELECT", "UPDATE", "REFERENCES"];

pub(super) fn enabled(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let current = cx.catalog.role_by_oid(cx.user);
    let is_enabled = |role: &&RoleDescriptor| {
        let is_member =
            |current: &RoleDescriptor| current.member_of.iter().any(|membership| membership.role == role.oid);
        role.oid == cx.user || current.is_some_and(|current| current.superuser || is_member(current))
    };
    let roles = cx.catalog.roles().into_iter().map(|role| &**role).filter(is_enabled);
    roles.map(|role| row! { equal.relation; role_name: &role.name }).collect()
}

/// All memberships, or only those with the admin option.
fn memberships<'a>(cx: &VirtualContext<'a>, admin_only: bool) -> Vec<(&'a str, &'a str, bool)> {
    let mut found = Vec::new();
    for role in cx.catalog.roles() {
        for membership in role.member_of.iter().filter(|membership| membership.admin || !admin_only) {
            found.push((role.name.as_str(), cx.role_name(membership.role), membership.admin));
        }
    }
    found
}

fn yes_or_no(is: bool) -> &'static str {
    super::yes_or_no(is)
}

pub(super) fn applicable(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let make = |(grantee, role, admin): (&str, &str, bool)| {
        row! { equal.relation; grantee: grantee, role_name: role, is_grantable: yes_or_no(admin) }
    };
    memberships(cx, false).into_iter().map(make).collect()
}

pub(super) fn administrable(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let make = |(grantee, role, admin): (&str, &str, bool)| {
        row! { equal.relation; grantee: grantee, role_name: role, is_grantable: yes_or_no(admin) }
    };
    memberships(cx, true).into_iter().map(make).collect()
}

pub(super) fn table_privileges(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let of = |table: &Table| {
        let make = |privilege: &&str| {
            row! { equal.relation;
                grantor: cx.role_name(table.owner),
                grantee: cx.role_name(table.owner),
                table_catalog: cx.database_name(),
                table_schema: cx.schema_name(table.schema),
                table_name: &table.name,
                privilege_type: *privilege,
                is_grantable: "YES",
                with_hierarchy: yes_or_no(*privilege == "SELECT"),
            }
        };
        TABLE_PRIVILEGES.iter().map(make).collect::<Vec<_>>()
    };
    relations(cx, equal, "table_schema", "table_name").into_iter().flat_map(of).collect()
}

pub(super) fn column_privileges(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in relations(cx, equal, "table_schema", "table_name") {
        for column in table.visible_columns() {
            for privilege in COLUMN_PRIVILEGES {
                rows.push(row! { equal.relation;
                    grantor: cx.role_name(table.owner),
                    grantee: cx.role_name(table.owner),
                    table_catalog: cx.database_name(),
                    table_schema: cx.schema_name(table.schema),
                    table_name: &table.name,
                    column_name: &column.name,
                    privilege_type: privilege,
                    is_grantable: "YES",
                });
            }
        }
    }
    rows
}

/// The owner and PUBLIC may execute a routine.
pub(super) fn routine_privileges(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let make = |routine: &RoutineDescriptor, grantee: Option<&str>| {
        row! { equal.relation;
            grantor: cx.role_name(routine.owner),
            grantee: grantee.unwrap_or("PUBLIC"),
            specific_catalog: cx.database_name(),
            specific_schema: cx.schema_name(routine.schema),
            specific_name: super::routines::specific_name(routine),
            routine_catalog: cx.database_name(),
            routine_schema: cx.schema_name(routine.schema),
            routine_name: &routine.name,
            privilege_type: "EXECUTE",
            is_grantable: yes_or_no(grantee.is_some()),
        }
    };
    let routines = cx.catalog.routines(cx.database()).into_iter();
    routines
        .flat_map(|routine| [None, Some(cx.role_name(routine.owner))].map(|grantee| make(routine, grantee)))
        .collect()
}
