//! Rewrites errors about keys and ranges in terms of tables and rows.

use catalog::{Catalog, RelationKind, Table};
use catalog_store::rows::parse_table_lock_key;
use executor::write::NamedKey;
use keyspace::{Key, RangeId, table_span};
use session_functions::Functions;
use sqlstate::{SCHEMA_CHANGED, SqlError, TRY_AGAIN};
use txn::TxnError;
use types::EvalContext;

use super::{SessionContext, privileges};

/// A key that turns out to exist at commit is reported as the statement that wrote it would have reported it.
pub(super) fn commit_error(session: &SessionContext, error: TxnError) -> SqlError {
    let duplicate = match &error {
        TxnError::KeyExists { key } => with_key(session, key, |catalog, named| {
            assert!(!named.is_hidden_row_id(), "an insert would have replaced a row of {}", named.table.name);
            named.duplicate(catalog)
        }),
        _ => None,
    };
    duplicate.unwrap_or_else(|| name_location(session, error.into()))
}

/// Names the row on which two transactions conflicted, or the table of a range that is unavailable.
pub fn name_location(session: &SessionContext, error: SqlError) -> SqlError {
    let mut error = suggest_isolation(session, session.block_is(|block| block.status().is_serializable), error);
    if let Some(range) = error.0.range.take() {
        return name_range(session, error, range);
    }
    let Some(key) = error.0.key.take() else { return error };
    if let Some(table) = parse_table_lock_key(&key).and_then(|table| session.catalog.current().table(table).cloned()) {
        return add_detail(error, format!("Lock of table \"{}\".", table.name));
    }
    let named = with_key(session, &key, |catalog, named| {
        let columns: Vec<_> = named.table.visible_columns().map(|column| column.id).collect();
        let row = named.text().filter(|_| privileges::may_see(&session.principal(catalog), named.table, &columns));
        (schema_name(catalog, named.table).to_owned(), named.table.name.clone(), row)
    });
    let Some((schema, table, row)) = named else { return error };
    if let Some(row) = row {
        error = add_detail(error, format!("{row} of table \"{table}\"."));
    }
    if error.state() == sqlstate::LOCK_NOT_AVAILABLE {
        error.0.message = format!("could not obtain lock on row in relation \"{table}\"");
    }
    error.on_table(&schema, &table)
}

/// Applications written for PostgreSQL's default level seldom retry, so a conflict at SERIALIZABLE names the alternative.
pub(super) fn suggest_isolation(session: &SessionContext, is_serializable: bool, error: SqlError) -> SqlError {
    if !is_serializable || error.0.hint.as_deref() != Some(TRY_AGAIN) || error.0.message == SCHEMA_CHANGED {
        return error;
    }
    let database = types::quote_identifier(&session.state.database.name);
    error.with_hint(format!(
        "{TRY_AGAIN} For an application that does not retry, choose PostgreSQL's default level with: \
         ALTER DATABASE {database} SET default_transaction_isolation = 'read committed'"
    ))
}

/// Names the table only if the range holds no other.
fn name_range(session: &SessionContext, error: SqlError, range: RangeId) -> SqlError {
    let Some(spans) = session.server.config.txn.spans_of(range) else { return error };
    let catalog = session.catalog.current();
    let overlaps = |table: &&Table| match &table.kind {
        RelationKind::Table { storage } => spans.overlaps(&table_span(*storage)),
        _ => false,
    };
    let tables: Vec<&Table> = catalog.relations(session.state.database.oid).into_iter().filter(overlaps).collect();
    let [table] = tables[..] else { return error };
    let detail = format!("{range} holds rows of table \"{}\".", table.name);
    error.with_detail(detail).on_table(schema_name(&catalog, table), &table.name)
}

fn with_key<T>(session: &SessionContext, key: &Key, describe: impl FnOnce(&Catalog, NamedKey<'_>) -> T) -> Option<T> {
    let catalog = session.catalog.current();
    let functions = Functions::new(session.server.clone(), session.state.clone(), catalog.clone());
    let eval = EvalContext::new(functions.settings.eval(), &functions);
    let named = NamedKey::of(catalog.relations(session.state.database.oid), key, &eval)?;
    Some(describe(&catalog, named))
}

fn schema_name<'c>(catalog: &'c Catalog, table: &Table) -> &'c str {
    catalog.schema_by_oid(table.schema).map_or("", |schema| &schema.name)
}

fn add_detail(mut error: SqlError, sentence: String) -> SqlError {
    let detail = error.0.detail.take().map(|detail| format!("{detail} {sentence}"));
    error.with_detail(detail.unwrap_or(sentence))
}
