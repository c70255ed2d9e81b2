//! Finds the object that a DROP, ALTER or COMMENT names. Databases and roles are not objects in this sense.

use catalog::{ObjectId, RelationKind, TableDescriptor, builtin};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{Name, ObjectKind, ObjectName, ObjectReference};
use types::SqlType;

use crate::editor::{kinds, lookup};
use crate::relation::{columns, triggers};
use crate::removal::cascade;
use crate::routine::{cast, operator, signature};
use crate::user_type::domain;
use crate::{Editor, collation, command, event_trigger, extension, policy, statistics, text_search};

/// The OID of a language or of the extension `plpgsql`. These have no descriptor, and the same OID in every database.
pub fn built_in(object: &ObjectReference) -> Option<i16> {
    let oid = match (object.kind, object.name.name.as_str()) {
        (ObjectKind::Language, name) => builtin::LANGUAGES.iter().find(|(_, known)| *known == name)?.0,
        (ObjectKind::Extension, extension::PLPGSQL) => extension::PLPGSQL_OID,
        _ => return None,
    };
    i16::try_from(oid.0).ok()
}

pub fn resolve(editor: &Editor<'_>, object: &ObjectReference) -> SqlResult<ObjectId> {
    let name = &object.name;
    let member = object.member.as_ref().map_or("", Name::as_str);
    match object.kind {
        ObjectKind::Table
        | ObjectKind::View
        | ObjectKind::MaterializedView
        | ObjectKind::Sequence
        | ObjectKind::ForeignTable => {
            kinds::relation(editor, object.kind, name).map(|table| ObjectId::Relation(table.oid))
        }
        ObjectKind::Index => index(editor, name),
        ObjectKind::Column | ObjectKind::Attribute => {
            let table = editor.lookup().user_relation(name)?;
            Ok(ObjectId::Column { table: table.oid, column: columns::named(&table, member)?.id })
        }
        ObjectKind::Constraint => {
            let table = editor.lookup().user_relation(name)?;
            let Some((constraint, _)) = table.constraints().find(|(_, name)| *name == member) else {
                let message = format!("constraint \"{member}\" for table \"{}\" does not exist", table.name);
                return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message));
            };
            Ok(ObjectId::Constraint { table: table.oid, constraint })
        }
        ObjectKind::Trigger => {
            let table = editor.lookup().user_relation(name)?;
            Ok(ObjectId::Trigger { table: table.oid, trigger: triggers::named(&table, member)?.oid })
        }
        ObjectKind::Policy => policy::resolve(editor, name, member),
        ObjectKind::Schema => editor.lookup().schema_named(name.name.as_str()).map(ObjectId::Schema),
        ObjectKind::Extension => {
            extension::named(editor, name.name.as_str()).map(|found| ObjectId::Extension(found.oid))
        }
        ObjectKind::Type | ObjectKind::Domain => user_type(editor, object.kind, name),
        ObjectKind::DomainConstraint => {
            let ty = domain::named(editor, name)?;
            let Some(check) = ty.domain().and_then(|domain| domain.checks.iter().find(|check| check.name == member))
            else {
                let message =
                    format!("constraint \"{member}\" for domain {} does not exist", editor.lookup().type_name(ty.oid));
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
        ObjectKind::Statistics => statistics::named(editor, name).map(|found| ObjectId::Statistics(found.oid)),
        ObjectKind::EventTrigger => event_trigger::named(editor, name).map(|found| ObjectId::EventTrigger(found.oid)),
        ObjectKind::TextSearchConfiguration | ObjectKind::TextSearchDictionary => {
            text_search::resolve(editor, object).map(|found| ObjectId::TextSearch(found.oid))
        }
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
    if is_lenient && let Some((table, index)) = editor.lookup().find_index(&object.name)? {
        return Ok(Some(ObjectId::Index { table: table.oid, index }));
    }
    if is_lenient || if_exists {
        let Some(table) = kinds::relation_or_skip(editor, &object.name, if_exists)? else { return Ok(None) };
        if is_lenient {
            return check_not_composite(&table).map(|()| Some(ObjectId::Relation(table.oid)));
        }
    }
    resolve(editor, object).map(Some).map_err(kinds::in_terms_of_alter)
}

fn check_not_composite(relation: &TableDescriptor) -> SqlResult<()> {
    if relation.kind == RelationKind::Composite {
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" is a composite type", relation.name))
            .with_hint("Use ALTER TYPE instead."));
    }
    Ok(())
}

fn index(editor: &Editor<'_>, name: &ObjectName) -> SqlResult<ObjectId> {
    match editor.lookup().find_index(name)? {
        Some((table, index)) => Ok(ObjectId::Index { table: table.oid, index }),
        None => Err(kinds::is_not(&editor.lookup().relation(name)?.name, ObjectKind::Index)),
    }
}

/// A type that CREATE TYPE or CREATE DOMAIN made. Array types and row types belong to another object.
fn user_type(editor: &Editor<'_>, kind: ObjectKind, name: &ObjectName) -> SqlResult<ObjectId> {
    let ty = SqlType::from(kinds::type_named(editor, name)?);
    if kind == ObjectKind::Domain && !ty.is_domain() {
        return Err(kinds::is_not(&lookup::shown(name), kind));
    }
    let shown = editor.lookup().type_name(ty.oid);
    let is_created =
        |object: &ObjectId| !matches!(*object, ObjectId::Type(oid) if kinds::created_type(editor, oid).is_none());
    let Some(object) = ObjectId::of_type(ty.oid).filter(is_created) else {
        let message = format!("cannot drop type {shown} because it is required by the database system");
        return Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message));
    };
    let is_its_own = match object {
        ObjectId::Relation(oid) => ty.is_composite() && editor.table(oid).kind == RelationKind::Composite,
        _ => object.oid() == ty.oid,
    };
    if is_its_own {
        Ok(object)
    } else {
        Err(cascade::required_by(&format!("type {shown}"), &editor.lookup().describe(object)))
    }
}
