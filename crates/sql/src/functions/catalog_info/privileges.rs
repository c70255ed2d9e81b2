//! `has_table_privilege` and its relatives, and `pg_has_role`.
//!
//! Privileges on objects are not enforced, so every role has every privilege on every object that exists. As in
//! PostgreSQL, an unknown name is an error and an unknown OID gives NULL.

use catalog::{RelationKind, SystemColumn};
use expr::{Datum, EvalContext, EvalError, EvalResult, Oid, SqlType};

use super::present;
use crate::functions::{Functions, integer, oid, text};
use crate::system_views;

const GRANT_OPTION: &str = " WITH GRANT OPTION";

/// The privileges that can be granted on a kind of object.
fn privileges_on(kind: &str) -> &'static [&'static str] {
    match kind {
        "table" => &["SELECT", "INSERT", "UPDATE", "DELETE", "TRUNCATE", "REFERENCES", "TRIGGER", "RULE"],
        "column" | "any_column" => &["SELECT", "INSERT", "UPDATE", "REFERENCES"],
        "sequence" => &["USAGE", "SELECT", "UPDATE"],
        "database" => &["CREATE", "TEMPORARY", "TEMP", "CONNECT"],
        "schema" => &["CREATE", "USAGE"],
        "function" => &["EXECUTE"],
        "tablespace" => &["CREATE"],
        "parameter" => &["SET", "ALTER SYSTEM"],
        _ => &["USAGE"],
    }
}

/// Splits a list of privileges. Each comes with whether one of the `options` follows it.
fn parse_privileges(list: &str, known: &[&'static str], options: &[&str]) -> EvalResult<Vec<(&'static str, bool)>> {
    let parse = |item: &str| {
        let item = item.trim();
        let upper = item.to_ascii_uppercase();
        let bare = options.iter().find_map(|option| upper.strip_suffix(option));
        match known.iter().find(|name| **name == bare.unwrap_or(&upper)) {
            Some(name) => Ok((*name, bare.is_some())),
            None => Err(EvalError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("unrecognized privilege type: \"{item}\""),
            )),
        }
    };
    list.split(',').map(parse).collect()
}

fn undefined(kind: &str, name: &str) -> EvalError {
    EvalError::new(sqlstate::UNDEFINED_OBJECT, format!("{kind} \"{name}\" does not exist"))
}

