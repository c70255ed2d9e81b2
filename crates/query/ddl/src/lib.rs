//! Statements that change the catalog.
//!
//! DDL is an ordinary transaction: it reads the catalog at the transaction's snapshot, and writes descriptor and name
//! rows along with the transaction's other writes. A statement runs in three steps:
//!
//! 1. *Edit.* The statement changes a private copy of the catalog through an `Editor`. Invalid statements fail here,
//!    before any catalog row is locked or written.
//! 2. *Lock and write.* The changed rows are locked in one request, in key order, so only statements on the same
//!    object wait for each other. A row that changed after the read timestamp restarts the statement. The rows then
//!    go to the transaction's write buffer.
//! 3. *Process rows.* Existing rows are validated, indexed or rewritten as the change requires.
//!
//! A new statement needs its tag in `command.rs`, its table locks in `locks.rs`, the privileges that it needs in
//! `access/authorize.rs`, and an arm in `dispatch` below.
//!
//! The modules form three layers:
//!
//! * `editor` collects the changes and looks up names, and `options` checks clauses.
//! * `relation` edits the parts of a relation's descriptor, and `removal` drops objects with their dependents.
//! * The others implement statements. The traits of [`services`] lead them to the session that runs them.

mod access;
mod address;
mod branch;
mod catalog_update;
mod collation;
mod command;
mod context;
mod database;
mod editor;
mod event_trigger;
mod extension;
mod ids;
mod index;
mod limits;
mod locks;
mod names;
mod object;
mod online_rewrite;
mod options;
pub mod packages;
mod policy;
mod publication;
mod relation;
mod removal;
mod report;
mod role;
mod routine;
mod schema;
mod sequence;
pub mod services;
mod settings;
mod statistics;
mod subscription;
mod table;
mod text_search;
mod trigger;
mod user_type;
mod view;

use std::ops::ControlFlow::{self, Break, Continue};

use env::BoxFuture;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{CreateSchema, Ddl, ObjectKind};

pub use self::access::authorize_before_locking;
pub use self::catalog_update::CatalogUpdate;
pub use self::command::{
    command_tag, forbids_pending_events, keeps_events_of_partitions, needs_own_transaction, runs_query,
};
pub use self::context::{
    AfterCommit, AtRewrite, DdlContext, DdlOutcome, DroppedObject, Report, ReportedCommand, Subject,
};
pub use self::editor::residency::check_view_constraints;
pub use self::editor::rewrites::is_rewrite_outdated;
use self::editor::{Editor, enclosing};
pub use self::event_trigger::event_tag;
pub use self::extension::{ExtensionStep, PLPGSQL};
pub use self::ids::IdPool;
pub use self::index::online::IndexStep;
pub use self::locks::{Locking, locks_needed, redefines_tables};
pub use self::online_rewrite::{RewriteStep, rewritten_tables};
pub use self::options::ttl::RowTtl;
pub use self::relation::rewrite::as_build_error;
pub use self::relation::row_type::catch_up_with_fields;
pub use self::relation::stored_calls::calls_fit;
pub use self::services::DatabaseCopy;
pub use self::subscription::{Refresh, refresh_of};
pub use self::table::temporary::has_commit_actions;
use self::user_type::{composite, domain, enumeration};

/// Runs a statement. The caller holds the table locks of [`locks_needed`]. `None` if it has stopped before a rewrite.
pub fn execute<'a>(
    context: DdlContext<'a>,
    statement: &'a Ddl,
    at_rewrite: AtRewrite,
) -> BoxFuture<'a, SqlResult<Option<DdlOutcome>>> {
    Box::pin(async move {
        let mut editor = Editor::new(context);
        if edit(&mut editor, statement, at_rewrite).await?.is_break() {
            return Ok(None);
        }
        options::ttl::complete_tables(&mut editor)?;
        relation::incremental::complete_relations(&mut editor)?;
        relation::incremental::check_relations(&editor)?;
        object::extension_member::record(&mut editor, statement)?;
        limits::check(&editor, statement).await?;
        editor.cx.check_cancellation()?;
        enclosing::check(editor.changes(), &command_tag(statement))?;
        let tag = editor.effects.selected.map_or_else(|| command_tag(statement), |rows| format!("SELECT {rows}"));
        finish(editor, tag).await.map(Some)
    })
}

