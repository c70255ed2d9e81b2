//! CREATE, ALTER and DROP DATABASE.

mod locale;

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{
    Catalog, CommentDescriptor, DatabaseDescriptor, Descriptor, DescriptorKind, ObjectId, builtin, public_schema,
};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{CreateDatabase, DatabaseChange, DropObjects, Name, SetVariable, SettingValueOrDefault};
use types::Oid;

use self::locale::LocaleOptions;
use crate::editor::{comments, roles, storage};
use crate::removal::remove;
use crate::{DatabaseCopy, Editor, branch, settings};

/// The spellings of the option.
const CONNECTION_LIMIT: [&str; 2] = ["connection limit", "connection_limit"];

pub async fn create(editor: &mut Editor<'_>, create: &CreateDatabase) -> SqlResult<()> {
    let mut database = DatabaseDescriptor::new(Oid(0), &create.name.text, editor.cx.user);
    let (mut locale, mut template, mut keeps_oids) = (LocaleOptions::default(), None, false);
    for (option, value) in options(&create.options)? {
        if set_access_option(&mut database, option, value.as_deref())? {
            continue;
        }
        let Some(value) = value else { continue };
        if let Some(slot) = locale.value_of(option) {
            *slot = Some(value);
            continue;
        }
        match option {
            "owner" => database.owner = roles::named(editor, &value)?.oid,
            "template" => template = Some(value),
            "expires" => database.expires_at = Some(branch::expiry_time(editor, &value)?),
            "keep_oids" => keeps_oids = types::io::parse_bool(&value).ok_or_else(|| requires(option, "a Boolean"))?,
            "encoding" => check_encoding(&value)?,
            "tablespace" => check_tablespace(&value)?,
            "strategy" => check_one_of(
                &value,
                ["wal_log", "file_copy"],
                sqlstate::INVALID_PARAMETER_VALUE,
                "invalid create database strategy",
            )?,
            "oid" => return Err(SqlError::not_supported("choosing the OID of a database")),
            _ => return Err(unrecognized(option)),
        }
    }
    let template = find_template(editor, template.as_deref().unwrap_or("template1"))?;
    check_free(editor, &database.name)?;
    let is_blank = create.system_time.is_none() && template.as_ref().is_none_or(|it| is_blank(&editor.catalog, it));
    locale.apply(editor, &mut database, template.as_deref(), is_blank)?;
    if let Some(template) = template {
        // Both of PostgreSQL's strategies name a way to copy.
        let has_strategy = create.options.iter().any(|(option, value)| option == "strategy" && value.is_some());
        let (may_branch, system_time) = (!has_strategy && !is_standard(&template.name), create.system_time.as_ref());
        if may_branch {
            branch::inherit_acl(&template, &mut database);
            branch::inherit_settings(editor, &template, &mut database);
            if !create.options.iter().any(|(option, _)| CONNECTION_LIMIT.contains(&option.as_str())) {
                // A limit of 0 closes a database so that it can be copied, as `ALLOW_CONNECTIONS false` does.
                database.connection_limit = template.connection_limit.filter(|limit| *limit > 0);
            }
        }
        let comment = editor.catalog.comment(template.oid, 0).filter(|_| may_branch).map(str::to_owned);
        let wanted = DatabaseCopy { template: &template, system_time, name: &create.name.text, may_branch, keeps_oids };
        return Box::pin(copy(editor, wanted, database, comment)).await;
    }
    branch::check_expiry(&database)?;
    if create.system_time.is_some() {
        return Err(SqlError::not_supported("AS OF SYSTEM TIME for a template of an earlier release"));
    }
    database.oid = editor.cx.new_oid().await?;
    let public = public_schema(editor.cx.new_oid().await?, &database);
    editor.save(Descriptor::Database(Arc::new(database)));
    for descriptor in public {
        editor.save(descriptor);
    }
    Ok(())
}

