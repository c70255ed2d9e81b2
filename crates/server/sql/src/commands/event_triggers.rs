//! Fires event triggers.
//!
//! A statement with triggers runs like a DO block: the triggers and the change itself are its nested statements, so a
//! restart undoes and repeats them together.

use std::sync::Arc;

use catalog::{Catalog, DatabaseEvent, EventTriggerDescriptor, ObjectId, ServerVersion};
use ddl::{DroppedObject, Report, ReportedCommand, Subject};
use gateway::ddl_scope::EventData;
use sqlstate::SqlResult;
use syntax::ast::{AlterTableAction, ColumnChange, Ddl};
use system_views::row::ToDatum;
use system_views::{Address, Identity, address_class};
use types::{Datum, Oid, Row};

use crate::routines;
use crate::statement::retry::{Attempt, Unit, retry};
use crate::statement::{StatementContext, commit, snapshot, transaction};

/// The bits of `pg_event_trigger_table_rewrite_reason()`.
const DEFAULT_VALUE: i32 = 2;
const COLUMN_TYPE: i32 = 4;

/// The events of one statement or login.
pub struct Events {
    tag: String,
}

impl Events {
    /// `None` if no trigger would fire.
    pub fn of(cx: &StatementContext, catalog: &Catalog, statement: &Ddl) -> Option<Events> {
        catalog.event_triggers(cx.state().database.oid).first()?;
        let events = Events { tag: ddl::event_tag(statement)? };
        events.triggers(cx, catalog).iter().any(|trigger| trigger.event != DatabaseEvent::Login).then_some(events)
    }

    pub async fn start(&self, cx: &StatementContext) -> SqlResult<()> {
        self.fire(cx, DatabaseEvent::CommandStart, EventData::default()).await
    }

    /// The reasons for which the statement may rewrite its table, if it has any and a trigger fires on that event.
    pub fn rewrite_reasons(&self, cx: &StatementContext, statement: &Ddl) -> Option<i32> {
        let Ddl::AlterTable(alter) = statement else { return None };
        let reason = |action: &AlterTableAction| match action {
            AlterTableAction::AddColumn { .. } => Some(DEFAULT_VALUE),
            AlterTableAction::AlterColumn { change: ColumnChange::SetType { .. }, .. } => Some(COLUMN_TYPE),
            _ => None,
        };
        alter
            .actions
            .iter()
            .filter_map(reason)
            .reduce(|a, b| a | b)
            .filter(|_| self.awaits(cx, DatabaseEvent::TableRewrite))
    }

    pub async fn rewrite(&self, cx: &StatementContext, table: Oid, reasons: i32) -> SqlResult<()> {
        self.fire(
            cx,
            DatabaseEvent::TableRewrite,
            EventData { rewrite: Some((table, reasons)), ..EventData::default() },
        )
        .await
    }

    /// `before` is the catalog that still has the dropped objects.
    pub async fn end(&self, cx: &StatementContext, before: &Catalog, report: &Report) -> SqlResult<()> {
        let commands: Vec<Row> = report.commands.iter().filter_map(|command| command_row(cx, command)).collect();
        if !report.dropped.is_empty() && self.awaits(cx, DatabaseEvent::Drop) {
            let dropped =
                report.dropped.iter().flat_map(|it| dropped_rows(before, cx.state().database.oid, it)).collect();
            let data = EventData { commands: commands.clone(), dropped: Some(dropped), rewrite: None };
            self.fire(cx, DatabaseEvent::Drop, data).await?;
        }
        self.fire(cx, DatabaseEvent::CommandEnd, EventData { commands, ..EventData::default() }).await
    }

    fn awaits(&self, cx: &StatementContext, event: DatabaseEvent) -> bool {
        self.triggers(cx, &cx.catalog()).iter().any(|trigger| trigger.event == event)
    }

    /// The enabled triggers whose filters accept the tag.
    fn triggers(&self, cx: &StatementContext, catalog: &Catalog) -> Vec<Arc<EventTriggerDescriptor>> {
        let active = cx.state().active();
        let all = catalog.event_triggers(cx.state().database.oid).into_iter();
        let enabled = all.filter(|trigger| active.event_triggers && trigger.firing.is_enabled(active.is_replica));
        // A trigger that was written for PostgreSQL 15 does not expect REINDEX.
        let needs_filter = self.tag == "REINDEX" && active.server_version < ServerVersion::V18;
        enabled
            .filter(|trigger| trigger.tags.is_empty() && !needs_filter || trigger.tags.contains(&self.tag))
            .cloned()
            .collect()
    }