/// Runs one step of a CONCURRENTLY statement. The caller holds the table locks of [`IndexStep::locks`].
pub fn index_step(context: DdlContext<'_>, step: IndexStep) -> BoxFuture<'_, SqlResult<DdlOutcome>> {
    Box::pin(async move {
        let mut editor = Editor::new(context);
        step.run(&mut editor).await?;
        finish(editor, String::new()).await
    })
}

/// Runs one step of ALTER TABLE CONCURRENTLY. The caller holds the table locks of [`RewriteStep::locks`]. `None` if
/// the last step has stopped before a rewrite.
pub fn rewrite_step<'a>(
    context: DdlContext<'a>,
    step: RewriteStep<'a>,
    at_rewrite: AtRewrite,
) -> BoxFuture<'a, SqlResult<Option<DdlOutcome>>> {
    Box::pin(async move {
        let mut editor = Editor::new(context);
        match step {
            RewriteStep::Check(statement) => drop(online_rewrite::dry_run(context, statement, None).await?),
            RewriteStep::Begin { statement, job, settings, now } => {
                online_rewrite::begin(&mut editor, statement, job, settings, now).await?
            }
            RewriteStep::Finish { statement, job } => {
                let sequences = online_rewrite::prepare_finish(&mut editor, job)?;
                if edit(&mut editor, statement, at_rewrite).await?.is_break() {
                    return Ok(None);
                }
                options::ttl::complete_tables(&mut editor)?;
                online_rewrite::complete_finish(&mut editor, &sequences)?;
            }
            RewriteStep::Abandon { job } => online_rewrite::abandon(&mut editor, job)?,
        }
        finish(editor, String::new()).await.map(Some)
    })
}

/// Runs one step of CREATE EXTENSION or ALTER EXTENSION … UPDATE.
pub fn extension_step<'a>(context: DdlContext<'a>, step: &'a ExtensionStep) -> BoxFuture<'a, SqlResult<DdlOutcome>> {
    Box::pin(async move {
        let mut editor = Editor::new(context);
        step.run(&mut editor).await?;
        finish(editor, String::new()).await
    })
}

/// Changes one flag for an UPDATE of a system catalog, unless it has a [`CatalogUpdate::statement`].
pub fn catalog_step<'a>(context: DdlContext<'a>, update: &'a CatalogUpdate) -> BoxFuture<'a, SqlResult<DdlOutcome>> {
    Box::pin(async move {
        let mut editor = Editor::new(context);
        update.run(&mut editor)?;
        enclosing::check(editor.changes(), "UPDATE")?;
        finish(editor, String::new()).await
    })
}