/// `new` and `comment` are the database's own properties. As in PostgreSQL, subscriptions are not copied.
async fn copy(
    editor: &mut Editor<'_>,
    wanted: DatabaseCopy<'_>,
    mut new: DatabaseDescriptor,
    comment: Option<String>,
) -> SqlResult<()> {
    let mut members = editor.cx.cluster.copy_database(&editor.catalog, wanted).await?;
    let mut left_out = BTreeSet::new();
    for member in &members {
        if let Descriptor::Database(copy) = member {
            new = with_contents(new, copy);
        }
        if matches!(member, Descriptor::Database(_) | Descriptor::Subscription(_)) {
            left_out.insert(member.oid());
        }
    }
    // The comments on languages are stored with that of the database, under other numbers than 0.
    let mut texts = Vec::new();
    for member in &members {
        if let Descriptor::Comment(comment) = member
            && comment.object == new.oid
        {
            texts.extend(comment.texts.iter().filter(|(number, _)| *number != 0).cloned());
        }
    }
    // A comment has the OID of its object.
    members.retain(|member| !left_out.contains(&member.oid()));
    if !texts.is_empty() {
        members.push(Descriptor::Comment(Arc::new(CommentDescriptor { object: new.oid, texts })));
    }
    branch::check_expiry(&new)?;
    let oid = new.oid;
    editor.save(Descriptor::Database(Arc::new(new)));
    editor.save_copies(&members);
    comments::put(editor, (oid, 0), comment.as_deref());
    Ok(())
}

/// Adds the fields that describe the copied contents to the database's `own` properties.
///
/// The pattern names every field, so that a new one needs a decision here. A restore keeps the whole descriptor.
fn with_contents(own: DatabaseDescriptor, copy: &DatabaseDescriptor) -> DatabaseDescriptor {
    let DatabaseDescriptor {
        oid,
        default_acls,
        builtin_acls,
        large_objects,
        has_large_object_comments,
        // `LocaleOptions::apply` takes these from the template.
        collate: _,
        ctype: _,
        icu_locale: _,
        builtin_locale: _,
        order_version: _,
        // A branch inherits these from the present state of its parent, even if it begins in the past.
        acl: _,
        settings: _,
        role_settings: _,
        connection_limit: _,
        // Only the statement chooses these.
        name: _,
        owner: _,
        is_template: _,
        refuses_connections: _,
        expires_at: _,
    } = copy.clone();
    DatabaseDescriptor { oid, default_acls, builtin_acls, large_objects, has_large_object_comments, ..own }
}

/// Replaces a branch by a new one of the same parent. The properties of the database itself are kept, but it is closed to the
/// roles that the parent does not admit.
async fn reset(editor: &mut Editor<'_>, name: &Name) -> SqlResult<()> {
    let old = named(editor, name.as_str())?;
    let parent = branch::parent_of(editor, &old).await?;
    let Some(parent) = editor.catalog.database_by_oid(parent).cloned() else {
        let message = format!("the parent of branch \"{}\" has been dropped or reset", old.name);
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    };
    editor.current_role().require_create_db("reset database")?;
    editor.current_role().require_copy(&parent, false)?;
    check_removable(editor, &old, "reset")?;
    let comment = editor.catalog.comment(old.oid, 0).map(str::to_owned);
    let acl = branch::acl_after_reset(&editor.catalog, &parent, &old);
    drop_database(editor, old.oid);
    storage::drop_rows(editor, old.large_object_storage());
    let wanted =
        DatabaseCopy { template: &parent, system_time: None, name: &old.name, may_branch: true, keeps_oids: false };
    copy(editor, wanted, DatabaseDescriptor { acl, ..DatabaseDescriptor::clone(&old) }, comment).await
}

pub async fn alter(editor: &mut Editor<'_>, name: &Name, change: &DatabaseChange) -> SqlResult<()> {
    let given = match change {
        DatabaseChange::Set(variable) => return set_variable(editor, name, None, variable),
        DatabaseChange::ResetFromParent => return Box::pin(reset(editor, name)).await,
        DatabaseChange::Options(given) => given,
    };
    let mut database = DatabaseDescriptor::clone(&*named(editor, &name.text)?);
    for (option, value) in options(given)? {
        if option == "tablespace" {
            value.as_deref().map_or(Ok(()), check_tablespace)?;
        } else if option == "expires" {
            branch::parent_of(editor, &database).await?;
            database.expires_at = value.map(|text| branch::expiry_time(editor, &text)).transpose()?;
        } else if !set_access_option(&mut database, option, value.as_deref())? {
            return Err(unrecognized(option));
        }
    }
    if database.refuses_connections && database.oid == editor.database() {
        return Err(SqlError::invalid_parameter("cannot disallow connections for current database"));
    }
    editor.save(Descriptor::Database(Arc::new(database)));
    Ok(())
}

