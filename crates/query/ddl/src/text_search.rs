//! CREATE and ALTER TEXT SEARCH CONFIGURATION and DICTIONARY.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::{FIRST_USER_OID, TextSearchDescriptor, TextSearchKind};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, Name, ObjectKind, ObjectName, ObjectReference, TextSearchChange};
use types::text_search::{Definition, Template};

use crate::Editor;
use crate::editor::{creation, lookup};
use crate::options::definition::DefinitionList;

pub async fn create(
    editor: &mut Editor<'_>,
    object: &ObjectReference,
    definitions: &[ast::Definition],
) -> SqlResult<()> {
    let schema = creation::schema(editor, &object.name).await?;
    let definition = match kind_of(object) {
        TextSearchKind::Configuration => new_configuration(editor, &DefinitionList(definitions))?,
        TextSearchKind::Dictionary => {
            let required = || SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, "text search template is required");
            let template = template(editor, &DefinitionList(definitions).name("template")?.ok_or_else(required)?)?;
            let options = definitions.iter().filter(|it| it.name.as_str() != "template").map(option);
            dictionary(template, options.collect::<SqlResult<_>>()?)?
        }
    };
    let (oid, database, owner) = (editor.cx.new_oid().await?, editor.database(), editor.cx.user);
    let name = object.name.name.text.clone();
    // PostgreSQL leaves this check to the unique index of its catalog, and migrations catch that SQLSTATE.
    save_under_name(
        editor,
        TextSearchDescriptor { oid, database, schema, name, owner, definition },
        sqlstate::UNIQUE_VIOLATION,
    )
}

fn new_configuration(editor: &Editor<'_>, list: &DefinitionList<'_>) -> SqlResult<Arc<Definition>> {
    if let Some(name) = list.unknown(&["parser", "copy"]).next() {
        let message = format!("text search configuration parameter \"{name}\" not recognized");
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
    }
    match (list.name("parser")?, list.name("copy")?) {
        (None, Some(source)) => Ok(named(editor, TextSearchKind::Configuration, &source)?.definition.clone()),
        (Some(parser), None) => match (editor.lookup().qualifier(&parser)?, parser.name.as_str()) {
            (None | Some("pg_catalog"), "default") => Ok(Arc::new(Definition::Configuration(Vec::new()))),
            _ => Err(missing("text search parser", &parser)),
        },
        _ => Err(SqlError::new(sqlstate::SYNTAX_ERROR, "cannot specify both PARSER and COPY options")),
    }
}

fn template(editor: &Editor<'_>, name: &ObjectName) -> SqlResult<Template> {
    if matches!(name.name.as_str(), "ispell" | "synonym" | "thesaurus") {
        return Err(SqlError::not_supported(format!("text search template \"{}\"", name.name))
            .with_detail("Its dictionaries are files, which could differ between nodes."));
    }
    let schemas = match editor.lookup().qualifier(name)? {
        Some(schema) => vec![editor.lookup().schema_named(schema)?],
        None => editor.path.schemas.clone(),
    };
    let is_named = |template: &Template| {
        let schema = editor.catalog.builtin_schema(editor.database(), template.extension());
        template.name() == name.name.as_str() && schema.is_some_and(|schema| schemas.contains(&schema))
    };
    Template::ALL.into_iter().find(is_named).ok_or_else(|| missing("text search template", name))
}

fn option(written: &ast::Definition) -> SqlResult<(String, String)> {
    let value = DefinitionList(std::slice::from_ref(written)).text(written.name.as_str())?;
    Ok((written.name.text.clone(), value.unwrap_or_default()))
}

fn dictionary(template: Template, options: Vec<(String, String)>) -> SqlResult<Arc<Definition>> {
    functions::Dictionary::new(template, &options, types::text_search::Rules::NEWEST)?;
    Ok(Arc::new(Definition::Dictionary { template, options }))
}

pub fn alter(editor: &mut Editor<'_>, object: &ObjectReference, change: &TextSearchChange) -> SqlResult<()> {
    let old = resolve(editor, object)?;
    let definition = match (&*old.definition, change) {
        (Definition::Dictionary { template, options }, TextSearchChange::Options(changes)) => {
            let mut options = options.clone();
            for change in changes {
                options.retain(|(name, _)| *name != change.name.text);
                if change.value.is_some() {
                    options.push(option(change)?);
                }
            }
            dictionary(*template, options)?
        }
        (definition, change) => Arc::new(change_mappings(editor, definition, change)?),
    };
    editor.save(TextSearchDescriptor { definition, ..Arc::unwrap_or_clone(old) });
    Ok(())
}

