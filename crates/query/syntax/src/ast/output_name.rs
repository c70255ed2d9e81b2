//! The name of an output column that has no alias.

use super::{ExprKind, Query, QueryBody};

/// The name that PostgreSQL gives a column without an alias.
pub fn column_name(kind: &ExprKind) -> Option<String> {
    weighted_name(kind).map(|(name, _)| name)
}

/// The name and its strength, as in PostgreSQL's `FigureColname`: a name from inside a cast wins over the cast's type.
fn weighted_name(kind: &ExprKind) -> Option<(String, u8)> {
    let strong = |name: &str| Some((name.to_owned(), 2));
    match kind {
        ExprKind::Column(names) | ExprKind::Star(names) => names.last().and_then(|name| strong(&name.text)),
        ExprKind::Field(_, name) => strong(&name.text),
        ExprKind::Subscript(arg, _) | ExprKind::Collate(arg, _) => weighted_name(&arg.kind),
        ExprKind::Call(call) => call.name.last().and_then(|name| strong(&name.text)),
        ExprKind::NullIf(_) => strong("nullif"),
        ExprKind::Coalesce(_) => strong("coalesce"),
        ExprKind::Greatest(_) => strong("greatest"),
        ExprKind::Least(_) => strong("least"),
        ExprKind::Grouping(_) => strong("grouping"),
        ExprKind::Special(value, _) => strong(value.name()),
        ExprKind::Exists(_) => strong("exists"),
        ExprKind::ArrayQuery(_) | ExprKind::Array(_) => strong("array"),
        ExprKind::Row(_) => strong("row"),
        ExprKind::Subquery(query) => subquery_name(query).and_then(|name| strong(&name)),
        ExprKind::Cast(arg, ty) => match weighted_name(&arg.kind) {
            Some((name, 2)) => Some((name, 2)),
            _ => ty.names.last().map(|name| (name.text.clone(), 1)),
        },
        ExprKind::Case(case) => match case.otherwise.as_ref().and_then(|otherwise| weighted_name(&otherwise.kind)) {
            Some((name, 2)) => Some((name, 2)),
            _ => Some(("case".to_owned(), 1)),
        },
        _ => None,
    }
}

fn subquery_name(query: &Query) -> Option<String> {
    let select = match &query.body {
        QueryBody::Select(select) => select,
        QueryBody::Values(_) => return Some("column1".to_owned()),
        QueryBody::SetOperation { left: first, .. } | QueryBody::Nested(first) => {
            return subquery_name(first);
        }
    };
    let target = select
        .targets
        .first()
        .filter(|target| !matches!(target.expr.kind, ExprKind::Star(_) | ExprKind::FieldStar(_)))?;
    match &target.alias {
        Some(alias) => Some(alias.text.clone()),
        None => column_name(&target.expr.kind).or_else(|| Some("?column?".to_owned())),
    }
}
