//! The catalog's part of CREATE and ALTER SUBSCRIPTION. The session talks to the publisher.

mod options;

use catalog::{Lsn, SubscribedTable, SubscriptionDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{
    AlterSubscription, CreateSubscription, Ddl, Name, ObjectName, PublicationListAction, SubscriptionChange,
};

use self::options::Options;
use crate::Editor;

/// What a statement asks of the publisher, besides the list of its tables.
#[derive(Clone, Copy)]
pub struct Refresh {
    pub copy_data: bool,
    pub create_slot: bool,
}

/// `None` if the statement does not connect to the publisher.
pub fn refresh_of(statement: &Ddl) -> SqlResult<Option<Refresh>> {
    let given = match statement {
        Ddl::CreateSubscription(create) => Options::parse(&create.options, options::OF_CREATE)?,
        Ddl::AlterSubscription(AlterSubscription { change, .. }) => match change {
            SubscriptionChange::Publications { options, .. } => Options::parse(options, options::OF_PUBLICATIONS)?,
            SubscriptionChange::Refresh(options) => Options::parse(options, options::OF_REFRESH)?,
            _ => return Ok(None),
        },
        _ => return Ok(None),
    };
    let create_slot = given.create_slot.unwrap_or(matches!(statement, Ddl::CreateSubscription(_)));
    let refresh = Refresh { copy_data: given.copy_data.unwrap_or(true), create_slot };
    Ok(given.connect.or(given.refresh).unwrap_or(true).then_some(refresh))
}

pub async fn create(editor: &mut Editor<'_>, create: &CreateSubscription) -> SqlResult<()> {
    let (name, given) = (create.name.as_str(), Options::parse(&create.options, options::OF_CREATE)?);
    let required = [("enabled", given.enabled), ("create_slot", given.create_slot)];
    if let Some((option, _)) = required.iter().find(|(_, value)| given.slot == Some(None) && value.is_none()) {
        return Err(options::syntax(format!("subscription with slot_name = NONE must also set {option} = false")));
    }
    if editor.principal().inherited().contains(&catalog::builtin::roles::CREATE_SUBSCRIPTION) {
        return Err(SqlError::not_supported("a subscription whose owner is not a superuser"));
    }
    editor.current_role().require_superuser("create subscriptions")?;
    if editor.catalog.subscription(editor.database(), name).is_some() {
        return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("subscription \"{name}\" already exists")));
    }
    editor.cx.replication.check_connection(&create.connection)?;
    if given.asks_for_streaming {
        editor
            .notices()
            .warning(sqlstate::WARNING, "streaming = parallel is not supported; the subscription has streaming = off");
    }
    let subscription = SubscriptionDescriptor {
        oid: editor.cx.new_oid().await?,
        database: editor.database(),
        name: name.to_owned(),
        owner: editor.cx.user,
        connection: create.connection.clone(),
        publications: distinct(&create.publications)?,
        slot: given.slot.unwrap_or_else(|| Some(name.to_owned())),
        enabled: given.enabled.unwrap_or(true),
        disable_on_error: given.disable_on_error.unwrap_or(false),
        synchronous_commit: given.synchronous_commit.unwrap_or_else(|| "off".to_owned()),
        skip_lsn: None,
        tables: Vec::new(),
        revision: None,
    };
    editor.save(subscription);
    Ok(())
}

pub async fn alter(editor: &mut Editor<'_>, alter: &AlterSubscription) -> SqlResult<()> {
    let name = alter.name.as_str();
    let missing = || SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("subscription \"{name}\" does not exist"));
    let before = editor.catalog.subscription(editor.database(), name).ok_or_else(missing)?.clone();
    let mut subscription = SubscriptionDescriptor::clone(&before);
    editor.current_role().require_owner(subscription.owner, || format!("subscription {name}"))?;
    match &alter.change {
        SubscriptionChange::Connection(connection) => {
            // An owner may have lost the attribute, and this statement chooses where the nodes connect.
            editor.current_role().require_superuser("change the connection of a subscription")?;
            editor.cx.replication.check_connection(connection)?;
            subscription.connection.clone_from(connection);
        }
        SubscriptionChange::Publications { action, names, options } => {
            change_publications(&mut subscription, *action, names)?;
            if Options::parse(options, options::OF_PUBLICATIONS)?.refresh != Some(false) && !subscription.enabled {
                let hint = "Use ALTER SUBSCRIPTION ... SET PUBLICATION ... WITH (refresh = false).";
                return Err(while_disabled("with refresh").with_hint(hint));
            }
        }
        SubscriptionChange::Refresh(_) if !subscription.enabled => return Err(while_disabled("... REFRESH")),
        SubscriptionChange::Refresh(_) => {}
        SubscriptionChange::Enabled(true) if subscription.slot.is_none() => {
            return Err(wrong_state("cannot enable subscription that does not have a slot name".to_owned()));
        }
        SubscriptionChange::Enabled(enabled) => subscription.enabled = *enabled,
        SubscriptionChange::Set(settings) => set(&mut subscription, Options::parse(settings, options::OF_SET)?)?,
        SubscriptionChange::Skip(settings) => {
            let lsn = Options::parse(settings, options::OF_SKIP)?.skip_lsn.flatten();
            check_skip(editor, &subscription, lsn).await?;
            subscription.skip_lsn = lsn.map(|lsn| lsn.0);
        }
        SubscriptionChange::Tables { names, copy_data } => set_tables(editor, &mut subscription, names, *copy_data)?,
    }
    // A new revision starts the worker again, and with it the copy of a table.
    if subscription != *before {
        subscription.revision = Some(before.revision.unwrap_or(0) + 1);
    }
    editor.save(subscription);
    Ok(())
}

