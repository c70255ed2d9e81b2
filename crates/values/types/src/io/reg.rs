//! Input and output of the object identifier types: regtype, regproc, regclass and their relatives.

use crate::builtin::{procs, text_search};
use crate::{Collation, Environment, EvalContext, FunctionId, Oid, SqlType, operators, parse_name};
use sqlstate::{SqlError, SqlResult};

/// The input is a numeric OID, `-` for 0, or the name of an existing object.
pub(super) fn parse(text: &str, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<u32> {
    if text == "-" {
        return Ok(0);
    }
    if text.bytes().all(|b| b.is_ascii_digit()) && !text.is_empty() {
        return super::number::parse_oid(text, SqlType::OID);
    }
    match ctx.environment.oid_of_name(ty, text)? {
        Some(oid) => Ok(oid),
        None => built_in(text, ty)?.ok_or_else(|| missing(text, ty)),
    }
}

fn missing(text: &str, ty: SqlType) -> SqlError {
    let (state, what) = match ty {
        SqlType::REGCLASS => (sqlstate::UNDEFINED_TABLE, "relation"),
        SqlType::REGNAMESPACE => (sqlstate::INVALID_SCHEMA_NAME, "schema"),
        SqlType::REGROLE => (sqlstate::UNDEFINED_OBJECT, "role"),
        SqlType::REGPROC | SqlType::REGPROCEDURE => (sqlstate::UNDEFINED_FUNCTION, "function"),
        SqlType::REGTYPE => (sqlstate::UNDEFINED_OBJECT, "type"),
        SqlType::REGCOLLATION => (sqlstate::UNDEFINED_OBJECT, "collation"),
        SqlType::REGCONFIG => (sqlstate::UNDEFINED_OBJECT, "text search configuration"),
        SqlType::REGDICTIONARY => (sqlstate::UNDEFINED_OBJECT, "text search dictionary"),
        SqlType::REGOPER | SqlType::REGOPERATOR => {
            return SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("operator does not exist: {text}"));
        }
        _ => (sqlstate::UNDEFINED_OBJECT, "object"),
    };
    SqlError::new(state, format!("{what} \"{text}\" does not exist"))
}

/// Resolves the name of a built-in object.
fn built_in(text: &str, ty: SqlType) -> SqlResult<Option<u32>> {
    let name = text.strip_prefix("pg_catalog.").unwrap_or(text);
    match ty {
        SqlType::REGTYPE => match parse_name(text) {
            Ok(ty) => Ok(ty.entry().filter(|entry| entry.extension.is_none()).map(|entry| entry.oid.0)),
            Err(error) if error.0.state.as_str() == sqlstate::UNDEFINED_OBJECT => Ok(None),
            Err(error) => Err(error),
        },
        SqlType::REGPROC => match procs::by_name(&identifier(name)) {
            [] => Ok(None),
            [only] => Ok(Some(only.id.0)),
            _ => Err(SqlError::new(sqlstate::AMBIGUOUS_FUNCTION, format!("more than one function named \"{text}\""))),
        },
        SqlType::REGPROCEDURE => {
            let (name, args) = signature(name)?;
            Ok(procs::by_name(&identifier(name)).iter().find(|f| *f.args == *args).map(|f| f.id.0))
        }
        SqlType::REGOPER => match operators::by_name(name) {
            [] => Ok(None),
            [only] => Ok(Some(only.oid.0)),
            _ => Err(SqlError::new(sqlstate::AMBIGUOUS_FUNCTION, format!("more than one operator named {text}"))),
        },
        SqlType::REGOPERATOR => {
            let (name, args) = signature(name)?;
            Ok(operators::by_name(name)
                .iter()
                .find(|op| args == [op.left.unwrap_or(Oid(0)), op.right])
                .map(|op| op.oid.0))
        }
        SqlType::REGCOLLATION => Ok(Collation::by_name(&identifier(name)).map(|collation| collation.oid().0)),
        SqlType::REGCONFIG => Ok(text_search::configuration_named(&identifier(name)).map(|entry| entry.oid.0)),
        SqlType::REGDICTIONARY => {
            let name = identifier(name.rsplit('.').next().unwrap_or(name));
            Ok(text_search::dictionaries().find(|(known, _)| *known == name).map(|(_, oid)| oid.0))
        }
        _ => Ok(None),
    }
}

