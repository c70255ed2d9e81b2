//! Bound expressions as SQL, for EXPLAIN: columns by name, operators in place, implicit conversions left out.

use catalog::Deparser;
use functions::{Aggregate, Expr, Quantifier, SortKey};
use types::{Datum, Definitions, SqlType, operators};

use super::expression::with_slot_filled;

/// Prints an expression whose columns have these names.
pub fn expression(catalog: Deparser<'_>, expr: &Expr, names: &[String]) -> String {
    Deparse { catalog, names }.expr(expr)
}

pub fn list<'e>(catalog: Deparser<'_>, exprs: impl IntoIterator<Item = &'e Expr>, names: &[String]) -> String {
    exprs.into_iter().map(|expr| expression(catalog, expr, names)).collect::<Vec<_>>().join(", ")
}

pub fn sort_keys(catalog: Deparser<'_>, keys: &[SortKey], names: &[String]) -> String {
    let key = |key: &SortKey| {
        let mut out = expression(catalog, &key.expr, names);
        if key.descending {
            out.push_str(" DESC");
        }
        // NULLs are last in ascending order by default.
        match (key.descending, key.nulls_first) {
            (true, false) => out.push_str(" NULLS LAST"),
            (false, true) => out.push_str(" NULLS FIRST"),
            _ => {}
        }
        out
    };
    keys.iter().map(key).collect::<Vec<_>>().join(", ")
}

pub fn aggregate(catalog: Deparser<'_>, aggregate: &Aggregate, names: &[String]) -> String {
    let name = match &aggregate.user {
        Some(user) => &user.name,
        None => types::aggregates::by_kind(aggregate.function).map_or("?", |entry| entry.function.name),
    };
    let mut args = match aggregate.args.is_empty() {
        true => "*".to_owned(),
        false => list(catalog, &aggregate.args, names),
    };
    if aggregate.distinct {
        args.insert_str(0, "DISTINCT ");
    }
    if !aggregate.order_by.is_empty() {
        args.push_str(&format!(" ORDER BY {}", sort_keys(catalog, &aggregate.order_by, names)));
    }
    let filter =
        aggregate.filter.as_ref().map(|filter| format!(" FILTER (WHERE {})", expression(catalog, filter, names)));
    format!("{name}({args}){}", filter.unwrap_or_default())
}

struct Deparse<'n> {
    catalog: Deparser<'n>,
    names: &'n [String],
}

