//! Roles and privileges. A view lists the grants that the current role has made, has received, or shares with PUBLIC.

use std::collections::BTreeSet;

use catalog::builtin::roles::DATABASE_OWNER;
use catalog::{AclClass, AclItem, PUBLIC_ROLE, Principal, Privileges, Securable};
use types::{Datum, Oid, Row};

use super::routine_list;
use super::shared::{relations, yes_or_no};
use crate::selection::Selection;
use crate::{VirtualContext, collation};

/// The values of a row by column name.
type Values<'a> = Vec<(&'static str, std::borrow::Cow<'a, str>)>;

/// `None` if the relation is not one of these views.
pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Option<Vec<Row>> {
    let name = selection.relation.table.name.as_str();
    let principal = cx.catalog.principal(cx.database(), cx.user);
    let views = Views { cx, principal, includes_public: !name.starts_with("role_") };
    let rows = match name {
        "enabled_roles" => views.enabled_roles(),
        "applicable_roles" => views.memberships(false),
        "administrable_role_authorizations" => views.memberships(true),
        "table_privileges" | "role_table_grants" => views.of_tables(selection),
        "column_privileges" | "role_column_grants" => views.of_columns(selection),
        "routine_privileges" | "role_routine_grants" => views.of_routines(selection),
        "udt_privileges" | "role_udt_grants" => views.of_composite_types(),
        "usage_privileges" | "role_usage_grants" => [views.of_collations(), views.of_domains_and_sequences()].concat(),
        _ => return None,
    };
    let fill = |values: Values<'_>| {
        let value = |name: &str| match values.iter().find(|(column, _)| *column == name) {
            Some((_, text)) => Datum::text(&**text),
            None if name.ends_with("_catalog") => Datum::text(cx.database_name()),
            None => Datum::Null,
        };
        selection.relation.table.columns.iter().map(|column| value(&column.name)).collect()
    };
    Some(rows.into_iter().map(fill).collect())
}

struct Views<'c, 'a> {
    cx: &'c VirtualContext<'a>,
    principal: Principal<'a>,
    includes_public: bool,
}

