//! Translates the expressions that mean the same in MySQL, SQLite and PostgreSQL. Division and LIKE, for example, do not.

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

pub fn translate(expr: &Expr, dialect: Dialect) -> Option<String> {
    use BinaryOperator::*;
    let inner = |expr: &Expr| translate(expr, dialect);
    let not = |negated: &bool| if *negated { "NOT " } else { "" };
    Some(match expr {
        Expr::Identifier(name) => quote_name(&name.value.to_lowercase()),
        Expr::Value(_) => match constant(expr)? {
            Literal::Null => "NULL".to_owned(),
            Literal::Number(digits) => digits,
            Literal::Text(text) => quote_text(std::str::from_utf8(&text).ok()?),
            Literal::Blob(_) => return None,
        },
        // MySQL 8 writes _utf8mb4'text'.
        Expr::Prefixed { value: expr, .. } | Expr::Nested(expr) => inner(expr)?,
        Expr::UnaryOp { op: op @ (UnaryOperator::Minus | UnaryOperator::Not), expr } => {
            format!("({op} {})", inner(expr)?)
        }
        Expr::BinaryOp { left, op: StringConcat, right } if dialect == Dialect::Sqlite => {
            concatenation(&[inner(left)?, inner(right)?])
        }
        Expr::BinaryOp {
            left,
            op: op @ (Plus | Minus | Multiply | Eq | NotEq | Lt | LtEq | Gt | GtEq | And | Or),
            right,
        } => {
            format!("({} {op} {})", inner(left)?, inner(right)?)
        }
        Expr::IsNull(expr) => format!("({} IS NULL)", inner(expr)?),
        Expr::IsNotNull(expr) => format!("({} IS NOT NULL)", inner(expr)?),
        Expr::Between { expr, negated, low, high } => {
            format!("({} {}BETWEEN {} AND {})", inner(expr)?, not(negated), inner(low)?, inner(high)?)
        }
        Expr::In { expr, target: InTarget::List(list), negated, .. } => {
            let list: Vec<String> = list.iter().map(inner).collect::<Option<_>>()?;
            format!("({} {}IN ({}))", inner(expr)?, not(negated), list.join(", "))
        }
        Expr::Function(function) => call(function, dialect)?,
        _ => return None,
    })
}

fn call(function: &Function, dialect: Dialect) -> Option<String> {
    let argument = |argument: &FunctionArg| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => translate(expr, dialect),
        _ => None,
    };
    let arguments: Vec<String> = match &function.args {
        FunctionArguments::List(list) => list.args.iter().map(argument).collect::<Option<_>>()?,
        FunctionArguments::None => Vec::new(),
        FunctionArguments::Subquery(_) => return None,
    };
    let (name, is_now) = (last_name(&function.name), arguments == [quote_text("now")]);
    let name = match (name.as_str(), dialect) {
        ("current_timestamp" | "now", _) => return Some("CURRENT_TIMESTAMP".to_owned()),
        ("datetime", Dialect::Sqlite) if is_now => return Some("CURRENT_TIMESTAMP".to_owned()),
        ("current_date" | "curdate", _) => return Some("CURRENT_DATE".to_owned()),
        ("concat", Dialect::MySql) => return Some(concatenation(&arguments)),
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
