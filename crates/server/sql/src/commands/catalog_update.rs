//! UPDATE of a system catalog. Its plan returns the rows to change, and each new value becomes a schema change.

use std::collections::BTreeSet;

use ddl::CatalogUpdate;
use executor::BATCH_ROWS;
use planner::bind::CatalogColumn;
use sqlstate::SqlResult;
use types::{Datum, Oid, Volatility};

use super::schema_change::{self, Change};
use crate::statement::{Execution, StatementContext, audit, transaction};

/// Returns the number of rows that the statement has matched.
pub async fn run(cx: &StatementContext, columns: &[CatalogColumn], mut query: Execution) -> SqlResult<usize> {
    transaction::require_read_write(cx, "UPDATE")?;
    let (mut objects, mut updates) = (BTreeSet::new(), Vec::new());
    while let Some(rows) = cx.guard(query.next(BATCH_ROWS)).await? {
        for row in &rows {
            let [Datum::Oid(object), values @ ..] = &row[..] else { unreachable!("a row begins with its OID") };
            // As in any UPDATE, only one match in FROM counts.
            if !objects.insert(*object) {
                continue;
            }
            for (column, pair) in columns.iter().zip(values.chunks(2)) {
                let old = CatalogUpdate::new(*column, Oid(*object), &pair[0])?;
                let new = CatalogUpdate::new(*column, Oid(*object), &pair[1])?;
                updates.extend((new != old).then_some(new));
            }
        }
    }
    let cx = &cx.nested(Volatility::Volatile)?;
    for update in &updates {
        let statement = update.statement(&cx.catalog());
        let change = statement.as_ref().map_or(Change::CatalogUpdate(update), Change::Statement);
        Box::pin(schema_change::run(cx, change, None, None)).await?;
        audit::at_commit(cx, audit::Event::Ddl, "UPDATE", &update.to_string());
    }
    Ok(objects.len())
}
