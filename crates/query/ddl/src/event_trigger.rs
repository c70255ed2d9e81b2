//! CREATE and ALTER EVENT TRIGGER, and the statements that fire event triggers.

use std::sync::Arc;

use catalog::{DatabaseEvent, DescriptorKind, EVENT_TRIGGER_TYPE, EventTriggerDescriptor, TriggerFiring};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{Access, CreateEventTrigger, Ddl, GrantObjects, ObjectKind, ObjectName};
use types::Oid;

use crate::editor::lookup;
use crate::routine::signature;
use crate::{Editor, command};

/// CREATE, ALTER and DROP of these fire event triggers. A filter may name those that Cairn lacks too.
const LOCAL_KINDS: &str = "ACCESS METHOD,AGGREGATE,CAST,COLLATION,CONSTRAINT,CONVERSION,DOMAIN,EXTENSION,\
    FOREIGN DATA WRAPPER,FOREIGN TABLE,FUNCTION,INDEX,LANGUAGE,MATERIALIZED VIEW,OPERATOR,OPERATOR CLASS,OPERATOR FAMILY,\
    POLICY,PROCEDURE,PUBLICATION,ROUTINE,RULE,SCHEMA,SEQUENCE,SERVER,STATISTICS,SUBSCRIPTION,TABLE,\
    TEXT SEARCH CONFIGURATION,TEXT SEARCH DICTIONARY,TEXT SEARCH PARSER,TEXT SEARCH TEMPLATE,TRANSFORM,TRIGGER,TYPE,\
    USER MAPPING,VIEW";
const OTHER_FIRING_TAGS: &str = "ALTER DEFAULT PRIVILEGES,ALTER LARGE OBJECT,COMMENT,CREATE TABLE AS,DROP OWNED,GRANT,\
    IMPORT FOREIGN SCHEMA,REFRESH MATERIALIZED VIEW,REINDEX,REVOKE,SECURITY LABEL,SELECT INTO";
const REWRITING_TAGS: &str = "ALTER MATERIALIZED VIEW,ALTER TABLE,ALTER TYPE";

/// No statement on one of these fires an event trigger.
const EXEMPT_KINDS: &str = "DATABASE,EVENT TRIGGER,ROLE,TABLESPACE";
const OTHER_EXEMPT_TAGS: &str = "ALTER SYSTEM,ANALYZE,BEGIN,CALL,CHECKPOINT,CLUSTER,COMMIT,COPY,DELETE,DO,EXECUTE,EXPLAIN,\
    GRANT ROLE,INSERT,LISTEN,LOCK TABLE,MERGE,NOTIFY,PREPARE,REASSIGN OWNED,RESET,REVOKE ROLE,ROLLBACK,SELECT,SET,\
    SHOW,TRUNCATE TABLE,UPDATE,VACUUM";

/// The value of `TG_TAG`; `None` if the statement fires no event triggers.
pub fn event_tag(statement: &Ddl) -> Option<String> {
    let is_exempt = |kind: ObjectKind| is_listed(command::keywords(kind), EXEMPT_KINDS);
    match statement {
        Ddl::CreateTableAs(create) if create.is_select_into => Some("SELECT INTO".to_owned()),
        Ddl::Comment { object, .. } if is_exempt(object.kind) => None,
        Ddl::Access(Access::Grant { objects: GrantObjects::Named(kind, _), .. }) if is_exempt(*kind) => None,
        Ddl::Access(Access::Grant { objects: GrantObjects::Parameters(_), .. }) => None,
        _ => Some(command::command_tag(statement)).filter(|tag| is_among(tag, LOCAL_KINDS, OTHER_FIRING_TAGS)),
    }
}

fn is_listed(text: &str, list: &str) -> bool {
    list.split(',').any(|entry| entry == text)
}

fn is_among(tag: &str, kinds: &str, other_tags: &str) -> bool {
    matches!(tag.split_once(' '), Some(("CREATE" | "ALTER" | "DROP", kind)) if is_listed(kind, kinds))
        || is_listed(tag, other_tags)
}

pub async fn create(editor: &mut Editor<'_>, create: &CreateEventTrigger) -> SqlResult<()> {
    let Some(event) = DatabaseEvent::named(create.event.as_str()) else {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, format!("unrecognized event name \"{}\"", create.event)));
    };
    let (name, tags) = (create.name.text.clone(), filtered_tags(create, event)?);
    check_free(editor, &name)?;
    let function = signature::exact(editor, &create.function, &[])?;
    if function.result() != EVENT_TRIGGER_TYPE {
        let message = format!("function {} must return type event_trigger", lookup::shown(&create.function));
        return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
    }
    let (function, firing) = (Oid(function.id().0), TriggerFiring::Origin);
    let (oid, database, owner) = (editor.cx.new_oid().await?, editor.database(), editor.cx.user);
    editor.rely_on((DescriptorKind::Database, database));
    editor.save(EventTriggerDescriptor { oid, database, name, owner, event, function, firing, tags });
    Ok(())
}

fn filtered_tags(create: &CreateEventTrigger, event: DatabaseEvent) -> SqlResult<Vec<String>> {
    if let Some((variable, _)) = create.filters.iter().find(|(variable, _)| variable.as_str() != "tag") {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, format!("unrecognized filter variable \"{variable}\"")));
    }
    match &create.filters[..] {
        [] => Ok(Vec::new()),
        [_] if event == DatabaseEvent::Login => Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "tag filtering is not supported for login event triggers",
        )),
        [(_, tags)] => tags.iter().map(|tag| checked_tag(tag, event)).collect(),
        _ => Err(SqlError::new(sqlstate::SYNTAX_ERROR, "filter variable \"tag\" specified more than once")),
    }
}

fn checked_tag(written: &str, event: DatabaseEvent) -> SqlResult<String> {
    let (tag, is_rewrite) = (written.to_ascii_uppercase(), event == DatabaseEvent::TableRewrite);
    let fires =
        if is_rewrite { is_listed(&tag, REWRITING_TAGS) } else { is_among(&tag, LOCAL_KINDS, OTHER_FIRING_TAGS) };
    if fires {
        Ok(tag)
    } else if is_rewrite || is_among(&tag, EXEMPT_KINDS, OTHER_EXEMPT_TAGS) {
        Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("event triggers are not supported for {written}")))
    } else {
        let message = format!("filter value \"{written}\" not recognized for filter variable \"tag\"");
        Err(SqlError::new(sqlstate::SYNTAX_ERROR, message))
    }
}

pub fn set_state(editor: &mut Editor<'_>, name: &ObjectName, state: TriggerFiring) -> SqlResult<()> {
    let old = named(editor, name)?;
    editor.save(EventTriggerDescriptor { firing: state, ..Arc::unwrap_or_clone(old) });
    Ok(())
}

pub fn rename(editor: &mut Editor<'_>, old: &EventTriggerDescriptor, to: &str) -> SqlResult<()> {
    check_free(editor, to)?;
    editor.save(EventTriggerDescriptor { name: to.to_owned(), ..old.clone() });
    Ok(())
}

pub fn named(editor: &Editor<'_>, name: &ObjectName) -> SqlResult<Arc<EventTriggerDescriptor>> {
    let found = editor.catalog.event_trigger(editor.database(), name.name.as_str()).filter(|_| name.schema.is_none());
    found
        .cloned()
        .ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("event trigger \"{name}\" does not exist")))
}

fn check_free(editor: &Editor<'_>, name: &str) -> SqlResult<()> {
    match editor.catalog.event_trigger(editor.database(), name) {
        Some(_) => Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("event trigger \"{name}\" already exists"))),
        None => Ok(()),
    }
}
