//! Calls of scalar and set-returning functions. Aggregates are in `aggregate.rs`, window functions in `window.rs`.

use std::sync::Arc;

use catalog::{ObjectId, Referent};
use functions::resolve::{ArgSource, CallShape, FunctionMatch, Resolver, is_polymorphic};
use functions::{Expr, ExprDefinitions, Function, FunctionKind};
use sqlstate::{SqlError, SqlResult};
use syntax::ast;
use types::{BuiltIn, Datum, Definitions, Oid, SqlType, Volatility};

use super::Binder;
use super::collation::without_collate;
use super::json_casts::converts_to_json;
use super::lookup::QualifiedName;
use super::placeholder::Placeholder;
use super::polymorphic::with_checked_fields;
use super::row::holds_records;
use super::scope::Clause;
use crate::plan::{Callee, SetCall};

/// PostgreSQL's FUNC_MAX_ARGS.
const ARGUMENTS_MAX: usize = 100;

/// A call whose arguments have the order and the types that the function declares.
pub(super) struct FunctionCall {
    pub found: FunctionMatch,
    pub args: Vec<Expr>,
    /// The type of the result, or of each row of a set.
    pub ty: SqlType,
}

/// The result of binding something that has the syntax of a call.
pub(super) enum Called {
    Function(FunctionCall),
    /// An aggregate, a window function, a function-style cast or a field selection.
    Other(Expr),
}

impl FunctionCall {
    /// See [`functions::Routine::omitted`]. A default that the call has converted for a polymorphic parameter is left out,
    /// because only the binder could convert another.
    fn omitted(&self) -> u128 {
        let function = &self.found.function;
        let follows = |position: usize| {
            let types =
                function.default_of(position).zip(self.args.get(position)).map(|(own, arg)| (own.ty(), arg.ty()));
            types.is_some_and(|(own, passed)| own.oid == passed.oid || !is_polymorphic(function.args()[position]))
        };
        self.found.args.iter().fold(0, |bits, source| match source {
            ArgSource::Default(position) if *position < ARGUMENTS_MAX && follows(*position) => {
                bits | (1_u128 << *position)
            }
            _ => bits,
        })
    }

    /// A built-in function produces a column for each OUT parameter. A routine produces one column, which may be a row.
    pub fn into_set_call(self) -> SetCall {
        match (&self.found.function, self.ty.record_columns()) {
            (Function::BuiltIn(entry), Some(columns)) if self.found.outputs.len() > 1 => {
                let columns = columns.iter().map(|(_, ty)| *ty).collect();
                SetCall { function: Callee::Builtin(entry.id), args: self.args, columns }
            }
            (Function::BuiltIn(entry), _) => {
                SetCall { function: Callee::Builtin(entry.id), args: self.args, columns: vec![self.ty] }
            }
            (Function::User(function), _) => {
                SetCall { function: Callee::Routine(function.routine()), args: self.args, columns: vec![self.ty] }
            }
        }
    }
}

