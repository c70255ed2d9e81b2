//! `pg_authid`, `pg_roles` and the other catalogs of roles.

use catalog::{Membership, RoleDescriptor, builtin};
use types::{Datum, EvalContext, Oid, Row, SqlType};

use crate::VirtualContext;
use crate::row::row;
use crate::selection::Selection;

/// Shown in place of a password.
const HIDDEN: &str = "********";

fn found<'a>(cx: &VirtualContext<'a>, selection: &Selection<'_>, oid: &str, name: &str) -> Vec<&'a RoleDescriptor> {
    let roles = match (selection.oids(oid), selection.texts(name)) {
        (Some(oids), _) => oids.iter().filter_map(|oid| cx.catalog.role_by_oid(*oid)).collect(),
        (None, Some([name])) => Vec::from_iter(cx.catalog.role(name)),
        (None, _) => cx.catalog.roles(),
    };
    roles.into_iter().map(|role| &**role).collect()
}

fn valid_until(role: &RoleDescriptor) -> Datum {
    let parse = |text: &String| Datum::parse(text, SqlType::TIMESTAMPTZ, &EvalContext::detached()).ok();
    role.valid_until.as_ref().and_then(parse).unwrap_or_default()
}

fn config(settings: &[(String, String)]) -> Option<Vec<String>> {
    (!settings.is_empty()).then(|| settings.iter().map(|(name, value)| format!("{name}={value}")).collect())
}

pub(super) fn authid(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |role: &RoleDescriptor| {
        row! { selection;
            oid: role.oid,
            rolname: &role.name,
            rolsuper: role.superuser,
            rolinherit: role.inherit,
            rolcreaterole: role.create_role,
            rolcreatedb: role.create_db,
            rolcanlogin: role.login,
            rolreplication: role.replication,
            rolbypassrls: role.bypass_rls,
            rolconnlimit: role.connection_limit,
            rolpassword: role.password.as_ref().filter(|stored| !stored.is_empty()),
            rolvaliduntil: valid_until(role),
        }
    };
    found(cx, selection, "oid", "rolname").into_iter().map(make).collect()
}

pub(super) fn roles(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |role: &RoleDescriptor| {
        row! { selection;
            oid: role.oid,
            rolname: &role.name,
            rolsuper: role.superuser,
            rolinherit: role.inherit,
            rolcreaterole: role.create_role,
            rolcreatedb: role.create_db,
            rolcanlogin: role.login,
            rolreplication: role.replication,
            rolbypassrls: role.bypass_rls,
            rolconnlimit: role.connection_limit,
            rolpassword: HIDDEN,
            rolvaliduntil: valid_until(role),
            rolconfig: config(&role.settings),
        }
    };
    found(cx, selection, "oid", "rolname").into_iter().map(make).collect()
}

pub(super) fn users(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |role: &RoleDescriptor| {
        row! { selection;
            usename: &role.name,
            usesysid: role.oid,
            usecreatedb: role.create_db,
            usesuper: role.superuser,
            userepl: role.replication,
            usebypassrls: role.bypass_rls,
            passwd: HIDDEN,
            valuntil: valid_until(role),
            useconfig: config(&role.settings),
        }
    };
    found(cx, selection, "usesysid", "usename").into_iter().filter(|role| role.login).map(make).collect()
}

pub(super) fn shadow(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |role: &RoleDescriptor| {
        row! { selection;
            usename: &role.name,
            usesysid: role.oid,
            usecreatedb: role.create_db,
            usesuper: role.superuser,
            userepl: role.replication,
            usebypassrls: role.bypass_rls,
            passwd: role.password.as_ref().filter(|stored| !stored.is_empty()),
            valuntil: valid_until(role),
            useconfig: config(&role.settings),
        }
    };
    found(cx, selection, "usesysid", "usename").into_iter().filter(|role| role.login).map(make).collect()
}

/// Direct members of a role.
fn members_of(cx: &VirtualContext<'_>, group: Oid) -> Vec<Oid> {
    let is_in = |role: &&RoleDescriptor| role.member_of.iter().any(|membership| membership.role == group);
    cx.catalog.roles().into_iter().map(|role| &**role).filter(is_in).map(|role| role.oid).collect()
}

pub(super) fn groups(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |role: &RoleDescriptor| {
        row! { selection; groname: &role.name, grosysid: role.oid, grolist: members_of(cx, role.oid) }
    };
    found(cx, selection, "grosysid", "groname").into_iter().filter(|role| !role.login).map(make).collect()
}

/// From version 16 on, `pg_dumpall` fails unless each grantor has the admin option, by a chain of grants that begins with the
/// bootstrap superuser. That role therefore stands for any grantor that does not have the option at first hand.
fn shown_grantor(cx: &VirtualContext<'_>, membership: &Membership) -> Oid {
    let admin_grantor = |member: Oid| {
        let mut memberships = cx.catalog.role_by_oid(member)?.member_of.iter();
        Some(memberships.find(|it| it.role == membership.role && it.admin)?.grantor)
    };
    let has_option = || admin_grantor(membership.grantor).is_some_and(|above| admin_grantor(above).is_none());
    if !cx.is_version_18() || has_option() { membership.grantor } else { builtin::ROOT }
}

pub(super) fn members(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let of = |role: &RoleDescriptor| {
        let make = |membership: &Membership| {
            row! { selection;
                // A membership has no stored OID.
                oid: Oid(0x8000_0000 | [membership.grantor, role.oid, membership.role].iter().fold(0_u32, |sum, oid| sum.wrapping_mul(65_599).wrapping_add(oid.0))),
                roleid: membership.role,
                member: role.oid,
                grantor: shown_grantor(cx, membership),
                admin_option: membership.admin,
                inherit_option: membership.is_inherited_by(role),
                set_option: !membership.forbids_set,
            }
        };
        role.member_of.iter().map(make).collect::<Vec<_>>()
    };
    cx.catalog.roles().into_iter().flat_map(|role| of(role)).collect()
}

pub(super) fn settings(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |database: Oid, role: Oid, settings: &[(String, String)]| {
        let config = config(settings)?;
        Some(row! { selection; setdatabase: database, setrole: role, setconfig: config })
    };
    let mut rows: Vec<Row> =
        cx.catalog.roles().into_iter().filter_map(|role| make(Oid(0), role.oid, &role.settings)).collect();
    for database in cx.catalog.databases() {
        rows.extend(make(database.oid, Oid(0), &database.settings));
        rows.extend(database.role_settings.iter().filter_map(|(role, settings)| make(database.oid, *role, settings)));
    }
    rows
}
