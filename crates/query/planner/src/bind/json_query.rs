//! JSON_EXISTS, JSON_VALUE and JSON_QUERY, also as the columns of JSON_TABLE.

use catalog::sql_json::form_of;
use functions::Expr;
use functions::sql_json::{Behavior, Construct, Form};
use sqlstate::SqlResult;
use syntax::ast::{self, At, ExprKind, JsonClauses, JsonConstruct};
use types::casts::CastContext;
use types::modules::jsonpath::JsonPath;
use types::{Datum, SqlType, TypeCategory};

use super::Binder;
use super::json::converts_immutably;
use crate::plan::expression::is_volatile;

/// The bound operands of a query function.
pub(super) struct PathOperands<'n> {
    pub document: Expr,
    pub path: Expr,
    /// Names and values in turn.
    pub variables: Vec<Expr>,
    /// The column of JSON_TABLE that it computes.
    pub column: Option<&'n str>,
}

impl Binder<'_> {
    pub(super) fn json_query(&mut self, call: &ast::Call, clauses: &JsonClauses, at: At) -> SqlResult<Expr> {
        if clauses.construct == JsonConstruct::Value && clauses.format.is_some() {
            return Err(self.error_at(
                at,
                sqlstate::SYNTAX_ERROR,
                "cannot specify FORMAT JSON in RETURNING clause of JSON_VALUE()",
            ));
        }
        let operands = self.path_operands(call, clauses)?;
        self.path_function(operands, clauses, at)
    }

    pub(super) fn path_operands(
        &mut self,
        call: &ast::Call,
        clauses: &JsonClauses,
    ) -> SqlResult<PathOperands<'static>> {
        let mut document = self.expr(&call.args[0])?;
        // FORMAT JSON makes jsonb at once, because the grammar allows no cast around it.
        if Form::of(&document).is_some_and(|(form, _)| form.construct == Construct::Format)
            && let Expr::Call { ty, .. } = &mut document
        {
            *ty = SqlType::JSONB;
        }
        let document = self.coerce(document, SqlType::JSONB, CastContext::Explicit, call.args[0].at)?;
        let (path, mut variables) = (self.json_path(&call.args[1])?, Vec::new());
        for (name, value) in &clauses.passing {
            variables.extend([
                Expr::Const { value: Datum::text(name.as_str()), ty: SqlType::TEXT },
                self.json_operand(value)?,
            ]);
        }
        Ok(PathOperands { document, path, variables, column: None })
    }

    pub(super) fn json_path(&mut self, written: &ast::Expr) -> SqlResult<Expr> {
        let path = self.expr(written)?;
        self.try_coerce(path, SqlType::JSONPATH, CastContext::Explicit, written.at)?.map_err(|path| {
            let message =
                format!("JSON path expression must be of type jsonpath, not of type {}", self.type_text(path.ty()));
            self.error_at(written.at, sqlstate::DATATYPE_MISMATCH, message)
        })
    }

    pub(super) fn path_function(
        &mut self,
        operands: PathOperands<'_>,
        clauses: &JsonClauses,
        at: At,
    ) -> SqlResult<Expr> {
        let (PathOperands { document, path, variables, column }, mut form) = (operands, form_of(clauses));
        let declared = self.json_returning(clauses)?.unwrap_or(match form.construct {
            Construct::Exists => SqlType::BOOL,
            Construct::Value => SqlType::TEXT,
            _ => SqlType::JSONB,
        });
        let ty = self.erase_domain(declared);
        let is_structured = matches!(ty, SqlType::JSON | SqlType::JSONB) || ty.is_row() || ty.element().is_some();
        if column.is_some() && form.construct == Construct::Value && is_structured {
            form.construct = Construct::Query;
        }
        self.check_behaviors(form, at)?;
        let is_immutable = matches!(&path, Expr::Const { value, .. } if value.downcast::<JsonPath>().is_some_and(|path| !path.has_datetimes))
            && converts_immutably(SqlType::TEXT, ty)
            && variables.iter().all(|value| converts_immutably(value.ty(), SqlType::TEXT));

        let null = |ty| Expr::Const { value: Datum::Null, ty };
        let column = Expr::Const { value: column.map_or(Datum::Null, Datum::text), ty: SqlType::TEXT };
        let mut args = vec![null(declared), column, document, path, null(ty), null(ty)];
        let first_default = args.len() - 2;
        args.extend(variables);
        let (mut shared, mut defaults) = (Vec::new(), Vec::new());
        for (event, written) in clauses.defaults.iter().enumerate() {
            let Some(written) = written else { continue };
            let mut default = self.json_default(written, ty)?;
            if !matches!(default, Expr::Const { .. }) {
                // The guard repeats the operands, so a volatile one is evaluated once into a slot.
                for arg in args.iter_mut().filter(|arg| is_volatile(arg)) {
                    let (slot, ty) = (self.slots.for_let(shared.len()), arg.ty());
                    shared.push((slot, std::mem::replace(arg, Expr::Param { index: slot, ty })));
                }
                let applies = Form { probe: Some(event), ..form }.call(args.clone(), SqlType::BOOL, is_immutable);
                default = Expr::Case { whens: vec![(applies, default)], otherwise: None, ty };
            }
            defaults.push((first_default + event, default));
        }
        defaults.into_iter().for_each(|(position, default)| args[position] = default);
        let call = self.implicit(form.call(args, ty, is_immutable), declared, at)?;
        Ok(shared.into_iter().rfold(call, |body, (slot, value)| Expr::Let {
            slot,
            value: Box::new(value),
            body: Box::new(body),
            each_element: false,
        }))
    }

    fn json_default(&mut self, written: &ast::Expr, ty: SqlType) -> SqlResult<Expr> {
        let (value, at) = (self.expr(written)?, written.at);
        if matches!(written.kind, ExprKind::Param(_))
            || self.depth_of(&value).is_some()
            || value.any(&mut |part| matches!(part, Expr::Column { .. }))
        {
            let message = "can only specify a constant, non-aggregate function, or operator expression for DEFAULT";
            return Err(self.error_at(at, sqlstate::DATATYPE_MISMATCH, message));
        }
        // A string that is too long is not truncated.
        let context =
            if ty.category() == TypeCategory::String { CastContext::Assignment } else { CastContext::Explicit };
        self.try_coerce(value, ty, context, at)?.map_err(|value| {
            let message = format!(
                "cannot cast behavior expression of type {} to {}",
                self.type_text(value.ty()),
                self.type_text(ty)
            );
            self.error_at(at, sqlstate::CANNOT_COERCE, message)
        })
    }

    pub(super) fn check_behaviors(&self, form: Form, at: At) -> SqlResult<()> {
        use Behavior as B;
        let allowed: &[B] = match form.construct {
            Construct::Exists => &[B::Error, B::True, B::False, B::Unknown],
            Construct::Value => &[B::Error, B::Null, B::Default],
            Construct::Query => &[B::Error, B::Null, B::EmptyArray, B::EmptyObject, B::Default],
            _ => &[B::Error, B::EmptyArray],
        };
        let Some(event) = form.behaviors.iter().position(|behavior| !allowed.contains(behavior)) else { return Ok(()) };
        let allowed: Vec<&str> = allowed.iter().map(|behavior| behavior.sql()).collect();
        let error =
            self.error_at(at, sqlstate::SYNTAX_ERROR, format!("invalid ON {} behavior", ["EMPTY", "ERROR"][event]));
        Err(error.with_detail(format!("Only these are allowed here: {}.", allowed.join(", "))))
    }
}
