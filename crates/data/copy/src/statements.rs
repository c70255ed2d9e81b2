//! The ordinary statements that are planned in place of a COPY.

use syntax::ast::{
    Alias, AssignTarget, Distinctness, Expr, ExprKind, Insert, Name, ObjectName, Query, QueryBody, Select, Statement,
    TableRef, Target,
};

use crate::columns::Column;

/// `INSERT INTO name (columns) VALUES ($1, …)`; with a filter `… SELECT * FROM (VALUES ($1, …)) AS name (columns) WHERE …`.
pub fn insert(name: &ObjectName, columns: &[Column], filter: Option<&Expr>) -> Statement {
    let params = (1..=columns.len() as u32).map(|number| Expr::new(ExprKind::Param(number), 0)).collect();
    let values = query(QueryBody::Values(vec![params]));
    let source = match filter {
        None => values,
        Some(filter) => {
            let names = columns.iter().map(|column| column.name.clone()).collect();
            let alias = Some(Alias { name: name.name.clone(), columns: names });
            let from = TableRef::Query { query: Box::new(values), lateral: false, alias, at: 0 };
            let all = Target { expr: Expr::new(ExprKind::Star(Vec::new()), 0), alias: None };
            let select =
                Select { targets: vec![all], from: vec![from], filter: Some(filter.clone()), ..Select::default() };
            query(QueryBody::Select(Box::new(select)))
        }
    };
    let target = |column: &Column| AssignTarget { column: column.name.clone(), indirection: Vec::new() };
    Statement::Insert(Box::new(Insert {
        with: None,
        table: name.clone(),
        alias: None,
        columns: columns.iter().map(target).collect(),
        // As in PostgreSQL, COPY overrides the values of identity columns.
        overriding: Some(syntax::ast::Overriding::SystemValue),
        source: Some(source),
        on_conflict: None,
        returning: syntax::ast::Returning::default(),
    }))
}

/// `SELECT columns FROM [ONLY] name`
pub fn select(name: &ObjectName, columns: &[Name], only: bool) -> Query {
    let target =
        |column: &Name| Target { expr: Expr::new(ExprKind::Column(vec![column.clone()]), column.at), alias: None };
    let select = Select {
        distinct: Distinctness::All,
        targets: columns.iter().map(target).collect(),
        from: vec![TableRef::Relation { name: name.clone(), only, alias: None, sampled: None }],
        ..Select::default()
    };
    query(QueryBody::Select(Box::new(select)))
}

/// A query without further clauses.
fn query(body: QueryBody) -> Query {
    let (order_by, locking) = (Vec::new(), Vec::new());
    Query { with: None, body, order_by, limit: None, offset: None, with_ties: false, locking, at: 0 }
}
