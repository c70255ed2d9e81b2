//! Functions in FROM: `f(…)`, `ROWS FROM (…)`, WITH ORDINALITY and column definition lists.

use catalog::{ColumnUse, Referent, StoredQuery};
use functions::{Expr, Function};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, ExprKind, column_name};
use types::casts::CastContext;
use types::{CastMethod, SqlType};

use super::call::{Called, FunctionCall};
use super::coerce::cast;
use super::domain::has_domain;
use super::from::Item;
use super::inline_table::fold_fields;
use super::phase::{Applied, apply_subqueries, new_field, substitute, substitute_typed};
use super::row::{anonymous_row, field_of};
use super::scope::{Clause, Scope};
use super::subquery::PendingSubquery;
use super::{Binder, placeholder};
use crate::plan::expression::map_columns;
use crate::plan::{Apply, ApplyKind, Callee, Node, Plan, SetCall};

/// One function of a FROM item.
struct TableFunction {
    call: SetCall,
    /// The name and value of each column, over positions among the columns of `call`.
    columns: Vec<(String, Expr)>,
    /// The function returns a scalar, not a row.
    is_scalar: bool,
    /// The function's result over the same positions, if it has a composite type.
    composite: Option<Expr>,
}

impl Binder<'_> {
    /// `left` is the scope of the preceding FROM items. Functions can refer to them without LATERAL.
    pub(super) fn functions(&mut self, written: &ast::FunctionsRef, left: &Scope) -> SqlResult<Item> {
        let ((mut functions, mut subqueries), mut bindings) = self.beside(left.clone(), |binder| {
            let outside = std::mem::take(&mut binder.level().pending.subqueries);
            let bound = binder.in_clause(Clause::FromFunction, |binder| binder.table_functions(written));
            let subqueries = std::mem::replace(&mut binder.level().pending.subqueries, outside);
            Ok((bound?, subqueries))
        })?;
        let args = functions.iter_mut().flat_map(|function| &mut function.call.args);
        for expr in args.chain(subqueries.iter_mut().flat_map(PendingSubquery::outer_exprs)) {
            self.columns_to_slots(expr, &mut bindings);
        }
        let is_scalar = matches!(&functions[..], [function] if function.is_scalar) && !written.ordinality;
        let (mut row_type, mut shown) = (None, usize::MAX);
        if let [TableFunction { composite: Some(row), columns, .. }] = &mut functions[..]
            && !written.ordinality
        {
            // The attributes that are newer than a stored query appear only in the whole row.
            (row_type, shown) = (Some(row.ty()), columns.len());
            columns.extend(self.fields_of(row, written.at)?.into_iter().skip(shown));
        }
        let name = written.calls.first().and_then(|function| column_name(&function.expr.kind)).unwrap_or_default();
        let own_name = || ast::Alias { name: ast::Name::new(name, written.at), columns: Vec::new() };
        let alias = written.alias.clone().unwrap_or_else(own_name);
        // A locking clause must not reach the tables in a function.
        let is_plain = !written.ordinality && subqueries.is_empty() && !self.level().locked.includes(&alias.name);
        let inlined = match &functions[..] {
            [function] if is_plain => match self.inlined_scan(function) {
                None => self.lifted_search(function, &written.calls[0].expr)?,
                inlined => inlined,
            },
            _ => None,
        };
        let plan = inlined.unwrap_or_else(|| self.function_scan(functions, written.ordinality, &subqueries));
        let mut scope = self.named_scope(&plan, Some(&alias), written.at)?;
        let relation = &mut scope.relations[0];
        (relation.is_scalar, relation.row_type) = (is_scalar, row_type);
        for columns in [&mut relation.columns, &mut scope.visible] {
            columns.iter_mut().skip(shown).for_each(|column| column.hidden = true);
        }
        if is_scalar && written.alias.is_some() {
            // A stored query prints the column's name after the alias.
            let column = || ColumnUse { qualifier: None, name: plan.fields[0].name.clone(), relation: None };
            self.record(alias.name.at, None, || Referent::Star(vec![column()]));
        }
        Ok(Item { plan, scope, bindings })
    }

    /// Fails unless a column definition list at the end of the item describes all of its columns, and is the only one.
    fn check_trailing_definitions(&self, written: &ast::FunctionsRef) -> SqlResult<()> {
        // A stored query was checked when it was defined.
        let Some(list) = written.trailing_definitions.filter(|_| !self.is_stored()) else { return Ok(()) };
        let error = |message: &'static str| self.error_at(list.at, sqlstate::SYNTAX_ERROR, message);
        if written.calls.len() > 1 {
            Err(error("ROWS FROM() with multiple functions cannot have a column definition list")
                .with_hint("Put a separate column definition list for each function inside ROWS FROM()."))
        } else if list.replaces_own {
            Err(error("multiple column definition lists are not allowed for the same function"))
        } else if written.ordinality {
            Err(error("WITH ORDINALITY cannot be used with a column definition list")
                .with_hint("Put the column definition list inside ROWS FROM()."))
        } else {
            Ok(())
        }
    }

    fn table_functions(&mut self, written: &ast::FunctionsRef) -> SqlResult<Vec<TableFunction>> {
        self.check_trailing_definitions(written)?;
        let mut functions = Vec::with_capacity(written.calls.len());
        for function in &written.calls {
            match &function.expr.kind {
                ExprKind::Call(call)
                    if let Some(clauses) = &call.json
                        && clauses.construct == ast::JsonConstruct::Table
                        && function.columns.is_empty() =>
                {
                    let (call, columns) = self.json_table(call, clauses, function.at)?;
                    functions.push(TableFunction { call, columns, is_scalar: false, composite: None });
                }
                // unnest(a, b) is ROWS FROM (unnest(a), unnest(b)).
                ExprKind::Call(call)
                    if self.is_unnest_of_several(call, function.expr.at) && function.columns.is_empty() =>
                {
                    for array in &call.args {
                        let array = self.expr(array)?;
                        let call = self.builtin_call("unnest", vec![array], function.at)?;
                        functions.push(self.table_function(Called::Function(call), "unnest", function)?);
                    }
                }
                kind => {
                    let called = match kind {
                        ExprKind::Call(call) => self.called(call, function.expr.at)?,
                        _ => Called::Other(self.expr(&function.expr)?),
                    };
                    // A lone function's scalar result is named after the alias.
                    let alias = written.alias.as_ref().filter(|_| written.calls.len() == 1);
                    let name = alias.map(|alias| alias.name.text.clone()).or_else(|| column_name(kind));
                    let bound = self.table_function(called, &name.unwrap_or_default(), function)?;
                    if written.calls.len() > 1 {
                        // A stored query needs them for a column list. A composite type is recorded there already.
                        let column = |(name, _): &(String, Expr)| ColumnUse {
                            qualifier: None,
                            name: name.clone(),
                            relation: None,
                        };
                        let columns = || Referent::Star(bound.columns.iter().map(column).collect());
                        self.record(StoredQuery::expansion_position(function.at), None, columns);
                    }
                    functions.push(bound);
                }
            }
        }
        Ok(functions)
    }

    /// Whether a call is the special form `unnest(a, b)`, and not a call of a function with that name.
    fn is_unnest_of_several(&self, call: &ast::Call, at: ast::At) -> bool {
        let Some((name, qualifiers)) = call.name.split_last() else { return false };
        if name.text != "unnest" || call.args.len() < 2 || call.variadic || !call.arg_names.is_empty() {
            return false;
        }
        // A stored query has recorded the function or the type, if the name means one.
        if self.expansion.stored.is_some() {
            return !matches!(self.referent(at), Some(Referent::Routine(_) | Referent::Type(_)));
        }
        qualifiers.last().is_none_or(|schema| schema.text == "pg_catalog") && !call.distinct && call.order_by.is_empty()
    }

    /// `name` is the column name for a scalar result that no OUT parameter names.
    fn table_function(
        &mut self,
        mut called: Called,
        name: &str,
        written: &ast::FunctionRef,
    ) -> SqlResult<TableFunction> {
        let defined = self.column_definitions(&called, written)?;
        let parses_fields = matches!(&called, Called::Function(call) if matches!(call.found.function, Function::BuiltIn(_)) && adapts_to_definition(call));
        let is_routine = matches!(&called, Called::Function(call) if matches!(call.found.function, Function::User(_)));
        let mut name = name.to_owned();
        if let Called::Function(call) = &mut called {
            call.ty = defined.filter(|_| adapts_to_definition(call)).unwrap_or(call.ty);
            if let [(output, _)] = &call.found.outputs[..]
                && !output.is_empty()
            {
                name.clone_from(output);
            }
        }
        let (call, mut value, declaration) = self.scanned(called, written.at)?;
        if let Some(defined) = defined {
            value = self.with_definition(value, defined, is_routine, written.at)?;
        }
        let is_scalar = !value.ty().is_row();
        let composite = value.ty().is_composite().then(|| value.clone());
        let mut columns = match self.row_columns_of(value.ty()) {
            Some(_) => self.expand_row(&value, written.at)?,
            None if is_scalar => vec![(name, value)],
            None => {
                let message = "a column definition list is required for functions returning \"record\"";
                return Err(self.error_at(written.at, sqlstate::SYNTAX_ERROR, message));
            }
        };
        let mut declared: Vec<SqlType> = match declaration.and_then(SqlType::record_columns) {
            Some(fields) => fields.iter().map(|(_, ty)| *ty).collect(),
            None => declaration.filter(|_| is_scalar).into_iter().collect(),
        };
        if defined.is_some() {
            declared = written.columns.iter().map(|column| self.type_name(&column.ty)).collect::<SqlResult<_>>()?;
        }
        for ((_, field), declared) in columns.iter_mut().zip(declared).filter(|(_, declared)| has_domain(*declared)) {
            // The function sees only the base types of a definition list. ROWS FROM pads its rows with NULLs, which no domain
            // forbids. In a routine's result, a NULL field may come from an outer join.
            if defined.is_some() {
                let value = if parses_fields { Expr::Column { index: 0, ty: call.columns[0] } } else { field.clone() };
                let exists = self.is_null_value(value, true, written.at)?;
                let whens = vec![(exists, self.implicit(field.clone(), declared, written.at)?)];
                *field = Expr::Case { whens, otherwise: None, ty: field.ty() };
            }
            *field = self.known_as(field.clone(), declared);
        }
        Ok(TableFunction { call, columns, is_scalar, composite })
    }

    /// The call that a `FunctionScan` runs, the function's result over the columns of that call, and its declaration.
    fn scanned(&mut self, called: Called, at: ast::At) -> SqlResult<(SetCall, Expr, Option<SqlType>)> {
        let is_scannable = |call: &FunctionCall| {
            call.found.function.returns_set()
                || matches!(call.found.function, Function::BuiltIn(_)) && !call.ty.is_row()
        };
        let value = match called {
            Called::Function(call) if is_scannable(&call) => {
                let (ty, call) = (call.ty, call.into_set_call());
                let columns = call.columns.iter().enumerate().map(|(index, ty)| Expr::Column { index, ty: *ty });
                let mut fields: Vec<Expr> = columns.collect();
                let value = if fields.len() == 1 { fields.remove(0) } else { Expr::Row { fields, ty } };
                let declaration = self.set_declaration(&call);
                return Ok((call, value, declaration));
            }
            Called::Function(call) => self.scalar(call),
            Called::Other(value) => self.settle(value, at)?,
        };
        // Any other expression is scanned as `unnest(ARRAY[ROW(value)])`, which evaluates it once for all its fields.
        let (declaration, ty, row) = (self.declaration(&value), value.ty(), anonymous_row(vec![value]));
        let column = Expr::Column { index: 0, ty: row.ty() };
        let array = Expr::Array { ty: self.array_type(row.ty(), at)?, elements: vec![row] };
        Ok((self.builtin_call("unnest", vec![array], at)?.into_set_call(), field_of(&column, 0, ty), declaration))
    }

    /// The record type that a column definition list describes.
    fn column_definitions(&mut self, called: &Called, written: &ast::FunctionRef) -> SqlResult<Option<SqlType>> {
        let Some(first) = written.columns.first() else { return Ok(None) };
        let (ty, outputs) = match called {
            Called::Function(call) => (call.ty, call.found.outputs.len()),
            Called::Other(value) => (value.ty(), 0),
        };
        let problem = match ty.base() {
            SqlType::RECORD if outputs <= 1 => None,
            SqlType::RECORD => Some("is redundant for a function with OUT parameters"),
            _ if ty.is_composite() => Some("is redundant for a function returning a named composite type"),
            _ => Some("is only allowed for functions returning \"record\""),
        };
        if let Some(problem) = problem {
            let message = format!("a column definition list {problem}");
            return Err(self.error_at(first.name.at, sqlstate::SYNTAX_ERROR, message));
        }
        let mut columns = Vec::with_capacity(written.columns.len());
        for (position, column) in written.columns.iter().enumerate() {
            if written.columns[..position].iter().any(|other| other.name == column.name) {
                let message = format!("column name \"{}\" specified more than once", column.name);
                return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, message));
            }
            let declared = self.type_name(&column.ty)?;
            let mut ty = self.erase_domain(declared);
            if let Some(collation) = &column.collation {
                ty = ty.with_collation(self.collation(collation, column.name.at)?);
            }
            columns.push((column.name.as_str().into(), ty));
        }
        Ok(Some(SqlType::record_of(columns)))
    }

    /// Gives a record the columns of a definition list. The types of its fields must match them. The fields of a routine's
    /// result also get the modifiers that they lack.
    fn with_definition(&mut self, value: Expr, defined: SqlType, is_routine: bool, at: ast::At) -> SqlResult<Expr> {
        let (Some(given), Some(wanted)) = (value.ty().record_columns(), defined.record_columns()) else {
            return Ok(cast(value, CastMethod::InOut, defined, CastContext::Implicit));
        };
        let columns = given.iter().zip(wanted.iter()).map(|((_, given), (_, wanted))| (*given, *wanted)).enumerate();
        let mut pairs = columns.clone();
        let detail = if given.len() != wanted.len() {
            let plural = if given.len() == 1 { "" } else { "s" };
            format!("Returned row contains {} attribute{plural}, but query expects {}.", given.len(), wanted.len())
        } else if let Some((index, (given, wanted))) = pairs.find(|(_, (given, wanted))| given.oid != wanted.oid) {
            let (given, wanted) = (self.type_text(given), self.type_text(wanted));
            format!("Returned type {given} at ordinal position {}, but query expects {wanted}.", index + 1)
        } else {
            let field = |(index, (given, wanted)): (usize, (SqlType, SqlType))| {
                if !is_routine || wanted.typmod < 0 || wanted.typmod == given.typmod {
                    return Ok(field_of(&value, index, wanted));
                }
                self.coerce(
                    field_of(&value, index, wanted.with_typmod(given.typmod)),
                    wanted,
                    CastContext::Assignment,
                    at,
                )
            };
            return Ok(Expr::Row { fields: columns.map(field).collect::<SqlResult<_>>()?, ty: defined });
        };
        let message = "function return row and query-specified return row do not match";
        Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message).with_detail(detail))
    }

    fn inlined_scan(&mut self, function: &TableFunction) -> Option<Plan> {
        let (query, result) = self.inline_table_function(&function.call)?;
        let (mut exprs, mut fields) = (Vec::new(), Vec::new());
        for (name, mut value) in function.columns.iter().cloned() {
            fields.push(new_field(&name, value.ty()));
            substitute(&mut value, &mut |_| Some(result.clone()));
            fold_fields(&mut value);
            exprs.push(value);
        }
        Some(self.ids.project_as(query, exprs, fields))
    }

    /// One row with a lifted parameter for `FROM to_tsquery('english', 'word')`, so that searches for all words share a plan.
    /// A value of another type stays a constant, because it may select a partial index of a later item.
    fn lifted_search(&mut self, function: &TableFunction, written: &ast::Expr) -> SqlResult<Option<Plan>> {
        let (Callee::Builtin(id), [(name, Expr::Column { ty: SqlType::TSQUERY, .. })]) =
            (&function.call.function, &function.columns[..])
        else {
            return Ok(None);
        };
        if functions::by_id(*id).is_none_or(|entry| entry.returns_set) {
            return Ok(None);
        }
        let mut query = Expr::Call { function: *id, args: function.call.args.clone(), ty: SqlType::TSQUERY };
        self.in_clause(Clause::FromQuery, |binder| {
            binder.lift(&mut query, written);
            Ok(())
        })?;
        let fields = vec![new_field(name, SqlType::TSQUERY)];
        Ok(matches!(query, Expr::Param { .. })
            .then(|| self.ids.define(Node::Values { rows: vec![vec![query]] }, fields)))
    }

    /// Scans the functions side by side. Subqueries in their arguments run first and are passed in as parameters.
    fn function_scan(
        &mut self,
        functions: Vec<TableFunction>,
        ordinality: bool,
        subqueries: &[PendingSubquery],
    ) -> Plan {
        let (mut calls, columns): (Vec<_>, Vec<_>) = functions.into_iter().map(|it| (it.call, it.columns)).unzip();
        let args = calls.iter_mut().flat_map(|call| &mut call.args);
        let outer = apply_subqueries(Plan::one_row(), args, subqueries, &mut Applied::new(&self.ids));
        let mut bindings = Vec::new();
        calls.iter_mut().flat_map(|call| &mut call.args).for_each(|arg| self.columns_to_slots(arg, &mut bindings));
        let (mut scanned, mut exprs, mut fields) = (Vec::new(), Vec::new(), Vec::new());
        for (call, columns) in calls.iter().zip(columns) {
            let first = scanned.len();
            for (name, mut value) in columns {
                substitute(&mut value, &mut |index| {
                    Some(Expr::Column { index: first + index, ty: call.columns[index] })
                });
                fields.push(new_field(&name, value.ty()));
                exprs.push(value);
            }
            scanned.extend(call.columns.iter().map(|ty| new_field("?column?", *ty)));
        }
        if ordinality {
            exprs.push(Expr::Column { index: scanned.len(), ty: SqlType::INT8 });
            scanned.push(new_field("ordinality", SqlType::INT8));
            fields.extend(scanned.last().cloned());
        }
        let (node, has_subqueries) = (Node::FunctionScan { calls, ordinality }, !outer.outputs().is_empty());
        if !has_subqueries
            && exprs.len() == scanned.len()
            && exprs.iter().all(|expr| matches!(expr, Expr::Column { .. }))
        {
            return self.ids.define(node, fields);
        }
        let mut input = self.ids.define(node, scanned);
        exprs.iter_mut().for_each(|expr| map_columns(expr, &mut |position| input.ids[position]));
        if has_subqueries {
            let kind = ApplyKind::Lateral { left_join: false, condition: None };
            let apply = Apply { outer: Box::new(outer), inner: Box::new(input), bindings, kind, guard: None };
            input = Plan::passing(Node::Apply(apply));
        }
        self.ids.project_as(input, exprs, fields)
    }

    /// Replaces columns by parameter slots, and adds those to `bindings`. Placeholders stay.
    pub(super) fn columns_to_slots(&mut self, expr: &mut Expr, bindings: &mut Vec<(usize, Expr)>) {
        substitute_typed(expr, &mut |index, ty| {
            if index >= placeholder::FIRST {
                return None;
            }
            let is_same = |bound: &Expr| matches!(bound, Expr::Column { index: known, .. } if *known == index);
            let slot = bindings.iter().find(|(_, bound)| is_same(bound)).map(|(slot, _)| *slot).unwrap_or_else(|| {
                let slot = self.new_slot();
                bindings.push((slot, Expr::Column { index, ty }));
                slot
            });
            Some(Expr::Param { index: slot, ty })
        });
    }
}

/// Whether the function builds its records for the result type that it is given, as `json_to_record` does.
fn adapts_to_definition(call: &FunctionCall) -> bool {
    match &call.found.function {
        Function::BuiltIn(entry) => {
            (entry.name.contains("_record") || entry.extension == Some("tablefunc"))
                && call.ty.record_columns().is_none()
        }
        Function::User(function) => function.result == SqlType::RECORD.oid,
    }
}
