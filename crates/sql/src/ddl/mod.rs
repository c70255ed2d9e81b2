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
//! A new statement needs its tag in `command.rs`, its table locks in `locks.rs`, and an arm in `run` below.

mod command;
mod context;
mod database;
mod editor;
mod ids;
mod index;
mod locks;
mod names;
mod object;
mod options;
mod role;
mod schema;
mod sequence;
mod table;
mod text;
mod time_literals;
mod view;
mod walk;

use catalog::{SqlError, SqlResult};
use expr::Oid;
use syntax::ast::{self, Ddl};

pub use self::command::{command_tag, forbids_pending_events, needs_own_transaction, runs_query};
pub use self::context::{AfterCommit, DdlContext, DdlHost, DdlOutcome};
use self::editor::Editor;
pub use self::ids::IdPool;
pub use self::locks::locks_needed;
pub(crate) use self::object::dependencies::{foreign_keys_on, unique_index_on};
use self::object::{comment, drop, rename};
pub(crate) use self::schema::EXTENSIONS;
pub(crate) use self::table::rewrite::as_build_error;

/// Runs a statement. The caller holds the table locks of [`locks_needed`].
pub async fn execute(context: DdlContext<'_>, statement: &Ddl) -> SqlResult<DdlOutcome> {
    let mut editor = Editor::new(context);
    run(&mut editor, statement).await?;
    let tag = editor.selected.map_or_else(|| command_tag(statement), |rows| format!("SELECT {rows}"));
    editor.finish(tag).await
}

/// Publishes an index that was built concurrently, or drops one whose build failed.
pub async fn end_index_build(context: DdlContext<'_>, index: Oid, succeeded: bool) -> SqlResult<DdlOutcome> {
    let mut editor = Editor::new(context);
    index::create::end_build(&mut editor, index, succeeded)?;
    editor.finish(String::new()).await
}

async fn run(editor: &mut Editor<'_>, statement: &Ddl) -> SqlResult<()> {
    match statement {
        Ddl::CreateTable(create) => table::create::create(editor, create).await,
        Ddl::CreateTableAs(create) => table::create_as::create(editor, create).await,
        Ddl::CreateIndex(create) => index::create::create(editor, create).await,
        Ddl::CreateView(create) => view::create::create(editor, create).await,
        Ddl::CreateSequence(create) => sequence::create(editor, create).await,
        Ddl::CreateSchema(create) => schema::create_schema(editor, create).await,
        Ddl::CreateDatabase(create) => database::create(editor, create).await,
        Ddl::CreateRole(create) => role::create(editor, create).await,
        Ddl::CreateExtension { name, if_not_exists, schema, .. } => {
            schema::create_extension(editor, name, *if_not_exists, schema.as_ref()).await
        }
        Ddl::AlterTable(alter) => table::alter::alter(editor, alter).await,
        Ddl::AlterSequence { name, if_exists, options } => sequence::alter(editor, name, *if_exists, options).await,
        Ddl::AlterDatabase { name, change } => database::alter(editor, name, change).await,
        Ddl::AlterRole(alter) => role::alter(editor, alter).await,
        Ddl::Rename(change) => rename::rename(editor, change),
        Ddl::SetSchema { object, if_exists, schema } => rename::set_schema(editor, object, *if_exists, schema),
        Ddl::OwnerTo { object, owner } => rename::set_owner(editor, object, owner),
        Ddl::Drop(objects) => drop_objects(editor, objects),
        Ddl::Truncate(truncate) => table::truncate::truncate(editor, truncate).await,
        Ddl::Reindex(reindex) => index::reindex::reindex(editor, reindex).await,
        Ddl::Comment { object, text } => comment::set(editor, object, text.as_deref()),
        Ddl::Grant(grant) => role::grant(editor, grant),
        _ => Err(SqlError::not_supported(command_tag(statement))),
    }
}

fn drop_objects(editor: &mut Editor<'_>, objects: &ast::DropObjects) -> SqlResult<()> {
    use ast::ObjectKind as Kind;
    match objects.kind {
        Kind::Table | Kind::View | Kind::Sequence | Kind::Index | Kind::Schema | Kind::MaterializedView => {
            drop::drop_objects(editor, objects)
        }
        Kind::Database => database::drop_databases(editor, objects),
        Kind::Role => role::drop_roles(editor, objects),
        Kind::Extension => schema::drop_extensions(editor, objects),
        kind => drop_what_is_not(editor, kind, objects),
    }
}

/// Nothing of these kinds can be there: with IF EXISTS that is no error.
fn drop_what_is_not(editor: &Editor<'_>, kind: ast::ObjectKind, objects: &ast::DropObjects) -> SqlResult<()> {
    let word = command::keywords(kind).to_lowercase();
    for name in &objects.names {
        if matches!(kind, ast::ObjectKind::Type | ast::ObjectKind::Domain) {
            drop::check_type_is_absent(editor, kind, name)?;
        }
        let message = match &objects.member {
            Some(member) => format!("{word} \"{member}\" for relation \"{name}\" does not exist"),
            None => format!("{word} \"{name}\" does not exist"),
        };
        if !objects.if_exists {
            return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message));
        }
        editor.notice(sqlstate::SUCCESSFUL_COMPLETION, format!("{message}, skipping"));
    }
    Ok(())
}
