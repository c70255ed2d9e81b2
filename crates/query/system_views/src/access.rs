//! ACL columns, and the catalogs of policies, default privileges and dependencies on roles.

use catalog::builtin::{self, PG_CATALOG};
use catalog::virtual_relations::VirtualRelation;
use catalog::{
    AclClass, AclItem, Catalog, DefaultAcl, DescriptorKind, ObjectId, PUBLIC_ROLE, PolicyDescriptor, RoleUse,
    Securable, ServerVersion, StoredQuery, Table,
};
use sqlstate::SqlResult;
use types::{Datum, Oid, Row, SqlType};

use crate::address::{Address, class};
use crate::row::{array, row};
use crate::selection::Selection;
use crate::{NodeTree, VirtualContext};

/// The OIDs of system catalogs that [`class`] does not list.
const DEFAULT_ACL: Oid = Oid(826);
const TABLESPACE: Oid = Oid(1213);
const LANGUAGE: Oid = Oid(2612);
const PARAMETER_ACL: Oid = Oid(6243);

/// `None` if the relation is not one of these catalogs.
pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Option<Vec<Row>> {
    Some(match selection.relation.table.name.as_str() {
        "pg_policy" => policy_rows(cx, selection),
        "pg_default_acl" => default_acls(cx, selection),
        "pg_init_privs" => initial_privileges(cx, selection),
        "pg_parameter_acl" => parameter_acls(cx, selection),
        "pg_shdepend" => role_dependencies(cx, selection),
        _ => return None,
    })
}

// ---- ACL columns ----

/// An `aclitem[]`.
pub fn acl_array(catalog: &Catalog, items: &[AclItem]) -> Datum {
    let role = |oid: Oid| match catalog.role_by_oid(oid) {
        _ if oid == PUBLIC_ROLE => String::new(),
        Some(role) if role.name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') => role.name.clone(),
        Some(role) => format!("\"{}\"", role.name.replace('"', "\"\"")),
        None => oid.to_string(),
    };
    let text = |item: &AclItem| {
        let letters = item.privileges.each().flat_map(|(privilege, _, letter)| {
            [letter].into_iter().chain(item.grantable.contains(privilege).then_some('*'))
        });
        Datum::text(format!("{}={}/{}", role(item.grantee), letters.collect::<String>(), role(item.grantor)))
    };
    array(SqlType::ACLITEM, items.iter().map(text).collect())
}

/// [`acl_array`] for items that may be those of a table.
pub fn acl_array_in(version: ServerVersion, catalog: &Catalog, items: &[AclItem]) -> Datum {
    acl_array(catalog, &items.iter().map(|item| item.shown_in(version)).collect::<Vec<_>>())
}

/// The position of the ACL column, if the catalog has one and it is used, and the object whose OID is in the first column.
fn acl_column(selection: &Selection<'_>) -> Option<(usize, fn(Oid) -> Securable)> {
    let (column, object): (&str, fn(Oid) -> Securable) = match selection.relation.table.name.as_str() {
        "pg_class" => ("relacl", Securable::Relation),
        "pg_namespace" => ("nspacl", Securable::Schema),
        "pg_database" => ("datacl", Securable::Database),
        "pg_proc" => ("proacl", Securable::Routine),
        "pg_type" => ("typacl", Securable::Type),
        "pg_language" => ("lanacl", Securable::Language),
        "pg_tablespace" => ("spcacl", Securable::Tablespace),
        _ => return None,
    };
    position(selection.relation, column).filter(|at| selection.uses(*at)).map(|at| (at, object))
}

/// Adds the column that [`fill_acls`] reads.
pub(super) fn use_acl_inputs(selection: &mut Selection<'_>) {
    if acl_column(selection).is_some() {
        selection.use_column(0);
    }
}

