//! What follows from an expression without evaluating it: its type, its volatility, the functions that it calls.

use types::{CastMethod, Datum, FunctionId, Jsonb, SqlType, Volatility, casts, procs};

use super::{Expr, PostponedChecks};

/// `text || anynonarray` and `anynonarray || text`.
const TEXT_ANY_CONCAT: FunctionId = FunctionId(2003);
const ANY_TEXT_CONCAT: FunctionId = FunctionId(2004);

impl Expr {
    pub fn ty(&self) -> SqlType {
        match self {
            Expr::Const { ty, .. }
            | Expr::Column { ty, .. }
            | Expr::Param { ty, .. }
            | Expr::Call { ty, .. }
            | Expr::Routine { ty, .. }
            | Expr::Cast { ty, .. }
            | Expr::Collate { ty, .. }
            | Expr::Case { ty, .. }
            | Expr::Coalesce { ty, .. }
            | Expr::NullIf { ty, .. }
            | Expr::Extreme { ty, .. }
            | Expr::Array { ty, .. }
            | Expr::Row { ty, .. }
            | Expr::Field { ty, .. }
            | Expr::Subscript { ty, .. }
            | Expr::Slice { ty, .. } => *ty,
            Expr::Let { body, each_element: true, .. } => body.ty().array().unwrap_or(SqlType::UNKNOWN),
            Expr::Let { body: inner, .. }
            | Expr::CheckDomain { arg: inner, .. }
            | Expr::SetElement { container: inner, .. }
            | Expr::SetSlice { array: inner, .. }
            | Expr::SetField { row: inner, .. } => inner.ty(),
            Expr::And(_)
            | Expr::Or(_)
            | Expr::Not(_)
            | Expr::IsNull { .. }
            | Expr::IsBool { .. }
            | Expr::IsDistinct { .. }
            | Expr::AnyAll { .. }
            | Expr::InList { .. } => SqlType::BOOL,
        }
    }

    /// The type that a routine sees for this argument. It is a domain if the binder has converted the value to one.
    pub fn argument_type(&self) -> SqlType {
        let Expr::CheckDomain { domain, each_element, .. } = self else { return self.ty() };
        let domain = SqlType::from(domain.oid);
        let declared = if *each_element { domain.array() } else { Some(domain) };
        declared.map_or(self.ty(), |declared| declared.with_collation(self.ty().collation))
    }

    /// Gives `value`, which stands for this argument once it is evaluated, the same [`Expr::argument_type`].
    pub fn with_its_domain(&self, value: Expr) -> Expr {
        let Expr::CheckDomain { domain, each_element, .. } = self else { return value };
        Expr::CheckDomain { arg: Box::new(value), domain: domain.known(), each_element: *each_element }
    }

    /// The highest volatility of any node, by PostgreSQL's rules. Index and generation expressions must be immutable.
    pub fn volatility(&self) -> Volatility {
        let mut highest = Volatility::Immutable;
        self.walk(&mut |node| highest = highest.max(node.own_volatility()));
        highest
    }

    /// Whether evaluation may call a user-defined function, directly or in a constraint of a domain. `is_checked` tells whether
    /// a type that a node reads from text may cause [`PostponedChecks`].
    pub fn calls_routine_given(&self, is_checked: &impl Fn(SqlType) -> bool) -> bool {
        self.any(&mut |node| match node {
            Expr::Routine { .. } => true,
            Expr::CheckDomain { domain, .. } => {
                domain.checks.iter().any(|check| check.condition.calls_routine_given(is_checked))
            }
            Expr::Call { function, args, ty } => {
                PostponedChecks::arise_in(*function, *ty) && is_checked(PostponedChecks::checked_type(args, *ty))
            }
            _ => PostponedChecks::arise_at(node) && is_checked(node.ty()),
        })
    }

    /// [`Expr::calls_routine_given`] for a caller without a catalog, which must assume that any type is checked.
    pub fn calls_routine(&self) -> bool {
        self.calls_routine_given(&|_| true)
    }

    /// [`Expr::calls_routine_given`] for a rule that refuses user-defined functions, which must not count mere possibilities.
    pub fn names_routine(&self) -> bool {
        self.calls_routine_given(&|_| false)
    }

    /// The built-in function that this node calls, if it names one.
    pub fn builtin_function(&self) -> Option<FunctionId> {
        match self {
            Expr::Call { function, .. }
            | Expr::IsDistinct { equals: function, .. }
            | Expr::NullIf { equals: function, .. }
            | Expr::InList { equals: function, .. }
            | Expr::AnyAll { operator: function, .. } => Some(*function),
            _ => None,
        }
    }

    /// Whether a cast between these types takes the number or the boolean out of a `jsonb`.
    pub fn casts_json_scalar(from: SqlType, to: SqlType) -> bool {
        use SqlType as T;
        from.base() == T::JSONB
            && matches!(to.base(), T::BOOL | T::INT2 | T::INT4 | T::INT8 | T::FLOAT4 | T::FLOAT8 | T::NUMERIC)
    }

    /// The `document` of `NULLIF(document, 'null'::jsonb)`, which such a cast implies at version 18.
    pub fn below_json_null_test(&self) -> Option<&Expr> {
        let Expr::NullIf { left, right, .. } = self else { return None };
        matches!(&**right, Expr::Const { value: Datum::Jsonb(null), .. } if matches!(**null, Jsonb::Null))
            .then_some(&**left)
    }

    /// The volatility of this node without its operands.
    pub fn own_volatility(&self) -> Volatility {
        match self {
            Expr::Routine { routine, .. } => routine.volatility,
            Expr::Cast { arg, method, ty, .. } => cast_volatility(arg.ty(), *ty, *method),
            // PostgreSQL inlines these as casts to text, which are immutable for most types.
            Expr::Call { function: TEXT_ANY_CONCAT | ANY_TEXT_CONCAT, args, .. } => {
                let to_text = |arg: &Expr| cast_volatility(arg.ty(), SqlType::TEXT, CastMethod::InOut);
                args.iter().map(to_text).fold(Volatility::Immutable, Volatility::max)
            }
            _ => self.builtin_function().map_or(Volatility::Immutable, function_volatility),
        }
    }
}

fn function_volatility(function: FunctionId) -> Volatility {
    procs::by_id(function).map_or(Volatility::Volatile, |entry| entry.volatility)
}

fn cast_volatility(from: SqlType, to: SqlType, method: CastMethod) -> Volatility {
    // The input and output functions of user-defined types read the catalog.
    let of_named = |name: Option<&str>| {
        name.and_then(|name| procs::by_name(name).first()).map_or(Volatility::Stable, |entry| entry.volatility)
    };
    match method {
        CastMethod::Relabel => Volatility::Immutable,
        CastMethod::Function => {
            let function = casts::find(from.oid, to.oid).and_then(|entry| entry.function);
            function.map_or(Volatility::Immutable, function_volatility)
        }
        CastMethod::InOut if from == SqlType::UNKNOWN => Volatility::Stable,
        CastMethod::InOut => {
            of_named(from.entry().map(|entry| entry.output)).max(of_named(to.entry().map(|entry| entry.input)))
        }
        CastMethod::Array => {
            let (from, to) = (from.element().unwrap_or(from), to.element().unwrap_or(to));
            let method = casts::find(from.oid, to.oid).map_or(CastMethod::InOut, |entry| entry.method);
            cast_volatility(from, to, method)
        }
    }
}
