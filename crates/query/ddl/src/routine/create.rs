//! CREATE FUNCTION and CREATE PROCEDURE.

use catalog::quote::split_name;
use catalog::{Language, RoutineDescriptor, RoutineKind};
use functions::resolve::is_polymorphic;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{CreateRoutine, Name, RoutineBody, TypeName};
use types::{Oid, SqlType, TypeCategory};

use crate::Editor;
use crate::editor::creation;
use crate::routine::{alias, attributes, parameters, signature};

pub async fn create(editor: &mut Editor<'_>, create: &CreateRoutine) -> SqlResult<()> {
    let schema = creation::schema(editor, &create.name).await?;
    let mut routine = RoutineDescriptor {
        owner: editor.cx.user,
        kind: if create.is_procedure { RoutineKind::Procedure } else { RoutineKind::Function },
        language: language(create)?,
        parameters: parameters::bind(editor, &create.parameters, create.is_procedure)?,
        returns_set: create.returns.as_ref().is_some_and(|ty| ty.setof),
        ..RoutineDescriptor::new(
            editor.cx.new_oid().await?,
            editor.database(),
            schema,
            create.name.name.as_str(),
            Oid(0),
        )
    };
    routine.result = result_type(editor, create, &routine)?;
    parameters::check_polymorphism(editor, &routine)?;
    let linked = create.language.as_ref().map(Name::as_str).filter(|name| alias::is_linked(name));
    check_pseudo_types(editor, &routine).map_err(|error| linked.map_or(error, alias::unsupported))?;
    attributes::apply(editor, &mut routine, &create.options)?;
    replace_existing(editor, &mut routine, create.or_replace)?;
    match &create.body {
        None => return Err(SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, "no function body specified")),
        Some(body) if let Some(language) = linked => {
            routine.source = alias::body(editor, &routine, language, body)?;
        }
        Some(RoutineBody::Linked { .. }) => {
            let message = format!("only one AS item needed for language \"{}\"", routine.language.name());
            return Err(SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, message));
        }
        Some(RoutineBody::Quoted(source)) => routine.source.clone_from(source),
        Some(RoutineBody::Standard(_)) if routine.language != Language::Sql => {
            return Err(SqlError::new(
                sqlstate::INVALID_FUNCTION_DEFINITION,
                "inline SQL function body only valid for language SQL",
            ));
        }
        Some(RoutineBody::Standard(text)) => {
            routine.standard_body =
                Some(editor.cx.bodies.standard_body(&editor.catalog, &editor.path, &routine, text)?);
        }
    }
    // The body is checked with the routine in the catalog, because it can call itself.
    editor.save(routine.clone());
    parameters::check_defaults(editor, &routine)?;
    check_body(editor, &routine)
}

fn language(create: &CreateRoutine) -> SqlResult<Language> {
    match create.language.as_ref().map(Name::as_str) {
        None if matches!(create.body, Some(RoutineBody::Standard(_))) => Ok(Language::Sql),
        None => Err(SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, "no language specified")),
        Some("sql") => Ok(Language::Sql),
        Some("plpgsql") => Ok(Language::PlPgSql),
        Some(name) if alias::is_linked(name) => Ok(Language::Sql),
        Some(name @ ("plperl" | "plperlu" | "plpython3u" | "pltcl" | "plv8")) => {
            Err(SqlError::not_supported(format!("language \"{name}\"")).with_hint("Use sql or plpgsql."))
        }
        Some(name) => Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("language \"{name}\" does not exist"))),
    }
}

fn result_type(editor: &Editor<'_>, create: &CreateRoutine, routine: &RoutineDescriptor) -> SqlResult<Oid> {
    let of_outputs = match routine.outputs().collect::<Vec<_>>()[..] {
        [] => create.is_procedure.then_some(SqlType::VOID.oid),
        [only] if !create.is_procedure => Some(only.ty),
        _ => Some(SqlType::RECORD.oid),
    };
    let declared = create
        .returns
        .as_ref()
        .map(|ty| editor.binder().bind_type(&TypeName { setof: false, ..ty.clone() }))
        .transpose()?;
    match (declared.map(|ty| ty.oid), of_outputs) {
        (Some(declared), Some(required)) if declared != required => Err(SqlError::new(
            sqlstate::INVALID_FUNCTION_DEFINITION,
            format!("function result type must be {} because of OUT parameters", editor.lookup().type_name(required)),
        )),
        (Some(ty), _) | (_, Some(ty)) => Ok(ty),
        (None, None) => {
            Err(SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, "function result type must be specified"))
        }
    }
}

