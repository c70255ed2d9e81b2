//! Comparisons whose operands may be row constructors: operators, IS NULL, IS DISTINCT FROM, NULLIF, BETWEEN and IN.
//!
//! Two row constructors are compared field by field, so a NULL field can make the result NULL. Any other row is one
//! value of type record, in which NULL fields are equal.

use functions::resolve::{OperatorMatch, Resolver};
use functions::{Expr, ExprDefinitions};
use types::casts::CastContext;
use types::{Collation, Datum, SqlType};

use super::domain::has_domain;
use super::literal::is_untyped;
use super::lookup::QualifiedName;
use super::row::{anonymous_row, field_of};
use super::{Binder, lift};
use crate::plan::expression::{is_row_free, is_volatile};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, ExprKind};

/// The operators that compare rows lexicographically.
const ORDERINGS: [&str; 8] = ["<", "<=", ">", ">=", "~<~", "~<=~", "~>~", "~>=~"];

#[derive(Clone)]
pub(super) enum Operand {
    /// The fields of a row constructor, and its position.
    Row(Vec<Expr>, ast::At),
    Value(Expr),
}

impl Operand {
    fn into_value(self, binder: &mut Binder<'_>) -> Expr {
        match self {
            Operand::Row(fields, at) => binder.constructed_row(fields, at),
            Operand::Value(value) => value,
        }
    }
}

