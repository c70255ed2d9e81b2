//! The views of the schema `cairn` as JSON, for the console's pages of statements, sessions and jobs.

use catalog::builtin::CAIRN;
use catalog::virtual_relations;
use console::Denial;
use serde_json::{Map, Value, json};
use types::datetime::to_unix_ms;
use types::{Datum, EvalContext};

use super::login::Viewer;
use crate::Node;

/// The views that need the system range's leader, or the data of a range.
const NEED_QUORUM: [&str; 6] = ["branches", "incremental_views", "jobs", "nodes", "range_spans", "ranges"];

/// The rows of the view `name`, or those of one statement.
pub async fn read(node: &Node, viewer: &Viewer, name: &str, queryid: Option<&str>) -> Result<Value, Denial> {
    let view = virtual_relations::by_name(CAIRN, name);
    let view = &view.ok_or_else(|| Denial::Invalid(format!("the view cairn.{name} does not exist")))?.table;
    let database = viewer.databases().next().map(|database| database.oid);
    let database = database.ok_or_else(|| Denial::Forbidden("the role may not connect to any database".into()))?;
    let no_quorum = || Denial::Unavailable(format!("the view cairn.{name} cannot be read without a quorum"));
    if NEED_QUORUM.contains(&name) && node.has_lost_quorum() {
        return Err(no_quorum());
    }
    let reading = server_views::read_view(node.sql(), &viewer.catalog, database, viewer.role, view.oid);
    let rows = node.env().timeout(node.env().knobs().node_expiry, reading).await.ok_or_else(no_quorum)?;
    let rows = rows.map_err(|error| match error.state() {
        sqlstate::INSUFFICIENT_PRIVILEGE => Denial::Forbidden(error.0.message),
        _ => Denial::Unavailable(error.0.message),
    })?;
    let object = |row: &Vec<Datum>| -> Map<String, Value> {
        view.columns.iter().zip(row).map(|(column, value)| (column.name.clone(), to_json(value))).collect()
    };
    let is_wanted =
        |row: &Map<String, Value>| queryid.is_none() || row.get("queryid").and_then(Value::as_str) == queryid;
    Ok(json!({ "rows": rows.iter().map(object).filter(is_wanted).collect::<Vec<_>>() }))
}

/// A `bigint` is a string, because JavaScript would round it. A time is in Unix milliseconds.
fn to_json(value: &Datum) -> Value {
    match value {
        Datum::Null => Value::Null,
        Datum::Bool(flag) => json!(flag),
        Datum::Int4(number) => json!(number),
        Datum::Oid(oid) => json!(oid),
        Datum::Float4(number) => json!(number),
        Datum::Float8(number) => json!(number),
        Datum::TimestampTz(micros) => json!(to_unix_ms(*micros)),
        Datum::Array(array) => array.elements.iter().map(to_json).collect(),
        other => other.describe(other.natural_type(), &EvalContext::detached()).into(),
    }
}
