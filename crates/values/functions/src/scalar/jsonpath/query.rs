//! JSON_EXISTS, JSON_VALUE and JSON_QUERY.

use sqlstate::{SqlError, SqlResult};
use types::convert::{FromDatum, IntoDatum};
use types::modules::jsonpath::JsonPath;
use types::{Datum, Jsonb, SqlType};

use super::datetime::Datetime;
use super::execute::{Evaluation, Variables, is_suppressible};
use super::item::OwnedItem;
use crate::native::{Call, wrong_count};
use crate::scalar::{json_record, jsonb_of};
use crate::sql_json::{Behavior, Construct, Form, QueryArgs, Wrapper};

/// `args` are those of `call` after the first.
pub(super) fn evaluate(call: &Call<'_>, form: Form, args: &[&Datum]) -> SqlResult<Datum> {
    let QueryArgs { column, document, path, defaults, variables, .. } =
        QueryArgs::of(args).ok_or_else(|| wrong_count("sql_json", args.len()))?;
    if document.is_null() || path.is_null() {
        return Ok(Datum::Null);
    }
    let query = Query { call, form, column: FromDatum::from_datum(column)? };
    let (path, variables) =
        (<&JsonPath>::from_datum(path)?, passed(call, variables, 1 + args.len() - variables.len())?);
    let mut items = Vec::new();
    let found = match Evaluation::run(
        path,
        FromDatum::from_datum(document)?,
        Variables::Passed(&variables),
        true,
        call.ctx,
        &mut items,
    ) {
        Err(error) if !is_suppressible(&error) => return Err(error),
        // In lax mode the first item decides that one exists.
        Err(error) if form.construct != Construct::Exists || path.strict || items.is_empty() => Err(error),
        _ => query.result(items),
    };
    let (event, error) = match found {
        Ok(Some(value)) => return Ok(if form.probe.is_some() { Datum::Bool(false) } else { value }),
        Ok(None) => (0, None),
        Err(error) if error.kind().is_invalid_input() => (1, Some(error)),
        Err(error) => return Err(error),
    };
    match form.behaviors[event] {
        _ if form.probe.is_some() => Ok(Datum::Bool(form.probe == Some(event))),
        Behavior::Error => Err(error.unwrap_or_else(|| query.no_item())),
        Behavior::Default => Ok(Datum::clone(defaults[event])),
        behavior => query.substitute(behavior).map_err(|error| {
            let message = format!(
                "could not coerce ON {} expression ({}) to the RETURNING type",
                ["EMPTY", "ERROR"][event],
                behavior.sql()
            );
            SqlError::new(sqlstate::DATATYPE_MISMATCH, message).with_detail(error.0.message)
        }),
    }
}

/// The variables of PASSING, whose names and values are the arguments of `call` from position `first` on.
pub(super) fn passed<'a>(call: &Call<'_>, pairs: &[&'a Datum], first: usize) -> SqlResult<Vec<(&'a str, OwnedItem)>> {
    let mut variables = Vec::new();
    for (number, pair) in pairs.chunks_exact(2).enumerate() {
        let item = match Datetime::of_value(pair[1]) {
            Some(datetime) => OwnedItem::Datetime(datetime),
            None => OwnedItem::Json(jsonb_of(pair[1], call.arg_type(first + 2 * number + 1), call.ctx)?),
        };
        variables.push((<&str>::from_datum(pair[0])?, item));
    }
    Ok(variables)
}

struct Query<'a> {
    call: &'a Call<'a>,
    form: Form,
    column: Option<&'a str>,
}

