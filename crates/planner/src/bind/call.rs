//! Function calls: scalar and set-returning; aggregates and windows are in `aggregate.rs` and `window.rs`.

use expr::casts::CastContext;
use expr::functions::{self, FunctionKind};
use expr::resolve::{self, ArgSource, CallShape, ResolvedFunction};
use expr::{Expr, SqlType};

use super::marks::Mark;
use super::row::holds_records;
use super::scope::Clause;
use super::{Binder, literal, type_of};
use crate::plan::SetCall;
use catalog::SqlResult;
use syntax::ast;

impl Binder<'_> {
    pub(super) fn call(&mut self, call: &ast::Call, at: ast::At) -> SqlResult<Expr> {
        let name = self.function_name(&call.name, at)?;
        if call.over.is_some() {
            return self.window_call(call, name, at);
        }
        match functions::by_name(name).first().map(|entry| entry.kind) {
            Some(FunctionKind::Window) if !call.within_group => {
                return Err(self.error_at(
                    at,
                    sqlstate::WRONG_OBJECT_TYPE,
                    format!("window function {name} requires an OVER clause"),
                ));
            }
            Some(FunctionKind::Aggregate | FunctionKind::Window) => return self.aggregate(call, name, at),
            _ => {}
        }
        let args = self.exprs(&call.args)?;
        // `name(row)` is another way to write `(row).name`.
        if let ([row], [_], []) = (&args[..], &call.name[..], functions::by_name(name))
            && let Some(field) = self.named_field(row, name)
        {
            self.refuse_aggregate_syntax(call, name, at)?;
            return Ok(field);
        }
        let found = match self.resolve_call(name, call, &args, at)? {
            Ok(found) => found,
            Err(cast_to) => {
                let [arg] = <[Expr; 1]>::try_from(args).map_err(|_| {
                    self.error_at(at, sqlstate::UNDEFINED_FUNCTION, format!("function {name} does not exist"))
                })?;
                return self.coerce(arg, cast_to, CastContext::Explicit, at);
            }
        };
        if found.function.kind == FunctionKind::Procedure {
            let hint = "To call a procedure, use CALL.";
            return Err(self
                .error_at(at, sqlstate::WRONG_OBJECT_TYPE, format!("{name}() is a procedure"))
                .with_hint(hint));
        }
        self.refuse_aggregate_syntax(call, name, at)?;
        if found.function.returns_set {
            return self.set_in_expression(&found, args, at);
        }
        self.scalar_call(&found, args, at)
    }

    fn function_name<'n>(&self, names: &'n [ast::Name], at: ast::At) -> SqlResult<&'n str> {
        match names {
            [name] => Ok(name.as_str()),
            [schema, name] if self.has_functions(schema.as_str()) => Ok(name.as_str()),
            _ => {
                let written = names.iter().map(ast::Name::as_str).collect::<Vec<_>>().join(".");
                Err(self.error_at(at, sqlstate::UNDEFINED_FUNCTION, format!("function {written}() does not exist")))
            }
        }
    }

    /// All functions are built in. They can be qualified with any schema that PostgreSQL might have them in.
    fn has_functions(&self, schema: &str) -> bool {
        let (catalog, database) = (self.catalog(), self.environment.path.database);
        let has_extension = |oid| catalog.extensions(database).iter().any(|extension| extension.schema == oid);
        matches!(schema, "pg_catalog" | "public")
            || catalog.schema(database, schema).is_some_and(|schema| has_extension(schema.oid))
    }

    /// The overload; or (inner `Err`) the type that a call of a type's name converts to.
    fn resolve_call(
        &self,
        name: &str,
        call: &ast::Call,
        args: &[Expr],
        at: ast::At,
    ) -> SqlResult<Result<ResolvedFunction<'static>, SqlType>> {
        let oids: Vec<_> = args.iter().map(|arg| type_of(arg).oid).collect();
        let names: Vec<&str> = call.arg_names.iter().map(ast::Name::as_str).collect();
        let shape = CallShape { types: &oids, names: &names, variadic: call.variadic };
        match resolve::function(name, functions::by_name(name), shape) {
            Ok(found) if call.variadic && found.function.variadic == Some(SqlType::ANY.oid) => {
                if args.last().is_none_or(|array| type_of(array).element().is_none()) {
                    return Err(self.error_at(at, sqlstate::DATATYPE_MISMATCH, "VARIADIC argument must be an array"));
                }
                // Each of these functions has a counterpart that takes its arguments from an array.
                let name = format!("variadic_{name}");
                let shape = CallShape { variadic: false, ..shape };
                resolve::function(&name, functions::by_name(&name), shape).map(Ok).map_err(self.placed(at))
            }
            Ok(found) => Ok(Ok(found)),
            Err(error) => match oids[..] {
                [arg] if let Some(to) = resolve::as_coercion(name, arg) => Ok(Err(SqlType::from(to))),
                _ => Err(self.placed(at)(error)),
            },
        }
    }

    fn refuse_aggregate_syntax(&self, call: &ast::Call, name: &str, at: ast::At) -> SqlResult<()> {
        let what: &str = if call.star {
            &format!("{name}(*)")
        } else if call.within_group {
            "WITHIN GROUP"
        } else if call.distinct {
            "DISTINCT"
        } else if !call.order_by.is_empty() {
            "ORDER BY"
        } else if call.filter.is_some() {
            "FILTER"
        } else {
            return Ok(());
        };
        Err(self.error_at(
            at,
            sqlstate::WRONG_OBJECT_TYPE,
            format!("{what} specified, but {name} is not an aggregate function"),
        ))
    }

    /// The arguments in the order and types that the function declares.
    pub(super) fn call_args(
        &mut self,
        found: &ResolvedFunction<'_>,
        args: Vec<Expr>,
        at: ast::At,
    ) -> SqlResult<Vec<Expr>> {
        let mut given: Vec<Option<Expr>> = args.into_iter().map(Some).collect();
        let mut out = Vec::with_capacity(found.args.len());
        for (source, ty) in found.args.iter().zip(&found.arg_types) {
            let arg = match source {
                ArgSource::Given(position) => given[*position].take().expect("each argument is used once"),
                ArgSource::Default(position) => match found.function.default_of(*position) {
                    Some((text, ty)) => literal::typed(expr::Datum::text(text), ty, false).map_err(self.placed(at))?,
                    None => {
                        return Err(self.error_at(
                            at,
                            sqlstate::INTERNAL_ERROR,
                            "a default argument without a default",
                        ));
                    }
                },
            };
            let wanted = SqlType::from(*ty);
            let any = matches!(wanted, SqlType::ANY | SqlType::UNKNOWN);
            out.push(match arg {
                Expr::Const { .. } if found.function.name == "pg_typeof" => arg,
                _ if any => self.settle(arg, at)?,
                _ => self.implicit(arg, wanted, at)?,
            });
        }
        if let Some(first) = found.variadic_from {
            let elements: Vec<Expr> = out.drain(first..).collect();
            let element = elements
                .first()
                .map(type_of)
                .or_else(|| found.function.variadic.map(SqlType::from))
                .unwrap_or(SqlType::TEXT);
            let ty = element.base().array().ok_or_else(|| {
                self.error_at(
                    at,
                    sqlstate::UNDEFINED_OBJECT,
                    format!("could not find array type for data type {element}"),
                )
            })?;
            out.push(Expr::Array { elements, ty });
        }
        Ok(out)
    }

    pub(super) fn scalar_call(
        &mut self,
        found: &ResolvedFunction<'_>,
        args: Vec<Expr>,
        at: ast::At,
    ) -> SqlResult<Expr> {
        let args = self.call_args(found, args, at)?;
        Ok(Expr::Call { function: found.function.id, ty: result_type(found, &args), args })
    }

    /// Binds part of a statement under the rules of another clause.
    pub(super) fn in_clause<T>(
        &mut self,
        clause: Clause,
        bind: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<T> {
        let outside = std::mem::replace(&mut self.level().clause, clause);
        let result = bind(self);
        self.level().clause = outside;
        result
    }

    // ---- set-returning functions ----

    /// In a select list: a mark that `ProjectSet` replaces.
    fn set_in_expression(&mut self, found: &ResolvedFunction<'_>, args: Vec<Expr>, at: ast::At) -> SqlResult<Expr> {
        match self.level().clause {
            Clause::SelectList | Clause::OrderBy | Clause::DistinctOn | Clause::GroupBy | Clause::SingleRow => {}
            Clause::FromFunction => {
                return Err(self.error_at(
                    at,
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "set-returning functions must appear at top level of FROM",
                ));
            }
            Clause::AggregateArguments => {
                return Err(self.misplaced_set(
                    at,
                    "aggregate function calls cannot contain set-returning function calls".to_owned(),
                ));
            }
            Clause::WindowArguments => {
                return Err(self.misplaced_set(
                    at,
                    "window function calls cannot contain set-returning function calls".to_owned(),
                ));
            }
            other => {
                return Err(self.error_at(
                    at,
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    format!("set-returning functions are not allowed in {}", other.name()),
                ));
            }
        }
        let (call, _) = self.set_call(found, args, at)?;
        let ty = result_type(found, &call.args);
        let level = self.level();
        let mark = Mark::Set(level.pending.add_set(call, level.clause, at));
        Ok(self.marked(mark, ty))
    }

    /// The call, and the names of its columns. A function without OUT parameters has one column and no name for it.
    pub(super) fn set_call(
        &mut self,
        found: &ResolvedFunction<'_>,
        args: Vec<Expr>,
        at: ast::At,
    ) -> SqlResult<(SetCall, Vec<String>)> {
        let args = self.call_args(found, args, at)?;
        let (names, mut columns): (Vec<String>, Vec<SqlType>) =
            out_columns(found, &args).map(|(name, ty)| (name.to_owned(), ty)).unzip();
        if columns.is_empty() {
            columns.push(result_type(found, &args));
        }
        Ok((SetCall { function: found.function.id, args, columns }, names))
    }

    /// A function call in FROM, whatever it returns.
    pub(super) fn call_in_from(&mut self, call: &ast::Call, at: ast::At) -> SqlResult<(SetCall, Vec<String>)> {
        let name = self.function_name(&call.name, at)?.to_owned();
        let args = self.exprs(&call.args)?;
        match self.resolve_call(&name, call, &args, at)? {
            Ok(found) if found.function.kind == FunctionKind::Function => {
                let found = found.clone();
                self.set_call(&found, args, at)
            }
            Ok(_) => Err(self.error_at(
                at,
                sqlstate::GROUPING_ERROR,
                "aggregate functions are not allowed in functions in FROM",
            )),
            Err(_) => Err(self.error_at(
                at,
                sqlstate::FEATURE_NOT_SUPPORTED,
                format!("a conversion to {name} in FROM is not supported"),
            )),
        }
    }
}

