//! `has_table_privilege` and its relatives, `pg_has_role`, `acldefault` and `row_security_active`.
//!
//! As in PostgreSQL, an unknown name is an error and an unknown OID gives NULL.

use catalog::{AclClass, ColumnId, PUBLIC_ROLE, Principal, Privileges, Securable, SystemColumn, Table};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Oid, SqlType};

use super::present;
use crate::Functions;
use crate::table::{Entry, Immediate, Leading, NameOr, immediate};

/// A role or another object.
type Object<'a> = NameOr<'a, Oid>;

/// What a function of the family `has_table_privilege` examines.
#[derive(Clone, Copy)]
enum Target<'a> {
    Table,
    Column(NameOr<'a, i64>),
    AnyColumn,
    Sequence,
    Database,
    Schema,
    Function,
    Type,
    Language,
    Tablespace,
    Parameter,
    /// A foreign-data wrapper or a server, of which there are none.
    Foreign(&'static str),
}

macro_rules! has_privilege {
    ($source:literal, $target:expr) => {
        immediate!($source, |session; role: Leading<Object<'_>, 2>, object: Object<'_>, wanted: &str| {
            session.has_privilege(role.0, $target, object, wanted)
        })
    };
}

pub(crate) const FUNCTIONS: &[Entry<Immediate>] = &[
    has_privilege!("has_table_privilege_*", Target::Table),
    has_privilege!("has_any_column_privilege_*", Target::AnyColumn),
    has_privilege!("has_sequence_privilege_*", Target::Sequence),
    has_privilege!("has_database_privilege_*", Target::Database),
    has_privilege!("has_schema_privilege_*", Target::Schema),
    has_privilege!("has_function_privilege_*", Target::Function),
    has_privilege!("has_type_privilege_*", Target::Type),
    has_privilege!("has_language_privilege_*", Target::Language),
    has_privilege!("has_tablespace_privilege_*", Target::Tablespace),
    has_privilege!("has_parameter_privilege_*", Target::Parameter),
    has_privilege!("has_foreign_data_wrapper_privilege_*", Target::Foreign("foreign-data wrapper")),
    has_privilege!("has_server_privilege_*", Target::Foreign("server")),
    immediate!("has_column_privilege_*", |session;
        role: Leading<Object<'_>, 3>, table: Object<'_>, column: NameOr<'_, i64>, wanted: &str
    | session.has_privilege(role.0, Target::Column(column), table, wanted)),
    immediate!("pg_has_role_*", |session; member: Leading<Object<'_>, 2>, group: Object<'_>, wanted: &str| {
        session.has_role(member.0, group, wanted)
    }),
    immediate!("acldefault_sql", |session; kind: &str, owner: Oid| session.default_privileges(kind, owner)),
    immediate!("pg_get_acl", |session; class: Oid, object: Oid, attnum: i64| {
        session.acl(session.object_in(class), session.object_in(object), attnum)
    }),
    immediate!("row_security_active*", |session; table: Object<'_>| session.is_row_security_active(table)),
];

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
    SqlError::invalid_parameter(format!("unrecognized privilege type: \"{}\"", item.trim()))
}

fn undefined(kind: &str, name: &str) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("{kind} \"{name}\" does not exist"))
}

