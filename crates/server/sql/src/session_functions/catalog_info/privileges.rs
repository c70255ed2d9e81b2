//! `has_table_privilege` and its relatives, `pg_has_role`, `acldefault` and `row_security_active`.
//!
//! As in PostgreSQL, an unknown name is an error and an unknown OID gives NULL.

use catalog::{AclClass, ColumnId, PUBLIC_ROLE, Principal, Privileges, Securable, SystemColumn, Table};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, EvalContext, Oid, SqlType};

use super::present;
use crate::session_functions::{Functions, integer, oid, text};

const GRANT_OPTION: &str = " WITH GRANT OPTION";

/// The privileges in a function's last argument. The result is true if the role has any of them.
#[derive(Clone, Copy, Default)]
struct Wanted {
    held: Privileges,
    grantable: Privileges,
}

impl Wanted {
    fn parse(list: &str, class: AclClass) -> SqlResult<Wanted> {
        let mut wanted = Wanted::default();
        for item in list.split(',') {
            interrupt::checkpoint();
            let (name, with_option) = split_option(item, &[GRANT_OPTION]);
            // RULE is an obsolete privilege that no role has.
            let obsolete = (name == "RULE" && class == AclClass::Table).then_some(Privileges::NONE);
            let privilege =
                Privileges::named(&name).or(obsolete).filter(|privilege| class.valid().contains(*privilege));
            *(if with_option { &mut wanted.grantable } else { &mut wanted.held }) |=
                privilege.ok_or_else(|| unrecognized(item))?;
        }
        Ok(wanted)
    }

    fn is_among(self, (held, grantable): (Privileges, Privileges)) -> bool {
        held.intersects(self.held) || grantable.intersects(self.grantable)
    }
}

/// A privilege's name in upper case, and whether one of the `options` follows it.
fn split_option(item: &str, options: &[&str]) -> (String, bool) {
    let upper = item.trim().to_ascii_uppercase();
    match options.iter().find_map(|option| upper.strip_suffix(option)) {
        Some(name) => (name.to_owned(), true),
        None => (upper, false),
    }
}

fn unrecognized(item: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("unrecognized privilege type: \"{}\"", item.trim()))
}

fn undefined(kind: &str, name: &str) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("{kind} \"{name}\" does not exist"))
}

