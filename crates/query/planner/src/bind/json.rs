//! The SQL/JSON constructors and aggregates, and IS JSON. [`functions::sql_json`] describes what they become.

use catalog::sql_json::form_of;
use functions::resolve::{CallShape, FunctionMatch};
use functions::{Expr, ExprDefinitions};
use sqlstate::SqlResult;
use syntax::ast::{self, At, ExprKind, JsonClauses, JsonConstruct, JsonFormat, QueryBody};
use types::casts::CastContext;
use types::{BuiltIn, CastMethod, Datum, SqlType, TypeCategory, Volatility};

use super::Binder;
use super::coerce::cast;
use super::literal::settled_type;
use super::row::is_star;

impl Binder<'_> {
    /// The clauses of a call that is an SQL/JSON construct. A call without special syntax is an ordinary one if a function of
    /// that name exists.
    pub(super) fn json_clauses<'c>(&self, call: &'c ast::Call, at: At) -> Option<&'c JsonClauses> {
        let is_taken =
            |name: &ast::Name| self.referent(at).is_some() || !self.overloads(name.as_str().into(), at).is_empty();
        call.json.as_deref().filter(|_| call.sql_syntax || !call.name.iter().any(is_taken))
    }

    pub(super) fn json(&mut self, call: &ast::Call, clauses: &JsonClauses, at: At) -> SqlResult<Expr> {
        use JsonConstruct as C;
        if call.within_group || !clauses.construct.is_aggregate() && (call.filter.is_some() || call.over.is_some()) {
            return Err(self.error_at(
                at,
                sqlstate::SYNTAX_ERROR,
                "this SQL/JSON function takes no WITHIN GROUP, FILTER or OVER",
            ));
        }
        match clauses.construct {
            C::Table => Err(self.error_at(at, sqlstate::SYNTAX_ERROR, "JSON_TABLE is allowed only in FROM")),
            C::Exists | C::Value | C::Query => self.json_query(call, clauses, at),
            C::ObjectAgg | C::ArrayAgg => self.json_aggregate(call, clauses, at),
            _ if clauses.is_over_query => self.expr(&aggregated_query(&call.args[0], clauses, at)),
            _ => self.json_constructor(call, clauses, at),
        }
    }

    fn json_constructor(&mut self, call: &ast::Call, clauses: &JsonClauses, at: At) -> SqlResult<Expr> {
        use JsonConstruct as C;
        let mut args = call.args.iter().map(|arg| self.json_operand(arg)).collect::<SqlResult<Vec<_>>>()?;
        let first = args.first().map_or(SqlType::TEXT, Expr::ty);
        let mismatch = |binder: &Self, message: &str| Err(binder.error_at(at, sqlstate::DATATYPE_MISMATCH, message));
        let usual = match clauses.construct {
            C::Object | C::Array if args.iter().any(|arg| arg.ty().base() == SqlType::JSONB) => SqlType::JSONB,
            C::Object | C::Array | C::Scalar => SqlType::JSON,
            C::Format if clauses.format == Some(JsonFormat::Utf8) && first != SqlType::BYTEA => {
                return mismatch(self, "JSON ENCODING clause is only allowed for bytea input type");
            }
            C::Format if !holds_json(first) => {
                return mismatch(self, "cannot use non-string types with explicit FORMAT JSON clause");
            }
            C::Format if matches!(first.base(), SqlType::JSON | SqlType::JSONB) => return Ok(args.remove(0)),
            C::Format | C::Parse => SqlType::JSON,
            C::Serialize => SqlType::TEXT,
            _ if !holds_json(first) => {
                return mismatch(self, &format!("cannot use type {} in IS JSON predicate", self.type_text(first)));
            }
            _ => SqlType::BOOL,
        };
        if matches!(clauses.construct, C::Parse | C::Serialize) && !holds_json(first) {
            args = vec![self.coerce(args.remove(0), SqlType::JSON, CastContext::Explicit, at)?];
        }
        if matches!(clauses.construct, C::Object | C::Array | C::Scalar) {
            args = self.with_json_casts(args, at)?;
        }
        let declared = self.json_returning(clauses)?.unwrap_or(usual);
        let ty = self.erase_domain(declared);
        if clauses.construct == C::Serialize && ty != SqlType::BYTEA && ty.category() != TypeCategory::String {
            let message =
                format!("cannot use type {} in RETURNING clause of JSON_SERIALIZE()", self.type_text(declared));
            return Err(self
                .error_at(at, sqlstate::DATATYPE_MISMATCH, message)
                .with_hint("Try returning a string type or bytea."));
        }
        // A user-defined cast to `json` is applied later and may change, so a call that needs one is not immutable.
        let is_immutable =
            args.iter().map(Expr::ty).all(|ty| converts_immutably(ty, SqlType::TEXT) && !self.needs_json_cast(ty));
        let made = if clauses.returning.is_none() || holds_json(ty) { ty } else { SqlType::JSON };
        self.coerce(form_of(clauses).call(args, made, is_immutable), declared, CastContext::Explicit, at)
    }

    pub(super) fn json_operand(&mut self, written: &ast::Expr) -> SqlResult<Expr> {
        let bound = self.expr(written)?;
        self.settle(bound, written.at)
    }

    /// The type after RETURNING, which may be a domain.
    pub(super) fn json_returning(&mut self, clauses: &JsonClauses) -> SqlResult<Option<SqlType>> {
        let Some(written) = &clauses.returning else { return Ok(None) };
        let declared = self.type_name(written)?;
        let ty = self.erase_domain(declared);
        let problem = if written.setof {
            "returning SETOF types is not supported in SQL/JSON functions"
        } else if ty.category() == TypeCategory::Pseudo {
            "returning pseudo-types is not supported in SQL/JSON functions"
        } else if clauses.format.is_some() && clauses.construct == JsonConstruct::Query && !holds_json(ty) {
            "cannot use JSON format with non-string output types"
        } else if clauses.format == Some(JsonFormat::Utf8) && ty != SqlType::BYTEA {
            "cannot set JSON encoding for non-bytea output types"
        } else {
            return Ok(Some(declared));
        };
        Err(self.error_at(written.at, sqlstate::FEATURE_NOT_SUPPORTED, problem))
    }

    /// The call has no overloads, so [`Binder::match_json_aggregate`] chooses the function once the arguments are bound.
    fn json_aggregate(&mut self, call: &ast::Call, clauses: &JsonClauses, at: At) -> SqlResult<Expr> {
        let declared = self.json_returning(clauses)?;
        let ty = declared.map(|declared| self.erase_domain(declared));
        let family = if ty == Some(SqlType::JSONB) { "jsonb" } else { "json" };
        // A stored query must not bind the name to that function, so it gets a position that no token has.
        let mut value = match call.over {
            Some(_) => self.window_call(call, family.into(), &[], at + 1)?,
            None => self.aggregate(call, family.into(), &[], at + 1)?,
        };
        if let Some(ty) = ty.filter(|ty| holds_json(*ty) && *ty != value.ty()) {
            value = form_of(&JsonClauses::new(JsonConstruct::Serialize)).call(vec![value], ty, true);
        }
        match declared {
            Some(declared) => self.coerce(value, declared, CastContext::Explicit, at),
            None => Ok(value),
        }
    }

    pub(super) fn match_json_aggregate(
        &self,
        clauses: &JsonClauses,
        family: &str,
        args: &[Expr],
        at: At,
    ) -> SqlResult<FunctionMatch> {
        let types: Vec<_> = args.iter().map(|arg| settled_type(arg.ty()).oid).collect();
        let name = [
            if clauses.returning.is_none() && types.contains(&SqlType::JSONB.oid) { "jsonb" } else { family },
            if clauses.construct == JsonConstruct::ObjectAgg { "_object_agg" } else { "_agg" },
            if clauses.unique_keys { "_unique" } else { "" },
            if clauses.absent_on_null { "_strict" } else { "" },
        ]
        .concat();
        self.choose_overload(
            name.as_str().into(),
            &BuiltIn.functions(None, &name),
            CallShape { types: &types, ..CallShape::default() },
            at,
        )
    }
}