impl Query<'_> {
    fn declared_type(&self) -> SqlType {
        self.call.arg_type(1)
    }

    fn ty(&self) -> SqlType {
        match self.form.probe {
            Some(_) => self.call.ctx.erase_domain(self.declared_type()).unwrap_or(self.declared_type()),
            None => self.call.result,
        }
    }

    /// `None` if ON EMPTY applies.
    fn result(&self, mut items: Vec<OwnedItem>) -> SqlResult<Option<Datum>> {
        let ctx = self.call.ctx;
        let value = match (self.form.construct, self.form.wrapper, items.len()) {
            (Construct::Exists, _, count) => self.truth(count > 0)?,
            (_, _, 0) => return Ok(None),
            (Construct::Value, _, 1) => self.scalar(items.remove(0))?,
            (Construct::Value, ..) => {
                return Err(self.must_return(sqlstate::MORE_THAN_ONE_SQL_JSON_ITEM, "single scalar item"));
            }
            (_, Wrapper::Without | Wrapper::Conditional, 1) => self.document(items.remove(0).into_json(ctx)?)?,
            (_, Wrapper::Without, _) => {
                let error =
                    self.must_return(sqlstate::MORE_THAN_ONE_SQL_JSON_ITEM, "single item when no wrapper is requested");
                return Err(error.with_hint("Use the WITH WRAPPER clause to wrap SQL/JSON items into an array."));
            }
            _ => self
                .document(Jsonb::Array(items.into_iter().map(|item| item.into_json(ctx)).collect::<SqlResult<_>>()?))?,
        };
        self.checked(value).map(Some)
    }

    fn substitute(&self, behavior: Behavior) -> SqlResult<Datum> {
        self.checked(match behavior {
            Behavior::True | Behavior::False => self.truth(behavior == Behavior::True)?,
            Behavior::EmptyArray => self.document(Jsonb::Array(Vec::new().into()))?,
            Behavior::EmptyObject => self.document(Jsonb::object(Vec::new()))?,
            _ => Datum::Null,
        })
    }

    fn checked(&self, value: Datum) -> SqlResult<Datum> {
        self.call.ctx.check_domain(value, self.declared_type())
    }

    fn truth(&self, value: bool) -> SqlResult<Datum> {
        match self.ty() {
            SqlType::BOOL => Ok(Datum::Bool(value)),
            SqlType::INT4 => Ok(Datum::Int4(value.into())),
            _ => self.document(Jsonb::Bool(value)),
        }
    }

    fn scalar(&self, item: OwnedItem) -> SqlResult<Datum> {
        let (ty, ctx) = (self.ty(), self.call.ctx);
        match item {
            OwnedItem::Json(Jsonb::Null) => Ok(Datum::Null),
            OwnedItem::Json(Jsonb::Array(_) | Jsonb::Object(_)) => {
                Err(self.must_return(sqlstate::SQL_JSON_SCALAR_REQUIRED, "single scalar item"))
            }
            item if matches!(ty.base(), SqlType::JSON | SqlType::JSONB) => self.document(item.into_json(ctx)?),
            OwnedItem::Json(Jsonb::String(text)) => Datum::parse(&text, ty, ctx),
            OwnedItem::Json(Jsonb::Bool(value)) => Datum::parse(if value { "t" } else { "f" }, ty, ctx),
            OwnedItem::Json(Jsonb::Number(number)) => Datum::parse(&number.to_string(), ty, ctx),
            OwnedItem::Datetime(datetime) => Datum::parse(&datetime.sql_text(ctx)?, ty, ctx),
        }
    }

    fn document(&self, item: Jsonb) -> SqlResult<Datum> {
        let (ty, ctx) = (self.ty(), self.call.ctx);
        match item {
            Jsonb::String(text) if self.form.omits_quotes => Datum::parse(&text, ty, ctx),
            item if ty.base() == SqlType::JSONB => item.into_datum(),
            item @ (Jsonb::Array(_) | Jsonb::Object(_)) if ty.is_row() || ty.element().is_some() => {
                json_record::value(&types::json::parse(&item.to_string())?, &Datum::Null, ty, ctx)
            }
            item => Datum::parse(&item.to_string(), ty, ctx),
        }
    }

    fn must_return(&self, state: &'static str, what: &str) -> SqlError {
        let place: &str = match (self.column, self.form.construct) {
            (Some(column), _) => &format!("for column \"{column}\""),
            (None, Construct::Value) => "in JSON_VALUE",
            (None, _) => "in JSON_QUERY",
        };
        SqlError::new(state, format!("JSON path expression {place} must return {what}"))
    }

    fn no_item(&self) -> SqlError {
        let column = self.column.map(|column| format!(" of column \"{column}\"")).unwrap_or_default();
        SqlError::new(sqlstate::NO_SQL_JSON_ITEM, format!("no SQL/JSON item found for specified path{column}"))
    }
}