/// One of the built-in objects of a kind, by its name or its OID.
fn built_in(kind: &str, mut all: impl Iterator<Item = (Oid, &'static str)>, object: &Datum) -> SqlResult<Option<Oid>> {
    match object {
        Datum::Text(name) => {
            all.find(|(_, known)| *known == &**name).map(|(oid, _)| Some(oid)).ok_or_else(|| undefined(kind, name))
        }
        _ => Ok(all.map(|(known, _)| known).find(|known| known.0 == oid(object))),
    }
}

/// The OID of an object that is given by name or by OID.
fn resolve(object: &Datum, by_name: impl FnOnce(&str) -> SqlResult<Oid>) -> SqlResult<Oid> {
    match object {
        Datum::Text(name) => by_name(name),
        _ => Ok(Oid(oid(object))),
    }
}

impl Functions {
    /// `has_KIND_privilege([role,] object, [column,] privileges)`; `None` if `source` is another function.
    pub(crate) fn has_privilege(&self, source: &str, args: &[&Datum]) -> SqlResult<Option<Datum>> {
        let Some((kind, _)) = source.strip_prefix("has_").and_then(|rest| rest.split_once("_privilege")) else {
            return Ok(None);
        };
        let (role, args) = args.split_at(args.len() - if kind == "column" { 3 } else { 2 });
        let principal =
            self.principal_named(role.first().copied().filter(|role| text(role) != "public"), !role.is_empty())?;
        let (class, object) = self.securable(kind, args[0])?;
        let object = object.filter(|_| self.local(Oid(oid(args[0]))).is_some());
        let table = match object {
            Some(Securable::Relation(oid)) if class == AclClass::Column => self.catalog.table(oid),
            _ => None,
        };
        let columns: Option<Vec<ColumnId>> = match table {
            Some(table) if kind == "column" => column_of(table, args[1])?.map(|column| vec![column]),
            Some(table) => Some(table.granted_columns().map(|(column, _)| column).collect()),
            None => (kind != "column").then(Vec::new),
        };
        let wanted = Wanted::parse(text(args[args.len() - 1]), class)?;
        let holds = object.zip(columns).map(|(object, columns)| {
            let on_column = |column: &ColumnId| {
                table.is_some_and(|it| wanted.is_among(principal.granted_by(it.column_acl(*column))))
            };
            let is_everything = principal.is_superuser() && !(wanted.held | wanted.grantable).is_empty();
            is_everything
                || wanted.is_among((principal.privileges(&object), principal.grant_options(&object)))
                || columns.iter().any(on_column)
        });
        Ok(Some(present(holds, Datum::Bool)))
    }

    /// The role in an optional first argument. Without one it is the current role, or PUBLIC if `is_public`.
    fn principal_named(&self, role: Option<&Datum>, is_public: bool) -> SqlResult<Principal<'_>> {
        let role = match role {
            Some(role) => self.role_oid(role)?,
            None if is_public => PUBLIC_ROLE,
            None => self.state.role().oid,
        };
        Ok(self.catalog.principal(self.state.database.oid, role))
    }

    /// `acldefault`: the privileges that PUBLIC and the owner have on a new object of a kind.
    pub(super) fn default_privileges(&self, kind: &str, owner: Oid) -> SqlResult<Datum> {
        let of_owner = |privileges| vec![catalog::AclItem::new(owner, owner, privileges)];
        let items = match kind {
            "c" => AclClass::Column.default_items(owner),
            "r" => AclClass::Table.default_items(owner),
            "s" => AclClass::Sequence.default_items(owner),
            "d" => AclClass::Database.default_items(owner),
            "f" => AclClass::Routine.default_items(owner),
            "l" | "T" => AclClass::Type.default_items(owner),
            "n" => AclClass::Schema.default_items(owner),
            "t" => AclClass::Tablespace.default_items(owner),
            "p" => AclClass::Parameter.default_items(owner),
            "L" => AclClass::LargeObject.default_items(owner),
            "F" | "S" => of_owner(Privileges::USAGE),
            _ => {
                return Err(SqlError::new(
                    sqlstate::INTERNAL_ERROR,
                    format!("unrecognized objtype abbreviation: {kind}"),
                ));
            }
        };
        Ok(system_views::acl_array(&self.catalog, &items))
    }

    /// `pg_has_role([member,] group, privileges)`.
    pub(crate) fn has_role(&self, args: &[&Datum]) -> SqlResult<Datum> {
        let (member, args) = args.split_at(args.len() - 2);
        let (member, group) = (self.principal_named(member.first().copied(), false)?, self.role_oid(args[0])?);
        let mut holds = false;
        for item in text(args[1]).split(',') {
            let (name, with_option) = split_option(item, &[GRANT_OPTION, " WITH ADMIN OPTION"]);
            holds |= match name.as_str() {
                "MEMBER" | "USAGE" | "SET" if with_option => member.is_admin_of(group),
                "MEMBER" => member.is_member_of(group),
                "SET" => member.may_set_role(group),
                "USAGE" => member.has_privileges_of(group),
                _ => return Err(unrecognized(item)),
            };
        }
        Ok(Datum::Bool(holds))
    }

    /// `pg_get_acl`: the ACL that the system catalog `class` shows for an object, or for one of its columns.
    pub(super) fn acl(&self, class: Oid, object: Oid, attnum: i64) -> Option<Datum> {
        let catalog = &self.catalog;
        let object = match catalog.table(class)?.name.as_str() {
            "pg_class" if attnum != 0 => {
                let table = catalog.table(object)?;
                let items = table.column_acl(column_of(table, &Datum::Int8(attnum)).ok()??);
                return (!items.is_empty()).then(|| system_views::acl_array(catalog, items));
            }
            "pg_class" => Securable::Relation(catalog.table(object)?.oid),
            "pg_namespace" => Securable::Schema(object),
            "pg_database" => Securable::Database(object),
            "pg_proc" => Securable::Routine(object),
            "pg_type" => Securable::Type(object),
            "pg_language" => Securable::Language(object),
            "pg_tablespace" => Securable::Tablespace(object),
            _ => return None,
        };
        let protection = catalog.protection(self.state.database.oid, &object)?;
        Some(system_views::acl_array(catalog, &protection.shown()?))
    }

    /// `row_security_active(table)`.
    pub(super) fn is_row_security_active(&self, table: &Datum) -> SqlResult<Datum> {
        let table = self.catalog.table(resolve(table, |name| self.relation(name))?);
        let table = table.filter(|table| self.local(table.oid).is_some());
        Ok(Datum::Bool(table.is_some_and(|table| self.principal().is_subject_to_policies(table))))
    }

    /// `has_largeobject_privilege`. `is_unchecked` is the setting `lo_compat_privileges`.
    pub(crate) fn has_large_object_privilege(
        &self,
        role: Option<&Datum>,
        object: Option<&catalog::LargeObject>,
        wanted: &str,
        is_unchecked: bool,
    ) -> SqlResult<Datum> {
        let principal = self.principal_named(role.filter(|role| text(role) != "public"), role.is_some())?;
        let wanted = Wanted::parse(wanted, AclClass::LargeObject)?;
        let Some(object) = object else { return Ok(Datum::Null) };
        let (held, grantable) = principal.granted_by(&object.items());
        let grantable = if principal.has_privileges_of(object.owner) { Privileges::EVERY } else { grantable };
        Ok(Datum::Bool(is_unchecked || principal.is_superuser() || wanted.is_among((held, grantable))))
    }

    fn role_oid(&self, role: &Datum) -> SqlResult<Oid> {
        resolve(role, |name| self.catalog.role(name).map(|role| role.oid).ok_or_else(|| undefined("role", name)))
    }

    /// The class of the privileges that the function takes, and its object; `None` for an unknown OID.
    fn securable(&self, kind: &str, object: &Datum) -> SqlResult<(AclClass, Option<Securable>)> {
        let catalog = &self.catalog;
        let parse = |ty: SqlType| {
            resolve(object, |name| {
                Ok(Oid(oid(&Datum::parse(name, ty, &EvalContext::new(self.settings.eval(), self))?)))
            })
        };
        Ok(match kind {
            "table" => (AclClass::Table, self.relation_securable(object, false)?),
            "column" | "any_column" => (AclClass::Column, self.relation_securable(object, false)?),
            "sequence" => (AclClass::Sequence, self.relation_securable(object, true)?),
            "database" => {
                let database = catalog.database_by_oid(resolve(object, |name| self.database(name))?);
                (AclClass::Database, database.map(|database| Securable::Database(database.oid)))
            }
            "schema" => {
                let schema = catalog.schema_by_oid(resolve(object, |name| self.schema(name))?);
                (AclClass::Schema, schema.map(|schema| Securable::Schema(schema.oid)))
            }
            "function" => {
                let function = parse(SqlType::REGPROCEDURE)?;
                (AclClass::Routine, self.deparser().function_name(function).map(|_| Securable::Routine(function)))
            }
            "type" => {
                let ty = parse(SqlType::REGTYPE)?;
                (AclClass::Type, catalog.type_identity(self.state.database.oid, ty).map(|_| Securable::Type(ty)))
            }
            "language" => {
                (AclClass::Language, built_in(kind, system_views::language_oids(), object)?.map(Securable::Language))
            }
            "tablespace" => (
                AclClass::Tablespace,
                built_in(kind, system_views::tablespace_oids(), object)?.map(Securable::Tablespace),
            ),
            "parameter" => (AclClass::Parameter, Some(Securable::Parameter(text(object).to_ascii_lowercase()))),
            // There are no foreign-data wrappers and no servers. Their only privilege is USAGE, like a language's.
            _ => (
                AclClass::Language,
                built_in(&kind.replacen('_', "-", 1).replace('_', " "), std::iter::empty(), object)?.and(None),
            ),
        })
    }

    /// An index has the privileges of its table here. In PostgreSQL only its owner has any.
    fn relation_securable(&self, object: &Datum, wants_sequence: bool) -> SqlResult<Option<Securable>> {
        let relation = self.local(resolve(object, |name| self.relation(name))?).unwrap_or_default();
        let of_index = || self.catalog.index(relation).map(|(table, index)| (table, &index.name));
        match self.catalog.table(relation).map(|table| (table, &table.name)).or_else(of_index) {
            Some((table, name)) if wants_sequence && table.acl_class() != AclClass::Sequence => {
                Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a sequence")))
            }
            found => Ok(found.map(|(table, _)| Securable::Relation(table.oid))),
        }
    }
}

/// `column` is a name or an attribute number. Returns `None` for an unknown number.
fn column_of(table: &Table, column: &Datum) -> SqlResult<Option<ColumnId>> {
    let system = SystemColumn::ALL.into_iter().filter(|_| table.has_system_columns()).map(SystemColumn::id);
    let mut columns = table.visible_columns().map(|column| column.id).chain(system);
    let Datum::Text(name) = column else {
        return Ok(columns.find(|id| i64::from(table.attnum_of(*id)) == integer(column)));
    };
    columns.find(|id| table.column_name(*id) == &**name).map(Some).ok_or_else(|| {
        SqlError::new(
            sqlstate::UNDEFINED_COLUMN,
            format!("column \"{name}\" of relation \"{}\" does not exist", table.name),
        )
    })
}