fn identifier(text: &str) -> String {
    let quoted = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    quoted.map_or_else(|| text.to_ascii_lowercase(), |name| name.replace("\"\"", "\""))
}

/// The parts of `name(type, type)`. `NONE`, for the left operand of a prefix operator, is OID 0.
fn signature(text: &str) -> SqlResult<(&str, Vec<Oid>)> {
    let expected =
        |side: &str| SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("expected a {side} parenthesis"));
    let (name, args) = text.split_once('(').ok_or_else(|| expected("left"))?;
    let args = args.trim_end().strip_suffix(')').ok_or_else(|| expected("right"))?.trim();
    // The comma in `numeric(10,2)` does not end an argument.
    let mut depth = 0;
    let args = args.split_terminator(|c| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        c == ',' && depth == 0
    });
    let oid = |arg: &str| if arg.trim().eq_ignore_ascii_case("none") { Ok(Oid(0)) } else { Ok(parse_name(arg)?.oid) };
    Ok((name.trim(), args.map(oid).collect::<SqlResult<_>>()?))
}

/// As in PostgreSQL, the OID of an object that does not exist is written as a number.
pub(super) fn write(out: &mut String, oid: u32, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<()> {
    let (base, session) = (ty.base(), ctx.environment);
    let name = match oid {
        _ if !base.is_reg() => None,
        // `-` is the name of an operator.
        0 if matches!(base, SqlType::REGOPER | SqlType::REGOPERATOR) => None,
        0 => Some("-".to_owned()),
        _ if session.is_pushed_down() => {
            return Err(SqlError::not_supported(format!("output of type {base} without the catalog")));
        }
        _ => {
            // An earlier release may have stored the value.
            let oid = if base == SqlType::REGTYPE { Oid::from_stored(oid).0 } else { oid };
            session.name_of_oid(base, oid).or_else(|| built_in_name(oid, base, session))
        }
    };
    match name {
        Some(name) => out.push_str(&name),
        None => super::number::write_int(out, i64::from(oid)),
    }
    Ok(())
}

fn built_in_name(oid: u32, ty: SqlType, session: &dyn Environment) -> Option<String> {
    let type_name = |oid: Oid| crate::format_type_under(session, oid, None);
    // A name that alone would be ambiguous is qualified.
    let schema =
        |overloads: usize| if overloads > 1 { session.quote_identifier("pg_catalog") + "." } else { String::new() };
    match ty {
        SqlType::REGTYPE => Some(type_name(Oid(oid))).filter(|name| name != "???"),
        SqlType::REGPROC => procs::by_id(FunctionId(oid))
            .map(|f| schema(procs::by_name(f.name).len()) + &session.quote_identifier(f.name)),
        SqlType::REGPROCEDURE => procs::by_id(FunctionId(oid)).map(|f| {
            let args: Vec<String> = f.args.iter().copied().map(type_name).collect();
            format!("{}({})", session.quote_identifier(f.name), args.join(","))
        }),
        SqlType::REGOPER => operators::by_oid(Oid(oid)).map(|op| schema(operators::by_name(op.name).len()) + op.name),
        SqlType::REGOPERATOR => operators::by_oid(Oid(oid)).map(|op| {
            format!("{}({},{})", op.name, op.left.map_or_else(|| "NONE".to_owned(), type_name), type_name(op.right))
        }),
        SqlType::REGCOLLATION => Collation::from_oid(Oid(oid)).name().map(|name| session.quote_identifier(name)),
        SqlType::REGCONFIG => {
            text_search::configurations().iter().find(|entry| entry.oid.0 == oid).map(|entry| entry.name.to_owned())
        }
        SqlType::REGDICTIONARY => {
            text_search::dictionaries().find(|(_, known)| known.0 == oid).map(|(name, _)| name.to_owned())
        }
        _ => None,
    }
}
