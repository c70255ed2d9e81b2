//! A followed table under one version of the catalog, and the reading of its rows.

use std::sync::{Arc, OnceLock};

use catalog::{Catalog, ColumnDescriptor, ReplicaIdentity, Table, TableDescriptor};
use executor::TableFormat;
use executor::large_values::{inline_at, rows_in_group};
use functions::Volatility;
use keyspace::{IndexId, Key, Span, TableId, Timestamp, index_span};
use sqlstate::{SqlError, SqlResult};
use txn::{ExportRequest, TxnClient};
use types::{Datum, EvalContext, Row};

use super::sorter::{Entry, Record};
use super::style::TextStyle;

pub(crate) struct TableSource {
    pub table: Table,
    pub storage: TableId,
    catalog: Arc<Catalog>,
    /// Most tables do not change under a given version, so it is built on first use.
    format: OnceLock<TableFormat>,
    with_full_identity: OnceLock<Table>,
    defaults: OnceLock<Vec<Option<Datum>>>,
}

impl TableSource {
    /// `None` for a relation without storage.
    pub fn new(table: Table, catalog: &Arc<Catalog>) -> Option<TableSource> {
        Some(TableSource {
            storage: table.storage()?,
            table,
            catalog: catalog.clone(),
            format: OnceLock::new(),
            with_full_identity: OnceLock::new(),
            defaults: OnceLock::new(),
        })
    }

    /// The keys of its rows.
    pub fn span(&self) -> Span {
        index_span(self.storage, IndexId::PRIMARY)
    }

    pub fn format(&self) -> SqlResult<&TableFormat> {
        if let Some(format) = self.format.get() {
            return Ok(format);
        }
        let format = TableFormat::new(&self.table, &self.catalog)?;
        Ok(self.format.get_or_init(|| format))
    }

    /// The table as it would be with `REPLICA IDENTITY FULL`.
    pub(super) fn with_full_identity(&self) -> &Table {
        let replica_identity = Some(ReplicaIdentity::Full);
        self.with_full_identity
            .get_or_init(|| Arc::new(TableDescriptor { replica_identity, ..TableDescriptor::clone(&self.table) }))
    }

    pub fn decode(&self, key: &[u8], value: &[u8]) -> SqlResult<Row> {
        let mut row = Row::new();
        self.format()?.row_layout()?.decode(key, value, &mut row).map_err(|_| {
            SqlError::new(sqlstate::DATA_CORRUPTED, format!("the row at {} cannot be read", Key::from(key)))
        })?;
        Ok(row)
    }

    pub(super) fn encode(&self, row: &Row) -> SqlResult<Entry> {
        let primary = self.format()?.primary();
        Ok(Entry::new(&primary.key_of(row)?, primary.value_of(row)))
    }

    /// The old and the new row.
    pub(super) fn rows_of(&self, record: &Record) -> SqlResult<[Option<Row>; 2]> {
        let decode = |entry: &Option<Entry>| entry.as_ref().map(|it| self.decode(&it.key, &it.value)).transpose();
        Ok([decode(&record.old)?, decode(&record.new)?])
    }

    /// The text of a value of the column at `position`. `None` for NULL.
    pub(super) fn text_of(&self, position: usize, value: &Datum) -> Option<String> {
        let column = self.table.row_columns().nth(position).filter(|_| !value.is_null())?;
        self.with_context(|ctx| value.text_form(column.ty, ctx)).ok()
    }

    /// The default of the visible column at `position`. `None` unless it is a constant.
    pub(super) fn default_of(&self, position: usize) -> Option<&Datum> {
        let evaluate = |column: &ColumnDescriptor| {
            let Some(default) = &column.default else { return Some(Datum::Null) };
            let expr = default.over_row(&self.table).ok().filter(|it| it.volatility() == Volatility::Immutable)?;
            self.with_context(|ctx| expr.eval(&[], ctx)).ok()
        };
        self.defaults.get_or_init(|| self.table.visible_columns().map(evaluate).collect())[position].as_ref()
    }

    /// Runs `work` under the default settings and this version's types.
    pub fn with_context<T>(&self, work: impl FnOnce(&EvalContext<'_>) -> T) -> T {
        TextStyle::default().with_context(&self.catalog, self.table.database, work)
    }
}

/// The rows of a span that are visible at one timestamp, with their large values inline.
pub(crate) struct TableScan {
    next: Option<ExportRequest>,
    at: Timestamp,
    /// The rest of the last response.
    stored: Vec<(Key, bytes::Bytes)>,
}

impl TableScan {
    pub fn new(span: Span, at: Timestamp) -> TableScan {
        TableScan { next: (!span.is_empty()).then(|| ExportRequest::new(span, None, at)), at, stored: Vec::new() }
    }

    /// Keys and values. A page may be empty although more follow.
    pub async fn next_page(&mut self, txn: &TxnClient) -> SqlResult<Option<Vec<(Key, bytes::Bytes)>>> {
        if self.stored.is_empty() {
            let Some(request) = self.next.clone() else { return Ok(None) };
            let page = txn.export(request).await?;
            self.next = page.resume;
            self.stored = page.versions.into_iter().filter_map(|version| Some((version.key, version.value?))).collect();
        }
        if !self.stored.iter().any(|(_, row)| types::references::has_references(row)) {
            return Ok(Some(std::mem::take(&mut self.stored)));
        }
        let count = rows_in_group(self.stored.iter().map(|(_, row)| &row[..]));
        let mut rows = Vec::with_capacity(count);
        for (key, row) in &self.stored[..count] {
            rows.push((key.clone(), inline_at(txn, self.at, key, row.clone()).await?));
        }
        self.stored.drain(..count);
        Ok(Some(rows))
    }
}