/// Rejects the pseudo-types that the routine's language cannot handle.
fn check_pseudo_types(editor: &Editor<'_>, routine: &RoutineDescriptor) -> SqlResult<()> {
    let is_sql = routine.language == Language::Sql;
    let is_refused = |ty: Oid, allowed: &[SqlType]| {
        SqlType::from(ty).category() == TypeCategory::Pseudo && !is_polymorphic(ty) && !allowed.contains(&ty.into())
    };
    let (results, arguments): (&[SqlType], &[SqlType]) = match is_sql {
        true => (&[SqlType::RECORD, SqlType::VOID], &[]),
        false => (
            &[
                SqlType::RECORD,
                SqlType::VOID,
                SqlType::from(signature::TRIGGER_TYPE),
                SqlType::from(catalog::EVENT_TRIGGER_TYPE),
            ],
            &[SqlType::RECORD],
        ),
    };
    let (state, language) = if is_sql {
        (sqlstate::INVALID_FUNCTION_DEFINITION, "SQL")
    } else {
        (sqlstate::FEATURE_NOT_SUPPORTED, "PL/pgSQL")
    };
    let refusal = |verb: &str, ty| {
        Err(SqlError::new(state, format!("{language} functions cannot {verb} type {}", editor.lookup().type_name(ty))))
    };
    if is_refused(routine.result, results) {
        return refusal("return", routine.result);
    }
    match routine.inputs().find(|parameter| is_refused(parameter.ty, arguments)) {
        Some(parameter) => refusal(if is_sql { "have arguments of" } else { "accept" }, parameter.ty),
        None => Ok(()),
    }
}

/// Gives `routine` the OID, owner and privileges of the one that it replaces. Existing calls must remain valid.
pub fn replace_existing(editor: &Editor<'_>, routine: &mut RoutineDescriptor, or_replace: bool) -> SqlResult<()> {
    let (old, is_hidden) = (signature::existing(editor, routine), crate::extension::hides(editor, routine));
    if !or_replace && (old.is_some() || is_hidden) {
        return Err(crate::extension::duplicate_function(&routine.name));
    }
    if old.is_none() && is_hidden {
        return Err(SqlError::not_supported("replacing a function of a built-in extension"));
    }
    let Some(old) = old else { return Ok(()) };
    let (keyword, description) = match old.kind {
        RoutineKind::Function => ("FUNCTION", "a function"),
        RoutineKind::Procedure => ("PROCEDURE", "a procedure"),
        RoutineKind::Aggregate(_) => ("AGGREGATE", "an aggregate function"),
    };
    if old.function_kind() != routine.function_kind() {
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, "cannot change routine kind")
            .with_detail(format!("\"{}\" is {description}.", old.name)));
    }
    if let Some(error) = incompatibility(&old, routine) {
        let name = editor.lookup().deparser().function_signature(old.oid).unwrap_or_default();
        return Err(error.with_hint(format!("Use DROP {keyword} {name} first.")));
    }
    (routine.oid, routine.owner, routine.acl) = (old.oid, old.owner, old.acl.clone());
    Ok(())
}

fn incompatibility(old: &RoutineDescriptor, new: &RoutineDescriptor) -> Option<SqlError> {
    let changed_result =
        SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, "cannot change return type of existing function");
    if (old.result, old.returns_set) != (new.result, new.returns_set) {
        return Some(changed_result);
    }
    let outputs =
        |routine: &RoutineDescriptor| routine.outputs().map(|it| (it.name.clone(), it.ty)).collect::<Vec<_>>();
    if old.result == SqlType::RECORD.oid && outputs(old) != outputs(new) {
        return Some(changed_result.with_detail("Row type defined by OUT parameters is different."));
    }
    old.inputs().zip(new.inputs()).find_map(|(old, new)| match (&old.name, &old.default, &new.default) {
        (Some(name), ..) if old.name != new.name => Some(SqlError::new(
            sqlstate::INVALID_FUNCTION_DEFINITION,
            format!("cannot change name of input parameter \"{name}\""),
        )),
        (_, Some(_), None) => Some(SqlError::new(
            sqlstate::INVALID_FUNCTION_DEFINITION,
            "cannot remove parameter defaults from existing function",
        )),
        (_, Some(before), Some(after)) if is_polymorphic(old.ty) && before.ty().oid != after.ty().oid => {
            Some(SqlError::new(
                sqlstate::INVALID_FUNCTION_DEFINITION,
                "cannot change data type of existing parameter default value",
            ))
        }
        _ => None,
    })
}

/// Checks the body under the routine's own search path, unless `check_function_bodies` is off.
fn check_body(editor: &Editor<'_>, routine: &RoutineDescriptor) -> SqlResult<()> {
    if editor.cx.settings.current_setting("check_function_bodies")? == "off" {
        return Ok(());
    }
    let own_path = routine.settings.iter().find(|(name, _)| name == "search_path").map(|(_, value)| {
        let user = editor.catalog.role_by_oid(editor.cx.user).map_or("", |role| &role.name);
        let schemas: Vec<String> =
            value.split(',').filter_map(|schema| split_name(schema.trim()).ok()?.pop()).collect();
        editor.catalog.search_path(editor.database(), user, &schemas).with_version(editor.path.version)
    });
    editor.cx.bodies.validate_routine(
        &editor.catalog,
        own_path.as_ref().unwrap_or(&editor.path),
        routine,
        editor.cx.source,
    )
}