/// `ALTER DATABASE … SET`, or with a role `ALTER ROLE … IN DATABASE … SET`.
pub fn set_variable(
    editor: &mut Editor<'_>,
    name: &Name,
    of_role: Option<Oid>,
    variable: &SetVariable,
) -> SqlResult<()> {
    let mut database = DatabaseDescriptor::clone(&*named(editor, &name.text)?);
    match of_role {
        None => settings::assign(editor, &mut database.settings, variable)?,
        Some(oid) => {
            editor.rely_on((DescriptorKind::Role, oid));
            let mut settings = database.settings_of(oid).to_vec();
            settings::assign(editor, &mut settings, variable)?;
            database.set_settings_of(oid, settings);
        }
    }
    editor.save(Descriptor::Database(Arc::new(database)));
    Ok(())
}

/// The options with their values as text; `None` is DEFAULT.
fn options(given: &[(String, SettingValueOrDefault)]) -> SqlResult<Vec<(&str, Option<String>)>> {
    let mut seen = BTreeSet::new();
    if !given.iter().all(|(name, _)| seen.insert(name)) {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "conflicting or redundant options"));
    }
    Ok(given.iter().map(|(name, value)| (name.as_str(), value.as_ref().map(|value| value.to_text()))).collect())
}

/// Applies an option that both CREATE and ALTER take. Returns false if it is another one.
fn set_access_option(database: &mut DatabaseDescriptor, option: &str, value: Option<&str>) -> SqlResult<bool> {
    let flag =
        |default: bool| value.map_or(Some(default), types::io::parse_bool).ok_or_else(|| requires(option, "a Boolean"));
    match option {
        "is_template" => database.is_template = flag(false)?,
        "allow_connections" => database.refuses_connections = !flag(true)?,
        _ if CONNECTION_LIMIT.contains(&option) => {
            let limit = value.map_or(Ok(-1), str::parse::<i32>).map_err(|_| requires(option, "an integer"))?;
            if limit < -1 {
                return Err(SqlError::invalid_parameter(format!("invalid connection limit: {limit}")));
            }
            database.connection_limit = Some(limit).filter(|limit| *limit >= 0);
        }
        _ => return Ok(false),
    }
    Ok(true)
}

fn requires(option: &str, what: &str) -> SqlError {
    SqlError::new(sqlstate::SYNTAX_ERROR, format!("{} requires {what} value", option.replace(' ', "_")))
}

fn unrecognized(option: &str) -> SqlError {
    SqlError::new(sqlstate::SYNTAX_ERROR, format!("option \"{option}\" not recognized"))
}

fn check_one_of(value: &str, words: [&str; 2], state: &'static str, message: &str) -> SqlResult<()> {
    if words.iter().any(|word| word.eq_ignore_ascii_case(value)) {
        return Ok(());
    }
    Err(SqlError::new(state, format!("{message}: {value}")))
}

fn check_tablespace(name: &str) -> SqlResult<()> {
    match name {
        "pg_default" => Ok(()),
        "pg_global" => Err(SqlError::invalid_parameter("pg_global cannot be used as default tablespace")),
        _ => Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("tablespace \"{name}\" does not exist"))),
    }
}

/// `None` if the new database begins with just a new schema `public`. An old cluster may lack the standard templates, or have
/// them from before privileges were enforced.
fn find_template(editor: &Editor<'_>, name: &str) -> SqlResult<Option<Arc<DatabaseDescriptor>>> {
    let (catalog, is_standard) = (&editor.catalog, is_standard(name));
    let Some(template) = catalog.database(name) else {
        let message = format!("template database \"{name}\" does not exist");
        return if is_standard { Ok(None) } else { Err(SqlError::new(sqlstate::INVALID_CATALOG_NAME, message)) };
    };
    let is_outdated = is_standard
        && catalog.schema(template.oid, "public").is_some_and(|public| public.acl.is_legacy)
        && contents(catalog, template.oid).is_empty();
    Ok((!is_outdated).then(|| template.clone()))
}

fn is_standard(template: &str) -> bool {
    matches!(template, "template0" | "template1")
}

/// Whether it is a standard template with nothing in it that could depend on its collation.
fn is_blank(catalog: &Catalog, template: &DatabaseDescriptor) -> bool {
    is_standard(&template.name)
        && contents(catalog, template.oid).iter().all(|object| matches!(object, ObjectId::Extension(_)))
}

