//! Operators, and the pattern matches that SQL defines in terms of them.

use functions::resolve::OperatorMatch;
use functions::{Expr, Function, Quantifier};
use sqlstate::SqlResult;
use syntax::ast::{self, LikeKind};
use types::{FunctionId, SqlType, operators};

use super::Binder;
use super::domain::has_domain;
use super::literal::is_untyped;
use super::lookup::QualifiedName;
use super::polymorphic::with_checked_fields;

/// The types of the left operand, if there is one, and of the right one.
type OperandTypes = (Option<SqlType>, SqlType);

impl Binder<'_> {
    pub(super) fn prefix(&mut self, name: QualifiedName<'_>, arg: Expr, at: ast::At) -> SqlResult<Expr> {
        let found = self.declared_operator(name, (None, arg.ty()), (None, self.declared_type(&arg)), at)?;
        let arg = self.argument(arg, found.right.into(), at)?;
        self.apply_operator(found, vec![arg], at)
    }

    pub(super) fn binary<'n>(
        &mut self,
        name: impl Into<QualifiedName<'n>>,
        left: Expr,
        right: Expr,
        at: ast::At,
    ) -> SqlResult<Expr> {
        let (left, right, found) = self.operands(name.into(), left, right, at)?;
        self.apply_operator(found, vec![left, right], at)
    }

    /// Chooses a binary operator and converts its operands.
    fn operands(
        &mut self,
        name: QualifiedName<'_>,
        mut left: Expr,
        mut right: Expr,
        at: ast::At,
    ) -> SqlResult<(Expr, Expr, OperatorMatch)> {
        // An operand that is used twice may be a parameter that got its type from the first use.
        for operand in [&mut left, &mut right] {
            if let Expr::Param { index, ty } = operand
                && *ty == SqlType::UNKNOWN
                && let Some(known) = self.parameter_in(*index).and_then(|parameter| self.params[parameter])
            {
                *ty = self.erase_domain(known);
            }
        }
        let declared = (Some(self.declared_type(&left)), self.declared_type(&right));
        let found = self.declared_operator(name, (Some(left.ty()), right.ty()), declared, at)?;
        self.align_records(&mut left, &mut right, found.operator.function, at)?;
        let left_type = found.left.map_or_else(|| left.ty(), SqlType::from);
        self.share_domain(found.operator.function, &mut [&mut left, &mut right], &[left_type.oid, found.right], at)?;
        let (mut left, mut right) =
            (self.argument(left, left_type, at)?, self.argument(right, found.right.into(), at)?);
        if found.result == SqlType::BOOL.oid {
            self.align_collations(&mut [&mut left, &mut right], name.name, at)?;
        }
        Ok((left, right, found))
    }

    /// Chooses the operator for operands that have the types `erased` in the plan, and were `declared` with domains or without.
    fn declared_operator(
        &mut self,
        name: QualifiedName<'_>,
        erased: OperandTypes,
        declared: OperandTypes,
        at: ast::At,
    ) -> SqlResult<OperatorMatch> {
        // Only a user-defined operator can be declared for a domain.
        let is_user_defined = |found: OperatorMatch| operators::by_oid(found.operator.oid).is_none();
        let sees_domains =
            declared != erased && self.find_operator(name, declared.0, declared.1, at).is_ok_and(is_user_defined);
        let (left, right) = if sees_domains { declared } else { erased };
        self.use_operator(name, left, right, at)
    }

    /// Chooses the operator for the operand of ANY or ALL, and the `element` of its array or subquery.
    pub(super) fn quantified_operator(
        &mut self,
        name: QualifiedName<'_>,
        left: &Expr,
        (element, declaration): (SqlType, Option<SqlType>),
        at: ast::At,
    ) -> SqlResult<OperatorMatch> {
        let declaration = declaration.filter(|it| has_domain(*it));
        let declared = (Some(self.declared_type(left)), declaration.unwrap_or(element));
        self.declared_operator(name, (Some(left.ty()), element), declared, at)
    }

    pub(super) fn apply_operator(&mut self, found: OperatorMatch, mut args: Vec<Expr>, at: ast::At) -> SqlResult<Expr> {
        match self.function_by_id(found.operator.function)? {
            Function::BuiltIn(entry) if !entry.returns_set => {
                self.declare_populated_row(entry.id, &mut args)?;
                self.apply_ctype(entry.id, &mut args);
                let function = self.variant(entry, &args)?.id;
                let call = with_checked_fields(self, Expr::Call { function, args, ty: found.result.into() });
                self.with_text_cast(call, at)
            }
            function => self.call_function(function, args, at),
        }
    }

    /// The function of an operator that is used in a construct such as ANY, which can evaluate only built-in ones.
    pub(super) fn builtin_operator(
        &self,
        found: &OperatorMatch,
        construct: &str,
        at: ast::At,
    ) -> SqlResult<FunctionId> {
        functions::by_id(found.operator.function).map(|entry| entry.id).ok_or_else(|| {
            let message = format!("an operator with a user-defined function is not supported in {construct}");
            self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message)
        })
    }

    /// The operands converted for `=`, and the function of that operator, which must be built in.
    pub(super) fn equality(
        &mut self,
        schema: Option<&str>,
        left: Expr,
        right: Expr,
        construct: &str,
        at: ast::At,
    ) -> SqlResult<(Expr, Expr, FunctionId)> {
        let (left, right, found) = self.equality_operands(schema, left, right, construct, at)?;
        Ok((left, right, self.builtin_operator(&found, construct, at)?))
    }

    /// Chooses the operator `=` for a construct that implies it, and converts its operands.
    pub(super) fn equality_operands(
        &mut self,
        schema: Option<&str>,
        left: Expr,
        right: Expr,
        construct: &str,
        at: ast::At,
    ) -> SqlResult<(Expr, Expr, OperatorMatch)> {
        let (left, right, found) = self.operands(QualifiedName { schema, name: "=" }, left, right, at)?;
        if found.result != SqlType::BOOL.oid {
            let message = format!("{construct} requires = operator to yield boolean");
            return Err(self.error_at(at, sqlstate::DATATYPE_MISMATCH, message));
        }
        Ok((left, right, found))
    }

    /// `left op ANY|ALL (array)`.
    pub(super) fn any_array<'n>(
        &mut self,
        name: impl Into<QualifiedName<'n>>,
        left: Expr,
        array: Expr,
        all: bool,
        at: ast::At,
    ) -> SqlResult<Expr> {
        let requires = |binder: &Self, what: &str| {
            binder.error_at(at, sqlstate::WRONG_OBJECT_TYPE, format!("op ANY/ALL (array) requires {what}"))
        };
        let element = match array.ty().element() {
            Some(element) => element.base(),
            None if is_untyped(array.ty()) => SqlType::UNKNOWN,
            None => return Err(requires(self, "array on right side")),
        };
        let name = name.into();
        let declaration = self.declaration(&array).and_then(SqlType::element);
        let found = self.quantified_operator(name, &left, (element, declaration), at)?;
        if found.result != SqlType::BOOL.oid {
            return Err(requires(self, "operator to yield boolean"));
        }
        let wanted = SqlType::from(found.right);
        let array_type = self.array_type(wanted, at)?;
        let mut left = self.argument(left, found.left.map_or(wanted, SqlType::from), at)?;
        let mut array = if element == wanted { array } else { self.argument(array, array_type, at)? };
        self.align_collations(&mut [&mut left, &mut array], name.name, at)?;
        if functions::by_id(found.operator.function).is_none() && self.level().clause.without_subqueries().is_none() {
            return self.compare_elements(name, left, array, all, at);
        }
        let mut operands = [left, array];
        self.apply_ctype(found.operator.function, &mut operands);
        let [left, array] = operands;
        Ok(Expr::AnyAll {
            left: Box::new(left),
            array: Box::new(array),
            operator: self.builtin_operator(&found, "ANY or ALL", at)?,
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
}
