//! Turns changed rows into messages with Debezium's JSON envelope.

use std::sync::Arc;

use catalog::{Catalog, ColumnDescriptor, SearchPath, StoredExpr, Table};
use functions::Expr;
use keyspace::Timestamp;
use serde_json::Value;
use sqlstate::SqlResult;
use types::{EvalContext, FunctionId, Row, SqlType};

use super::definition::Feed;
use super::query::Query;
use super::sink::{Message, MessageKind, describe_row};
use super::version::{Names, TableVersion};
use crate::stream::{Selection, TableSource, TextStyle};

const TO_JSON: FunctionId = FunctionId(3176);

/// What a message says about a row.
#[derive(Clone, Copy)]
pub(super) enum Operation<'r> {
    /// The initial scan has read it.
    Read(&'r Row),
    Write {
        old: Option<&'r Row>,
        new: Option<&'r Row>,
    },
    Truncate,
}

impl<'r> Operation<'r> {
    /// The row before and after the operation.
    fn rows(self) -> (Option<&'r Row>, Option<&'r Row>) {
        match self {
            Operation::Read(row) => (None, Some(row)),
            Operation::Write { old, new } => (old, new),
            Operation::Truncate => (None, None),
        }
    }
}

/// The key and the value of a row as JSON.
#[derive(PartialEq)]
struct Image {
    key: String,
    value: String,
}

/// How the rows of a table, or of one of its partitions, appear under one version of the catalog.
pub(super) struct Projection {
    pub table: Table,
    /// The table that the feed names, which may be an ancestor of `table`.
    pub named: Table,
    catalog: Arc<Catalog>,
    topic: Arc<str>,
    /// The members of `source` that name the table.
    origin: String,
    key: Object,
    value: Object,
    filter: Option<Expr>,
}

/// The names of a JSON object's members, quoted, and the expressions of their JSON values.
struct Object(Vec<(String, Expr)>);

impl Feed {
    /// `now` is the latest catalog. A table that `catalog` lacks has no projection.
    pub(super) fn projections(
        &self,
        catalog: &Arc<Catalog>,
        names: &Names,
        now: &Catalog,
    ) -> SqlResult<Vec<Projection>> {
        let mut projections = Vec::new();
        for version in self.tables.iter().filter_map(|followed| followed.under(catalog, names)) {
            projections.extend(version.projections(&Query::new(version, now)?)?);
        }
        Ok(projections)
    }
}

impl TableVersion<'_> {
    pub fn projections(self, query: &Query) -> SqlResult<Vec<Projection>> {
        self.leaves().into_iter().map(|table| Projection::new(self, query, table)).collect()
    }
}

impl Selection for Feed {
    fn tables(&self, catalog: &Catalog) -> SqlResult<Vec<Table>> {
        let trees = self.tables_in(catalog).into_iter().flat_map(|named| catalog.partition_tree(named));
        Ok(trees.filter(|table| table.stores_rows()).cloned().collect())
    }
}