fn set(subscription: &mut SubscriptionDescriptor, given: Options) -> SqlResult<()> {
    if given.slot == Some(None) && subscription.enabled {
        return Err(wrong_state("cannot set slot_name = NONE for enabled subscription".to_owned()));
    }
    subscription.slot = given.slot.unwrap_or(subscription.slot.take());
    subscription.disable_on_error = given.disable_on_error.unwrap_or(subscription.disable_on_error);
    if let Some(level) = given.synchronous_commit {
        subscription.synchronous_commit = level;
    }
    Ok(())
}

async fn check_skip(editor: &Editor<'_>, subscription: &SubscriptionDescriptor, lsn: Option<Lsn>) -> SqlResult<()> {
    editor.current_role().require_superuser("skip transaction")?;
    let applied = editor.cx.replication.applied_lsn(subscription.oid).await?;
    let Some(lsn) = lsn.filter(|lsn| *lsn < applied) else { return Ok(()) };
    let message = format!("skip WAL location (LSN {lsn}) must be greater than origin LSN {applied}");
    Err(SqlError::invalid_parameter(message))
}

fn change_publications(
    subscription: &mut SubscriptionDescriptor,
    action: PublicationListAction,
    names: &[Name],
) -> SqlResult<()> {
    let (names, SubscriptionDescriptor { name: own, publications, .. }) = (distinct(names)?, subscription);
    let error = |state, name, relation| {
        Err(SqlError::new(state, format!("publication \"{name}\" is {relation} subscription \"{own}\"")))
    };
    if action == PublicationListAction::Set {
        publications.clear();
    }
    for name in names {
        match (action, publications.iter().position(|listed| *listed == name)) {
            (PublicationListAction::Drop, Some(position)) => drop(publications.remove(position)),
            (PublicationListAction::Drop, None) => return error(sqlstate::INVALID_OBJECT_DEFINITION, name, "not in"),
            (_, Some(_)) => return error(sqlstate::DUPLICATE_OBJECT, name, "already in"),
            (_, None) => publications.push(name),
        }
    }
    let none_left =
        || SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, "cannot drop all the publications from a subscription");
    if publications.is_empty() { Err(none_left()) } else { Ok(()) }
}

/// A table that is part of the subscription already keeps its state.
fn set_tables(
    editor: &Editor<'_>,
    subscription: &mut SubscriptionDescriptor,
    names: &[ObjectName],
    copy_data: bool,
) -> SqlResult<()> {
    let before = std::mem::take(&mut subscription.tables);
    for name in names {
        let table = editor.lookup().relation(name)?;
        editor.cx.replication.check_target(&editor.catalog, &table)?;
        let known = before.iter().find(|subscribed| subscribed.table == table.oid).copied();
        if known.is_none() {
            editor.cx.replication.forget_table(editor.cx.txn, subscription.oid, table.oid)?;
        }
        subscription.tables.push(known.unwrap_or(SubscribedTable { table: table.oid, copy_data }));
    }
    Ok(())
}

fn distinct(names: &[Name]) -> SqlResult<Vec<String>> {
    match names.iter().enumerate().find(|(position, name)| names[..*position].contains(name)) {
        Some((_, name)) => {
            Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("publication name \"{name}\" used more than once")))
        }
        None => Ok(names.iter().map(|name| name.text.clone()).collect()),
    }
}

fn while_disabled(form: &str) -> SqlError {
    wrong_state(format!("ALTER SUBSCRIPTION {form} is not allowed for disabled subscriptions"))
}

fn wrong_state(message: String) -> SqlError {
    SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}
