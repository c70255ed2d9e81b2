//! CREATE and ALTER COLLATION.

use std::sync::Arc;

use catalog::locale::Locale;
use catalog::{CollationDescriptor, DescriptorKind};
use keyspace::cluster_version::V10;
use planner::bind;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{CollationSource, CreateCollation, Name, ObjectName};
use types::{Collation, CollationRules, Oid};

use crate::Editor;
use crate::editor::{creation, lookup};
use crate::options::definition::DefinitionList;

const ATTRIBUTES: &[&str] = &["from", "locale", "lc_collate", "lc_ctype", "provider", "deterministic", "version"];

/// What a collation does, apart from its name.
struct Definition {
    is_icu: bool,
    locale: String,
    deterministic: bool,
    /// `None` is the current version.
    version: Option<String>,
}

pub async fn create(editor: &mut Editor<'_>, create: &CreateCollation) -> SqlResult<()> {
    let schema = creation::schema(editor, &create.name).await?;
    if Some(schema) == editor.catalog.temporary_schema() {
        return Err(SqlError::not_supported("a temporary collation"));
    }
    let Definition { is_icu, locale, deterministic, version } = match &create.source {
        CollationSource::Copy(name) => copy(editor, name)?,
        CollationSource::Definitions(list) => define(editor, &DefinitionList(list))?,
    };
    let rules = match is_icu {
        true => Some(CollationRules::icu(&locale, deterministic)?),
        false => CollationRules::libc(&locale, editor.catalog.order_version(editor.database()))?,
    };
    let name = create.name.name.text.clone();
    if let Err(error) = check_free(editor, schema, &name) {
        return editor.notices().skip_or_fail(create.if_not_exists, error);
    }
    let oid = match rules {
        Some(rules) => free_oid(editor, rules.oids())?,
        None if Locale::parse(&locale) == Some(Locale::C) && editor.cx.txn.cluster_version() >= V10 => {
            free_oid(editor, Collation::ascii_oids())?
        }
        None => editor.cx.new_oid().await?,
    };
    let version = version.or_else(|| Collation::from_oid(oid).version().map(str::to_owned));
    let (database, owner) = (editor.database(), editor.cx.user);
    editor.save(CollationDescriptor { oid, database, schema, name, owner, is_icu, locale, deterministic, version });
    // A concurrent transaction may have chosen the same OID.
    editor.lock((DescriptorKind::Collation, oid));
    Ok(())
}

/// The OID of a collation encodes its order and its letter case, so it must be one of `candidates`.
fn free_oid(editor: &Editor<'_>, mut candidates: impl Iterator<Item = Oid>) -> SqlResult<Oid> {
    let free = candidates.find(|oid| editor.catalog.collation(*oid).is_none());
    free.ok_or_else(|| SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "too many collations have the same rules"))
}

fn copy(editor: &Editor<'_>, name: &[Name]) -> SqlResult<Definition> {
    let source = bind::bind_collation(name, editor.binder().environment())?;
    if source == Collation::UNICODE_FAST {
        return Err(SqlError::not_supported("a copy of collation \"pg_unicode_fast\""));
    }
    let stored = editor.catalog.collation(source.oid()).map(|stored| stored.locale.as_str());
    let Some(locale) = stored.or(source.locale()) else {
        return Err(invalid("collation \"default\" cannot be copied"));
    };
    let (is_icu, deterministic) = (source.is_icu(), source.is_deterministic());
    Ok(Definition { is_icu, locale: locale.to_owned(), deterministic, version: None })
}