    async fn fire(&self, cx: &StatementContext, event: DatabaseEvent, data: EventData) -> SqlResult<()> {
        let _event = cx.state().ddl.event.enter(Arc::new(data));
        let triggers = self.triggers(cx, &cx.catalog());
        for trigger in triggers {
            if trigger.event == event {
                cx.guard(Box::pin(routines::call_event_trigger(cx, &trigger, &self.tag))).await?;
            }
        }
        Ok(())
    }
}

/// Runs the login triggers of a new session in a transaction of their own.
pub async fn fire_login_triggers(cx: &StatementContext) -> SqlResult<()> {
    let mut login = Login(Events { tag: "LOGIN".to_owned() });
    if !login.0.awaits(cx, DatabaseEvent::Login) {
        return Ok(());
    }
    let result = Box::pin(retry(cx, Unit::Transaction, &mut login)).await;
    transaction::abort(cx.session()).await;
    result?;
    cx.state().advisory.end_statement(&cx.server().locks, &cx.state().cancel, false).await;
    Ok(())
}

struct Login(Events);

impl Attempt for Login {
    type Output = ();

    async fn run(&mut self, cx: &StatementContext) -> SqlResult<()> {
        snapshot::begin_statement(cx).await?;
        self.0.fire(cx, DatabaseEvent::Login, EventData::default()).await?;
        commit::commit(cx).await
    }
}

fn address_columns(address: Address) -> Row {
    vec![address.class.to_datum(), address.object.to_datum(), Datum::Int4(address.column)]
}

/// The last column, `command`, is NULL: only C functions can read its type.
fn command_row(cx: &StatementContext, command: &ReportedCommand) -> Option<Row> {
    let catalog = cx.catalog();
    let identify = |address: Address| {
        let identity = Identity::at(&catalog, cx.state().database.oid, address)?;
        Some((address_columns(address), [Some(identity.kind), identity.schema, Some(identity.text)]))
    };
    let (mut row, names) = match &command.subject {
        Subject::Object(object) => identify(Address::of(&catalog, *object))?,
        Subject::Attributes(relation) => identify(Address::of_relation(*relation))?,
        Subject::Kind(kind) => (vec![Datum::Null; 3], [Some(kind.clone()), None, None]),
    };
    row.push(Datum::text(command.tag.as_str()));
    row.extend(names.map(ToDatum::to_datum));
    row.extend([Datum::Bool(cx.state().ddl.script.get().is_some()), Datum::Null]);
    Some(row)
}

fn dropped_rows(catalog: &Catalog, database: Oid, dropped: &DroppedObject) -> Vec<Row> {
    let object = dropped.object;
    let row = |address: Address, identity: Identity, is_original: bool, is_normal: bool| {
        let is_of_table =
            matches!(object, ObjectId::Default { .. } | ObjectId::Trigger { .. } | ObjectId::Policy { .. });
        let schema = if is_of_table { identity.names.first().cloned() } else { identity.schema };
        let mut row = address_columns(address);
        row.extend([is_original, is_normal, schema.as_deref() == Some("pg_temp")].map(Datum::Bool));
        let name = identity.name.filter(|_| address.column == 0);
        row.extend([Some(identity.kind), schema, name, Some(identity.text)].map(ToDatum::to_datum));
        row.extend([identity.names, identity.args].map(ToDatum::to_datum));
        row
    };
    // In PostgreSQL a check depends on its columns, and a rule on its view, in the normal way too.
    let is_check =
        catalog.constraint(object.oid()).is_some_and(|table| table.checks.iter().any(|it| it.oid == object.oid()));
    let is_normal = dropped.is_normal || is_check && !dropped.is_original;
    let own = Identity::of(catalog, database, object)
        .map(|it| row(Address::of(catalog, object), it, dropped.is_original, is_normal));
    let companions = Address::companions(catalog, object).into_iter().filter_map(|address| {
        Some(row(address, Identity::at(catalog, database, address)?, false, address.class == address_class::RULE))
    });
    own.into_iter().chain(companions).collect()
}
