//! Scalar expressions.

use super::{At, JsonBehavior, JsonConstruct, JsonFormat, JsonWrapper, Name, OperatorName, OrderItem, Subquery};

#[derive(Clone, Debug)]
pub struct Expr {
    pub kind: ExprKind,
    /// The position that errors report, as in PostgreSQL: the operator of an operation, the name of a function, or else
    /// the expression's first character.
    pub at: At,
}

#[derive(Clone, Debug)]
pub enum ExprKind {
    Null,
    Bool(bool),
    /// Digits as written: an integer or a numeric.
    Number(String),
    Text(String),
    /// `B'101'`, `X'1F'`, with the letter: `b101`, `x1F`.
    Bits(String),
    /// `$n`, from 1.
    Param(u32),
    /// `a`, `t.a`, `s.t.a`, `d.s.t.a`.
    Column(Vec<Name>),
    /// `*`, `t.*`, `s.t.*`.
    Star(Vec<Name>),
    /// `(expr).name`
    Field(Box<Expr>, Name),
    /// `(expr).*`
    FieldStar(Box<Expr>),
    Subscript(Box<Expr>, Vec<Subscript>),
    Prefix(OperatorName, Box<Expr>),
    Binary(Box<Binary>),
    And(Vec<Expr>),
    Or(Vec<Expr>),
    Not(Box<Expr>),
    IsNull {
        arg: Box<Expr>,
        negated: bool,
    },
    /// `IS [NOT] TRUE | FALSE | UNKNOWN`; `None` is UNKNOWN.
    IsBool {
        arg: Box<Expr>,
        value: Option<bool>,
        negated: bool,
    },
    IsDistinct {
        left: Box<Expr>,
        right: Box<Expr>,
        negated: bool,
    },
    Between(Box<Between>),
    Like(Box<Like>),
    InList {
        arg: Box<Expr>,
        list: Vec<Expr>,
        negated: bool,
    },
    InQuery {
        arg: Box<Expr>,
        query: Box<Subquery>,
        negated: bool,
    },
    /// `left op ANY|ALL (array)`
    AnyArray {
        left: Box<Expr>,
        operator: OperatorName,
        array: Box<Expr>,
        all: bool,
    },
    /// `left op ANY|ALL (query)`
    AnyQuery {
        left: Box<Expr>,
        operator: OperatorName,
        query: Box<Subquery>,
        all: bool,
    },
    Exists(Box<Subquery>),
    Subquery(Box<Subquery>),
    ArrayQuery(Box<Subquery>),
    Case(Box<Case>),
    Cast(Box<Expr>, Box<TypeName>),
    Collate(Box<Expr>, Vec<Name>),
    Call(Box<Call>),
    /// `CURRENT_DATE`, `LOCALTIMESTAMP(3)`, `CURRENT_USER`, …
    Special(SpecialValue, Option<i32>),
    Coalesce(Vec<Expr>),
    NullIf(Box<(Expr, Expr)>),
    Greatest(Vec<Expr>),
    Least(Vec<Expr>),
    /// `ROW(…)` or `(a, b)`.
    Row(Vec<Expr>),
    /// `ARRAY[…]`; an inner list is an `Array` again.
    Array(Vec<Expr>),
    Grouping(Vec<Expr>),
    /// `DEFAULT` in VALUES of INSERT and in SET.
    Default,
    CurrentOf(Name),
}

#[derive(Clone, Debug)]
pub enum Subscript {
    Index(Expr),
    Slice(Option<Expr>, Option<Expr>),
}

#[derive(Clone, Debug)]
pub struct Binary {
    pub operator: OperatorName,
    pub left: Expr,
    pub right: Expr,
}