fn check_encoding(encoding: &str) -> SqlResult<()> {
    let plain: String = encoding.chars().filter(char::is_ascii_alphanumeric).collect();
    match plain.to_ascii_lowercase().as_str() {
        "utf8" | "unicode" | "6" => Ok(()),
        _ => Err(SqlError::not_supported(format!("encoding \"{encoding}\"")).with_hint("Use UTF8.")),
    }
}

pub fn drop_databases(editor: &mut Editor<'_>, drop: &DropObjects) -> SqlResult<()> {
    for name in &drop.names {
        let name = &name.name.text;
        let Some(database) = editor.catalog.database(name).cloned() else {
            let message = format!("database \"{name}\" does not exist");
            if drop.if_exists {
                editor.notices().notice(sqlstate::SUCCESSFUL_COMPLETION, format!("{message}, skipping"));
                continue;
            }
            return Err(SqlError::new(sqlstate::INVALID_CATALOG_NAME, message));
        };
        check_removable(editor, &database, "drop")?;
        drop_database(editor, database.oid);
    }
    Ok(())
}

/// `verb` names the statement in errors.
fn check_removable(editor: &Editor<'_>, database: &DatabaseDescriptor, verb: &str) -> SqlResult<()> {
    if database.oid == editor.database() {
        return Err(SqlError::new(sqlstate::OBJECT_IN_USE, format!("cannot {verb} the currently open database")));
    }
    if database.is_template {
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot {verb} a template database")));
    }
    let detail = match editor.catalog.subscriptions(database.oid).len() {
        0 => return Ok(()),
        1 => "There is 1 subscription.".to_owned(),
        count => format!("There are {count} subscriptions."),
    };
    let message = format!("database \"{}\" is being used by logical replication subscription", database.name);
    Err(SqlError::new(sqlstate::OBJECT_IN_USE, message).with_detail(detail))
}

/// Nothing outside a database depends on an object in it.
fn drop_database(editor: &mut Editor<'_>, database: Oid) {
    let schemas = editor.catalog.schemas(database).into_iter().map(|schema| schema.oid);
    let schemas: Vec<ObjectId> =
        schemas.filter(|oid| !builtin::is_builtin_schema(*oid)).map(ObjectId::Schema).collect();
    let mut objects = contents(&editor.catalog, database);
    objects.extend(editor.catalog.extensions(database).into_iter().map(|it| ObjectId::Extension(it.oid)));
    objects.extend(editor.catalog.event_triggers(database).into_iter().map(|it| ObjectId::EventTrigger(it.oid)));
    objects.extend(editor.catalog.casts(database).into_iter().map(|cast| ObjectId::Cast(cast.oid)));
    objects.extend(editor.catalog.publications(database).into_iter().map(|it| ObjectId::Publication(it.oid)));
    for object in objects.into_iter().chain(schemas) {
        remove::descriptor(editor, object.descriptor());
    }
    remove::descriptor(editor, (DescriptorKind::Database, database));
}

/// The objects in the user schemas of a database.
fn contents(catalog: &Catalog, database: Oid) -> Vec<ObjectId> {
    let schemas = catalog.schemas(database).into_iter().filter(|schema| !builtin::is_builtin_schema(schema.oid));
    schemas.flat_map(|schema| catalog.dependents(ObjectId::Schema(schema.oid))).map(|edge| edge.dependent).collect()
}

fn check_free(editor: &Editor<'_>, name: &str) -> SqlResult<()> {
    if editor.catalog.database(name).is_some() {
        return Err(SqlError::new(sqlstate::DUPLICATE_DATABASE, format!("database \"{name}\" already exists")));
    }
    Ok(())
}

pub fn named(editor: &Editor<'_>, name: &str) -> SqlResult<Arc<DatabaseDescriptor>> {
    let database = editor.catalog.database(name).cloned();
    database.ok_or_else(|| SqlError::new(sqlstate::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist")))
}

pub fn rename(editor: &mut Editor<'_>, name: &Name, to: &str) -> SqlResult<()> {
    let database = named(editor, name.as_str())?;
    if database.oid == editor.database() {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "current database cannot be renamed"));
    }
    check_free(editor, to)?;
    editor.save(DatabaseDescriptor { name: to.to_owned(), ..Arc::unwrap_or_clone(database) });
    Ok(())
}