/// Runs the ON COMMIT actions of the session's temporary tables.
pub fn end_transaction(context: DdlContext<'_>) -> BoxFuture<'_, SqlResult<DdlOutcome>> {
    Box::pin(async move {
        let mut editor = Editor::new(context);
        table::temporary::run_commit_actions(&mut editor).await?;
        finish(editor, String::new()).await
    })
}

/// Drops the session's temporary objects.
pub fn discard_temporary(context: DdlContext<'_>) -> BoxFuture<'_, SqlResult<DdlOutcome>> {
    Box::pin(async move {
        let mut editor = Editor::new(context);
        table::temporary::discard(&mut editor)?;
        finish(editor, String::new()).await
    })
}

/// Ends a statement or a step.
async fn finish(mut editor: Editor<'_>, tag: String) -> SqlResult<DdlOutcome> {
    online_rewrite::follow_changes(&mut editor).await?;
    editor::finish::finish(editor, tag).await
}

/// Runs a whole statement, and rewrites the tables whose storage it has outdated. Breaks if it has stopped before a rewrite.
async fn edit(editor: &mut Editor<'_>, statement: &Ddl, at_rewrite: AtRewrite) -> SqlResult<ControlFlow<()>> {
    if run(editor, statement, at_rewrite).await?.is_break() {
        return Ok(Break(()));
    }
    table::alter::rewrite_outdated_storage(editor, at_rewrite).await
}

async fn run(editor: &mut Editor<'_>, statement: &Ddl, at_rewrite: AtRewrite) -> SqlResult<ControlFlow<()>> {
    access::authorize(editor, statement)?;
    let baseline = editor.cx.wants_report.then(|| report::Baseline::of(editor, statement));
    if dispatch(editor, statement, at_rewrite).await?.is_break() {
        return Ok(Break(()));
    }
    if let Some(baseline) = baseline {
        baseline.report(editor, statement);
    }
    access::complete(editor, statement).await.map(Continue)
}

async fn dispatch(editor: &mut Editor<'_>, statement: &Ddl, at_rewrite: AtRewrite) -> SqlResult<ControlFlow<()>> {
    let result = match statement {
        Ddl::CreateTable(create) => table::create::create(editor, create).await,
        Ddl::CreateTableAs(create) if create.materialized => view::materialized::create(editor, create).await,
        Ddl::CreateTableAs(create) => table::create_as::create(editor, create).await,
        // The session replaces EXECUTE by the prepared query before the statement comes here.
        Ddl::CreateTableAsExecute(_) => Err(SqlError::not_supported("EXECUTE in this context")),
        Ddl::CreateIndex(create) => index::create::create(editor, create).await,
        Ddl::CreateView(create) => view::create::create(editor, create).await,
        Ddl::CreateSequence(create) => sequence::create(editor, create).await,
        Ddl::CreateSchema(create) => create_schema(editor, create).await,
        Ddl::CreateDatabase(create) => database::create(editor, create).await,
        Ddl::CreateRole(create) => role::create(editor, create).await,
        // The session runs these as `ExtensionStep`s and scripts.
        Ddl::CreateExtension { .. } | Ddl::UpdateExtension { .. } => {
            Err(SqlError::not_supported("an extension in this context"))
        }
        Ddl::CreateShellType(name) => user_type::shell::create(editor, name).await,
        Ddl::CreateEnum { name, labels } => enumeration::create(editor, name, labels).await,
        Ddl::CreateComposite { name, attributes } => composite::create(editor, name, attributes).await,
        Ddl::CreateRange { name, definitions } => user_type::range::create(editor, name, definitions).await,
        Ddl::CreateRoutine(create) => routine::create::create(editor, create).await,
        Ddl::CreateAggregate(create) => routine::aggregate::create(editor, create).await,
        Ddl::CreateOperator { name, definitions } => routine::operator::create(editor, name, definitions).await,
        Ddl::CreateCast(create) => routine::cast::create(editor, create).await,
        Ddl::CreateDomain(create) => domain::create(editor, create).await,
        Ddl::CreateTrigger(create) => trigger::create(editor, create).await,
        Ddl::AlterRoutine { object, options } => routine::attributes::alter(editor, object, options),
        Ddl::AlterEnum(alter) => enumeration::alter(editor, alter).await,
        Ddl::AlterComposite { name, changes } => composite::alter(editor, name, changes),
        Ddl::AlterDomain { name, change } => domain::alter(editor, name, change).await,
        Ddl::AlterExtension { name, adds, member } => object::extension_member::alter(editor, name, *adds, member),
        Ddl::CreateEventTrigger(create) => event_trigger::create(editor, create).await,
        Ddl::AlterEventTrigger { object, state } => event_trigger::set_state(editor, &object.name, *state),
        Ddl::CreateTextSearch { object, definitions } => text_search::create(editor, object, definitions).await,
        Ddl::AlterTextSearch { object, change } => text_search::alter(editor, object, change),
        Ddl::RefreshMaterializedView { name, concurrently, with_data } => {
            view::materialized::refresh(editor, name, *concurrently, *with_data).await
        }
        Ddl::AlterTable(alter) => return table::alter::alter(editor, alter, at_rewrite).await,
        Ddl::AlterSequence { name, if_exists, options } => sequence::alter(editor, name, *if_exists, options).await,
        Ddl::AlterDatabase { name, change } => database::alter(editor, name, change).await,
        Ddl::AlterRole(alter) => role::alter(editor, alter),
        Ddl::Rename(change) => {
            relation::not_null::store_implied(editor, &change.object).await?;
            object::rename::rename(editor, change)
        }
        Ddl::SetSchema { object, if_exists, schema } => {
            object::set_schema::set_schema(editor, object, *if_exists, schema)
        }
        Ddl::OwnerTo { object, owner, .. } if object.kind == ObjectKind::LargeObject => {
            access::large_object::set_owner(editor, &object.name, owner).await
        }
        Ddl::OwnerTo { object, if_exists, owner } => object::owner::set_owner(editor, object, *if_exists, owner),
        Ddl::Drop(objects) => object::drop::drop_objects(editor, objects),
        Ddl::DropRoutines(drop) => object::drop::drop_references(editor, &drop.objects, drop.if_exists, drop.behavior),
        Ddl::Truncate(truncate) => table::truncate::truncate(editor, truncate).await,
        Ddl::Reindex(reindex) => index::reindex::reindex(editor, reindex).await,
        Ddl::Comment { object, text } if object.kind == ObjectKind::LargeObject => {
            access::large_object::set_comment(editor, &object.name, text.as_deref()).await
        }
        Ddl::Comment { object, text } => {
            relation::not_null::store_implied(editor, object).await?;
            object::comment::set(editor, object, text.as_deref())
        }
        Ddl::Access(statement) => access::run(editor, statement).await,
        Ddl::CreateCollation(create) => collation::create(editor, create).await,
        Ddl::CreateStatistics(create) => statistics::create(editor, create).await,
        Ddl::RefreshCollationVersion(name) => collation::refresh_version(editor, name),
        Ddl::AlterStatistics { name, if_exists, target } => statistics::set_target(editor, name, *if_exists, *target),
        Ddl::CreatePublication(create) => publication::create(editor, create).await,
        Ddl::AlterPublication { name, change } => publication::alter(editor, name, change).await,
        Ddl::CreateSubscription(create) => subscription::create(editor, create).await,
        Ddl::AlterSubscription(alter) => subscription::alter(editor, alter).await,
    };
    result.map(Continue)
}

/// The elements run as the schema's owner, with the new schema first in the search path.
async fn create_schema(editor: &mut Editor<'_>, create: &CreateSchema) -> SqlResult<()> {
    let Some(schema) = schema::create(editor, create).await? else { return Ok(()) };
    let first = editor.path.schemas.len() - editor.path.explicit().len();
    editor.path.schemas.insert(first, schema.oid);
    editor.cx.user = schema.owner;
    for element in schema::elements(create, &schema.name)? {
        Box::pin(run(editor, element, AtRewrite::Proceed)).await.map(drop)?;
    }
    Ok(())
}