/// The type of a call's result. A record keeps the columns that OUT parameters or polymorphic arguments give it.
pub(super) fn result_type(found: &ResolvedFunction<'_>, args: &[Expr]) -> SqlType {
    let result = SqlType::from(found.result);
    if !holds_records(result) {
        return result;
    }
    if found.function.out_columns().count() > 1 {
        return SqlType::record_of(out_columns(found, args).map(|(name, ty)| (name.into(), ty)));
    }
    let mut modifiers = args.iter().map(type_of).filter(|ty| holds_records(*ty)).map(|ty| ty.typmod);
    match modifiers.next() {
        Some(first) if found.function.result != found.result && modifiers.all(|other| other == first) => {
            result.with_typmod(first)
        }
        _ => result,
    }
}

/// The OUT columns of a call, with polymorphic types resolved by the arguments.
fn out_columns(found: &ResolvedFunction<'_>, args: &[Expr]) -> impl Iterator<Item = (&'static str, SqlType)> {
    let types = || args.iter().map(type_of);
    let element = types().find_map(SqlType::element).or_else(|| types().next()).unwrap_or(SqlType::TEXT);
    let array = types().find(|ty| ty.element().is_some()).unwrap_or(SqlType::TEXT_ARRAY);
    found.function.out_columns().map(move |(name, ty)| match ty {
        SqlType::ANYELEMENT => (name, element),
        SqlType::ANYARRAY => (name, array),
        _ => (name, ty),
    })
}