impl Projection {
    fn new(version: TableVersion<'_>, query: &Query, table: &Table) -> SqlResult<Projection> {
        let (followed, named, catalog) = (version.followed, version.table, version.catalog);
        let columns: Vec<&ColumnDescriptor> = table.row_columns().collect();
        let position = |name: &str| columns.iter().position(|column| column.name == name);
        let plain = |column: &ColumnDescriptor| {
            let index = position(&column.name)?;
            Some((column.name.clone(), Expr::Column { index, ty: columns[index].ty }))
        };
        let resolve = |stored: &StoredExpr| -> SqlResult<Expr> {
            let mut expr = stored.over(|id| position(&named.column(id)?.name))?;
            table.expand_virtual_columns(&mut expr, 0)?;
            expr.restore_part_types(&catalog.definitions(&SearchPath::empty(table.database)));
            Ok(expr)
        };
        let value = if followed.columns.is_empty() {
            named.visible_columns().filter(|column| !column.is_virtual).filter_map(plain).collect()
        } else {
            query.columns.iter().map(|(name, expr)| Ok((name.clone(), resolve(expr)?))).collect::<SqlResult<_>>()?
        };
        let key = table.row_key().into_iter().flat_map(|index| &index.columns);
        let key = key.filter_map(|part| plain(table.column(part.column)?));
        let database = catalog.database_by_oid(table.database).map_or("", |database| &database.name);
        let [database, schema, name] = [database, catalog.schema_name(table.schema), &table.name].map(Value::from);
        Ok(Projection {
            table: table.clone(),
            named: named.clone(),
            catalog: catalog.clone(),
            topic: followed.topic.as_str().into(),
            origin: format!(r#""connector":"cairn","db":{database},"schema":{schema},"table":{name}"#),
            key: Object::new(key.map(|(name, expr)| (version.key_name(&name), expr)).collect()),
            value: Object::new(value),
            filter: query.filter.as_ref().map(resolve).transpose()?,
        })
    }

    pub fn source(&self) -> Option<TableSource> {
        TableSource::new(self.table.clone(), &self.catalog)
    }

    /// The key of a row's messages.
    pub fn key_of(&self, row: &Row) -> SqlResult<String> {
        self.with_context(|ctx| self.key.print(row, ctx))
    }

    /// Empty if nothing has changed within the filter and the columns. A row that enters the filter is created, and one
    /// that leaves it is deleted. An error names the row.
    pub fn messages(&self, operation: Operation<'_>, at: Timestamp, now_ms: u64) -> SqlResult<Vec<Message>> {
        let (old, new) = operation.rows();
        self.with_context(|ctx| {
            Ok(self.describe(operation, self.image(old, at, ctx)?, self.image(new, at, ctx)?, at, now_ms))
        })
    }

    /// Like [`Projection::messages`], with an old row that belongs to the `earlier` projection.
    pub fn messages_since(
        &self,
        earlier: &Projection,
        operation: Operation<'_>,
        at: Timestamp,
        now_ms: u64,
    ) -> SqlResult<Vec<Message>> {
        let (old, new) = operation.rows();
        let before = earlier.with_context(|ctx| earlier.image(old, at, ctx))?;
        let after = self.with_context(|ctx| self.image(new, at, ctx))?;
        Ok(self.describe(operation, before, after, at, now_ms))
    }

    fn describe(
        &self,
        operation: Operation<'_>,
        before: Option<Image>,
        after: Option<Image>,
        at: Timestamp,
        now_ms: u64,
    ) -> Vec<Message> {
        let message = |op, before: Option<&Image>, after: Option<&Image>| self.message(op, before, after, at, now_ms);
        match (operation, before.as_ref(), after.as_ref()) {
            (Operation::Truncate, ..) => vec![message('t', None, None)],
            _ if before == after => Vec::new(),
            (Operation::Read(_), _, new) => vec![message('r', None, new)],
            (_, None, new) => vec![message('c', None, new)],
            (_, old, None) => vec![message('d', old, None)],
            // Keys that are equal in SQL, such as 1.0 and 1.00, are two keys to a consumer.
            (_, Some(old), Some(new)) if old.key != new.key => {
                vec![message('d', Some(old), None), message('c', None, Some(new))]
            }
            (_, old, new) => vec![message('u', old, new)],
        }
    }

    fn with_context<T>(&self, work: impl FnOnce(&EvalContext<'_>) -> T) -> T {
        TextStyle::default().with_context(&self.catalog, self.table.database, work)
    }

    fn message(&self, op: char, before: Option<&Image>, after: Option<&Image>, at: Timestamp, now_ms: u64) -> Message {
        let (origin, snapshot, at_ms, lsn) = (&self.origin, op == 'r', at.unix_ms(), at.0);
        let (kind, key) = match (before, after) {
            (_, Some(row)) => (MessageKind::Write, row.key.clone()),
            (Some(row), None) => (MessageKind::Delete, row.key.clone()),
            // The key names the partition, so that compaction keeps the last truncation of each.
            (None, None) => (MessageKind::Truncate, format!(r#"{{"__cairn":"truncate",{origin}}}"#)),
        };
        let [before, after] = [before, after].map(|row| row.map_or("null", |row| row.value.as_str()));
        let source = format!(r#"{{{origin},"snapshot":"{snapshot}","ts_ms":{at_ms},"lsn":{lsn},"timestamp":"{lsn}"}}"#);
        let value = format!(r#"{{"before":{before},"after":{after},"source":{source},"op":"{op}","ts_ms":{now_ms}}}"#);
        Message { topic: Some(self.topic.clone()), kind, key, value, at }
    }

    /// `None` for a row outside the filter.
    fn image(&self, row: Option<&Row>, at: Timestamp, ctx: &EvalContext<'_>) -> SqlResult<Option<Image>> {
        let Some(row) = row else { return Ok(None) };
        let key = self.key.print(row, ctx)?;
        match self.included(row, ctx) {
            Ok(value) => Ok(value.map(|value| Image { key, value })),
            Err(error) => {
                Err(error.with_detail(format!("The feed cannot compute {}.", describe_row(&self.topic, &key, at))))
            }
        }
    }

    fn included(&self, row: &Row, ctx: &EvalContext<'_>) -> SqlResult<Option<String>> {
        match &self.filter {
            Some(filter) if !filter.holds(row, ctx)? => Ok(None),
            _ => self.value.print(row, ctx).map(Some),
        }
    }
}

impl Object {
    fn new(members: Vec<(String, Expr)>) -> Object {
        let member = |(name, expr): (String, Expr)| {
            (Value::from(name).to_string(), Expr::Call { function: TO_JSON, args: vec![expr], ty: SqlType::JSON })
        };
        Object(members.into_iter().map(member).collect())
    }

    /// The text is one line: a line break in a `json` value can only be white space.
    fn print(&self, row: &Row, ctx: &EvalContext<'_>) -> SqlResult<String> {
        let mut text = String::from('{');
        for (name, expr) in &self.0 {
            let value = expr.eval(row, ctx)?;
            let json = if value.is_null() { "null".to_owned() } else { value.text_form(SqlType::JSON, ctx)? };
            text.extend([if text.len() > 1 { "," } else { "" }, name, ":", &json.replace(['\n', '\r'], " ")]);
        }
        Ok(text + "}")
    }
}