#[derive(Clone, Debug)]
pub struct Between {
    pub arg: Expr,
    pub low: Expr,
    pub high: Expr,
    pub negated: bool,
    pub symmetric: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LikeKind {
    Like,
    ILike,
    SimilarTo,
}

#[derive(Clone, Debug)]
pub struct Like {
    pub kind: LikeKind,
    pub arg: Expr,
    pub pattern: Expr,
    pub escape: Option<Expr>,
    pub negated: bool,
}

#[derive(Clone, Debug)]
pub struct Case {
    pub operand: Option<Expr>,
    pub whens: Vec<(Expr, Expr)>,
    pub otherwise: Option<Expr>,
}

#[derive(Clone, Debug)]
pub struct Call {
    pub name: Vec<Name>,
    pub args: Vec<Expr>,
    /// Names of the trailing named arguments (`name => value`).
    pub arg_names: Vec<Name>,
    /// `count(*)`
    pub star: bool,
    pub distinct: bool,
    pub variadic: bool,
    pub order_by: Vec<OrderItem>,
    pub within_group: bool,
    /// The position of an ORDER BY among the arguments that WITHIN GROUP has replaced. Only a stored query may have one.
    pub replaced_order: Option<At>,
    pub filter: Option<Expr>,
    pub over: Option<WindowSpec>,
    /// Written in SQL's own syntax (`EXTRACT(… FROM …)`, `x AT TIME ZONE y`), not as a call.
    pub sql_syntax: bool,
    /// Set for an SQL/JSON construct. Without `sql_syntax` it may also be a call of a user's function of that name.
    pub json: Option<Box<JsonClauses>>,
}

/// What an SQL/JSON construct has besides its operands. The keys and values of an object alternate among those.
#[derive(Clone, Debug)]
pub struct JsonClauses {
    pub construct: JsonConstruct,
    /// `JSON_ARRAY(SELECT …)`: the only operand is that query.
    pub is_over_query: bool,
    pub absent_on_null: bool,
    pub unique_keys: bool,
    pub passing: Vec<(Name, Expr)>,
    pub returning: Option<TypeName>,
    /// That of RETURNING, or of the operand of [`JsonConstruct::Format`].
    pub format: Option<JsonFormat>,
    pub wrapper: Option<JsonWrapper>,
    pub omits_quotes: Option<bool>,
    /// ON EMPTY and ON ERROR.
    pub behaviors: [Option<JsonBehavior>; 2],
    /// The expressions of those that are DEFAULT.
    pub defaults: [Option<Expr>; 2],
    pub path_name: Option<Name>,
    pub columns: Vec<JsonColumn>,
}

/// An entry of COLUMNS in JSON_TABLE.
#[derive(Clone, Debug)]
pub enum JsonColumn {
    Ordinality(Name),
    /// The clauses are those of JSON_VALUE, JSON_QUERY or JSON_EXISTS, and have the column's type as RETURNING.
    Value {
        name: Name,
        path: Option<Expr>,
        clauses: Box<JsonClauses>,
    },
    Nested {
        path: Expr,
        name: Option<Name>,
        columns: Vec<JsonColumn>,
    },
}

impl JsonClauses {
    pub fn new(construct: JsonConstruct) -> JsonClauses {
        JsonClauses {
            construct,
            is_over_query: false,
            absent_on_null: matches!(construct, JsonConstruct::Array | JsonConstruct::ArrayAgg),
            unique_keys: false,
            passing: Vec::new(),
            returning: None,
            format: None,
            wrapper: None,
            omits_quotes: None,
            behaviors: [None; 2],
            defaults: [None, None],
            path_name: None,
            columns: Vec::new(),
        }
    }