impl Binder<'_> {
    pub(super) fn call(&mut self, call: &ast::Call, at: ast::At) -> SqlResult<Expr> {
        match self.called(call, at)? {
            Called::Function(call) => self.function_value(call, at),
            Called::Other(expr) => Ok(expr),
        }
    }

    pub(super) fn called(&mut self, call: &ast::Call, at: ast::At) -> SqlResult<Called> {
        if let Some(clauses) = self.json_clauses(call, at) {
            return self.json(call, clauses, at).map(Called::Other);
        }
        if call.args.len() > ARGUMENTS_MAX {
            let message = format!("cannot pass more than {ARGUMENTS_MAX} arguments to a function");
            return Err(self.error_at(at, sqlstate::TOO_MANY_ARGUMENTS, message));
        }
        let name = self.qualified_name(&call.name, at)?;
        let overloads = self.overloads(name, at);
        if overloads.is_empty()
            && (name.schema, name.name) == (None, "merge_action")
            && call.args.is_empty()
            && call.over.is_none()
        {
            self.refuse_aggregate_syntax(call, name.name, at)?;
            return self.current_merge_action(at).map(Called::Other);
        }
        let is_plain =
            |function: &Function| matches!(function.kind(), FunctionKind::Function | FunctionKind::Procedure);
        if call.over.is_some() {
            return self.window_call(call, name, &overloads, at).map(Called::Other);
        }
        // The arguments of an aggregate are bound under other rules, before the overload is known.
        if !overloads.is_empty() && !overloads.iter().any(is_plain) {
            return self.aggregate(call, name, &overloads, at).map(Called::Other);
        }
        let mut args = self.written_arguments(call, &overloads)?;
        // JDBC passes a parameter of type void for each OUT argument, which PostgreSQL ignores.
        if call.arg_names.is_empty() {
            args.retain(|arg| !matches!(arg, Expr::Param { ty: SqlType::VOID, .. }));
        }
        let found = self.resolve_call(call, name, &overloads, &args, at);
        let is_exact =
            |found: &FunctionMatch| args.iter().map(|arg| arg.ty().oid).eq(found.function.args().iter().copied());
        if args.len() == 1 && call.arg_names.is_empty() && !found.as_ref().is_ok_and(is_exact) {
            let attribute =
                (found.is_err() && name.schema.is_none()).then(|| self.attribute_name(args[0].ty(), &call.name[0]));
            let field = attribute.and_then(|attribute| self.named_field(&args[0], &attribute));
            if let Some(expr) = field.map(Ok).or_else(|| self.function_style_cast(name, &mut args, at)) {
                self.refuse_aggregate_syntax(call, name.name, at)?;
                return expr.map(Called::Other);
            }
        }
        let overload = found.as_ref().ok().map(|found| &found.function);
        // A constructor has no named parameters. A stored query was checked when it was defined.
        let may_construct = match overload {
            Some(function) => matches!(function, Function::User(_)) && call.arg_names.is_empty(),
            None => call.arg_names.is_empty() || self.is_stored(),
        };
        if may_construct && let Some(range) = self.range_constructor(name, &args, call.variadic, overload, at)? {
            if !self.is_stored() {
                self.refuse_aggregate_syntax(call, name.name, at)?;
            }
            return Ok(Called::Other(range));
        }
        let found = found?;
        match found.function.kind() {
            FunctionKind::Function => self.refuse_aggregate_syntax(call, name.name, at)?,
            FunctionKind::Procedure => {
                let message = format!("{}({}) is a procedure", name.name, self.type_list(&args));
                let error = self.error_at(at, sqlstate::WRONG_OBJECT_TYPE, message);
                return Err(error.with_hint("To call a procedure, use CALL."));
            }
            _ => return self.aggregate(call, name, &[found.function], at).map(Called::Other),
        }
        self.record_function(&found.function, at);
        self.record_argument_casts(call, &found, &args);
        self.plain_call(found, call.variadic, args, at)
    }

    /// Binds the arguments of a call before one of `overloads` is chosen.
    pub(super) fn written_arguments(&mut self, call: &ast::Call, overloads: &[Function]) -> SqlResult<Vec<Expr>> {
        let for_json = !call.distinct && !overloads.is_empty() && overloads.iter().all(converts_to_json);
        call.args.iter().map(|arg| self.expr_for(arg, for_json)).collect()
    }

    fn plain_call(
        &mut self,
        mut found: FunctionMatch,
        variadic: bool,
        args: Vec<Expr>,
        at: ast::At,
    ) -> SqlResult<Called> {
        let Function::BuiltIn(entry) = found.function else {
            return self.function_call(found, args, at).map(Called::Function);
        };
        if let ("pg_typeof", [arg]) = (entry.name, &args[..]) {
            let declared = self.declared_type(arg);
            let is_literal = matches!(without_collate(arg), Expr::Const { ty: SqlType::UNKNOWN, .. });
            if is_literal || declared.oid != arg.ty().oid {
                return Ok(Called::Other(Expr::Const { value: Datum::Oid(declared.oid.0), ty: SqlType::REGTYPE }));
            }
        }
        if entry.name == "array_sort"
            && let Some(array) = found.arg_types.first()
        {
            self.require_ordering((*array).into(), at)?;
        }
        if let ("pg_collation_for", [arg]) = (entry.name, &args[..]) {
            return self.collation_for(arg, at).map(Called::Other);
        }
        if variadic && entry.variadic == Some(SqlType::ANY.oid) {
            if args.last().is_none_or(|array| array.ty().element().is_none()) {
                return Err(self.error_at(at, sqlstate::DATATYPE_MISMATCH, "VARIADIC argument must be an array"));
            }
            // Each of these functions has a counterpart that takes its arguments from an array.
            found = self.match_builtin(&format!("variadic_{}", entry.name), &args, at)?;
        }
        self.function_call(found, args, at).map(Called::Function)
    }

    /// `value.name` as another way to write `name(value)`. Returns `None` if there is no such function.
    pub(super) fn computed_field(&mut self, value: Expr, name: &ast::Name) -> SqlResult<Option<Expr>> {
        let (args, at) = (vec![value], name.at);
        let overloads = self.overloads(name.as_str().into(), at);
        let found = self.match_positional(name.as_str(), &overloads, &args, at);
        let Some(found) = found.ok().filter(|found| found.function.kind() == FunctionKind::Function) else {
            return Ok(None);
        };
        self.record_function(&found.function, at);
        let call = self.function_call(found, args, at)?;
        self.function_value(call, at).map(Some)
    }

    fn function_value(&mut self, call: FunctionCall, at: ast::At) -> SqlResult<Expr> {
        if call.found.function.returns_set() {
            return self.set_in_expression(call, at);
        }
        let value = self.scalar(call);
        self.with_text_cast(value, at)
    }

    /// `typename(x)` as a cast. It takes the argument out of `args`.
    fn function_style_cast(
        &mut self,
        name: QualifiedName<'_>,
        args: &mut Vec<Expr>,
        at: ast::At,
    ) -> Option<SqlResult<Expr>> {
        if matches!(self.referent(at), Some(Referent::Routine(_))) {
            return None;
        }
        let to = self.find_called_type(name, at)?;
        let arg = args.pop_if(|arg| Resolver::new(&self.casts()).is_function_style_cast(arg.ty().oid, to))?;
        self.record(at, ObjectId::of_type(to), || Referent::Type(to));
        Some(self.explicit(arg, to.into(), at))
    }

    /// Chooses the overload for a written call with these bound arguments.
    pub(super) fn resolve_call(
        &self,
        call: &ast::Call,
        name: QualifiedName<'_>,
        overloads: &[Function],
        args: &[Expr],
        at: ast::At,
    ) -> SqlResult<FunctionMatch> {
        if let Some(clauses) = call.json.as_ref().filter(|it| it.construct.is_aggregate() && overloads.is_empty()) {
            return self.match_json_aggregate(clauses, name.name, args, at);
        }
        let mut earlier = call.arg_names.iter().enumerate();
        if let Some((_, twice)) = earlier.find(|(position, name)| call.arg_names[..*position].contains(name)) {
            let message = format!("argument name \"{twice}\" used more than once");
            return Err(self.error_at(twice.at, sqlstate::SYNTAX_ERROR, message));
        }
        let sees_domains = has_user_function(overloads);
        let type_of = |arg: &Expr| if sees_domains { self.declared_type(arg).oid } else { arg.ty().oid };
        let types: Vec<Oid> = args.iter().map(type_of).collect();
        let names: Vec<&str> = call.arg_names.iter().map(ast::Name::as_str).collect();
        let choose = |types: &[Oid]| {
            self.choose_overload(name, overloads, CallShape { types, names: &names, variadic: call.variadic }, at)
        };
        choose(&types).or_else(|error| {
            let is_over_array = |ty: &SqlType| ty.is_domain() && self.erase_domain(*ty).element().is_some();
            // The function needs an array of its argument's type.
            if error.state() == sqlstate::UNDEFINED_OBJECT
                && let Some(domain) = args.iter().map(|arg| self.declared_type(arg)).find(is_over_array)
            {
                return Err(self.array_of_array_domain(domain, at));
            }
            // Released programs rely on a literal with COLLATE counting as `text` if no overload fits otherwise.
            let as_text = args.iter().zip(&types).map(|(arg, ty)| match arg {
                Expr::Collate { .. } if *ty == SqlType::UNKNOWN.oid => SqlType::TEXT.oid,
                _ => *ty,
            });
            let as_text: Vec<Oid> = as_text.collect();
            if as_text == types { Err(error) } else { choose(&as_text).or(Err(error)) }
        })
    }

    pub(super) fn record_function(&mut self, function: &Function, at: ast::At) {
        let oid = Oid(function.id().0);
        self.record(at, ObjectId::of_function(oid), || Referent::Routine(oid));
    }

    pub(super) fn type_list(&self, args: &[Expr]) -> String {
        args.iter().map(|arg| self.type_text(arg.ty())).collect::<Vec<_>>().join(", ")
    }

    pub(super) fn refuse_aggregate_syntax(&self, call: &ast::Call, name: &str, at: ast::At) -> SqlResult<()> {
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
        let message = format!("{what} specified, but {name} is not an aggregate function");
        Err(self.error_at(at, sqlstate::WRONG_OBJECT_TYPE, message))
    }

    /// Orders and converts the arguments, adds defaults, and collects VARIADIC arguments into an array.
    pub(super) fn function_call(
        &mut self,
        mut found: FunctionMatch,
        mut args: Vec<Expr>,
        at: ast::At,
    ) -> SqlResult<FunctionCall> {
        if found.args.iter().copied().eq((0..args.len()).map(ArgSource::Given)) {
            self.share_domain(found.function.id(), &mut Vec::from_iter(&mut args), &found.arg_types, at)?;
        }
        let mut given: Vec<Option<Expr>> = args.into_iter().map(Some).collect();
        let mut args = Vec::with_capacity(found.args.len());
        for (source, ty) in found.args.iter().zip(&found.arg_types) {
            let arg = match source {
                ArgSource::Given(position) => given[*position].take(),
                ArgSource::Default(position) => found.function.default_of(*position).map(|mut default| {
                    self.refresh(&mut default);
                    default
                }),
            };
            let arg = arg.ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "a function argument has no value"))?;
            args.push(match SqlType::from(*ty) {
                // Such a literal is not recorded as text, so a stored query prints it without a type.
                SqlType::UNKNOWN if let Expr::Const { value, ty: SqlType::UNKNOWN } = &arg => {
                    Expr::Const { value: value.clone(), ty: SqlType::TEXT }
                }
                SqlType::ANY | SqlType::UNKNOWN => self.settle(arg, at)?,
                wanted => self.argument(arg, wanted, at)?,
            });
        }
        self.impose_explicit_collation(&mut args);
        self.declare_populated_row(found.function.id(), &mut args)?;
        if converts_to_json(&found.function) {
            args = self.with_json_casts(args, at)?;
        }
        if let Some(first) = found.variadic_from {
            let elements = args.split_off(first);
            let ty = self.array_type(elements.first().map_or(SqlType::TEXT, |element| element.ty().base()), at)?;
            let array = Expr::Array { elements, ty };
            // A polymorphic parameter has the domain of its elements.
            let element = found.arg_types.get(first).copied().filter(|it| Some(*it) != found.function.variadic());
            args.push(match element.and_then(|it| SqlType::from(it).array()) {
                Some(declared) => self.known_as(array, declared),
                None => array,
            });
        }
        self.findings.needs.routines.insert(Oid(found.function.id().0));
        if let Function::User(function) = &found.function {
            self.findings.calls_volatile_routine |= function.volatility == Volatility::Volatile;
        } else if let Some(entry) = functions::by_id(found.function.id()) {
            // The functions of large objects lock and write, as a routine may.
            let only_reads = matches!(entry.name, "lo_get" | "lo_open" | "loread");
            self.findings.calls_volatile_routine |= entry.source.starts_with("be_lo") && !only_reads;
        }
        if let Function::BuiltIn(entry) = &mut found.function {
            *entry = self.variant(entry, &args)?;
            self.apply_ctype(entry.id, &mut args);
        }
        Ok(FunctionCall { ty: self.result_type(&found, &args), found, args })
    }

    /// The type of a call's result. A record keeps the columns that OUT parameters or polymorphic arguments give it.
    fn result_type(&self, found: &FunctionMatch, args: &[Expr]) -> SqlType {
        let result = self.definitions().erase_domain(found.result.into());
        if !holds_records(result) {
            let collation = args.iter().map(|arg| arg.ty().collation).find(|it| !it.is_default());
            return collation.filter(|_| result.is_collatable()).map_or(result, |it| result.with_collation(it));
        }
        let mut modifiers = args.iter().map(Expr::ty).filter(|ty| holds_records(*ty)).map(|ty| ty.typmod);
        let modifier = modifiers.next().filter(|first| modifiers.all(|other| other == *first));
        let of_arguments = |ty: SqlType| modifier.filter(|_| holds_records(ty)).map_or(ty, |it| ty.with_typmod(it));
        if found.outputs.len() > 1 {
            return SqlType::record_of(found.outputs.iter().enumerate().map(|(position, (name, ty))| {
                let name = if name.is_empty() { format!("column{}", position + 1) } else { name.clone() };
                (name.into(), self.definitions().erase_domain((*ty).into()))
            }));
        }
        if found.function.result() == found.result { result } else { of_arguments(result) }
    }

    /// The expression for a call of a function that does not return a set.
    pub(super) fn scalar(&mut self, call: FunctionCall) -> Expr {
        if let Some(body) = self.inline(&call) {
            return body;
        }
        let omitted = if self.is_definition { call.omitted() } else { 0 };
        let mut expr = call.found.function.call(call.args, call.ty);
        if let Expr::Routine { routine, .. } = &mut expr {
            Arc::make_mut(routine).omitted = omitted;
        }
        with_checked_fields(self, expr)
    }

    /// Calls a known function, such as that of a cast or an aggregate's transition function.
    pub(super) fn call_function(&mut self, function: Function, args: Vec<Expr>, at: ast::At) -> SqlResult<Expr> {
        let types: Vec<Oid> = args.iter().map(|arg| arg.argument_type().oid).collect();
        // An argument that has the type of a VARIADIC parameter is the whole array.
        let variadic = function.args().len() == types.len() && function.args().last() == types.last();
        let shape = CallShape { types: &types, names: &[], variadic };
        let found = self.choose_overload(function.name().into(), std::slice::from_ref(&function), shape, at)?;
        let call = self.function_call(found, args, at)?;
        self.function_value(call, at)
    }

    /// Calls a built-in scalar function on behalf of some SQL syntax.
    pub(super) fn catalog_function(&mut self, name: &str, args: Vec<Expr>, at: ast::At) -> SqlResult<Expr> {
        let call = self.builtin_call(name, args, at)?;
        Ok(self.scalar(call))
    }

    pub(super) fn builtin_call(&mut self, name: &str, args: Vec<Expr>, at: ast::At) -> SqlResult<FunctionCall> {
        let found = self.match_builtin(name, &args, at)?;
        self.function_call(found, args, at)
    }

    fn match_builtin(&self, name: &str, args: &[Expr], at: ast::At) -> SqlResult<FunctionMatch> {
        self.match_positional(name, &BuiltIn.functions(None, name), args, at)
    }

    fn match_positional(
        &self,
        name: &str,
        overloads: &[Function],
        args: &[Expr],
        at: ast::At,
    ) -> SqlResult<FunctionMatch> {
        let sees_domains = has_user_function(overloads);
        let type_of = |arg: &Expr| if sees_domains { self.declared_type(arg).oid } else { arg.ty().oid };
        let types: Vec<Oid> = args.iter().map(type_of).collect();
        self.choose_overload(name.into(), overloads, CallShape { types: &types, ..CallShape::default() }, at)
    }

    /// A set-returning call in an expression: a placeholder that `ProjectSet` replaces.
    fn set_in_expression(&mut self, call: FunctionCall, at: ast::At) -> SqlResult<Expr> {
        let unsupported =
            |binder: &Self, message: String| Err(binder.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message));
        match self.level().clause {
            Clause::SelectList | Clause::OrderBy | Clause::DistinctOn | Clause::GroupBy | Clause::SingleRow => {}
            Clause::FromFunction => {
                return unsupported(self, "set-returning functions must appear at top level of FROM".to_owned());
            }
            clause @ (Clause::AggregateArguments | Clause::WindowArguments) => {
                return Err(
                    self.misplaced_set(at, format!("{} cannot contain set-returning function calls", clause.name()))
                );
            }
            other => return unsupported(self, format!("set-returning functions are not allowed in {}", other.name())),
        }
        let ty = call.ty;
        let level = self.level();
        let placeholder = Placeholder::Set(level.pending.add_set(call.into_set_call(), level.clause, at));
        Ok(placeholder.expr(ty))
    }
}

/// Only a user-defined function can be declared for a domain.
fn has_user_function(overloads: &[Function]) -> bool {
    overloads.iter().any(|function| matches!(function, Function::User(_)))
}