impl Deparse<'_> {
    fn expr(&self, expr: &Expr) -> String {
        match expr {
            Expr::Const { value, ty } => constant(self.catalog, value, *ty),
            Expr::Column { index, .. } => {
                self.names.get(*index).cloned().unwrap_or_else(|| format!("column{}", index + 1))
            }
            Expr::Param { index, .. } => format!("${}", index + 1),
            _ if let Some(text) = self.catalog.json_construct(expr, &mut |operand| self.expr(operand)) => text,
            Expr::Call { function, args, .. } => self.call(*function, args),
            Expr::Cast { arg, ty, explicit: true, .. } => {
                format!("({})::{}", self.expr(arg), self.catalog.type_name(*ty))
            }
            Expr::Cast { arg, .. } => self.expr(arg),
            Expr::Routine { routine, args, .. } => format!("{}({})", routine.name, self.list(args)),
            Expr::Collate { arg, ty } => {
                let oid = ty.collation.oid();
                format!(
                    "({} COLLATE {})",
                    self.expr(arg),
                    self.catalog.collation_name(oid).unwrap_or_else(|| oid.to_string())
                )
            }
            Expr::CheckDomain { arg, domain, .. } => format!("({})::{}", self.expr(arg), domain.name),
            Expr::SetElement { .. } | Expr::SetSlice { .. } | Expr::SetField { .. } => {
                format!("ASSIGN({})", list(self.catalog, expr.children(), self.names))
            }
            Expr::And(list) => self.joined(list, " AND "),
            Expr::Or(list) => self.joined(list, " OR "),
            Expr::Not(arg) => format!("(NOT {})", self.expr(arg)),
            Expr::IsNull { arg, negated } => format!("({} IS {}NULL)", self.expr(arg), not(*negated)),
            Expr::IsBool { arg, value, negated } => {
                let value = match value {
                    Some(true) => "TRUE",
                    Some(false) => "FALSE",
                    None => "UNKNOWN",
                };
                format!("({} IS {}{value})", self.expr(arg), not(*negated))
            }
            Expr::IsDistinct { left, right, negated, .. } => {
                format!("({} IS {}DISTINCT FROM {})", self.expr(left), not(*negated), self.expr(right))
            }
            Expr::Case { whens, otherwise, .. } => {
                let whens: String = whens
                    .iter()
                    .map(|(when, then)| format!(" WHEN {} THEN {}", self.expr(when), self.expr(then)))
                    .collect();
                let otherwise =
                    otherwise.as_ref().map_or(String::new(), |otherwise| format!(" ELSE {}", self.expr(otherwise)));
                format!("CASE{whens}{otherwise} END")
            }
            Expr::Let { value, each_element: true, .. } => self.expr(value),
            Expr::Let { slot, value, body, .. } => self.expr(&with_slot_filled(body, *slot, value)),
            Expr::Coalesce { args, .. } => format!("COALESCE({})", self.list(args)),
            Expr::NullIf { left, right, .. } => format!("NULLIF({}, {})", self.expr(left), self.expr(right)),
            Expr::Extreme { args, greatest, .. } => {
                format!("{}({})", if *greatest { "GREATEST" } else { "LEAST" }, self.list(args))
            }
            Expr::AnyAll { left, array, operator, quantifier } => {
                let word = if *quantifier == Quantifier::All { "ALL" } else { "ANY" };
                format!("({} {} {word} ({}))", self.expr(left), symbol(*operator), self.expr(array))
            }
            Expr::InList { left, list, negated, .. } => {
                format!("({} {}IN ({}))", self.expr(left), not(*negated), self.list(list))
            }
            Expr::Array { elements, .. } => format!("ARRAY[{}]", self.list(elements)),
            Expr::Row { fields, .. } => format!("ROW({})", self.list(fields)),
            Expr::Field { arg, index, .. } => format!("({}).{}", self.expr(arg), self.field_name(arg.ty(), *index)),
            Expr::Subscript { array, indexes, .. } => {
                let indexes: String = indexes.iter().map(|index| format!("[{}]", self.expr(index))).collect();
                format!("{}{indexes}", self.expr(array))
            }
            Expr::Slice { array, bounds, .. } => {
                let bound = |bound: &Option<Expr>| bound.as_ref().map_or(String::new(), |bound| self.expr(bound));
                let bounds: String =
                    bounds.iter().map(|(lower, upper)| format!("[{}:{}]", bound(lower), bound(upper))).collect();
                format!("{}{bounds}", self.expr(array))
            }
        }
    }

    /// The fields of a record without known columns are named like those of `ROW(…)`.
    fn field_name(&self, row: SqlType, index: usize) -> String {
        let Deparser { catalog, path, .. } = self.catalog;
        let columns = catalog.definitions(path).columns(row).unwrap_or_default();
        columns.get(index).map_or_else(|| format!("f{}", index + 1), |(name, _)| name.to_string())
    }

    fn list(&self, exprs: &[Expr]) -> String {
        exprs.iter().map(|expr| self.expr(expr)).collect::<Vec<_>>().join(", ")
    }

    fn joined(&self, exprs: &[Expr], word: &str) -> String {
        format!("({})", exprs.iter().map(|expr| self.expr(expr)).collect::<Vec<_>>().join(word))
    }

    fn call(&self, function: types::FunctionId, args: &[Expr]) -> String {
        match (operators::by_function(function), args) {
            (Some(operator), [left, right]) => format!("({} {} {})", self.expr(left), operator.name, self.expr(right)),
            (Some(operator), [arg]) if operator.left.is_none() => format!("({} {})", operator.name, self.expr(arg)),
            _ => format!("{}({})", functions::by_id(function).map_or("?", |entry| entry.name), self.list(args)),
        }
    }
}

fn not(negated: bool) -> &'static str {
    if negated { "NOT " } else { "" }
}

pub fn symbol(function: types::FunctionId) -> &'static str {
    operators::by_function(function).map_or("?", |operator| operator.name)
}

/// Prints a LIMIT or OFFSET, without the type of a constant.
pub fn count(catalog: Deparser<'_>, expr: &Expr) -> String {
    match expr {
        Expr::Const { value: Datum::Int8(n), .. } => n.to_string(),
        other => expression(catalog, other, &[]),
    }
}

fn constant(catalog: Deparser<'_>, value: &Datum, ty: SqlType) -> String {
    match value {
        Datum::Null => format!("NULL::{}", catalog.type_name(ty)),
        Datum::Bool(value) => value.to_string(),
        Datum::Int4(n) => n.to_string(),
        other => format!("'{}'::{}", catalog.value_text(other, ty).replace('\'', "''"), catalog.type_name(ty)),
    }
}