/// True if `object`, a name or an OID, is one of the built-in objects of its kind.
fn is_built_in(kind: &str, mut all: impl Iterator<Item = (Oid, &'static str)>, object: &Datum) -> EvalResult<bool> {
    match object {
        Datum::Text(name) => {
            all.find(|(_, known)| *known == &**name).map(|_| true).ok_or_else(|| undefined(kind, name))
        }
        _ => Ok(all.any(|(known, _)| known.0 == oid(object))),
    }
}

/// The OID of an object that is given by name or by OID.
fn resolve(object: &Datum, by_name: impl FnOnce(&str) -> EvalResult<Oid>) -> EvalResult<Oid> {
    match object {
        Datum::Text(name) => by_name(name),
        _ => Ok(Oid(oid(object))),
    }
}

impl Functions {
    /// `has_KIND_privilege([role,] object, [column,] privileges)`; `None` if `source` is another function.
    pub(crate) fn has_privilege(&self, source: &str, args: &[&Datum]) -> EvalResult<Option<Datum>> {
        let Some((kind, _)) = source.strip_prefix("has_").and_then(|rest| rest.split_once("_privilege")) else {
            return Ok(None);
        };
        let (role, args) = args.split_at(args.len() - if kind == "column" { 3 } else { 2 });
        let role_exists = match role.first() {
            Some(role) if text(role) != "public" => self.catalog.role_by_oid(self.role_oid(role)?).is_some(),
            _ => true,
        };
        let exists = match kind {
            "column" => self.column_exists(args[0], args[1])?,
            _ => self.object_exists(kind, args[0])?,
        };
        let privileges = parse_privileges(text(args[args.len() - 1]), privileges_on(kind), &[GRANT_OPTION])?;
        // RULE is an obsolete privilege that no role has.
        let is_held = role_exists && privileges.iter().any(|(name, _)| *name != "RULE");
        Ok(Some(present(exists.then_some(is_held), Datum::Bool)))
    }

    /// `acldefault`: the privileges that PUBLIC and the owner have on a new object of a kind.
    pub(super) fn default_privileges(&self, kind: &str, owner: Oid) -> EvalResult<Datum> {
        let (public, owners) = match kind {
            "c" => ("", ""),
            "r" => ("", "arwdDxt"),
            "s" => ("", "rwU"),
            "d" => ("Tc", "CTc"),
            "f" => ("X", "X"),
            "l" | "T" => ("U", "U"),
            "L" => ("", "rw"),
            "n" => ("", "UC"),
            "t" => ("", "C"),
            "F" | "S" => ("", "U"),
            "p" => ("", "sA"),
            _ => {
                return Err(EvalError::new(
                    sqlstate::INTERNAL_ERROR,
                    format!("unrecognized objtype abbreviation: {kind}"),
                ));
            }
        };
        let role = self
            .catalog
            .role_by_oid(owner)
            .map_or_else(|| owner.to_string(), |role| system_views::acl_name(&role.name));
        let granted = [("", public), (role.as_str(), owners)].into_iter().filter(|(_, rights)| !rights.is_empty());
        Ok(Datum::array(
            SqlType::ACLITEM,
            granted.map(|(to, rights)| Datum::text(format!("{to}={rights}/{role}"))).collect(),
        ))
    }

    /// `pg_has_role([member,] group, privileges)`.
    pub(crate) fn has_role(&self, args: &[&Datum]) -> EvalResult<Datum> {
        let (member, args) = args.split_at(args.len() - 2);
        let member = member.first().map_or_else(|| Ok(self.state.role().oid), |member| self.role_oid(member))?;
        let group = self.role_oid(args[0])?;
        let wanted = parse_privileges(text(args[1]), &["MEMBER", "USAGE"], &[GRANT_OPTION, " WITH ADMIN OPTION"])?;
        let holds = |(privilege, admin): &(&str, bool)| {
            let roles = self.roles_of(member, *privilege == "USAGE" && !admin);
            if !admin {
                return roles.contains(&group);
            }
            let mut memberships =
                roles.iter().filter_map(|role| self.catalog.role_by_oid(*role)).flat_map(|role| &role.member_of);
            memberships.any(|membership| membership.role == group && membership.admin)
        };
        let is_superuser = self.catalog.role_by_oid(member).is_some_and(|role| role.superuser);
        Ok(Datum::Bool(is_superuser || wanted.iter().any(holds)))
    }

    /// A role and all roles that it is a member of. With `inherited`, only those whose privileges it inherits.
    fn roles_of(&self, role: Oid, inherited: bool) -> Vec<Oid> {
        let mut roles = vec![role];
        let mut next = 0;
        while let Some(member) = roles.get(next).copied() {
            next += 1;
            let Some(member) = self.catalog.role_by_oid(member).filter(|role| role.inherit || !inherited) else {
                continue;
            };
            for membership in &member.member_of {
                if !roles.contains(&membership.role) {
                    roles.push(membership.role);
                }
            }
        }
        roles
    }

    fn role_oid(&self, role: &Datum) -> EvalResult<Oid> {
        resolve(role, |name| self.catalog.role(name).map(|role| role.oid).ok_or_else(|| undefined("role", name)))
    }

    fn object_exists(&self, kind: &str, object: &Datum) -> EvalResult<bool> {
        let catalog = &self.catalog;
        let parse = |ty: SqlType| {
            resolve(object, |name| Ok(Oid(oid(&Datum::parse(name, ty, &EvalContext::new(&self.active.eval, self))?))))
        };
        Ok(match kind {
            "table" | "any_column" | "sequence" => {
                let relation = resolve(object, |name| self.relation(name))?;
                let table = catalog.table(relation);
                let name =
                    table.map(|table| &table.name).or_else(|| catalog.index(relation).map(|(_, index)| &index.name));
                let is_sequence = table.is_some_and(|table| matches!(table.kind, RelationKind::Sequence(_)));
                if let Some(name) = name.filter(|_| kind == "sequence" && !is_sequence) {
                    return Err(EvalError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a sequence")));
                }
                name.is_some()
            }
            "database" => catalog.database_by_oid(resolve(object, |name| self.database(name))?).is_some(),
            "schema" => catalog.schema_by_oid(resolve(object, |name| self.schema(name))?).is_some(),
            "function" => self.deparser().function_name(parse(SqlType::REGPROCEDURE)?).is_some(),
            "type" => catalog.type_identity(self.path().database, parse(SqlType::REGTYPE)?).is_some(),
            "language" => is_built_in(kind, system_views::language_oids(), object)?,
            "tablespace" => is_built_in(kind, system_views::tablespace_oids(), object)?,
            "foreign_data_wrapper" => is_built_in("foreign-data wrapper", std::iter::empty(), object)?,
            "server" => is_built_in(kind, std::iter::empty(), object)?,
            // Privileges can be granted on a parameter that does not exist yet.
            _ => true,
        })
    }

    /// `column` is a name or an attribute number.
    fn column_exists(&self, table: &Datum, column: &Datum) -> EvalResult<bool> {
        let Some(table) = self.catalog.table(resolve(table, |name| self.relation(name))?) else { return Ok(false) };
        let Datum::Text(name) = column else {
            let attnum = integer(column);
            let is_system =
                table.has_system_columns() && (i64::from(SystemColumn::TableOid.attnum())..0).contains(&attnum);
            return Ok(is_system || table.visible_columns().any(|column| i64::from(column.attnum) == attnum));
        };
        if table.column_named(name).is_some() || table.has_system_columns() && SystemColumn::named(name).is_some() {
            return Ok(true);
        }
        Err(EvalError::new(
            sqlstate::UNDEFINED_COLUMN,
            format!("column \"{name}\" of relation \"{}\" does not exist", table.name),
        ))
    }
}