/// Sets the ACL column in the rows of a catalog of objects.
pub(super) fn fill_acls(cx: &VirtualContext<'_>, selection: &Selection<'_>, rows: &mut [Row]) {
    let Some((acl_at, object)) = acl_column(selection) else { return };
    for row in rows {
        let Datum::Oid(oid) = row[0] else { continue };
        let object = object(Oid(oid));
        // An index has no ACL, and an array type shows none.
        let is_own = match object {
            Securable::Relation(oid) => cx.catalog.table(oid).is_some(),
            _ => object.clone().canonical() == object,
        };
        let protection = cx.catalog.protection(cx.database(), &object).filter(|_| is_own);
        row[acl_at] =
            protection.and_then(|it| Some(acl_array_in(cx.path.version, cx.catalog, &it.shown()?))).unwrap_or_default();
    }
}

pub(super) fn position(relation: &VirtualRelation, name: &str) -> Option<usize> {
    relation.table.columns.iter().position(|column| column.name == name)
}

// ---- policies ----

fn policies(tables: Vec<&Table>) -> impl Iterator<Item = (&Table, &PolicyDescriptor)> {
    tables.into_iter().flat_map(|table| table.policies.iter().map(move |policy| (table, policy)))
}

fn policy_rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |(table, policy): (&Table, &PolicyDescriptor)| {
        row! { selection;
            oid: policy.oid,
            polname: &policy.name,
            polrelid: table.oid,
            polcmd: policy.command.spelling().1,
            polpermissive: policy.permissive,
            polroles: policy.roles.clone(),
            polqual: policy.using.as_ref().map(|_| NodeTree::PolicyUsing(policy.oid)),
            polwithcheck: policy.with_check.as_ref().map(|_| NodeTree::PolicyCheck(policy.oid)),
        }
    };
    policies(cx.relations_by_oid(selection, "polrelid")).map(make).collect()
}

pub(super) fn policy_texts(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    let make = |(table, policy): (&Table, &PolicyDescriptor)| -> SqlResult<Row> {
        let name = |role: &Oid| if *role == PUBLIC_ROLE { "public" } else { cx.role_name(*role) };
        let mut roles: Vec<&str> = policy.roles.iter().map(name).collect();
        roles.sort_unstable();
        let print = |condition: &StoredQuery| cx.deparser().policy_condition(condition, table);
        Ok(row! { selection;
            schemaname: cx.schema_name(table.schema),
            tablename: &table.name,
            policyname: &policy.name,
            permissive: if policy.permissive { "PERMISSIVE" } else { "RESTRICTIVE" },
            roles: array(SqlType::NAME, roles.into_iter().map(Datum::text).collect()),
            cmd: policy.command.spelling().0,
            qual: policy.using.as_deref().map(print).transpose()?,
            with_check: policy.with_check.as_deref().map(print).transpose()?,
        })
    };
    policies(cx.own_relations_named(selection, "schemaname", "tablename")).map(make).collect()
}

// ---- other catalogs ----

fn default_acls(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |entry: &DefaultAcl| {
        row! { selection;
                    oid: entry.oid,
                    defaclrole: entry.role,
                    defaclnamespace: entry.schema.unwrap_or_default(),
                    defaclobjtype: match entry.class {
                        AclClass::Sequence => 'S',
                        AclClass::Routine => 'f',
                        AclClass::Type => 'T',
                        AclClass::Schema => 'n',
        AclClass::LargeObject => 'L',
                        _ => 'r',
                    },
                    defaclacl: acl_array_in(cx.path.version, cx.catalog, &entry.items),
                }
    };
    cx.catalog.default_acls(cx.database()).map(make).collect()
}

