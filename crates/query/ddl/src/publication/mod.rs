//! CREATE and ALTER PUBLICATION.

mod members;

use std::collections::BTreeSet;

use catalog::{Privileges, PublicationDescriptor, PublishedAction, Securable};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{CreatePublication, Name, PublicationChange, PublicationListAction, PublicationObject, Setting};

use self::members::Members;
use crate::{Editor, options};

pub async fn create(editor: &mut Editor<'_>, create: &CreatePublication) -> SqlResult<()> {
    let database = editor.database();
    editor.principal().require(&Securable::Database(database), Privileges::CREATE)?;
    if create.all_tables {
        editor.current_role().require_superuser("create FOR ALL TABLES publication")?;
    }
    check_free(editor, create.name.as_str())?;
    let mut publication = PublicationDescriptor {
        oid: editor.cx.new_oid().await?,
        database,
        name: create.name.text.clone(),
        owner: editor.cx.user,
        all_tables: create.all_tables,
        actions: PublishedAction::ALL.map(|(action, _)| action).into(),
        via_root: false,
        tables: Vec::new(),
        schemas: Vec::new(),
    };
    set_options(&mut publication, &create.options)?;
    if has_schemas(&create.objects) {
        editor.current_role().require_superuser("create FOR TABLES IN SCHEMA publication")?;
    }
    Members::resolve(editor, &create.objects).await?.add_to(editor, &mut publication)?;
    editor.save(publication);
    Ok(())
}

pub async fn alter(editor: &mut Editor<'_>, name: &Name, change: &PublicationChange) -> SqlResult<()> {
    let stored = editor.catalog.require_publication(editor.database(), name.as_str())?;
    let mut publication = PublicationDescriptor::clone(stored);
    editor.current_role().require_owner(publication.owner, || format!("publication {name}"))?;
    match change {
        PublicationChange::Options(options) => {
            set_options(&mut publication, options)?;
            members::check_via_root(editor, &publication)?;
        }
        PublicationChange::Objects(action, objects) => {
            check_list_may_change(editor, &publication, *action, objects)?;
            match action {
                PublicationListAction::Add => Members::resolve(editor, objects).await?.add_to(editor, &mut publication),
                PublicationListAction::Set => {
                    Members::resolve(editor, objects).await?.replace_in(editor, &mut publication)
                }
                PublicationListAction::Drop => members::remove(editor, objects, &mut publication),
            }?;
        }
    }
    editor.save(publication);
    Ok(())
}

pub fn rename(editor: &mut Editor<'_>, publication: &PublicationDescriptor, to: &str) -> SqlResult<()> {
    check_free(editor, to)?;
    editor.save(PublicationDescriptor { name: to.to_owned(), ..publication.clone() });
    Ok(())
}

fn check_free(editor: &Editor<'_>, name: &str) -> SqlResult<()> {
    match editor.catalog.publication(editor.database(), name) {
        Some(_) => Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("publication \"{name}\" already exists"))),
        None => Ok(()),
    }
}

fn has_schemas(objects: &[PublicationObject]) -> bool {
    objects.iter().any(|object| matches!(object, PublicationObject::Schema(_)))
}

fn check_list_may_change(
    editor: &Editor<'_>,
    publication: &PublicationDescriptor,
    action: PublicationListAction,
    objects: &[PublicationObject],
) -> SqlResult<()> {
    if has_schemas(objects) && action != PublicationListAction::Drop {
        editor.current_role().require_superuser("add or set schemas")?;
    }
    if !publication.all_tables {
        return Ok(());
    }
    let message = format!("publication \"{}\" is defined as FOR ALL TABLES", publication.name);
    let kind = if has_schemas(objects) { "Schemas" } else { "Tables" };
    Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_detail(format!("{kind} cannot be added to or dropped from FOR ALL TABLES publications.")))
}

fn set_options(publication: &mut PublicationDescriptor, given: &[Setting]) -> SqlResult<()> {
    let invalid = |message: String| SqlError::new(sqlstate::SYNTAX_ERROR, message);
    let mut seen = BTreeSet::new();
    for option in given {
        let (name, value) = (option.name.as_str(), options::value_of(option));
        if !seen.insert(name) {
            return Err(invalid("conflicting or redundant options".to_owned()));
        }
        match name {
            "publish" if option.value.is_none() => return Err(invalid(format!("{name} requires a parameter"))),
            "publish" => publication.actions = actions(&value)?,
            "publish_generated_columns" if value.eq_ignore_ascii_case("none") => {}
            "publish_generated_columns" => return Err(SqlError::not_supported("publishing generated columns")),
            "publish_via_partition_root" => {
                let flag = types::io::parse_bool(&value);
                publication.via_root = flag.ok_or_else(|| invalid(format!("{name} requires a Boolean value")))?;
            }
            _ => return Err(invalid(format!("unrecognized publication parameter: \"{name}\""))),
        }
    }
    Ok(())
}

fn actions(list: &str) -> SqlResult<Vec<PublishedAction>> {
    let action = |word: &str| {
        let word = word.trim();
        let known = PublishedAction::ALL.into_iter().find(|(_, name)| name.eq_ignore_ascii_case(word));
        let message = || format!("unrecognized value for publication option \"publish\": \"{word}\"");
        known.map(|(action, _)| action).ok_or_else(|| SqlError::new(sqlstate::SYNTAX_ERROR, message()))
    };
    if list.trim().is_empty() { Ok(Vec::new()) } else { list.split(',').map(action).collect() }
}
