//! Operators, and the pattern matches that SQL defines through them.

use expr::{Expr, FunctionId, Quantifier, SqlType, functions, resolve};

use super::{Binder, type_of};
use catalog::SqlResult;
use syntax::ast::{self, LikeKind, OperatorName};

impl Binder<'_> {
    pub(super) fn operator_symbol<'n>(&self, name: &'n OperatorName, at: ast::At) -> SqlResult<&'n str> {
        match &name.schema {
            Some(schema) if schema.as_str() != "pg_catalog" => Err(self.error_at(
                at,
                sqlstate::UNDEFINED_FUNCTION,
                format!("operator does not exist: {schema}.{}", name.symbol),
            )),
            _ => Ok(&name.symbol),
        }
    }

    pub(super) fn prefix(&mut self, symbol: &str, arg: Expr, at: ast::At) -> SqlResult<Expr> {
        let found = resolve::operator(symbol, None, type_of(&arg).oid).map_err(self.placed(at))?;
        let arg = self.implicit(arg, SqlType::from(found.right), at)?;
        Ok(Expr::Call { function: found.operator.function, args: vec![arg], ty: SqlType::from(found.result) })
    }

    pub(super) fn binary(&mut self, symbol: &str, mut left: Expr, mut right: Expr, at: ast::At) -> SqlResult<Expr> {
        // An operand that is used twice may be a parameter that its first use has given a type.
        for operand in [&mut left, &mut right] {
            if let Expr::Param { index, ty } = operand
                && *ty == SqlType::UNKNOWN
                && let Some(Some(known)) = self.params.get(*index)
            {
                *ty = *known;
            }
        }
        let found =
            resolve::operator(symbol, Some(type_of(&left).oid), type_of(&right).oid).map_err(self.placed(at))?;
        self.align_records(&mut left, &mut right, at)?;
        let left_type = found.left.map_or_else(|| type_of(&left), SqlType::from);
        let left = self.implicit(left, left_type, at)?;
        let right = self.implicit(right, SqlType::from(found.right), at)?;
        Ok(Expr::Call { function: found.operator.function, args: vec![left, right], ty: SqlType::from(found.result) })
    }

    /// The operands as `=` wants them, and its function.
    pub(super) fn equality(&mut self, left: Expr, right: Expr, at: ast::At) -> SqlResult<(Expr, Expr, FunctionId)> {
        match self.binary("=", left, right, at)? {
            Expr::Call { function, mut args, .. } if args.len() == 2 => {
                let right = args.pop().expect("there are two");
                let left = args.pop().expect("there is one left");
                Ok((left, right, function))
            }
            _ => Err(self.error_at(at, sqlstate::INTERNAL_ERROR, "an equality is not a call with two arguments")),
        }
    }

    /// `left op ANY|ALL (array)`.
    pub(super) fn any_array(
        &mut self,
        symbol: &str,
        left: Expr,
        array: Expr,
        all: bool,
        at: ast::At,
    ) -> SqlResult<Expr> {
        let array_type = type_of(&array);
        let element = match array_type.element() {
            Some(element) => element.base(),
            None if array_type == SqlType::UNKNOWN => SqlType::UNKNOWN,
            None => {
                return Err(self.error_at(
                    at,
                    sqlstate::WRONG_OBJECT_TYPE,
                    "op ANY/ALL (array) requires array on right side",
                ));
            }
        };
        let found = resolve::operator(symbol, Some(type_of(&left).oid), element.oid).map_err(self.placed(at))?;
        if SqlType::from(found.result) != SqlType::BOOL {
            return Err(self.error_at(
                at,
                sqlstate::WRONG_OBJECT_TYPE,
                "op ANY/ALL (array) requires operator to yield boolean",
            ));
        }
        let wanted = SqlType::from(found.right);
        let array_wanted = wanted.array().ok_or_else(|| {
            self.error_at(at, sqlstate::UNDEFINED_OBJECT, format!("could not find array type for data type {wanted}"))
        })?;
        let left = self.implicit(left, found.left.map_or(wanted, SqlType::from), at)?;
        let array = if element == wanted { array } else { self.implicit(array, array_wanted, at)? };
        Ok(Expr::AnyAll {
            left: Box::new(left),
            array: Box::new(array),
            operator: found.operator.function,
            quantifier: if all { Quantifier::All } else { Quantifier::Any },
        })
    }

    /// LIKE, ILIKE and SIMILAR TO are operators over a pattern that an ESCAPE clause has been worked into.
    pub(super) fn like(
        &mut self,
        kind: LikeKind,
        negated: bool,
        arg: Expr,
        pattern: Expr,
        escape: Option<Expr>,
        at: ast::At,
    ) -> SqlResult<Expr> {
        let symbol = match (kind, negated) {
            (LikeKind::Like, false) => "~~",
            (LikeKind::Like, true) => "!~~",
            (LikeKind::ILike, false) => "~~*",
            (LikeKind::ILike, true) => "!~~*",
            (LikeKind::SimilarTo, false) => "~",
            (LikeKind::SimilarTo, true) => "!~",
        };
        let pattern = match (kind, escape) {
            (LikeKind::SimilarTo, None) => self.catalog_function("similar_to_escape", vec![pattern], at)?,
            (LikeKind::SimilarTo, Some(escape)) => {
                self.catalog_function("similar_to_escape", vec![pattern, escape], at)?
            }
            (_, Some(escape)) => self.catalog_function("like_escape", vec![pattern, escape], at)?,
            (_, None) => pattern,
        };
        self.binary(symbol, arg, pattern, at)
    }

    /// A scalar function of pg_catalog.
    pub(super) fn catalog_function(&mut self, name: &str, args: Vec<Expr>, at: ast::At) -> SqlResult<Expr> {
        let oids: Vec<_> = args.iter().map(|arg| type_of(arg).oid).collect();
        let shape = resolve::CallShape { types: &oids, names: &[], variadic: false };
        let found = resolve::function(name, functions::by_name(name), shape).map_err(self.placed(at))?;
        self.scalar_call(&found, args, at)
    }
}