/// Whether a value of the type can be the text of a document.
fn holds_json(ty: SqlType) -> bool {
    matches!(ty.base(), SqlType::JSON | SqlType::JSONB | SqlType::BYTEA) || ty.category() == TypeCategory::String
}

/// Whether the conversion of values, or of their elements, through text is independent of settings and of the catalog.
pub(super) fn converts_immutably(from: SqlType, to: SqlType) -> bool {
    let [from, to] = [from, to].map(|ty| ty.element().unwrap_or(ty));
    cast(Expr::Const { value: Datum::Null, ty: from }, CastMethod::InOut, to, CastContext::Explicit).own_volatility()
        == Volatility::Immutable
}

/// Rewrites `JSON_ARRAY(query)` to `(SELECT JSON_ARRAYAGG(a) FROM (query) q (a))`. The new parts have positions within the name.
fn aggregated_query(operand: &ast::Expr, clauses: &JsonClauses, at: At) -> ast::Expr {
    let (operand, format) = match &operand.kind {
        ExprKind::Call(format) => (&format.args[0], format.json.as_deref()),
        _ => (operand, None),
    };
    let ExprKind::Subquery(rows) = &operand.kind else { unreachable!("the parser has read a query") };
    let select = |expr: ast::Expr, from: Vec<ast::TableRef>| {
        let body = QueryBody::Select(Box::new(ast::Select {
            targets: vec![ast::Target { expr, alias: None }],
            from,
            ..ast::Select::default()
        }));
        let query = ast::Query {
            with: None,
            body,
            order_by: Vec::new(),
            limit: None,
            offset: None,
            with_ties: false,
            locking: Vec::new(),
            at,
        };
        let fingerprint = rows.fingerprint ^ (u64::from(at) + 1);
        ast::Expr::new(ExprKind::Subquery(Box::new(ast::Subquery { query, fingerprint })), at)
    };
    let alias = ast::Alias { name: ast::Name::new("q", at), columns: vec![ast::Name::new("a", at)] };
    let mut element = match &rows.body {
        QueryBody::Select(list) if matches!(&list.targets[..], [only] if !is_star(&only.expr)) => {
            ast::Expr::new(ExprKind::Column(vec![alias.name.clone(), alias.columns[0].clone()]), at + 2)
        }
        // `(SELECT q.*)` fails unless there is one column.
        _ => select(ast::Expr::new(ExprKind::Star(vec![alias.name.clone()]), at + 2), Vec::new()),
    };
    if let Some(format) = format {
        element = format.clone().applied_to(element, at);
    }
    let aggregate = JsonClauses { construct: JsonConstruct::ArrayAgg, is_over_query: false, ..clauses.clone() };
    let from = ast::TableRef::Query { query: Box::new(rows.query.clone()), lateral: false, alias: Some(alias), at };
    select(aggregate.applied_to(element, at), vec![from])
}
