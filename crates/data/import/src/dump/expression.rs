//! Translates the expressions that mean the same in MySQL, SQLite and PostgreSQL. Division and LIKE, for example, do not.
//!
//! Both systems have no boolean type: a condition is the number 0 or 1. So each operand is translated either as a value or
//! as a condition, with a conversion where it is the other.

use std::collections::BTreeMap;

use sqlparser::ast::{
    BinaryOperator, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, InTarget, UnaryOperator, Value,
};

use super::definition::last_name;
use super::insert::{Literal, bits};
use crate::{Dialect, unhex};

pub fn quote_name(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

pub fn quote_text(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

/// A flag is an integer in both systems.
pub fn is_integer(sql_type: &str) -> bool {
    matches!(sql_type, "boolean" | "smallint" | "integer" | "bigint")
}

/// The value of a column's default, if that is a constant.
pub fn constant(expr: &Expr) -> Option<Literal> {
    Some(match expr {
        Expr::Nested(inner) => return constant(inner),
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => {
            let Literal::Number(digits) = constant(expr)? else { return None };
            Literal::Number(format!("-{digits}"))
        }
        // SQLite reads a quoted name that is no column as a string.
        Expr::Identifier(name) if name.quote_style == Some('"') => Literal::Text(name.value.clone().into_bytes()),
        Expr::Value(value) => match &value.value {
            Value::Null => Literal::Null,
            Value::Boolean(flag) => Literal::Number(u8::from(*flag).to_string()),
            Value::Number(digits, _) => Literal::Number(digits.clone()),
            Value::SingleQuotedString(text) | Value::DoubleQuotedString(text) => {
                Literal::Text(text.clone().into_bytes())
            }
            Value::HexStringLiteral(digits) => Literal::Blob(unhex(digits)?),
            Value::SingleQuotedByteStringLiteral(digits) => Literal::Blob(bits(digits.as_bytes())?),
            _ => return None,
        },
        _ => return None,
    })
}

/// The columns that an expression may name.
pub struct Scope {
    pub dialect: Dialect,
    /// By name. A name that is missing has no translation.
    pub columns: BTreeMap<String, Operand>,
}

pub struct Operand {
    pub sql: String,
    pub sql_type: String,
}

impl Scope {
    pub fn value(&self, expr: &Expr) -> Option<String> {
        translate(expr, self).map(|sql| if self.is_boolean(expr) { format!("{sql}::integer") } else { sql })
    }

    pub fn condition(&self, expr: &Expr) -> Option<String> {
        translate(expr, self).map(|sql| if self.is_boolean(expr) { sql } else { format!("({sql} <> 0)") })
    }

    /// The expression as the value of a column of that type.
    pub fn assigned(&self, expr: &Expr, sql_type: &str) -> Option<String> {
        match sql_type {
            "boolean" => self.condition(expr),
            _ => self.value(expr).map(|sql| self.current_time_as(&sql, sql_type).unwrap_or(sql)),
        }
    }

    /// The current time or date, where the server's own conversion would differ. Both systems write it without a fraction and
    /// a zone, and that of SQLite is in UTC.
    fn current_time_as(&self, sql: &str, sql_type: &str) -> Option<String> {
        let (own_type, pattern) = match sql {
            "CURRENT_TIMESTAMP" => ("timestamp", "YYYY-MM-DD HH24:MI:SS"),
            "CURRENT_DATE" => ("date", "YYYY-MM-DD"),
            _ => return None,
        };
        let is_utc = self.dialect == Dialect::Sqlite;
        let now = if is_utc { "(CURRENT_TIMESTAMP AT TIME ZONE 'UTC')" } else { "CURRENT_TIMESTAMP" };
        if sql_type == "text" || sql_type.starts_with("varchar") {
            return Some(format!("to_char({now}, '{pattern}')"));
        }
        (is_utc && matches!(sql_type, "timestamp" | "date")).then(|| format!("{now}::{own_type}"))
    }

    pub fn is_boolean(&self, expr: &Expr) -> bool {
        self.type_of(expr) == Some("boolean")
    }

    /// True if the expression has only integers, on which the systems agree. They differ in how they compare text, round
    /// numbers, and convert values to text.
    pub fn has_only_integers(&self, expr: &Expr) -> bool {
        match expr {
            Expr::Identifier(_) => self.type_of(expr).is_some_and(is_integer),
            Expr::Value(_) => matches!(constant(expr), Some(Literal::Number(digits)) if digits.parse::<i64>().is_ok()),
            Expr::Nested(expr) | Expr::UnaryOp { expr, .. } => self.has_only_integers(expr),
            Expr::BinaryOp { left, op, right } if *op != BinaryOperator::StringConcat => {
                self.has_only_integers(left) && self.has_only_integers(right)
            }
            _ => false,
        }
    }

    /// Known only for columns and conditions.
    fn type_of(&self, expr: &Expr) -> Option<&str> {
        use BinaryOperator::*;
        match expr {
            Expr::Nested(inner) => self.type_of(inner),
            Expr::Identifier(name) => Some(&self.columns.get(&name.value.to_lowercase())?.sql_type),
            Expr::BinaryOp { op: Eq | NotEq | Lt | LtEq | Gt | GtEq | And | Or, .. }
            | Expr::UnaryOp { op: UnaryOperator::Not, .. }
            | Expr::IsNull(_)
            | Expr::IsNotNull(_)
            | Expr::IsTrue(_)
            | Expr::IsFalse(_)
            | Expr::Between { .. }
            | Expr::In { .. } => Some("boolean"),
            _ => None,
        }
    }

    /// An operand of arithmetic. MySQL computes with 64 bits, whatever the type of the column.
    fn widened(&self, expr: &Expr) -> Option<String> {
        let is_narrow = matches!(self.type_of(expr), Some("smallint" | "integer"));
        self.value(expr).map(|sql| if is_narrow { format!("{sql}::bigint") } else { sql })
    }
}

fn translate(expr: &Expr, scope: &Scope) -> Option<String> {
    use BinaryOperator::*;
    let inner = |expr: &Expr| scope.value(expr);
    let not = |negated: &bool| if *negated { "NOT " } else { "" };
    Some(match expr {
        Expr::Identifier(name) => scope.columns.get(&name.value.to_lowercase())?.sql.clone(),
        Expr::Value(_) => match constant(expr)? {
            Literal::Null => "NULL".to_owned(),
            Literal::Number(digits) => digits,
            Literal::Text(text) => quote_text(std::str::from_utf8(&text).ok()?),
            Literal::Blob(_) | Literal::Default => return None,
        },
        // MySQL 8 writes _utf8mb4'text'.
        Expr::Prefixed { value: expr, .. } | Expr::Nested(expr) => translate(expr, scope)?,
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => format!("(- {})", inner(expr)?),
        Expr::UnaryOp { op: UnaryOperator::Not, expr } => format!("(NOT {})", scope.condition(expr)?),
        Expr::BinaryOp { left, op: op @ (And | Or), right } => {
            format!("({} {op} {})", scope.condition(left)?, scope.condition(right)?)
        }
        Expr::BinaryOp { left, op: op @ (Plus | Minus | Multiply), right } => {
            format!("({} {op} {})", scope.widened(left)?, scope.widened(right)?)
        }
        Expr::BinaryOp { left, op: StringConcat, right } if scope.dialect == Dialect::Sqlite => {
            concatenation(&[scope.assigned(left, "text")?, scope.assigned(right, "text")?])
        }
        Expr::BinaryOp { left, op: op @ (Eq | NotEq | Lt | LtEq | Gt | GtEq), right } => {
            format!("({} {op} {})", inner(left)?, inner(right)?)
        }
        Expr::IsTrue(expr) => format!("({} IS TRUE)", scope.condition(expr)?),
        Expr::IsFalse(expr) => format!("({} IS FALSE)", scope.condition(expr)?),
        Expr::IsNull(expr) => format!("({} IS NULL)", inner(expr)?),
        Expr::IsNotNull(expr) => format!("({} IS NOT NULL)", inner(expr)?),
        Expr::Between { expr, negated, low, high } => {
            format!("({} {}BETWEEN {} AND {})", inner(expr)?, not(negated), inner(low)?, inner(high)?)
        }
        Expr::In { expr, target: InTarget::List(list), negated, .. } => {
            let list: Vec<String> = list.iter().map(inner).collect::<Option<_>>()?;
            format!("({} {}IN ({}))", inner(expr)?, not(negated), list.join(", "))
        }
        Expr::Function(function) => call(function, scope)?,
        _ => return None,
    })
}

fn call(function: &Function, scope: &Scope) -> Option<String> {
    let argument = |argument: &FunctionArg| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => scope.value(expr),
        _ => None,
    };
    let arguments: Vec<String> = match &function.args {
        FunctionArguments::List(list) => list.args.iter().map(argument).collect::<Option<_>>()?,
        FunctionArguments::None => Vec::new(),
        FunctionArguments::Subquery(_) => return None,
    };
    let (name, is_now) = (last_name(&function.name), arguments == [quote_text("now")]);
    let name = match (name.as_str(), scope.dialect) {
        ("current_timestamp" | "now", _) => return Some("CURRENT_TIMESTAMP".to_owned()),
        ("datetime", Dialect::Sqlite) if is_now => return Some("CURRENT_TIMESTAMP".to_owned()),
        ("current_date" | "curdate", _) => return Some("CURRENT_DATE".to_owned()),
        ("concat", Dialect::MySql) => return Some(concatenation(&arguments)),
        ("if" | "iif", _) if let [condition, then, otherwise] = &arguments[..] => {
            return Some(format!("(CASE WHEN {condition} <> 0 THEN {then} ELSE {otherwise} END)"));
        }
        ("uuid", Dialect::MySql) => "gen_random_uuid",
        ("lower" | "lcase", _) => "lower",
        ("upper" | "ucase", _) => "upper",
        ("coalesce" | "ifnull", _) => "coalesce",
        ("char_length", _) | ("length", Dialect::Sqlite) => "char_length",
        ("length" | "octet_length", Dialect::MySql) => "octet_length",
        ("abs", _) => "abs",
        _ => return None,
    };
    Some(format!("{name}({})", arguments.join(", ")))
}

/// The result is NULL if any part is.
fn concatenation(parts: &[String]) -> String {
    format!("({})", parts.iter().map(|part| format!("{part}::text")).collect::<Vec<_>>().join(" || "))
}