fn define(editor: &Editor<'_>, list: &DefinitionList<'_>) -> SqlResult<Definition> {
    if list.has("rules") {
        return Err(SqlError::not_supported("a collation with ICU rules"));
    }
    if let Some(name) = list.unknown(ATTRIBUTES).next() {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, format!("collation attribute \"{name}\" not recognized")));
    }
    let sets_locale_twice = list.has("locale") && (list.has("lc_collate") || list.has("lc_ctype"));
    if list.has_duplicates() || sets_locale_twice || (list.has("from") && list.0.len() > 1) {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "conflicting or redundant options"));
    }
    if let Some(source) = list.name("from")? {
        return copy(editor, &lookup::dotted_names(source));
    }
    let is_icu = match list.text("provider")? {
        Some(provider) if provider.eq_ignore_ascii_case("icu") => true,
        // These two locales are equal in the providers `builtin` and `libc`.
        Some(provider) if provider.eq_ignore_ascii_case("builtin") => match list.text("locale")?.as_deref() {
            Some("C" | "C.UTF-8" | "C.UTF8") => false,
            Some(other) => return Err(SqlError::not_supported(format!("locale \"{other}\" of the builtin provider"))),
            None => return Err(invalid("parameter \"locale\" must be specified")),
        },
        Some(provider) if !provider.eq_ignore_ascii_case("libc") => {
            return Err(invalid(format!("unrecognized collation provider: {provider}")));
        }
        _ => false,
    };
    let locale = locale(list, is_icu)?;
    let deterministic = !list.has("deterministic") || list.flag("deterministic")?;
    if !deterministic && !is_icu {
        let message = "nondeterministic collations not supported with this provider";
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    Ok(Definition { is_icu, locale, deterministic, version: list.text("version")? })
}

fn locale(list: &DefinitionList<'_>, is_icu: bool) -> SqlResult<String> {
    let required =
        |name: &str| list.text(name)?.ok_or_else(|| invalid(format!("parameter \"{name}\" must be specified")));
    if is_icu || list.has("locale") {
        return required("locale");
    }
    let collate = required("lc_collate")?;
    if collate != required("lc_ctype")? {
        return Err(SqlError::not_supported("a collation whose LC_COLLATE and LC_CTYPE differ"));
    }
    Ok(collate)
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message)
}

/// The user-defined collation that a DROP, ALTER or COMMENT names.
pub fn named(editor: &Editor<'_>, name: &ObjectName) -> SqlResult<Arc<CollationDescriptor>> {
    let oid = any_named(editor, name)?.oid();
    editor.catalog.collation(oid).cloned().ok_or_else(|| {
        let name = editor.lookup().deparser().collation_name(oid).unwrap_or_default();
        let message = format!("cannot drop collation {name} because it is required by the database system");
        SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message)
    })
}

fn any_named(editor: &Editor<'_>, name: &ObjectName) -> SqlResult<Collation> {
    let found = bind::bind_collation(&lookup::dotted_names(name.clone()), editor.binder().environment());
    found.map_err(|mut error| {
        error.0.position = None;
        error
    })
}

/// ALTER COLLATION … REFRESH VERSION. Each index has a version of its own, which only REINDEX renews.
pub fn refresh_version(editor: &mut Editor<'_>, name: &ObjectName) -> SqlResult<()> {
    let collation = any_named(editor, name)?;
    let stored = editor.catalog.collation(collation.oid()).cloned();
    let Some(old) = stored.filter(|stored| stored.version.as_deref() != collation.version()) else {
        editor.notices().notice(sqlstate::SUCCESSFUL_COMPLETION, "version has not changed");
        return Ok(());
    };
    let Some((from, to)) = old.version.as_deref().zip(collation.version()) else {
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "invalid collation version change"));
    };
    editor.notices().notice(sqlstate::SUCCESSFUL_COMPLETION, format!("changing version from {from} to {to}"));
    editor.save(CollationDescriptor { version: Some(to.to_owned()), ..Arc::unwrap_or_clone(old) });
    Ok(())
}

/// Saves a collation under its new name or in its new schema.
pub fn save_moved(editor: &mut Editor<'_>, collation: CollationDescriptor) -> SqlResult<()> {
    check_free(editor, collation.schema, &collation.name)
        .map_err(|error| lookup::in_schema(error, editor.catalog.schema_name(collation.schema)))?;
    editor.save(collation);
    Ok(())
}

fn check_free(editor: &Editor<'_>, schema: Oid, name: &str) -> SqlResult<()> {
    match editor.catalog.resolve_collation(&editor.path, Some(editor.catalog.schema_name(schema)), name) {
        Some(_) => Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("collation \"{name}\" already exists"))),
        None => Ok(()),
    }
}