/// One of the built-in objects of a kind, by its name or its OID.
fn built_in(
    kind: &str,
    mut all: impl Iterator<Item = (Oid, &'static str)>,
    object: Object<'_>,
) -> SqlResult<Option<Oid>> {
    match object {
        NameOr::Name(name) => {
            all.find(|(_, known)| *known == name).map(|(oid, _)| Some(oid)).ok_or_else(|| undefined(kind, name))
        }
        NameOr::Id(oid) => Ok(all.map(|(known, _)| known).find(|known| *known == oid)),
    }
}

/// The OID of an object that is given by name or by OID.
fn resolve(object: Object<'_>, by_name: impl FnOnce(&str) -> SqlResult<Oid>) -> SqlResult<Oid> {
    match object {
        NameOr::Name(name) => by_name(name),
        NameOr::Id(oid) => Ok(oid),
    }
}

impl Functions {
    fn has_privilege(
        &self,
        role: Option<Object<'_>>,
        target: Target<'_>,
        given: Object<'_>,
        wanted: &str,
    ) -> SqlResult<Datum> {
        let principal = self.grantee(role)?;
        let (class, object) = self.securable(target, given)?;
        let object = object.filter(|_| !matches!(given, NameOr::Id(oid) if self.local(oid).is_none()));
        let table = match object {
            Some(Securable::Relation(oid)) if class == AclClass::Column => self.catalog.table(oid),
            _ => None,
        };
        let columns: Option<Vec<ColumnId>> = match (table, target) {
            (Some(table), Target::Column(column)) => column_of(table, column)?.map(|column| vec![column]),
            (None, Target::Column(_)) => None,
            (Some(table), _) => Some(table.granted_columns().map(|(column, _)| column).collect()),
            (None, _) => Some(Vec::new()),
        };
        let wanted = Wanted::parse(wanted, class)?;
        let holds = object.zip(columns).map(|(object, columns)| {
            let on_column = |column: &ColumnId| {
                table.is_some_and(|it| wanted.is_among(principal.granted_by(it.column_acl(*column))))
            };
            let is_everything = principal.is_superuser() && !(wanted.held | wanted.grantable).is_empty();
            is_everything
                || wanted.is_among((principal.privileges(&object), principal.grant_options(&object)))
                || columns.iter().any(on_column)
        });
        Ok(present(holds, Datum::Bool))
    }

    /// Like [`Functions::principal_named`], but the name `public` stands for PUBLIC.
    fn grantee(&self, role: Option<Object<'_>>) -> SqlResult<Principal<'_>> {
        self.principal_named(
            role.map(|role| if role == NameOr::Name("public") { NameOr::Id(PUBLIC_ROLE) } else { role }),
        )
    }

    /// The role in an optional first argument, or else the current one.
    fn principal_named(&self, role: Option<Object<'_>>) -> SqlResult<Principal<'_>> {
        let role = role.map_or_else(|| Ok(self.state.role().oid), |role| self.role_oid(role))?;
        Ok(self.catalog.principal(self.state.database.oid, role))
    }

    /// `acldefault`: the privileges that PUBLIC and the owner have on a new object of a kind.
    fn default_privileges(&self, kind: &str, owner: Oid) -> SqlResult<Datum> {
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
        Ok(system_views::acl_array_in(self.path().version, &self.catalog, &items))
    }

    /// `pg_has_role([member,] group, privileges)`.
    fn has_role(&self, member: Option<Object<'_>>, group: Object<'_>, wanted: &str) -> SqlResult<Datum> {
        let (member, group) = (self.principal_named(member)?, self.role_oid(group)?);
        let mut holds = false;
        for item in wanted.split(',') {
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
    fn acl(&self, class: Oid, object: Oid, attnum: i64) -> Option<Datum> {
        let catalog = &self.catalog;
        let object = match catalog.table(class)?.name.as_str() {
            "pg_class" if attnum != 0 => {
                let table = catalog.table(object)?;
                let items = table.column_acl(column_of(table, NameOr::Id(attnum)).ok()??);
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
        Some(system_views::acl_array_in(self.path().version, catalog, &protection.shown()?))
    }

    /// `row_security_active(table)`.
    fn is_row_security_active(&self, table: Object<'_>) -> SqlResult<Datum> {
        let table = self.catalog.table(resolve(table, |name| self.relation(name))?);
        let table = table.filter(|table| self.local(table.oid).is_some());
        Ok(Datum::Bool(table.is_some_and(|table| self.principal().is_subject_to_policies(table))))
    }

    /// `has_largeobject_privilege`. `is_unchecked` is the setting `lo_compat_privileges`.
    pub fn has_large_object_privilege(
        &self,
        role: Option<NameOr<'_, Oid>>,
        object: Option<&catalog::LargeObject>,
        wanted: &str,
        is_unchecked: bool,
    ) -> SqlResult<Datum> {
        let principal = self.grantee(role)?;
        let wanted = Wanted::parse(wanted, AclClass::LargeObject)?;
        let Some(object) = object else { return Ok(Datum::Null) };
        let (held, grantable) = principal.granted_by(&object.items());
        let grantable = if principal.has_privileges_of(object.owner) { Privileges::EVERY } else { grantable };
        Ok(Datum::Bool(is_unchecked || principal.is_superuser() || wanted.is_among((held, grantable))))
    }

    fn role_oid(&self, role: Object<'_>) -> SqlResult<Oid> {
        resolve(role, |name| self.catalog.role(name).map(|role| role.oid).ok_or_else(|| undefined("role", name)))
    }

    /// The class of the privileges that the function takes, and its object; `None` for an unknown OID.
    fn securable(&self, target: Target<'_>, object: Object<'_>) -> SqlResult<(AclClass, Option<Securable>)> {
        let catalog = &self.catalog;
        let parse = |ty: SqlType| resolve(object, |name| self.parse_oid(ty, name));
        Ok(match target {
            Target::Table => (AclClass::Table, self.relation_securable(object, false)?),
            Target::Column(_) | Target::AnyColumn => (AclClass::Column, self.relation_securable(object, false)?),
            Target::Sequence => (AclClass::Sequence, self.relation_securable(object, true)?),
            Target::Database => {
                let database = catalog.database_by_oid(resolve(object, |name| self.database(name))?);
                (AclClass::Database, database.map(|database| Securable::Database(database.oid)))
            }
            Target::Schema => {
                let schema = catalog.schema_by_oid(resolve(object, |name| self.schema(name))?);
                (AclClass::Schema, schema.map(|schema| Securable::Schema(schema.oid)))
            }
            Target::Function => {
                let function = parse(SqlType::REGPROCEDURE)?;
                (AclClass::Routine, self.deparser().function_name(function).map(|_| Securable::Routine(function)))
            }
            Target::Type => {
                let ty = parse(SqlType::REGTYPE)?;
                (AclClass::Type, catalog.type_identity(self.state.database.oid, ty).map(|_| Securable::Type(ty)))
            }
            Target::Language => (
                AclClass::Language,
                built_in("language", system_views::language_oids(), object)?.map(Securable::Language),
            ),
            Target::Tablespace => (
                AclClass::Tablespace,
                built_in("tablespace", system_views::tablespace_oids(), object)?.map(Securable::Tablespace),
            ),
            Target::Parameter => (
                AclClass::Parameter,
                match object {
                    NameOr::Name(name) => Some(Securable::Parameter(name.to_ascii_lowercase())),
                    NameOr::Id(_) => None,
                },
            ),
            // Their only privilege is USAGE, like a language's.
            Target::Foreign(kind) => (AclClass::Language, built_in(kind, std::iter::empty(), object)?.and(None)),
        })
    }

    /// An index has the privileges of its table here. In PostgreSQL only its owner has any.
    fn relation_securable(&self, object: Object<'_>, wants_sequence: bool) -> SqlResult<Option<Securable>> {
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
fn column_of(table: &Table, column: NameOr<'_, i64>) -> SqlResult<Option<ColumnId>> {
    let system = SystemColumn::ALL.into_iter().filter(|_| table.has_system_columns()).map(SystemColumn::id);
    let mut columns = table.visible_columns().map(|column| column.id).chain(system);
    let name = match column {
        NameOr::Name(name) => name,
        NameOr::Id(attnum) => return Ok(columns.find(|id| i64::from(table.attnum_of(*id)) == attnum)),
    };
    columns.find(|id| table.column_name(*id) == name).map(Some).ok_or_else(|| {
        SqlError::new(
            sqlstate::UNDEFINED_COLUMN,
            format!("column \"{name}\" of relation \"{}\" does not exist", table.name),
        )
    })
}
