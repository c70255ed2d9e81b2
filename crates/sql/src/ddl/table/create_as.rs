//! CREATE TABLE … AS.

use expr::SqlType;

use crate::ddl::Editor;
use crate::ddl::table::columns;
use crate::ddl::table::create as create_table;
use catalog::SqlError;
use catalog::SqlResult;
use planner::optimise::{Planning, optimise};
use planner::plan::{Insert, Node, Plan};
use syntax::ast::{CreateTableAs, Name};

pub async fn create(editor: &mut Editor<'_>, create: &CreateTableAs) -> SqlResult<()> {
    if create.materialized {
        return Err(SqlError::not_supported("a materialized view"));
    }
    let started =
        create_table::start(editor, &create.name, create.if_not_exists, create.persistence, &create.storage).await?;
    let Some(mut table) = started else { return Ok(()) };
    let bound = editor.bind_query(&create.query.query)?;
    for (source, how) in &bound.tables {
        editor.cx.used.record(source, *how);
    }
    let query = bound.plan;
    if create.columns.len() > query.fields.len() {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "too many column names were specified"));
    }
    for (at, field) in query.fields.iter().enumerate() {
        let name = create.columns.get(at).map_or(field.name.as_str(), Name::as_str);
        let ty = if field.ty == SqlType::UNKNOWN { SqlType::TEXT } else { field.ty };
        columns::define(&mut table, name, columns::check_storable(ty, name)?)?;
    }
    let columns = table.columns.iter().map(|column| column.id).collect();
    let table = create_table::finish(editor, table);
    if !create.with_data {
        return Ok(());
    }
    editor.flush().await?;
    let insert = Insert {
        table,
        input: query,
        columns,
        checks: Vec::new(),
        on_conflict: None,
        returning: Vec::new(),
        only_index: None,
    };
    let plan = Plan { node: Node::Insert(Box::new(insert)), fields: Vec::new(), rows: 0.0, cost: 0.0 };
    let plan =
        optimise(plan, &mut Planning { slots: bound.slots, cancellation: &|| editor.cx.host.check_cancellation() })?;
    let count = editor.cx.host.run(&editor.snapshot(), &plan, &mut |_| Ok(())).await?;
    editor.selected = Some(count);
    Ok(())
}