    /// The construct over one operand. It has no name.
    pub fn applied_to(self, operand: Expr, at: At) -> Expr {
        let call = Call { sql_syntax: true, json: Some(Box::new(self)), ..Call::new(Vec::new(), vec![operand]) };
        Expr::new(ExprKind::Call(Box::new(call)), at)
    }
}

impl Call {
    pub fn new(name: Vec<Name>, args: Vec<Expr>) -> Call {
        Call {
            name,
            args,
            arg_names: Vec::new(),
            star: false,
            distinct: false,
            variadic: false,
            order_by: Vec::new(),
            within_group: false,
            replaced_order: None,
            filter: None,
            over: None,
            sql_syntax: false,
            json: None,
        }
    }
}

/// `OVER name`, `OVER (…)` and the right side of `WINDOW name AS (…)`.
#[derive(Clone, Debug)]
pub struct WindowSpec {
    /// `OVER name` alone refers to that window as it is; inside parentheses it is the base of a new one.
    pub base: Option<Name>,
    pub is_reference: bool,
    pub partition_by: Vec<Expr>,
    pub order_by: Vec<OrderItem>,
    pub frame: Option<Frame>,
    pub at: At,
}

#[derive(Clone, Debug)]
pub struct Frame {
    pub unit: FrameUnit,
    pub start: Bound,
    pub end: Option<Bound>,
    pub exclude: FrameExclude,
    pub at: At,
}

#[derive(Clone, Debug)]
pub enum Bound {
    UnboundedPreceding,
    Preceding(Expr),
    CurrentRow,
    Following(Expr),
    UnboundedFollowing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpecialValue {
    CurrentDate,
    CurrentTime,
    CurrentTimestamp,
    LocalTime,
    LocalTimestamp,
    CurrentUser,
    SessionUser,
    User,
    CurrentRole,
    CurrentCatalog,
    CurrentSchema,
}

impl SpecialValue {
    /// The name of its column in a select list.
    pub fn name(self) -> &'static str {
        match self {
            SpecialValue::CurrentDate => "current_date",
            SpecialValue::CurrentTime => "current_time",
            SpecialValue::CurrentTimestamp => "current_timestamp",
            SpecialValue::LocalTime => "localtime",
            SpecialValue::LocalTimestamp => "localtimestamp",
            SpecialValue::CurrentUser => "current_user",
            SpecialValue::SessionUser => "session_user",
            SpecialValue::User => "user",
            SpecialValue::CurrentRole => "current_role",
            SpecialValue::CurrentCatalog => "current_catalog",
            SpecialValue::CurrentSchema => "current_schema",
        }
    }
}

impl Expr {
    pub fn new(kind: ExprKind, at: At) -> Expr {
        Expr { kind, at }
    }

    /// The position at which its text begins. For an operation this differs from `at`, which is the operator.
    pub fn start(&self) -> At {
        let mut expr = self;
        loop {
            expr = match &expr.kind {
                ExprKind::Binary(binary) => &binary.left,
                ExprKind::And(list) | ExprKind::Or(list) => match list.first() {
                    Some(first) => first,
                    None => return expr.at,
                },
                ExprKind::Between(between) => &between.arg,
                ExprKind::Like(like) => &like.arg,
                ExprKind::IsNull { arg, .. }
                | ExprKind::IsBool { arg, .. }
                | ExprKind::InList { arg, .. }
                | ExprKind::InQuery { arg, .. }
                | ExprKind::IsDistinct { left: arg, .. }
                | ExprKind::AnyArray { left: arg, .. }
                | ExprKind::AnyQuery { left: arg, .. }
                | ExprKind::Collate(arg, _)
                | ExprKind::Subscript(arg, _)
                | ExprKind::Field(arg, _)
                | ExprKind::FieldStar(arg) => arg,
                ExprKind::Cast(arg, _) if arg.at < expr.at => arg,
                _ => return expr.at,
            };
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameUnit {
    Rows,
    Range,
    Groups,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameExclude {
    NoOthers,
    CurrentRow,
    Group,
    Ties,
}

/// A type as written: `numeric(10, 2)`, `text[]`, `pg_catalog.int4`, `interval day to second(3)`.
#[derive(Clone, Debug)]
pub struct TypeName {
    /// SQL's spellings are already PostgreSQL's names in `pg_catalog` (`integer` → `pg_catalog.int4`).
    pub names: Vec<Name>,
    /// Modifiers as written; for `interval` the field mask and precision, as PostgreSQL has them.
    pub modifiers: Vec<Expr>,
    pub dimensions: u32,
    pub setof: bool,
    /// `table.column%TYPE`.
    pub of_column: bool,
    pub at: At,
}

impl TypeName {
    /// The text of each modifier; `None` unless all are constants or identifiers.
    pub fn modifier_words(&self) -> Option<Vec<&str>> {
        let words = self.modifiers.iter().map(|modifier| match &modifier.kind {
            ExprKind::Number(text) | ExprKind::Text(text) => Some(&**text),
            ExprKind::Column(names) if names.len() == 1 => Some(names[0].as_str()),
            _ => None,
        });
        words.collect()
    }

    pub fn named(at: At, names: Vec<Name>) -> TypeName {
        TypeName { names, modifiers: Vec::new(), dimensions: 0, setof: false, of_column: false, at }
    }

    /// The type `pg_catalog.name`.
    pub fn builtin(name: &str, at: At) -> TypeName {
        TypeName::named(at, vec![Name::new("pg_catalog", at), Name::new(name, at)])
    }
}

/// An expression together with its source text.
#[derive(Clone, Debug)]
pub struct SourceExpr {
    pub expr: Expr,
    pub text: String,
}
