//! The part of CHECK TABLE that compares an incremental view with its query.

use catalog::Table;
use env::BoxFuture;
use sqlstate::{SqlError, SqlResult};
use txn::ScanSpec;
use types::{Row, SqlType};

use super::reader::{Cursor, Reader};
use super::row_changes::rows_of;
use super::state::group_hash;
use crate::Context;
use crate::large_values::{ALL, read_rows, rows_in_group};

/// XX001 unless the view, as `ctx` sees it, has the rows that its query has for `reader`.
pub fn check<'a>(ctx: &'a Context, view: &'a Table, reader: &'a Reader<'a>) -> BoxFuture<'a, SqlResult<()>> {
    Box::pin(async move {
        let (root, mut expected, mut found) = (&reader.circuit.root, Checksum::default(), Checksum::default());
        let mut cursor = Cursor::open(&reader.ctx, reader.circuit.rows(root))?;
        while let Some(rows) = cursor.next_rows().await? {
            expected.add(&rows, &root.types);
        }
        let format = ctx.shared.formats.get(view, &ctx.shared.catalog)?;
        let mut scan = ctx.txn().reads().scan(ScanSpec::new(ctx.snapshot().with_own_writes(), rows_of(view)));
        while !scan.has_ended() {
            let mut page = scan.next_page().await?;
            while !page.is_empty() {
                ctx.yield_if_due().await?;
                let count = rows_in_group(page.iter().map(|entry| &entry.value[..]));
                found.add(&read_rows(ctx, format.row_layout()?, &page[..count], ALL).await?, &root.types);
                page.drain(..count);
            }
        }
        if found == expected {
            return Ok(());
        }
        let message = format!("materialized view \"{}\" differs from its query", view.name);
        Err(SqlError::new(sqlstate::DATA_CORRUPTED, message)
            .with_detail(format!("It has {} rows, and the query has {} at its timestamp.", found.rows, expected.rows))
            .with_hint("Refresh it WITH NO DATA, and then WITH DATA.")
            .on_table(ctx.schema_of(view), &view.name))
    })
}

/// It does not depend on the order of the rows.
#[derive(Default, PartialEq)]
struct Checksum {
    rows: usize,
    sum: u128,
}

impl Checksum {
    /// Columns beyond `types`, such as the row id, are left out.
    fn add(&mut self, rows: &[Row], types: &[SqlType]) {
        self.rows += rows.len();
        self.sum = rows.iter().fold(self.sum, |sum, row| sum.wrapping_add(group_hash(row, types)));
    }
}
