//! The functions of the extension amcheck, which run parts of CHECK TABLE.
//!
//! Indexes have no pages, so every check compares all entries with the rows, and has no use for the options that ask for that.

use std::sync::LazyLock;

use catalog::{Catalog, IndexMethod, IndexState, Privileges, RelationKind, Securable, Table, TableUse};
use env::BoxFuture;
use executor::{Context, verify};
use session_functions::{Call, Entry, Waiting, bind_arguments, records, void, waiting};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, FunctionId, Oid};

use super::{StatementContext, privileges};

/// `verify_heapam` stops after this many damaged rows.
const FAULTS_MAX: usize = 1000;

const FUNCTIONS: &[Entry<Waiting<StatementContext>>] = &[
    waiting!("bt_index_check" | "bt_index_parent_check", |call; index: Oid| {
        check_index(call, index, IndexMethod::BTree).await
    }),
    waiting!("gin_index_check", |call; index: Oid| check_index(call, index, IndexMethod::Gin).await),
    waiting!("verify_heapam", |call| verify_rows(call).await),
];

/// Starts the call if the function is one of these.
pub(super) fn call<'a>(
    caller: impl FnOnce() -> StatementContext,
    ctx: &'a Context,
    function: FunctionId,
    args: &'a [Datum],
) -> Option<BoxFuture<'a, SqlResult<Datum>>> {
    type Functions = session_functions::Table<Waiting<StatementContext>>;
    static TABLE: LazyLock<Functions> = LazyLock::new(|| Functions::new(&[FUNCTIONS]));
    TABLE.start_with(caller, ctx, function, args)
}

async fn check_index(call: Call<'_, StatementContext>, oid: Oid, method: IndexMethod) -> SqlResult<Datum> {
    let (cx, catalog) = (call.session, call.session.catalog());
    authorize(&call, &catalog, oid)?;
    let Some((table, index)) = catalog.index(oid) else {
        let name = &catalog.table(oid).ok_or_else(|| no_relation(oid))?.name;
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{name}\" is not an index")));
    };
    let name = &index.name;
    if index.method != method || !table.stores_rows() {
        let message = format!("expected \"{}\" index as targets for verification", method.name());
        let kind = if table.stores_rows() { index.method.name() } else { "partitioned" };
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
            .with_detail(format!("Relation \"{name}\" is a {kind} index.")));
    }
    if index.state != IndexState::Public || index.marked_invalid {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("cannot check index \"{name}\""))
            .with_detail("Index is not valid."));
    }
    let (ctx, shown) = (reader(cx, table)?, as_shown_to_caller(cx, &catalog, table));
    let _as_owner = cx.maintain_as(table.owner);
    verify::check_index(&ctx, table, index.id).await.map(void).map_err(shown)
}

/// There are no blocks and no visibility map, so the options for skipping some are checked, and all rows are read.
async fn verify_rows(call: Call<'_, StatementContext>) -> SqlResult<Datum> {
    let (cx, catalog) = (call.session, call.session.catalog());
    if let Some((name, _)) = call.function.arg_names.iter().zip(call.args).take(4).find(|(_, value)| value.is_null()) {
        return Err(SqlError::invalid_parameter(format!("{name} cannot be null")));
    }
    let (oid, stops) = heap_arguments(call.args)?;
    authorize(&call, &catalog, oid)?;
    let wrong_kind =
        |name: &str| SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot check relation \"{name}\""));
    let Some(table) = catalog.table(oid) else {
        return Err(catalog.index(oid).map_or_else(|| no_relation(oid), |(_, index)| wrong_kind(&index.name)));
    };
    if matches!(table.kind, RelationKind::Sequence(_) | RelationKind::Virtual) {
        return Ok(records([]));
    }
    if !table.stores_rows() {
        return Err(wrong_kind(&table.name).with_detail("It stores no rows."));
    }
    let (ctx, shown) = (reader(cx, table)?, as_shown_to_caller(cx, &catalog, table));
    let _as_owner = cx.maintain_as(table.owner);
    let faults = verify::damaged_rows(&ctx, table, if stops { 1 } else { FAULTS_MAX }).await.map_err(&shown)?;
    let row = |fault: SqlError| {
        let fault = shown(fault).0;
        let text = fault.detail.map_or(fault.message.clone(), |detail| format!("{}: {detail}", fault.message));
        vec![Datum::Null, Datum::Null, Datum::Null, Datum::text(text)]
    };
    Ok(records(faults.into_iter().map(row)))
}

/// The relation, and `on_error_stop`.
fn heap_arguments(args: &[Datum]) -> SqlResult<(Oid, bool)> {
    bind_arguments!(args.iter(); oid: Oid, stops: bool, _toast: bool, skip: &str, first: Option<i64>, last: Option<i64>);
    if !["all-visible", "all-frozen", "none"].iter().any(|known| known.eq_ignore_ascii_case(skip)) {
        return Err(SqlError::invalid_parameter("invalid skip option")
            .with_hint("Valid skip options are \"all-visible\", \"all-frozen\", and \"none\"."));
    }
    if first.into_iter().chain(last).any(i64::is_negative) {
        return Err(SqlError::invalid_parameter("a block number must not be negative"));
    }
    Ok((oid, stops))
}

/// EXECUTE is the only privilege that a caller needs. It is checked here too, because the call may be in a stored expression.
fn authorize(call: &Call<'_, StatementContext>, catalog: &Catalog, relation: Oid) -> SqlResult<()> {
    let principal = call.session.principal(catalog);
    principal.require(&Securable::Routine(Oid(call.function.id.0)), Privileges::EXECUTE)?;
    if catalog.is_in_other_database(principal.database, relation) { Err(no_relation(relation)) } else { Ok(()) }
}

/// Removes the values from an error unless the current role could read all of the table. Call it before the role changes.
fn as_shown_to_caller(
    cx: &StatementContext,
    catalog: &Catalog,
    table: &Table,
) -> impl Fn(SqlError) -> SqlError + use<> {
    let columns: Vec<_> = table.visible_columns().map(|column| column.id).collect();
    let (may_see, name) = (privileges::may_see(&cx.principal(catalog), table, &columns), table.name.clone());
    move |mut error| {
        let is_report = [sqlstate::DATA_CORRUPTED, sqlstate::INDEX_CORRUPTED].contains(&error.state());
        if !may_see && !error.kind().is_interruption() {
            let failure = &mut *error.0;
            (failure.detail, failure.context) = (None, None);
            // The expression of an index has failed, and may quote its argument.
            if !is_report {
                (failure.message, failure.hint) = (format!("could not check a row of table \"{name}\""), None);
                (failure.internal_query, failure.internal_position) = (None, None);
            }
        }
        error
    }
}

/// A context at the caller's snapshot. That of the calling plan caches only the tables that the plan names.
fn reader(cx: &StatementContext, table: &Table) -> SqlResult<Context> {
    if let Some(open) = cx.session.open() {
        open.used.record(table, TableUse::Read);
    }
    cx.evaluator()
}

fn no_relation(oid: Oid) -> SqlError {
    SqlError::new(sqlstate::INTERNAL_ERROR, format!("could not open relation with OID {}", oid.0))
}
