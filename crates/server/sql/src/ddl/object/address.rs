//! Finds the object that a DROP, ALTER or COMMENT names. Databases and roles are not objects in this sense.

use std::sync::Arc;

use catalog::{ObjectId, RelationKind, SqlError, SqlResult, Table, TableDescriptor, TypeDescriptor, builtin};
use expr::{Oid, SqlType};
use syntax::ast::{Name, ObjectKind, ObjectName, ObjectReference};

use crate::ddl::editor::lookup;
use crate::ddl::object::cascade;
use crate::ddl::routine::{cast, operator, signature};
use crate::ddl::table::columns;
use crate::ddl::user_type::domain;
use crate::ddl::{Editor, access, collation, command, extension, trigger};

pub fn resolve(editor: &Editor<'_>, object: &ObjectReference) -> SqlResult<ObjectId> {
    let name = &object.name;
    let member = object.member.as_ref().map_or("", Name::as_str);
    match object.kind {
        ObjectKind::Table
        | ObjectKind::View
        | ObjectKind::MaterializedView
        | ObjectKind::Sequence
        | ObjectKind::ForeignTable => relation(editor, object.kind, name).map(|table| ObjectId::Relation(table.oid)),
        ObjectKind::Index => index(editor, name),
        ObjectKind::Column | ObjectKind::Attribute => {
            let table = editor.user_relation(name)?;
            Ok(ObjectId::Column { table: table.oid, column: columns::named(&table, member)?.id })
        }
        ObjectKind::Constraint => {
            let table = editor.user_relation(name)?;
            let Some((constraint, _)) = table.constraints().find(|(_, name)| *name == member) else {
                let message = format!("constraint \"{member}\" for table \"{}\" does not exist", table.name);
                return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message));
            };
            Ok(ObjectId::Constraint { table: table.oid, constraint })
        }
        ObjectKind::Trigger => {
            let table = editor.user_relation(name)?;
            Ok(ObjectId::Trigger { table: table.oid, trigger: trigger::named(&table, member)?.oid })
        }
        ObjectKind::Policy => access::policy::resolve(editor, name, member),
        ObjectKind::Schema => editor.schema_named(name.name.as_str()).map(ObjectId::Schema),
        ObjectKind::Extension => {
            extension::named(editor, name.name.as_str()).map(|found| ObjectId::Extension(found.oid))
        }
        ObjectKind::Type | ObjectKind::Domain => user_type(editor, object.kind, name),
        ObjectKind::DomainConstraint => {
            let ty = domain::named(editor, name)?;
            let Some(check) = ty.domain().and_then(|domain| domain.checks.iter().find(|check| check.name == member))
            else {
                let message = format!("constraint \"{member}\" for domain {} does not exist", editor.type_name(ty.oid));
                return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message));
            };
            Ok(ObjectId::DomainConstraint { domain: ty.oid, constraint: check.oid })
        }
        ObjectKind::Function | ObjectKind::Procedure | ObjectKind::Routine | ObjectKind::Aggregate => {
            signature::user_routine(editor, object).map(|routine| ObjectId::Routine(routine.oid))
        }
        ObjectKind::Operator => operator::resolve(editor, object).map(ObjectId::Operator),
        ObjectKind::Cast => cast::resolve(editor, object).map(ObjectId::Cast),
        ObjectKind::Collation => collation::named(editor, name).map(|found| ObjectId::Collation(found.oid)),
        ObjectKind::Publication => {
            let found = editor.catalog.require_publication(editor.database(), name.name.as_str());
            found.map(|publication| ObjectId::Publication(publication.oid))
        }
        ObjectKind::Subscription => match editor.catalog.subscription(editor.database(), name.name.as_str()) {
            Some(subscription) => Ok(ObjectId::Subscription(subscription.oid)),
            None => Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("subscription \"{name}\" does not exist"))),
        },
        // No object of the remaining kinds can be created.
        kind => {
            let kind = command::keywords(kind).to_lowercase();
            Err(match object.member {
                Some(_) => SqlError::new(
                    sqlstate::UNDEFINED_OBJECT,
                    format!("{kind} \"{member}\" for relation \"{name}\" does not exist"),
                ),
                None => SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("{kind} \"{name}\" does not exist")),
            })
        }
    }
}