/// `pg_dump` writes only the difference between an ACL and its entry here.
fn initial_privileges(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let of_builtin =
        |object: Securable, class: Oid, oid: Oid| Some((class, oid, builtin::acls::initial(&object).items?));
    let relations = cx.system_relations().filter(|table| table.schema == PG_CATALOG);
    let relations =
        relations.filter_map(|table| of_builtin(Securable::Relation(table.oid), class::RELATION, table.oid));
    let public =
        cx.catalog.schema(cx.database(), "public").map(|it| (class::SCHEMA, it.oid, catalog::public_schema_acl()));
    let make = |Address { class, object, .. }: Address, kind: char, items: &[AclItem]| {
        row! { selection;
            objoid: object,
            classoid: class,
            objsubid: 0_i32,
            privtype: kind,
            initprivs: acl_array_in(cx.path.version, cx.catalog, items),
        }
    };
    let initial = relations.chain(of_builtin(Securable::Schema(PG_CATALOG), class::SCHEMA, PG_CATALOG)).chain(public);
    let mut rows: Vec<Row> = initial.map(|(class, oid, items)| make(Address::new(class, oid), 'i', &items)).collect();
    for entry in functions::all() {
        let oid = Oid(entry.id.0);
        let Some(items) = builtin::acls::initial(&Securable::Routine(oid)).items else { continue };
        if entry.extension.is_none() || cx.extension_schema(entry.extension).is_some() {
            let kind = if entry.extension.is_some() { 'e' } else { 'i' };
            rows.push(make(Address::new(class::ROUTINE, oid), kind, &items));
        }
    }
    let exists = |role: Oid| role == PUBLIC_ROLE || cx.catalog.role_by_oid(role).is_some();
    for (object, items) in cx.catalog.extensions(cx.database()).into_iter().flat_map(|it| &it.initial_acls) {
        let items: Vec<AclItem> = items.iter().copied().filter(|it| exists(it.grantee) && exists(it.grantor)).collect();
        rows.push(make(address_of(object), 'e', &items));
    }
    rows
}

fn parameter_acls(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let acls = cx.catalog.role_by_oid(builtin::ROOT).into_iter().flat_map(|root| &root.builtin_acls);
    let make = |(ordinal, (object, acl)): (u32, &(Securable, catalog::Acl))| {
        let Securable::Parameter(name) = object else { return None };
        let items = acl.items.as_ref().filter(|items| **items != AclClass::Parameter.default_items(builtin::ROOT))?;
        Some(row! { selection; oid: Oid(ordinal), parname: name, paracl: acl_array(cx.catalog, items) })
    };
    (1..).zip(acls).filter_map(make).collect()
}

/// As in PostgreSQL, dependencies on the bootstrap superuser and the predefined roles are not listed.
fn role_dependencies(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let stored = |object: ObjectId| Address::of(cx.catalog, object);
    let make = |(role, database, used): (Oid, Option<Oid>, RoleUse)| {
        let (address, kind) = match used {
            RoleUse::Owner((DescriptorKind::Database, oid)) => (Address::new(class::DATABASE, oid), 'o'),
            RoleUse::Owner((_, oid)) => (stored(cx.catalog.object(oid)?), 'o'),
            RoleUse::Privileges(object) => (address_of(&object), 'a'),
            RoleUse::ColumnPrivileges { table, column } => (stored(ObjectId::Column { table, column }), 'a'),
            RoleUse::Policy { policy, .. } => (Address::new(class::POLICY, policy), 'r'),
            RoleUse::DefaultOwner(entry) => (Address::new(DEFAULT_ACL, entry.oid), 'o'),
            RoleUse::DefaultPrivileges(entry) => (Address::new(DEFAULT_ACL, entry.oid), 'a'),
        };
        Some(row! { selection;
            dbid: database.unwrap_or_default(),
            classid: address.class,
            objid: address.object,
            objsubid: address.column,
            refclassid: class::ROLE,
            refobjid: role,
            deptype: kind,
        })
    };
    cx.catalog.role_uses().filter(|(role, ..)| role.0 >= catalog::FIRST_USER_OID).filter_map(make).collect()
}

fn address_of(object: &Securable) -> Address {
    match *object {
        Securable::Database(oid) => Address::new(class::DATABASE, oid),
        Securable::Schema(oid) => Address::new(class::SCHEMA, oid),
        Securable::Relation(oid) => Address::new(class::RELATION, oid),
        Securable::Routine(oid) => Address::new(class::ROUTINE, oid),
        Securable::Type(oid) => Address::new(class::TYPE, oid),
        Securable::Language(oid) => Address::new(LANGUAGE, oid),
        Securable::Tablespace(oid) => Address::new(TABLESPACE, oid),
        Securable::Parameter(_) => Address::new(PARAMETER_ACL, Oid(0)),
    }
}
