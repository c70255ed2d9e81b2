//! How the SQL/JSON constructs appear in a bound expression.
//!
//! Each is a call of an internal function whose first argument is its [`Form`], and whose result type is that of RETURNING. The other
//! arguments are the operands, or else:
//!
//! * for JSON_EXISTS, JSON_VALUE and JSON_QUERY, those of [`QueryArgs`];
//! * for JSON_TABLE, the document, the number of paths, the parent's number and the path for each, and the variables. Its rows have
//!   an item and its ordinal for each path, and then the values of the variables.
//!
//! The catalog stores such calls, so the numbers in this file must not change.

use types::{Datum, FunctionId, SqlType};

use crate::Expr;

const IMMUTABLE: FunctionId = FunctionId(9940);
const STABLE: FunctionId = FunctionId(9941);
pub const TABLE_ROWS: FunctionId = FunctionId(9942);

/// A construct with those of its clauses that hold no expression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Form {
    pub construct: Construct,
    pub absent_on_null: bool,
    pub unique_keys: bool,
    pub wrapper: Wrapper,
    pub omits_quotes: bool,
    /// ON EMPTY and ON ERROR.
    pub behaviors: [Behavior; 2],
    /// The call only tells whether the behaviour with this index applies. It guards a DEFAULT that must not be evaluated otherwise.
    pub probe: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Construct {
    Object,
    Array,
    ObjectAgg,
    ArrayAgg,
    Parse,
    Scalar,
    Serialize,
    Exists,
    Value,
    Query,
    Table,
    Format,
    IsValue,
    IsObject,
    IsArray,
    IsScalar,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wrapper {
    Without,
    Conditional,
    Unconditional,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Behavior {
    Null,
    Error,
    True,
    False,
    Unknown,
    EmptyArray,
    EmptyObject,
    Default,
}

/// The arguments of a query function after the form, in their order, as expressions or as values.
pub struct QueryArgs<'a, T> {
    /// A NULL of the declared result type, which may be a domain.
    pub declared: &'a T,
    /// The name of a column of JSON_TABLE, or NULL.
    pub column: &'a T,
    pub document: &'a T,
    pub path: &'a T,
    pub defaults: [&'a T; 2],
    /// Names and values in turn.
    pub variables: &'a [T],
}

impl<'a, T> QueryArgs<'a, T> {
    pub fn of(args: &'a [T]) -> Option<Self> {
        let [declared, column, document, path, on_empty, on_error, variables @ ..] = args else { return None };
        Some(QueryArgs { declared, column, document, path, defaults: [on_empty, on_error], variables })
    }
}

impl Form {
    /// The form and the other arguments, if `expr` is a construct.
    pub fn of(expr: &Expr) -> Option<(Form, &[Expr])> {
        let Expr::Call { function: IMMUTABLE | STABLE, args, .. } = expr else { return None };
        let [Expr::Const { value, .. }, others @ ..] = &args[..] else { return None };
        Some((Form::decode(value)?, others))
    }

    pub fn call(self, mut args: Vec<Expr>, ty: SqlType, is_immutable: bool) -> Expr {
        args.insert(0, self.constant());
        Expr::Call { function: if is_immutable { IMMUTABLE } else { STABLE }, args, ty }
    }

    /// A `bigint` with a byte for each field.
    pub fn constant(self) -> Expr {
        let bytes = [
            self.construct as u8,
            self.absent_on_null.into(),
            self.unique_keys.into(),
            self.wrapper as u8,
            self.omits_quotes.into(),
            self.behaviors[0] as u8,
            self.behaviors[1] as u8,
            self.probe.map_or(0, |event| event as u8 + 1),
        ];
        Expr::Const { value: Datum::Int8(i64::from_le_bytes(bytes)), ty: SqlType::INT8 }
    }

    pub(crate) fn decode(value: &Datum) -> Option<Form> {
        use {Behavior::*, Construct::*, Wrapper::*};
        let Datum::Int8(bits) = value else { return None };
        let [construct, absent, unique, wrapper, omits, on_empty, on_error, probe] =
            bits.to_le_bytes().map(usize::from);
        let constructs = [
            Object, Array, ObjectAgg, ArrayAgg, Parse, Scalar, Serialize, Exists, Value, Query, Table, Format, IsValue,
            IsObject, IsArray, IsScalar,
        ];
        let behaviors = [Null, Error, True, False, Unknown, EmptyArray, EmptyObject, Default];
        Some(Form {
            construct: *constructs.get(construct)?,
            absent_on_null: absent != 0,
            unique_keys: unique != 0,
            wrapper: *[Without, Conditional, Unconditional].get(wrapper)?,
            omits_quotes: omits != 0,
            behaviors: [*behaviors.get(on_empty)?, *behaviors.get(on_error)?],
            probe: probe.checked_sub(1),
        })
    }
}

impl Construct {
    /// `None` for those that follow their operand.
    pub fn name(self) -> Option<&'static str> {
        Some(match self {
            Construct::Parse => "json",
            Construct::Object => "json_object",
            Construct::Array => "json_array",
            Construct::ObjectAgg => "json_objectagg",
            Construct::ArrayAgg => "json_arrayagg",
            Construct::Scalar => "json_scalar",
            Construct::Serialize => "json_serialize",
            Construct::Exists => "json_exists",
            Construct::Value => "json_value",
            Construct::Query => "json_query",
            Construct::Table => "json_table",
            Construct::Format | Construct::IsValue | Construct::IsObject | Construct::IsArray | Construct::IsScalar => {
                return None;
            }
        })
    }

    pub fn is_query(self) -> bool {
        matches!(self, Construct::Exists | Construct::Value | Construct::Query)
    }

    /// The behaviour where none is written.
    pub fn usual_behavior(self) -> Behavior {
        match self {
            Construct::Exists => Behavior::False,
            Construct::Table => Behavior::EmptyArray,
            _ => Behavior::Null,
        }
    }
}

impl Behavior {
    pub fn sql(self) -> &'static str {
        match self {
            Behavior::Null => "NULL",
            Behavior::Error => "ERROR",
            Behavior::True => "TRUE",
            Behavior::False => "FALSE",
            Behavior::Unknown => "UNKNOWN",
            Behavior::EmptyArray => "EMPTY ARRAY",
            Behavior::EmptyObject => "EMPTY OBJECT",
            Behavior::Default => "DEFAULT",
        }
    }
}