impl Binder<'_> {
    /// Refuses a type whose values cannot be grouped or made distinct.
    pub(super) fn require_equality(&self, ty: SqlType, at: ast::At) -> SqlResult<()> {
        self.require_collation(ty, at)?;
        if self.has_comparison("=", ty) { Ok(()) } else { Err(self.missing_operator("an equality", ty, at)) }
    }

    /// Refuses a type whose values cannot be sorted.
    pub(super) fn require_ordering(&self, ty: SqlType, at: ast::At) -> SqlResult<()> {
        self.require_collation(ty, at)?;
        if self.has_comparison("<", ty) {
            return Ok(());
        }
        let hint = "Use an explicit ordering operator or modify the query.";
        Err(self.missing_operator("an ordering", ty, at).with_hint(hint))
    }

    fn missing_operator(&self, kind: &str, ty: SqlType, at: ast::At) -> SqlError {
        let message = format!("could not identify {kind} operator for type {}", self.type_text(ty));
        self.error_at(at, sqlstate::UNDEFINED_FUNCTION, message)
    }

    pub(super) fn operand(&mut self, written: &ast::Expr) -> SqlResult<Operand> {
        match &written.kind {
            ExprKind::Row(fields) => self.row_fields(fields).map(|fields| Operand::Row(fields, written.at)),
            _ => self.expr(written).map(Operand::Value),
        }
    }

    /// `left op right` as it is written.
    pub(super) fn operation(&mut self, binary: &ast::Binary, at: ast::At) -> SqlResult<Expr> {
        let left = self.operand(&binary.left)?;
        let right = match (&left, &binary.right.kind) {
            (Operand::Row(fields, _), ExprKind::Subquery(query)) => {
                let columns = self.row_query(query)?;
                self.check_subquery_width(fields.len(), columns.len(), at)?;
                Operand::Row(columns, binary.right.at)
            }
            (Operand::Row(fields, _), ExprKind::Row(written))
                if ORDERINGS.contains(&binary.operator.symbol.as_str())
                    && let [first, rest] = &written[..]
                    && let (equals @ Some(_), first) = self.after_equality(first) =>
            {
                let right = vec![self.expr(first)?, self.expr(rest)?];
                return self.compare_rows((&binary.operator).into(), equals, fields.clone(), right, at);
            }
            _ => self.operand(&binary.right)?,
        };
        self.compare_and_lift(&binary.operator, (left, &binary.left), (right, &binary.right), at)
    }

    /// Applies an operator to two operands, each given with its syntax, and lifts a literal among them.
    fn compare_and_lift<'n>(
        &mut self,
        name: impl Into<QualifiedName<'n>>,
        left: (Operand, &ast::Expr),
        right: (Operand, &ast::Expr),
        at: ast::At,
    ) -> SqlResult<Expr> {
        let name: QualifiedName<'n> = name.into();
        let inlined_before = self.findings.inlined_calls;
        let mut bound = self.compare(name, left.0, right.0, at)?;
        // The body of an inlined operator may copy or reorder the operands, and has constants of its own.
        if self.findings.inlined_calls == inlined_before {
            self.lift_operands(&mut bound, name.name, left.1, right.1);
        }
        Ok(bound)
    }

    fn compare<'n>(
        &mut self,
        name: impl Into<QualifiedName<'n>>,
        left: Operand,
        right: Operand,
        at: ast::At,
    ) -> SqlResult<Expr> {
        match (left, right) {
            (Operand::Row(left, left_at), Operand::Row(right, right_at)) => {
                self.trace_comparison([left_at, right_at]);
                self.compare_rows(name.into(), None, left, right, at)
            }
            (left, right) => {
                let (left, right) = (left.into_value(self), right.into_value(self));
                self.binary(name, left, right, at)
            }
        }
    }

    fn field_pairs(&self, left: Vec<Expr>, right: Vec<Expr>, at: ast::At) -> SqlResult<Vec<(Expr, Expr)>> {
        if left.len() != right.len() {
            return Err(self.error_at(at, sqlstate::SYNTAX_ERROR, "unequal number of entries in row expressions"));
        }
        Ok(left.into_iter().zip(right).collect())
    }

    /// `(a, b) op (c, d)`: pairwise for = and <>, lexicographic for the others. `equals` is the schema of the `=` that these imply.
    pub(super) fn compare_rows(
        &mut self,
        name: QualifiedName<'_>,
        equals: Option<&str>,
        left: Vec<Expr>,
        right: Vec<Expr>,
        at: ast::At,
    ) -> SqlResult<Expr> {
        let mut pairs = self.field_pairs(left, right, at)?;
        let Some((a, b)) = pairs.pop() else {
            return Err(self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, "cannot compare rows of zero length"));
        };
        // A printed definition names the schema of a user's operator for the first pair, which the last pair may lack.
        let has_operator = |a: &Expr, b: &Expr| self.find_operator(name, Some(a.ty()), b.ty(), at).is_ok();
        let is_of_first = self.may_be_printed_expression()
            && name.schema.is_some()
            && pairs.first().is_some_and(|(a, b)| has_operator(a, b))
            && !has_operator(&a, &b);
        let (symbol, last) =
            (name.name, self.binary(if is_of_first { QualifiedName::from(name.name) } else { name }, a, b, at)?);
        if last.ty() != SqlType::BOOL {
            let ty = self.type_text(last.ty());
            let message = format!("row comparison operator must yield type boolean, not type {ty}");
            return Err(self.error_at(at, sqlstate::DATATYPE_MISMATCH, message));
        }
        match symbol {
            _ if pairs.is_empty() => Ok(last),
            "=" | "<>" => {
                let tests = pairs.into_iter().map(|(a, b)| self.binary(name, a, b, at));
                let tests = tests.chain([Ok(last)]).collect::<SqlResult<_>>()?;
                Ok(if symbol == "=" { Expr::And(tests) } else { Expr::Or(tests) })
            }
            _ if ORDERINGS.contains(&symbol) => {
                let strict = symbol.replace('=', "");
                let strict = QualifiedName { schema: name.schema, name: &strict };
                pairs
                    .into_iter()
                    .rev()
                    .try_fold(last, |rest, (a, b)| self.ordered_by_field(strict, equals, a, b, rest, at))
            }
            _ => {
                let message = format!("could not determine interpretation of row comparison operator {symbol}");
                Err(self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message))
            }
        }
    }

    /// `a < b OR a = b AND rest`, with the operator `strict`. Its schema applies to each of the two operators that it has
    /// for these fields, unless `equals` names another for `=`.
    fn ordered_by_field(
        &mut self,
        strict: QualifiedName<'_>,
        equals: Option<&str>,
        a: Expr,
        b: Expr,
        rest: Expr,
        at: ast::At,
    ) -> SqlResult<Expr> {
        let [schema, equals_schema] = [strict.name, "="].map(|name| {
            let qualified = QualifiedName { schema: strict.schema, name };
            strict.schema.filter(|_| self.find_operator(qualified, Some(a.ty()), b.ty(), at).is_ok())
        });
        let strict = QualifiedName { schema, name: strict.name };
        let (left, right, equals) = self.equality(equals.or(equals_schema), a, b, "a row comparison", at)?;
        self.both_evaluated_once(left, right, |binder, a, b| {
            let decides = binder.binary(strict, a.clone(), b.clone(), at)?;
            let equal = Expr::Call { function: equals, args: vec![a, b], ty: SqlType::BOOL };
            Ok(Expr::Or(vec![decides, Expr::And(vec![equal, rest])]))
        })
    }

    /// Like [`Binder::evaluated_once`] for two values. They form one row, which takes one slot.
    fn both_evaluated_once(
        &mut self,
        left: Expr,
        right: Expr,
        build: impl FnOnce(&mut Self, Expr, Expr) -> SqlResult<Expr>,
    ) -> SqlResult<Expr> {
        if !is_volatile(&left) && !is_volatile(&right) {
            return build(self, left, right);
        }
        let types = [left.ty(), right.ty()];
        self.evaluated_once(anonymous_row(vec![left, right]), |binder, pair| {
            build(binder, field_of(&pair, 0, types[0]), field_of(&pair, 1, types[1]))
        })
    }

    /// A row IS NULL if all its fields are NULL, and IS NOT NULL if none is. A field that is a row counts as one value.
    pub(super) fn is_null(&mut self, written: &ast::Expr, negated: bool) -> SqlResult<Expr> {
        let mut tests = Vec::new();
        match self.expr(written)? {
            // A stored expression keeps the row, which follows the columns that its type gains or loses.
            Expr::Row { fields, ty } if !(self.is_definition && ty.is_composite()) => {
                for field in fields {
                    tests.push(self.is_null_value(field, negated, written.at)?);
                }
                Ok(Expr::And(tests))
            }
            arg => Ok(Expr::IsNull { arg: Box::new(self.settle(arg, written.at)?), negated }),
        }
    }

    /// Tests the value itself for NULL, without looking into a row.
    pub(super) fn is_null_value(&mut self, value: Expr, negated: bool, at: ast::At) -> SqlResult<Expr> {
        if value.ty().is_row() {
            return self.distinct_pair(value, super::literal::null(), !negated, at);
        }
        Ok(Expr::IsNull { arg: Box::new(self.settle(value, at)?), negated })
    }

    pub(super) fn is_distinct(
        &mut self,
        left: &ast::Expr,
        right: &ast::Expr,
        negated: bool,
        at: ast::At,
    ) -> SqlResult<Expr> {
        // A comparison with the literal NULL needs no equality operator.
        let other = match (&left.kind, &right.kind) {
            (_, ExprKind::Null) => Some(left),
            (ExprKind::Null, _) => Some(right),
            _ => None,
        };
        if let Some(other) = other {
            let value = self.expr(other)?;
            return self.is_null_value(value, !negated, at);
        }
        let (schema, right) = self.after_equality(right);
        match (self.operand(left)?, self.operand(right)?) {
            (Operand::Row(left, _), Operand::Row(right, _)) if schema.is_none() => {
                let pairs = self.field_pairs(left, right, at)?.into_iter();
                let tests = pairs.map(|(a, b)| self.distinct_pair(a, b, negated, at)).collect::<SqlResult<_>>()?;
                Ok(if negated { Expr::And(tests) } else { Expr::Or(tests) })
            }
            (left, right) => {
                let (left, right) = (left.into_value(self), right.into_value(self));
                self.distinct_by(schema, left, right, negated, at)
            }
        }
    }

    pub(super) fn distinct_pair(&mut self, left: Expr, right: Expr, negated: bool, at: ast::At) -> SqlResult<Expr> {
        self.distinct_by(None, left, right, negated, at)
    }

    /// Splits `OPERATOR(schema.=) operand`, by which a printed definition names the operator of NULLIF, IS DISTINCT FROM, a
    /// simple CASE or an ordered row comparison. PostgreSQL has no syntax for that.
    pub(super) fn after_equality<'w>(&self, written: &'w ast::Expr) -> (Option<&'w str>, &'w ast::Expr) {
        if let ExprKind::Prefix(ast::OperatorName { schema: Some(schema), symbol }, operand) = &written.kind
            && symbol == "="
            && self.may_be_printed_expression()
            && self.definitions().operators(Some(schema.as_str()), symbol).iter().all(|it| it.left.is_some())
        {
            return (Some(schema.as_str()), &**operand);
        }
        (None, written)
    }

    /// Whether the text is that of a default, a check or another expression that is stored as a tree.
    fn may_be_printed_expression(&self) -> bool {
        self.is_definition && self.recorder.is_none()
    }

    /// `schema` is that of the operator `=`.
    fn distinct_by(
        &mut self,
        schema: Option<&str>,
        left: Expr,
        right: Expr,
        negated: bool,
        at: ast::At,
    ) -> SqlResult<Expr> {
        let (left, right, found) = self.equality_operands(schema, left, right, "IS DISTINCT FROM", at)?;
        if let Some(equals) = functions::by_id(found.operator.function) {
            return Ok(Expr::IsDistinct { left: Box::new(left), right: Box::new(right), equals: equals.id, negated });
        }
        let same =
            self.both_evaluated_once(left, right, |binder, left, right| binder.is_same(found, left, right, at))?;
        Ok(if negated { same } else { Expr::Not(Box::new(same)) })
    }

    pub(super) fn null_if(&mut self, left: &ast::Expr, right: &ast::Expr, at: ast::At) -> SqlResult<Expr> {
        let (schema, right) = self.after_equality(right);
        let (left, right) = (self.expr(left)?, self.expr(right)?);
        let (left, right, found) = self.equality_operands(schema, left, right, "NULLIF", at)?;
        // The result has the type of the operator's left operand.
        let domain = found.left.map(SqlType::from).filter(|ty| has_domain(*ty));
        let loses_domain = domain.is_none() && self.declared_type(&left).is_domain();
        let ty = if loses_domain { self.passed_on(left.ty(), false) } else { left.ty() };
        if let Some(equals) = functions::by_id(found.operator.function) {
            return Ok(Expr::NullIf { left: Box::new(left), right: Box::new(right), equals: equals.id, ty });
        }
        self.both_evaluated_once(left, right, |binder, left, right| {
            let is_same = binder.is_same(found, left.clone(), right, at)?;
            let null = Expr::Const { value: Datum::Null, ty: ty.with_collation(Collation::DEFAULT) };
            let [null, left] = [null, left].map(|result| match domain {
                Some(domain) if result.argument_type().oid != domain.oid => binder.known_as(result, domain),
                _ => result,
            });
            Ok(Expr::Case { whens: vec![(is_same, null)], otherwise: Some(Box::new(left)), ty })
        })
    }

    /// `left IS NOT DISTINCT FROM right` for an operator with a user-defined function, which is not called for NULL.
    /// The operands are copied.
    fn is_same(&mut self, found: OperatorMatch, left: Expr, right: Expr, at: ast::At) -> SqlResult<Expr> {
        let nulls = vec![Expr::null_test(left.clone(), false), Expr::null_test(right.clone(), false)];
        let equal = self.apply_operator(found, vec![left, right], at)?;
        let whens = vec![(Expr::Or(nulls.clone()), Expr::And(nulls))];
        Ok(Expr::Case { whens, otherwise: Some(Box::new(equal)), ty: SqlType::BOOL })
    }

    /// As in PostgreSQL, the operand is evaluated for each of the two comparisons.
    pub(super) fn between(&mut self, between: &ast::Between, at: ast::At) -> SqlResult<Expr> {
        let arg = self.operand(&between.arg)?;
        let (low, high) = (self.operand(&between.low)?, self.operand(&between.high)?);
        let (low, high) = ((low, &between.low), (high, &between.high));
        let symbols = if between.negated { ["<", ">"] } else { [">=", "<="] };
        let within = |binder: &mut Self, low: &(Operand, &ast::Expr), high: &(Operand, &ast::Expr)| {
            let mut both = Vec::with_capacity(2);
            for (symbol, (limit, written)) in symbols.into_iter().zip([low, high]) {
                both.push(binder.compare_and_lift(
                    symbol,
                    (arg.clone(), &between.arg),
                    (limit.clone(), *written),
                    at,
                )?);
            }
            Ok::<Expr, SqlError>(if between.negated { Expr::Or(both) } else { Expr::And(both) })
        };
        self.count_copies(&between.arg, 1);
        let straight = within(self, &low, &high)?;
        if !between.symmetric {
            return Ok(straight);
        }
        self.count_copies(&between.arg, 2);
        self.count_copies(&between.low, 1);
        self.count_copies(&between.high, 1);
        let turned = within(self, &high, &low)?;
        Ok(if between.negated { Expr::And(vec![straight, turned]) } else { Expr::Or(vec![straight, turned]) })
    }

    /// Two or more items without columns are compared in their common type. Each other item has its own operator.
    pub(super) fn in_list(
        &mut self,
        left: &ast::Expr,
        list: &[ast::Expr],
        negated: bool,
        at: ast::At,
    ) -> SqlResult<Expr> {
        let (written_left, left) = (left, self.operand(left)?);
        let mut constants = Vec::with_capacity(list.len());
        let mut others = Vec::new();
        for written in list {
            match self.operand(written)? {
                Operand::Value(item) if is_row_free(&item) => constants.push((item, written)),
                item => others.push((item, written)),
            }
        }
        let mut terms = Vec::new();
        match (self.list_type(&left, &constants, negated, at), &left) {
            (Some(common), Operand::Value(value)) => {
                terms.push(self.in_constants(value.clone(), constants, common, negated, at)?);
            }
            _ => {
                others =
                    constants.into_iter().map(|(item, written)| (Operand::Value(item), written)).chain(others).collect()
            }
        }
        let symbol = if negated { "<>" } else { "=" };
        for (item, written) in others {
            terms.push(self.compare_and_lift(symbol, (left.clone(), written_left), (item, written), at)?);
        }
        self.count_copies(written_left, terms.len().saturating_sub(1));
        Ok(match terms.len() {
            1 => terms.remove(0),
            _ if negated => Expr::And(terms),
            _ => Expr::Or(terms),
        })
    }

    /// The type in which the operand of IN can be compared with all the items at once, by a built-in operator.
    fn list_type(&self, left: &Operand, items: &[(Expr, &ast::Expr)], negated: bool, at: ast::At) -> Option<SqlType> {
        let (Operand::Value(left), [_, _, ..]) = (left, items) else { return None };
        let values = std::iter::once(left).chain(items.iter().map(|(item, _)| item));
        let mut oids: Vec<_> = values.map(|value| value.ty().oid).collect();
        oids.dedup();
        let definitions = self.casts();
        let resolver = Resolver::new(&definitions);
        let common = SqlType::from(resolver.common_type(&oids, "IN").ok()?);
        let equals = self.find_operator("=".into(), Some(common), common, at).ok()?;
        let is_user_defined = |symbol: &str, ty: SqlType| {
            let found = self.find_operator(symbol.into(), Some(ty), ty, at);
            found.is_ok_and(|found| types::operators::by_oid(found.operator.oid).is_none())
        };
        // A user's `<>` need not be the negation of `=`.
        if negated && (is_user_defined("<>", common) || is_user_defined("=", common)) {
            return None;
        }
        let declared = self.declared_type(left);
        // Beside an array of a domain, `=` reads a literal under the domain's modifier.
        if self.has_domain_elements(self.declared_type(left))
            && left.ty().typmod >= 0
            && items.iter().any(|(item, _)| is_untyped(item.ty()))
        {
            return None;
        }
        let share_domain =
            declared.is_domain() && items.iter().all(|(item, _)| self.declared_type(item).oid == declared.oid);
        if share_domain && is_user_defined(if negated { "<>" } else { "=" }, declared) {
            return None;
        }
        let all_coerce = oids.iter().all(|oid| resolver.can_coerce(*oid, common.oid, CastContext::Implicit));
        (all_coerce && !common.is_row() && functions::by_id(equals.operator.function).is_some()).then_some(common)
    }

    fn in_constants(
        &mut self,
        left: Expr,
        items: Vec<(Expr, &ast::Expr)>,
        common: SqlType,
        negated: bool,
        at: ast::At,
    ) -> SqlResult<Expr> {
        // An exact number is compared with reals in double precision; it is not rounded to a real.
        let is_exact =
            [SqlType::INT2, SqlType::INT4, SqlType::INT8, SqlType::NUMERIC].map(|ty| ty.oid).contains(&left.ty().oid);
        let compared = if is_exact && common == SqlType::FLOAT4 { SqlType::FLOAT8 } else { common };
        let found = self.use_operator("=".into(), Some(compared), compared, at)?;
        let mut left = self.implicit(left, found.left.map_or(common, SqlType::from), at)?;
        let mut list = Vec::with_capacity(items.len());
        let is_short = items.len() <= lift::IN_LIST_MAX;
        for (item, written) in items {
            let at = written.at;
            // A parameter, or a literal such as 'pg_class', must be read as the common type and not as the operator's type.
            let is_verbatim = common.is_string() && !matches!(item, Expr::Param { ty: SqlType::UNKNOWN, .. });
            let item = if is_verbatim { item } else { self.implicit(item, common, at)? };
            let mut item = self.implicit(item, SqlType::from(found.right), at)?;
            if is_short {
                self.lift_beside(&mut item, written, &left);
            }
            list.push(item);
        }
        self.align_collations(&mut Vec::from_iter([&mut left].into_iter().chain(&mut list)), "=", at)?;
        Ok(Expr::InList { left: Box::new(left), list, equals: found.operator.function, negated })
    }
}