fn change_mappings(editor: &Editor<'_>, old: &Definition, change: &TextSearchChange) -> SqlResult<Definition> {
    let mut mappings: BTreeMap<_, _> = old.mappings().iter().cloned().collect();
    let oid_of = |name: &ObjectName| named(editor, TextSearchKind::Dictionary, name).map(|found| found.oid);
    match change {
        TextSearchChange::Map { tokens, dictionaries, overrides } => {
            let (tokens, oids) =
                (token_types(tokens)?, dictionaries.iter().map(oid_of).collect::<SqlResult<Vec<_>>>()?);
            for (token, alias) in tokens {
                if mappings.insert(token, oids.clone()).is_some() && !overrides {
                    let message = format!("mapping for token type \"{alias}\" already exists");
                    return Err(SqlError::new(sqlstate::UNIQUE_VIOLATION, message));
                }
            }
        }
        TextSearchChange::Replace { tokens, old, new } => {
            let (tokens, old, new) = (token_types(tokens)?, oid_of(old)?, oid_of(new)?);
            for (token, oids) in &mut mappings {
                if tokens.is_empty() || tokens.iter().any(|(wanted, _)| wanted == token) {
                    oids.iter_mut().filter(|oid| **oid == old).for_each(|oid| *oid = new);
                }
            }
        }
        TextSearchChange::DropMapping { tokens, if_exists } => {
            for (token, alias) in token_types(tokens)? {
                if mappings.remove(&token).is_none() {
                    let message = format!("mapping for token type \"{alias}\" does not exist");
                    editor.notices().skip_or_fail(*if_exists, SqlError::new(sqlstate::UNDEFINED_OBJECT, message))?;
                }
            }
        }
        TextSearchChange::Options(_) => unreachable!("the grammar gives options only to a dictionary"),
    }
    Ok(Definition::Configuration(mappings.into_iter().collect()))
}

fn token_types(aliases: &[Name]) -> SqlResult<BTreeSet<(i32, &str)>> {
    let unknown = |alias: &str| SqlError::invalid_parameter(format!("token type \"{alias}\" does not exist"));
    aliases
        .iter()
        .map(Name::as_str)
        .map(|alias| Ok((functions::token_type(alias).ok_or_else(|| unknown(alias))?, alias)))
        .collect()
}

/// The user-defined object that a DROP, ALTER or COMMENT names.
pub fn resolve(editor: &Editor<'_>, object: &ObjectReference) -> SqlResult<Arc<TextSearchDescriptor>> {
    let found = named(editor, kind_of(object), &object.name)?;
    if found.oid.0 < FIRST_USER_OID {
        return Err(SqlError::not_supported(format!("changing the built-in {} {}", found.kind().name(), found.name))
            .with_hint("Create one of your own, and change that."));
    }
    Ok(found)
}

/// Saves an object under its new name or in its new schema.
pub fn save_moved(editor: &mut Editor<'_>, object: TextSearchDescriptor) -> SqlResult<()> {
    save_under_name(editor, object, sqlstate::DUPLICATE_OBJECT)
}

fn save_under_name(editor: &mut Editor<'_>, object: TextSearchDescriptor, if_taken: &'static str) -> SqlResult<()> {
    if editor.catalog.text_search_in(object.database, object.kind(), object.schema, &object.name).is_some() {
        let error = SqlError::new(if_taken, format!("{} \"{}\" already exists", object.kind().name(), object.name));
        return Err(lookup::in_schema(error, editor.catalog.schema_name(object.schema)));
    }
    editor.save(object);
    Ok(())
}

fn named(editor: &Editor<'_>, kind: TextSearchKind, name: &ObjectName) -> SqlResult<Arc<TextSearchDescriptor>> {
    let found =
        editor.catalog.resolve_text_search(&editor.path, kind, editor.lookup().qualifier(name)?, name.name.as_str());
    found.ok_or_else(|| missing(kind.name(), name))
}

fn kind_of(object: &ObjectReference) -> TextSearchKind {
    if object.kind == ObjectKind::TextSearchDictionary {
        TextSearchKind::Dictionary
    } else {
        TextSearchKind::Configuration
    }
}

fn missing(kind: &str, name: &ObjectName) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("{kind} \"{}\" does not exist", lookup::shown(name)))
}
