//! Finds the objects that a GRANT or REVOKE names.

use catalog::{AclClass, ObjectId, RoutineKind, Securable};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{GrantObjects, ObjectKind, ObjectName};
use types::{Oid, SqlType};

use crate::editor::kinds;
use crate::routine::signature;
use crate::{Editor, command, database};

/// The objects, and their class as the statement names it.
pub fn resolve(editor: &Editor<'_>, objects: &GrantObjects) -> SqlResult<(AclClass, Vec<Securable>)> {
    let (class, found): (_, SqlResult<Vec<Securable>>) = match objects {
        GrantObjects::Named(kind, names) => {
            (class_of(*kind), names.iter().map(|name| named(editor, *kind, name)).collect())
        }
        GrantObjects::Routines(routines) => {
            let oid = |routine| Ok(Securable::Routine(Oid(signature::resolve(editor, routine)?.id().0)));
            (AclClass::Routine, routines.iter().map(oid).collect())
        }
        GrantObjects::AllInSchema(kind, schemas) => {
            let lists: SqlResult<Vec<_>> =
                schemas.iter().map(|schema| all_in(editor, *kind, schema.as_str())).collect();
            (class_of(*kind), lists.map(|lists| lists.concat()))
        }
        GrantObjects::Parameters(names) => {
            (AclClass::Parameter, names.iter().map(|name| parameter(editor, name)).collect())
        }
    };
    Ok((class, found?))
}

pub fn class_of(kind: ObjectKind) -> AclClass {
    match kind {
        ObjectKind::Sequence => AclClass::Sequence,
        ObjectKind::Database => AclClass::Database,
        ObjectKind::Schema => AclClass::Schema,
        ObjectKind::Function | ObjectKind::Procedure | ObjectKind::Routine => AclClass::Routine,
        ObjectKind::Type | ObjectKind::Domain => AclClass::Type,
        ObjectKind::Language => AclClass::Language,
        ObjectKind::Tablespace => AclClass::Tablespace,
        ObjectKind::LargeObject => AclClass::LargeObject,
        _ => AclClass::Table,
    }
}

fn named(editor: &Editor<'_>, kind: ObjectKind, name: &ObjectName) -> SqlResult<Securable> {
    let bare = name.name.as_str();
    let builtin = match kind {
        ObjectKind::Table | ObjectKind::Sequence => return relation(editor, kind, name),
        ObjectKind::Type | ObjectKind::Domain => return user_type(editor, kind, name),
        ObjectKind::Database => return Ok(Securable::Database(database::named(editor, bare)?.oid)),
        ObjectKind::Schema => return editor.lookup().schema_named(bare).map(Securable::Schema),
        ObjectKind::Language if matches!(bare, "c" | "internal") => {
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("language \"{bare}\" is not trusted")).with_detail(
                "GRANT and REVOKE are not allowed on untrusted languages, because only superusers can use untrusted languages.",
            ));
        }
        ObjectKind::Language => Securable::trusted_language(bare),
        ObjectKind::Tablespace => Securable::tablespace(bare),
        _ => None,
    };
    builtin.ok_or_else(|| {
        let kind = command::keywords(kind).to_lowercase();
        SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("{kind} \"{bare}\" does not exist"))
    })
}

fn relation(editor: &Editor<'_>, kind: ObjectKind, name: &ObjectName) -> SqlResult<Securable> {
    let is = |what: &str| Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" is {what}", name.name)));
    if editor.lookup().find_index(name)?.is_some() {
        return is("an index");
    }
    let table = editor.lookup().relation(name)?;
    match table.acl_class() {
        AclClass::Type => is("a composite type"),
        AclClass::Table if kind == ObjectKind::Sequence => is("not a sequence"),
        _ => Ok(Securable::Relation(table.oid)),
    }
}

fn user_type(editor: &Editor<'_>, kind: ObjectKind, name: &ObjectName) -> SqlResult<Securable> {
    let ty = SqlType::from(kinds::type_named(editor, name)?);
    let object = Securable::Type(ty.oid).canonical();
    if ty.element().is_some() && object != Securable::Type(ty.oid) {
        return Err(SqlError::new(sqlstate::INVALID_GRANT_OPERATION, "cannot set privileges of array types")
            .with_hint("Set the privileges of the element type instead."));
    }
    if kind == ObjectKind::Domain && !ty.is_domain() {
        return Err(kinds::is_not(name.name.as_str(), kind));
    }
    Ok(object)
}

fn parameter(editor: &Editor<'_>, name: &str) -> SqlResult<Securable> {
    if !editor.cx.settings.is_setting(name) && !name.contains('.') {
        return Err(SqlError::new(sqlstate::INVALID_NAME, format!("invalid parameter name \"{name}\"")));
    }
    Ok(Securable::Parameter(name.to_ascii_lowercase()))
}

fn all_in(editor: &Editor<'_>, kind: ObjectKind, schema: &str) -> SqlResult<Vec<Securable>> {
    let catalog = &editor.catalog;
    catalog.check_schema_usage(&editor.path, Some(schema))?;
    let schema = editor.lookup().schema_named(schema)?;
    if matches!(kind, ObjectKind::Table | ObjectKind::Sequence) {
        let of_kind = catalog.relations_in(schema).into_iter().filter(|table| table.acl_class() == class_of(kind));
        return Ok(of_kind.map(|it| Securable::Relation(it.oid)).collect());
    }
    if class_of(kind) != AclClass::Routine {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "ALL … IN SCHEMA applies to tables, sequences and routines"));
    }
    if schema == catalog::builtin::PG_CATALOG {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "privileges on all built-in functions at once are not supported",
        )
        .with_hint("Name the functions."));
    }
    let is_wanted = |is_procedure: bool| kind == ObjectKind::Routine || is_procedure == (kind == ObjectKind::Procedure);
    let routines = catalog.routines(editor.database()).into_iter();
    let routines = routines.filter(|it| it.schema == schema && is_wanted(it.kind == RoutineKind::Procedure));
    let extensions =
        catalog.extensions(editor.database()).into_iter().filter(|it| it.schema == schema && is_wanted(false));
    let members =
        extensions.flat_map(|it| ObjectId::members_of(&it.name)).filter(|it| matches!(it, ObjectId::Routine(_)));
    Ok(routines.map(|routine| routine.oid).chain(members.map(ObjectId::oid)).map(Securable::Routine).collect())
}
