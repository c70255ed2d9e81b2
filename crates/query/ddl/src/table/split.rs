//! ALTER TABLE … SPLIT AT.

use catalog::Table;
use keyspace::{Key, SPLIT_KEY_BYTES_MAX};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, ObjectKind};
use types::casts::CastContext;

use crate::Editor;
use crate::editor::{kinds, presplit};

/// The most split keys of one `SPLIT AT`. A row gives one for each shard of the primary key.
const KEYS_MAX: usize = 10_000;

/// The split keys of `SPLIT AT VALUES (…), (…)`. Each row is a prefix of the primary key.
pub fn keys(editor: &Editor<'_>, table: &Table, rows: &[Vec<ast::Expr>]) -> SqlResult<Vec<Key>> {
    let Some(primary) = table.primary().filter(|_| table.stores_rows()) else {
        return Err(kinds::is_not(&table.name, ObjectKind::Table));
    };
    if table.is_constrained() {
        return Err(SqlError::not_supported("SPLIT AT on a table with constraints")
            .with_detail("The bounds of ranges are stored outside the constraints.")
            .with_hint("Partition the table, or give its primary key hash_shards."));
    }
    if table.tenancy.is_some() {
        return Err(SqlError::not_supported("SPLIT AT on a table that is stored by tenant")
            .with_hint("CALL cairn.split_range splits a range between two of its buckets."));
    }
    let mut keys = Vec::with_capacity(rows.len());
    for row in rows {
        if row.len() > primary.columns.len() {
            return Err(SqlError::new(
                sqlstate::SYNTAX_ERROR,
                "SPLIT AT has more values than the primary key has columns",
            ));
        }
        let columns = primary.columns.iter().filter_map(|part| table.column(part.column));
        let values = row.iter().zip(columns).map(|(value, column)| {
            let value = editor.binder().bind_key_value(value, &column.name, column.ty, CastContext::Explicit)?;
            value.eval(&[], &editor.cx.executor.eval())
        });
        keys.extend(presplit::split_keys(&editor.cx, table, &values.collect::<SqlResult<Vec<_>>>()?)?);
        if keys.len() > KEYS_MAX {
            let message = format!("SPLIT AT can have at most {KEYS_MAX} split keys");
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message)
                .with_hint("Use several statements. Each value counts once for each shard of the primary key."));
        }
    }
    if let Some(bytes) = keys.iter().map(|key| key.len()).find(|bytes| *bytes > SPLIT_KEY_BYTES_MAX) {
        let message = format!("split key size {bytes} exceeds maximum {SPLIT_KEY_BYTES_MAX}");
        return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message).with_hint("Split at a shorter value."));
    }
    Ok(keys)
}