impl<'a> Views<'_, 'a> {
    fn enabled_roles(&self) -> Vec<Values<'a>> {
        let roles = self.cx.catalog.roles().into_iter().filter(|role| self.principal.has_privileges_of(role.oid));
        roles.map(|role| vec![("role_name", role.name.as_str().into())]).collect()
    }

    fn memberships(&self, admin_only: bool) -> Vec<Values<'a>> {
        let cx = self.cx;
        let stored = cx
            .catalog
            .roles()
            .into_iter()
            .flat_map(|role| role.member_of.iter().map(|it| (role.oid, it.role, it.admin)));
        let implicit = cx.database_descriptor().map(|database| (database.owner, DATABASE_OWNER, false));
        let shown = stored
            .chain(implicit)
            .filter(|(member, _, admin)| self.principal.has_privileges_of(*member) && (*admin || !admin_only));
        let make = |(member, group, admin): (Oid, Oid, bool)| -> Values<'a> {
            vec![
                ("grantee", cx.role_name(member).into()),
                ("role_name", cx.role_name(group).into()),
                ("is_grantable", yes_or_no(admin).into()),
            ]
        };
        shown.map(make).collect()
    }

    /// One row for each privilege among `wanted` in each visible item. `object` names the object.
    fn explode(&self, items: &[AclItem], owner: Oid, wanted: Privileges, object: &Values<'a>) -> Vec<Values<'a>> {
        let is_visible = |item: &&AclItem| match item.grantee {
            PUBLIC_ROLE if self.includes_public => true,
            PUBLIC_ROLE => self.principal.has_privileges_of(item.grantor),
            grantee => [item.grantor, grantee].into_iter().any(|role| self.principal.has_privileges_of(role)),
        };
        let mut rows = Vec::new();
        for item in items.iter().filter(is_visible) {
            let is_public = item.grantee == PUBLIC_ROLE;
            let is_owner =
                !is_public && self.cx.catalog.principal(self.cx.database(), item.grantee).has_privileges_of(owner);
            for (privilege, name, _) in (item.privileges & wanted).each() {
                let grant = [
                    ("grantor", self.cx.role_name(item.grantor)),
                    ("grantee", if is_public { "PUBLIC" } else { self.cx.role_name(item.grantee) }),
                    ("privilege_type", name),
                    ("is_grantable", yes_or_no(is_owner || item.grantable.contains(privilege))),
                    ("with_hierarchy", yes_or_no(privilege == Privileges::SELECT)),
                ];
                rows.push(
                    grant
                        .into_iter()
                        .map(|(column, text)| (column, text.into()))
                        .chain(object.iter().cloned())
                        .collect(),
                );
            }
        }
        rows
    }

    fn grants_on(&self, object: &Securable, wanted: Privileges, names: &Values<'a>) -> Vec<Values<'a>> {
        let protection = self.cx.catalog.protection(self.cx.database(), object);
        protection.map(|it| self.explode(&it.items(), it.owner, wanted, names)).unwrap_or_default()
    }

    fn named(&self, [schema_column, name_column]: [&'static str; 2], schema: Oid, name: &'a str) -> Values<'a> {
        vec![(schema_column, self.cx.schema_name(schema).into()), (name_column, name.into())]
    }

    fn of_tables(&self, selection: &Selection<'_>) -> Vec<Values<'a>> {
        let mut rows = Vec::new();
        for table in relations(self.cx, selection, "table_schema", "table_name") {
            let names = self.named(["table_schema", "table_name"], table.schema, &table.name);
            rows.extend(self.grants_on(&Securable::Relation(table.oid), AclClass::Table.all(), &names));
        }
        rows
    }

    /// A privilege on a table is listed for each of its columns.
    fn of_columns(&self, selection: &Selection<'_>) -> Vec<Values<'a>> {
        let mut rows = BTreeSet::new();
        for table in relations(self.cx, selection, "table_schema", "table_name") {
            for column in table.visible_columns() {
                let mut names = self.named(["table_schema", "table_name"], table.schema, &table.name);
                names.push(("column_name", column.name.as_str().into()));
                rows.extend(self.grants_on(&Securable::Relation(table.oid), AclClass::Column.all(), &names));
                rows.extend(self.explode(table.column_acl(column.id), table.owner, AclClass::Column.all(), &names));
            }
        }
        rows.into_iter().collect()
    }

    fn of_routines(&self, selection: &Selection<'_>) -> Vec<Values<'a>> {
        let mut rows = Vec::new();
        for routine in routine_list::list(self.cx, selection, &["specific_schema", "routine_schema"]) {
            let mut names = self.named(["routine_schema", "routine_name"], routine.schema, routine.name);
            names.push(("specific_schema", self.cx.schema_name(routine.schema).into()));
            names.push(("specific_name", routine.specific_name().into()));
            rows.extend(self.grants_on(&Securable::Routine(routine.oid), Privileges::EXECUTE, &names));
        }
        rows
    }

    fn of_composite_types(&self) -> Vec<Values<'a>> {
        let mut rows = Vec::new();
        for (table, ty) in self.cx.all_relations().filter_map(|table| Some((table, table.row_type()?))) {
            let mut names = self.named(["udt_schema", "udt_name"], table.schema, &table.name);
            // Of two values for a column, the first is used.
            names.insert(0, ("privilege_type", "TYPE USAGE".into()));
            let grants = self.grants_on(&Securable::Type(ty), Privileges::USAGE, &Vec::new());
            rows.extend(grants.into_iter().map(|grant| [names.clone(), grant].concat()));
        }
        rows
    }

    /// Collations have no ACL. Every role may use them.
    fn of_collations(&self) -> Vec<Values<'a>> {
        let mut rows = Vec::new();
        for (oid, owner) in collation::owners(self.cx) {
            let Some((schema, name)) = collation::identity(self.cx, oid) else { continue };
            let names: Values<'a> = vec![
                ("object_schema", schema.into()),
                ("object_name", name.into()),
                ("object_type", "COLLATION".into()),
            ];
            let grant = AclItem::new(PUBLIC_ROLE, owner, Privileges::USAGE);
            rows.extend(self.explode(&[grant], owner, Privileges::USAGE, &names));
        }
        rows
    }

    fn of_domains_and_sequences(&self) -> Vec<Values<'a>> {
        let domains = self.cx.types().into_iter().filter(|ty| ty.domain().is_some());
        let domains = domains.map(|ty| (Securable::Type(ty.oid), "DOMAIN", ty.schema, &ty.name));
        let sequences = self.cx.own_relations().into_iter().filter(|table| table.acl_class() == AclClass::Sequence);
        let sequences = sequences.map(|table| (Securable::Relation(table.oid), "SEQUENCE", table.schema, &table.name));
        let mut rows = Vec::new();
        for (object, kind, schema, name) in domains.chain(sequences) {
            let mut names = self.named(["object_schema", "object_name"], schema, name);
            names.push(("object_type", kind.into()));
            rows.extend(self.grants_on(&object, Privileges::USAGE, &names));
        }
        rows
    }
}