/// The object of an ALTER. ALTER TABLE and ALTER INDEX accept a relation of any kind, as in PostgreSQL.
pub fn resolve_for_alter(
    editor: &Editor<'_>,
    object: &ObjectReference,
    if_exists: bool,
) -> SqlResult<Option<ObjectId>> {
    let is_lenient = matches!(object.kind, ObjectKind::Table | ObjectKind::Index);
    if is_lenient && let Some((table, index)) = editor.find_index(&object.name)? {
        return Ok(Some(ObjectId::Index { table: table.oid, index }));
    }
    if is_lenient || if_exists {
        let Some(table) = editor.relation_or_skip(&object.name, if_exists)? else { return Ok(None) };
        if is_lenient {
            return check_not_composite(&table).map(|()| Some(ObjectId::Relation(table.oid)));
        }
    }
    resolve(editor, object).map(Some).map_err(in_terms_of_alter)
}

/// An object that cannot be dropped on its own, because it is built in or a part of another, cannot be altered either.
pub fn in_terms_of_alter(error: SqlError) -> SqlError {
    match error.0.message.strip_prefix("cannot drop ") {
        Some(rest) => SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot alter {rest}")),
        None => error,
    }
}

fn check_not_composite(relation: &TableDescriptor) -> SqlResult<()> {
    if relation.kind == RelationKind::Composite {
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" is a composite type", relation.name))
            .with_hint("Use ALTER TYPE instead."));
    }
    Ok(())
}

/// The kind under which statements name a relation.
pub fn kind_of(relation: &TableDescriptor) -> ObjectKind {
    match relation.kind {
        RelationKind::Table { .. } | RelationKind::Partitioned(_) | RelationKind::Virtual => ObjectKind::Table,
        RelationKind::View { .. } => ObjectKind::View,
        RelationKind::MaterializedView { .. } => ObjectKind::MaterializedView,
        RelationKind::Sequence(_) => ObjectKind::Sequence,
        RelationKind::Composite => ObjectKind::Type,
    }
}

/// `"v" is not a table`.
pub fn is_not(name: &str, wanted: ObjectKind) -> SqlError {
    let article = if wanted == ObjectKind::Index { "an" } else { "a" };
    SqlError::new(
        sqlstate::WRONG_OBJECT_TYPE,
        format!("\"{name}\" is not {article} {}", command::keywords(wanted).to_lowercase()),
    )
}

pub fn relation(editor: &Editor<'_>, kind: ObjectKind, name: &ObjectName) -> SqlResult<Table> {
    if editor.find_index(name)?.is_some() {
        return Err(is_not(name.name.as_str(), kind));
    }
    let table = editor.user_relation(name)?;
    if kind_of(&table) == kind { Ok(table) } else { Err(is_not(&table.name, kind)) }
}

fn index(editor: &Editor<'_>, name: &ObjectName) -> SqlResult<ObjectId> {
    match editor.find_index(name)? {
        Some((table, index)) => Ok(ObjectId::Index { table: table.oid, index }),
        None => Err(is_not(&editor.relation(name)?.name, ObjectKind::Index)),
    }
}

/// The OID of any type.
pub fn type_named(editor: &Editor<'_>, name: &ObjectName) -> SqlResult<Oid> {
    let found = editor.catalog.resolve_type(&editor.path, editor.qualifier(name)?, name.name.as_str());
    found.ok_or_else(|| {
        SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("type \"{}\" does not exist", lookup::shown(name)))
    })
}

/// The descriptor of an enum, domain or range that a user created. The domains of `information_schema` are built in.
pub fn created_type(editor: &Editor<'_>, oid: Oid) -> Option<Arc<TypeDescriptor>> {
    editor.catalog.user_type(oid).filter(|ty| !builtin::is_builtin_schema(ty.schema)).cloned()
}

/// A type that CREATE TYPE or CREATE DOMAIN made. Array types and row types belong to another object.
fn user_type(editor: &Editor<'_>, kind: ObjectKind, name: &ObjectName) -> SqlResult<ObjectId> {
    let ty = SqlType::from(type_named(editor, name)?);
    if kind == ObjectKind::Domain && !ty.is_domain() {
        return Err(is_not(&lookup::shown(name), kind));
    }
    let shown = editor.type_name(ty.oid);
    let is_created = |object: &ObjectId| !matches!(*object, ObjectId::Type(oid) if created_type(editor, oid).is_none());
    let Some(object) = ObjectId::of_type(ty.oid).filter(is_created) else {
        let message = format!("cannot drop type {shown} because it is required by the database system");
        return Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message));
    };
    let is_its_own = match object {
        ObjectId::Relation(oid) => ty.is_composite() && editor.table(oid).kind == RelationKind::Composite,
        _ => object.oid() == ty.oid,
    };
    if is_its_own { Ok(object) } else { Err(cascade::required_by(&format!("type {shown}"), &editor.describe(object))) }
}
