//! Bound expressions.

use functions::{Expr, ExprDefinitions, Quantifier, Routine, SliceBounds};
use types::{Datum, Definitions, FunctionId, Oid, SqlType, operators};

use super::Deparser;
use super::sharing::{Equality, FirstPair, Sharing, When};
use crate::descriptor::{ArgMode, ColumnReference, TableDescriptor};
use crate::quote::quote_ident;
use crate::server_version::ServerVersion;
use crate::system_column::SystemColumn;

/// What the column references of an expression stand for.
#[derive(Clone, Copy)]
pub(super) enum Columns<'a> {
    Table(&'a TableDescriptor),
    /// OLD and NEW.
    Trigger(&'a TableDescriptor),
    /// A domain's VALUE.
    Value,
}

/// The construct that an operand belongs to. In pretty mode it decides whether the operand needs parentheses.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Parent<'a> {
    Operator {
        symbol: &'a str,
        is_left: bool,
    },
    And,
    Or,
    Not,
    /// A cast, `IS NULL` and all others.
    Other,
}

impl Parent<'_> {
    pub fn is_boolean(self) -> bool {
        matches!(self, Parent::And | Parent::Or | Parent::Not)
    }

    /// True if an operation with this binary operator can be an operand without parentheses.
    pub fn admits_operator(self, inner: &str) -> bool {
        let precedence = |symbol: &str| match symbol {
            "+" | "-" => Some(1),
            "*" | "/" | "%" => Some(2),
            _ => None,
        };
        let Parent::Operator { symbol, is_left } = self else { return self.is_boolean() };
        precedence(inner)
            .zip(precedence(symbol))
            .is_some_and(|(inner, outer)| inner > outer || inner == outer && is_left)
    }
}

pub(super) struct ExprWriter<'a> {
    deparser: Deparser<'a>,
    columns: Columns<'a>,
    /// The values of the enclosing `Expr::Let` nodes by slot, the innermost last.
    slots: Vec<(usize, &'a Expr)>,
    /// The indentation of CASE.
    indent: usize,
    out: String,
}

impl<'a> ExprWriter<'a> {
    pub fn print(deparser: Deparser<'a>, columns: Columns<'a>, expr: &'a Expr) -> String {
        let mut writer = ExprWriter { deparser, columns, slots: Vec::new(), indent: 0, out: String::new() };
        writer.expr(expr, false);
        writer.out
    }

    fn push(&mut self, text: impl AsRef<str>) {
        self.out.push_str(text.as_ref());
    }

    /// With `show_implicit`, a cast that the binder added at the top of `expr` is printed too.
    fn expr(&mut self, expr: &'a Expr, show_implicit: bool) {
        stacker::maybe_grow(64 << 10, 1 << 20, || self.node(expr, show_implicit));
    }

    /// Returns the text of an expression, instead of appending it.
    fn captured(&mut self, expr: &'a Expr) -> String {
        let outer = std::mem::take(&mut self.out);
        self.expr(expr, true);
        std::mem::replace(&mut self.out, outer)
    }

    fn node(&mut self, expr: &'a Expr, show_implicit: bool) {
        let deparser = self.deparser;
        if let Some(text) = deparser.json_construct(expr, &mut |operand| self.captured(operand)) {
            return self.push(text);
        }
        match expr {
            _ if let Some(keyword) = value_function(expr) => self.push(keyword),
            Expr::Const { value, ty } => self.push(self.deparser.constant(value, *ty)),
            Expr::Column { index, .. } => self.column(*index),
            Expr::Param { index, .. } => self.parameter(*index, show_implicit),
            Expr::Call { function, args, ty } if let Some(name) = self.constructor(*function, *ty) => {
                let (variadic, args) = match &args[..] {
                    [Expr::Array { elements, .. }] => ("", &elements[..]),
                    array @ [_] => ("VARIADIC ", array),
                    bounds => ("", bounds),
                };
                self.list(&format!("{name}({variadic}"), args, ")");
            }
            Expr::Call { function, args, .. } => self.call(*function, args),
            Expr::Routine { routine, args, .. } if routine.omitted != 0 => self.call_with_defaults(routine, args),
            Expr::Routine { routine, args, .. } => self.function_call(Oid(routine.oid.0), args),
            Expr::Cast { arg, explicit: false, ty, .. } if changes_only_collation(arg, *ty) => {
                self.expr(arg, show_implicit)
            }
            Expr::Cast { arg, explicit: false, .. } if !show_implicit && !is_untyped(arg) => self.expr(arg, false),
            Expr::Cast { arg, ty, .. } => self.cast(arg, *ty),
            // An assignment repeats the check of a value that already has the domain. That check is not printed.
            Expr::CheckDomain { arg, .. } if arg.argument_type().oid == expr.argument_type().oid => {
                self.expr(arg, show_implicit)
            }
            Expr::CheckDomain { arg, domain, each_element } => self.domain_cast(arg, domain.oid.into(), *each_element),
            Expr::Collate { arg, ty } => self.parenthesized(|writer| {
                writer.operand(arg, show_implicit, Parent::Other);
                writer.push(format!(
                    " COLLATE {}",
                    writer.deparser.collation_name(ty.collation.oid()).unwrap_or_default()
                ));
            }),
            // An empty AND or OR results from testing a row without fields.
            Expr::And(list) if list.is_empty() => self.push("true"),
            Expr::Or(list) if list.is_empty() => self.push("false"),
            Expr::And(list) => self.junction(list, " AND ", Parent::And),
            Expr::Or(list) => self.junction(list, " OR ", Parent::Or),
            Expr::Not(arg)
                if let Expr::Let { value, body, .. } = &**arg
                    && let Some(equality) = Equality::of(deparser, value, body) =>
            {
                self.distinct(&equality, false)
            }
            Expr::Not(arg) => self.parenthesized(|writer| {
                writer.push("NOT ");
                writer.operand(arg, false, Parent::Not);
            }),
            Expr::IsNull { arg, negated } => self.test(arg, *negated, "NULL"),
            Expr::IsBool { arg, value, negated } => self.test(arg, *negated, truth_value(*value)),
            Expr::IsDistinct { left, right, negated, .. } => {
                self.distinct(&Equality { left, right, qualified: None }, *negated)
            }
            Expr::Case { whens, otherwise, ty } => {
                let whens = whens.iter().map(|(test, result)| When { qualified: None, test, result });
                self.case(None, whens.collect(), otherwise.as_deref(), *ty)
            }
            Expr::Let { slot, value, body, .. } => match Sharing::of(deparser, *slot, value, body) {
                Some(Sharing::Case { whens, otherwise, ty }) => self.case(Some(&**value), whens, otherwise, ty),
                Some(Sharing::NotDistinct(equality)) => self.distinct(&equality, true),
                Some(Sharing::NullIf(equality)) => self.null_if(&equality),
                Some(Sharing::RowComparison { left, symbol, right }) => self.parenthesized(|writer| {
                    writer.list("ROW(", left, ")");
                    writer.list(&format!(" {symbol} ROW("), right, ")");
                }),
                Some(Sharing::FirstPair(pair)) => self.first_pair(pair),
                Some(Sharing::RowConversion(ty)) => self.cast(value, ty),
                Some(Sharing::ArgumentCast) => self.expr(value, true),
                None => {
                    self.slots.push((*slot, value));
                    self.expr(body, show_implicit);
                    self.slots.pop();
                }
            },
            Expr::Coalesce { args, .. } => self.list("COALESCE(", args, ")"),
            Expr::NullIf { left, right, .. } => self.null_if(&Equality { left, right, qualified: None }),
            Expr::Extreme { args, greatest, .. } => {
                self.list(if *greatest { "GREATEST(" } else { "LEAST(" }, args, ")")
            }
            Expr::AnyAll { left, array, operator, quantifier } => {
                let symbol = self.symbol(*operator).unwrap_or_else(|| "=".to_owned());
                self.quantified(left, &symbol, *quantifier == Quantifier::All, |writer| writer.expr(array, true));
            }
            Expr::InList { left, list, equals, negated } => self.in_list(left, list, *equals, *negated),
            Expr::Array { elements, ty } if elements.is_empty() => {
                self.push(format!("ARRAY[]::{}", self.deparser.type_name(*ty)))
            }
            Expr::Array { elements, .. } => self.list("ARRAY[", elements, "]"),
            Expr::Row { fields, ty } => self.row(fields, *ty),
            Expr::Field { arg, index, .. } => self.field(arg, *index),
            Expr::Subscript { array, indexes, .. } => {
                self.container(array);
                indexes.iter().for_each(|index| self.list("[", [index], "]"));
            }
            Expr::Slice { array, bounds, .. } => self.slice(array, bounds),
            // Assignments occur only in statements, which are not stored as expressions.
            Expr::SetElement { value, .. } | Expr::SetSlice { value, .. } | Expr::SetField { value, .. } => {
                self.expr(value, true)
            }
        }
    }

    // ---- parentheses ----

    /// Encloses an operation, unless only the necessary parentheses are wanted.
    fn parenthesized(&mut self, body: impl FnOnce(&mut Self)) {
        self.enclosed_if(!self.deparser.pretty, body);
    }

    fn enclosed_if(&mut self, encloses: bool, body: impl FnOnce(&mut Self)) {
        self.push(if encloses { "(" } else { "" });
        body(self);
        self.push(if encloses { ")" } else { "" });
    }

    fn operand(&mut self, expr: &'a Expr, show_implicit: bool, parent: Parent<'_>) {
        let encloses = self.deparser.pretty && !self.is_simple(expr, parent);
        self.enclosed_if(encloses, |writer| writer.expr(expr, show_implicit));
    }

    fn is_simple(&self, expr: &Expr, parent: Parent<'_>) -> bool {
        match expr {
            Expr::Cast { arg, .. } | Expr::CheckDomain { arg, .. } => {
                self.is_simple(arg, Parent::Other) || is_cast_function(expr)
            }
            Expr::Call { function, args, .. } => match operator_of(*function, args) {
                Some(operator) if operator.left.is_some() => parent.admits_operator(operator.name),
                Some(_) => parent.is_boolean(),
                None => true,
            },
            Expr::And(_) | Expr::Not(_) => matches!(parent, Parent::And | Parent::Or),
            Expr::Or(_) => parent == Parent::Or,
            Expr::IsNull { .. } | Expr::IsBool { .. } | Expr::IsDistinct { .. } => parent.is_boolean(),
            Expr::AnyAll { .. } | Expr::InList { .. } | Expr::Collate { .. } | Expr::Let { .. } => false,
            Expr::Param { index, .. } => self.slots.iter().all(|(slot, _)| slot != index),
            _ => true,
        }
    }

    // ---- nodes ----

    fn column(&mut self, index: usize) {
        let ColumnReference { column, is_new } = ColumnReference::from_index(index);
        let (table, qualifier) = match self.columns {
            Columns::Value => return self.push("VALUE"),
            Columns::Table(table) => (table, ""),
            Columns::Trigger(table) => (table, if is_new { "new." } else { "old." }),
        };
        let name = table.column(column).map(|column| column.name.as_str());
        let name = name.or_else(|| SystemColumn::of(column).map(SystemColumn::name)).unwrap_or("?column?");
        self.push(format!("{qualifier}{}", quote_ident(name)));
    }

    fn parameter(&mut self, index: usize, show_implicit: bool) {
        let Some(position) = self.slots.iter().rposition(|(slot, _)| *slot == index) else {
            return self.push(format!("${}", index + 1));
        };
        // The value was bound outside its own `Let`.
        let inner = self.slots.split_off(position);
        self.expr(inner[0].1, show_implicit);
        self.slots.extend(inner);
    }

    fn list(&mut self, open: &str, list: impl IntoIterator<Item = &'a Expr>, close: &str) {
        self.push(open);
        for (position, expr) in list.into_iter().enumerate() {
            self.push(if position > 0 { ", " } else { "" });
            self.expr(expr, true);
        }
        self.push(close);
    }

    fn junction(&mut self, list: &'a [Expr], keyword: &str, parent: Parent<'_>) {
        self.parenthesized(|writer| {
            for (position, expr) in list.iter().enumerate() {
                writer.push(if position > 0 { keyword } else { "" });
                writer.operand(expr, false, parent);
            }
        });
    }

    fn test(&mut self, arg: &'a Expr, negated: bool, value: &str) {
        self.parenthesized(|writer| {
            writer.operand(arg, true, Parent::Other);
            writer.push(format!(" IS {}{value}", if negated { "NOT " } else { "" }));
        });
    }

    /// PostgreSQL represents `IS NOT DISTINCT FROM` as a negation.
    fn distinct(&mut self, equality: &Equality<'a>, negated: bool) {
        self.enclosed_if(negated && !self.deparser.pretty, |writer| {
            writer.push(if negated { "NOT " } else { "" });
            writer.parenthesized(|writer| {
                writer.operand(equality.left, true, Parent::Other);
                writer.push(" IS DISTINCT FROM ");
                match &equality.qualified {
                    Some(operator) => writer.list(&format!("{operator} ("), [equality.right], ")"),
                    None => writer.operand(equality.right, true, Parent::Other),
                }
            });
        });
    }

    fn null_if(&mut self, equality: &Equality<'a>) {
        self.list("NULLIF(", [equality.left], ", ");
        match &equality.qualified {
            Some(operator) => self.list(&format!("{operator} ("), [equality.right], "))"),
            None => self.list("", [equality.right], ")"),
        }
    }

    fn first_pair(&mut self, pair: FirstPair<'a>) {
        let (left, right, rest) = (self.captured(pair.left), self.captured(pair.right), self.captured(pair.rest));
        let (left, right) = match (pair.three_way, pair.qualified) {
            (Some(name), _) => (format!("{name}({left}, {right})"), "0".to_owned()),
            (None, Some(equals)) => (left, format!("{equals} ({right})")),
            (None, None) => (left, right),
        };
        let (symbol, operator) = (pair.symbol, pair.operator);
        // The operators for patterns compare only strings, and 'false' sorts before 'true'.
        let (low, rest) =
            if symbol.contains('~') { ("'false'::text", format!("({rest})::text")) } else { ("false", rest) };
        let text = match symbol.contains('<') {
            true => format!("ROW({left}, {low}) {operator} ROW({right}, {rest})"),
            false => format!("ROW({left}, {rest}) {operator} ROW({right}, {low})"),
        };
        self.parenthesized(|writer| writer.push(text));
    }

    fn symbol(&self, function: FunctionId) -> Option<String> {
        self.deparser.operator_symbol(operators::by_function(function)?.oid)
    }

    /// The name for a call that constructs a user's range or multirange. The binder uses the constructors for `int4` for these.
    fn constructor(&self, function: FunctionId, result: SqlType) -> Option<String> {
        let is_constructor = matches!(builtin_name(function), "int4range" | "int4multirange");
        is_constructor.then(|| self.deparser.constructor_name(result.oid)).flatten()
    }

    fn call(&mut self, function: FunctionId, args: &'a [Expr]) {
        let operator = operator_of(function, args).and_then(|operator| self.deparser.operator_symbol(operator.oid));
        match (operator, args) {
            // Without the cast, the function would check its result against the column's domain.
            (_, [row, others @ ..]) if functions::populates_row(function) && self.is_domain_column(row) => {
                self.push(format!("{}(", self.deparser.function_name(Oid(function.0)).unwrap_or_default()));
                self.cast(row, row.ty());
                self.list(", ", others, ")");
            }
            (Some(symbol), [left, right]) => self.parenthesized(|writer| {
                writer.operand(left, true, Parent::Operator { symbol: &symbol, is_left: true });
                // Without a cast, two constructors would be compared field by field.
                writer.push(if args.iter().all(is_anonymous_row) { "::record" } else { "" });
                writer.push(format!(" {symbol} "));
                writer.operand(right, true, Parent::Operator { symbol: &symbol, is_left: false });
            }),
            (Some(symbol), [arg]) => self.parenthesized(|writer| {
                writer.push(format!("{symbol} "));
                writer.operand(arg, true, Parent::Other);
            }),
            (_, [Expr::Const { value: Datum::Text(field), .. }, source])
                if builtin_name(function) == "extract" && field.chars().all(|c| c.is_ascii_alphabetic()) =>
            {
                self.list(&format!("EXTRACT({field} FROM "), [source], ")");
            }
            (_, [name, index]) if builtin_name(function) == "name_subscript" => {
                self.container(name);
                self.list("[", [index], "]");
            }
            _ => self.function_call(Oid(function.0), args),
        }
    }

    fn function_call(&mut self, function: Oid, args: &'a [Expr]) {
        let id = FunctionId(function.0);
        // The binder has separate functions for `f(VARIADIC array)` where `f` takes "any".
        let expanded = builtin_name(id).strip_prefix("variadic_");
        let element = self.deparser.definitions().function(id).and_then(|found| found.variadic());
        let is_variadic = expanded.is_some() || element.is_some_and(|element| element != SqlType::ANY.oid);
        let name = expanded.map(str::to_owned).or_else(|| self.deparser.function_name(function));
        let open = format!("{}(", name.unwrap_or_else(|| function.to_string()));
        match args.split_last().filter(|_| is_variadic) {
            Some((last, others)) => {
                self.list(&open, others, if others.is_empty() { "" } else { ", " });
                self.list("VARIADIC ", [last], ")");
            }
            None if let Some(routine) = self.deparser.catalog.routine(function) => {
                self.push(open);
                for (position, (arg, ty)) in args.iter().zip(routine.signature()).enumerate() {
                    self.push(if position > 0 { ", " } else { "" });
                    self.argument(arg, ty);
                }
                self.push(")");
            }
            None => self.list(&open, args, ")"),
        }
    }

    /// The arguments after an omitted one are printed with their names.
    fn call_with_defaults(&mut self, called: &Routine, args: &'a [Expr]) {
        let name = self.deparser.function_name(called.oid).unwrap_or_else(|| quote_ident(&called.name));
        self.push(format!("{name}("));
        let parameters = self.deparser.catalog.routine(called.oid).into_iter().flat_map(|routine| routine.inputs());
        let given = args.iter().zip(parameters).enumerate().filter(|(position, _)| !called.omits(*position));
        for (printed, (position, (arg, parameter))) in given.enumerate() {
            self.push(if printed > 0 { ", " } else { "" });
            self.push(if parameter.mode == ArgMode::Variadic { "VARIADIC " } else { "" });
            if let Some(name) = parameter.name.as_ref().filter(|_| printed < position) {
                self.push(format!("{} => ", quote_ident(name)));
            }
            self.argument(arg, parameter.ty);
        }
        self.push(")");
    }

    fn argument(&mut self, arg: &'a Expr, declared: Oid) {
        // Without the cast, the text could mean an overload for the domain.
        if arg.ty().oid == declared && self.is_domain_column(arg) {
            self.cast(arg, declared.into());
        } else {
            self.expr(arg, true);
        }
    }

    fn is_domain_column(&self, expr: &Expr) -> bool {
        let (Expr::Column { index, .. }, Columns::Table(table) | Columns::Trigger(table)) = (expr, self.columns) else {
            return false;
        };
        table.column(ColumnReference::from_index(*index).column).is_some_and(|column| column.domain.is_some())
    }

    fn cast(&mut self, arg: &'a Expr, ty: SqlType) {
        let implies_test = self.deparser.path.version >= ServerVersion::V18 && Expr::casts_json_scalar(arg.ty(), ty);
        let arg = arg.below_json_null_test().filter(|_| implies_test).unwrap_or(arg);
        match arg {
            Expr::Const { value, ty: own } if own.oid == ty.oid || is_untyped(arg) => {
                self.push(self.deparser.literal(value, *own))
            }
            _ => self.parenthesized(|writer| writer.operand(arg, false, Parent::Other)),
        }
        self.push(format!("::{}", self.deparser.type_name(ty)));
    }

    fn domain_cast(&mut self, arg: &'a Expr, domain: SqlType, each_element: bool) {
        self.cast(arg, domain.array().filter(|_| each_element).unwrap_or(domain));
    }

    fn quantified(&mut self, left: &'a Expr, symbol: &str, is_all: bool, array: impl FnOnce(&mut Self)) {
        self.parenthesized(|writer| {
            writer.operand(left, true, Parent::Other);
            writer.push(format!(" {symbol} {} (", if is_all { "ALL" } else { "ANY" }));
            array(writer);
            writer.push(")");
        });
    }

    fn in_list(&mut self, left: &'a Expr, list: &'a [Expr], equals: FunctionId, negated: bool) {
        // An array of arrays would be one array with more dimensions.
        if list.iter().any(|item| item.ty().element().is_some()) {
            return self.parenthesized(|writer| {
                writer.operand(left, true, Parent::Other);
                writer.list(if negated { " NOT IN (" } else { " IN (" }, list, ")");
            });
        }
        let operator = if negated { operators::negator(equals) } else { Some(equals) };
        let symbol = operator.and_then(|operator| self.symbol(operator));
        let symbol = symbol.as_deref().unwrap_or(if negated { "<>" } else { "=" });
        // PostgreSQL builds an array of varchar and casts it to text[] as a whole.
        let is_varchar =
            matches!(left, Expr::Cast { arg, explicit: false, .. } if arg.ty().oid == SqlType::VARCHAR.oid);
        let values = list.iter().map(|item| match item {
            Expr::Const { value, .. } if is_varchar => Some(self.deparser.constant(value, SqlType::VARCHAR)),
            _ => None,
        });
        let values: Option<Vec<String>> = values.collect();
        self.quantified(left, symbol, negated, |writer| match values {
            Some(values) => {
                writer.parenthesized(|writer| writer.push(format!("ARRAY[{}]", values.join(", "))));
                writer.push("::text[]");
            }
            None => writer.list("ARRAY[", list, "]"),
        });
    }

    fn line(&mut self, keyword: &str) {
        self.out.truncate(self.out.trim_end_matches(' ').len());
        self.push(format!("\n{}{keyword}", " ".repeat(self.indent)));
    }

    fn case(&mut self, operand: Option<&'a Expr>, whens: Vec<When<'a>>, otherwise: Option<&'a Expr>, ty: SqlType) {
        self.line("CASE");
        if let Some(value) = operand {
            self.push(" ");
            self.expr(value, true);
        }
        self.indent += 4;
        for When { qualified, test, result } in whens {
            self.line("WHEN ");
            match qualified {
                Some(operator) => self.list(&format!("{operator} ("), [test], ")"),
                None => self.expr(test, false),
            }
            self.push(" THEN ");
            self.expr(result, true);
        }
        self.line("ELSE ");
        match otherwise {
            Some(expr) => self.expr(expr, true),
            None => self.push(self.deparser.constant(&Datum::Null, ty)),
        }
        self.indent -= 4;
        self.line("END");
    }

    fn row(&mut self, fields: &'a [Expr], ty: SqlType) {
        if let (Columns::Trigger(table), Some(Expr::Column { index, .. })) = (self.columns, fields.first())
            && table.row_type() == Some(ty.oid)
            && let is_new = ColumnReference::from_index(*index).is_new
            && fields.iter().zip(table.visible_columns()).all(|(field, column)| {
                let own = ColumnReference { column: column.id, is_new }.index();
                matches!(field, Expr::Column { index, .. } if *index == own)
            })
        {
            return self.push(if is_new { "new.*" } else { "old.*" });
        }
        self.list("ROW(", fields, ")");
        if ty.is_composite() {
            self.push(format!("::{}", self.deparser.type_name(ty)));
        }
    }

    fn field(&mut self, arg: &'a Expr, index: usize) {
        let name =
            self.deparser.definitions().columns(arg.ty()).and_then(|columns| Some(quote_ident(&columns.get(index)?.0)));
        self.enclosed_if(!matches!(arg, Expr::Field { .. } | Expr::Subscript { .. }), |writer| writer.expr(arg, true));
        self.push(format!(".{}", name.unwrap_or_else(|| format!("f{}", index + 1))));
    }

    fn container(&mut self, array: &'a Expr) {
        self.enclosed_if(!matches!(array, Expr::Column { .. } | Expr::Field { .. }), |writer| writer.expr(array, true));
    }

    fn slice(&mut self, array: &'a Expr, bounds: &'a SliceBounds) {
        self.container(array);
        for (lower, upper) in bounds {
            self.list("[", lower, ":");
            self.list("", upper, "]");
        }
    }
}

pub(super) fn truth_value(value: Option<bool>) -> &'static str {
    match value {
        Some(true) => "TRUE",
        Some(false) => "FALSE",
        None => "UNKNOWN",
    }
}

/// True if the expression is printed as `name(…)`.
pub(super) fn looks_like_function(expr: &Expr) -> bool {
    match expr {
        _ if let Some((form, _)) = functions::sql_json::Form::of(expr) => form.construct.is_query(),
        Expr::Call { function, args, .. } => {
            operator_of(*function, args).is_none() && builtin_name(*function) != "name_subscript"
        }
        Expr::Routine { .. } | Expr::Coalesce { .. } | Expr::NullIf { .. } | Expr::Extreme { .. } => true,
        _ => false,
    }
}

/// `CURRENT_TIMESTAMP`, `CURRENT_USER` and the other functions that are called by a keyword.
fn value_function(expr: &Expr) -> Option<String> {
    let (call, ty) = match expr {
        Expr::Cast { arg, explicit: true, ty, .. } => (&**arg, *ty),
        other => (other, other.ty()),
    };
    let Expr::Call { function, .. } = call else { return None };
    let keyword = match (builtin_name(*function), ty.base()) {
        ("current_timestamp", SqlType::TIMESTAMPTZ) => "CURRENT_TIMESTAMP",
        ("current_timestamp", SqlType::TIMESTAMP) => "LOCALTIMESTAMP",
        ("current_timestamp", SqlType::TIMETZ) => "CURRENT_TIME",
        ("current_timestamp", SqlType::TIME) => "LOCALTIME",
        ("current_timestamp", SqlType::DATE) => "CURRENT_DATE",
        ("current_user", SqlType::NAME) => "CURRENT_USER",
        ("system_user", SqlType::TEXT) => "SYSTEM_USER",
        ("session_user", SqlType::NAME) => "SESSION_USER",
        _ => return None,
    };
    Some(if ty.typmod < 0 { keyword.to_owned() } else { format!("{keyword}({})", ty.typmod) })
}

/// True for an explicit cast that calls a conversion function. PostgreSQL prints such a cast without parentheses around it.
fn is_cast_function(expr: &Expr) -> bool {
    matches!(expr, Expr::Cast { method: types::CastMethod::Function, explicit: true, .. })
}

fn changes_only_collation(arg: &Expr, to: SqlType) -> bool {
    arg.ty().collation != to.collation && arg.ty().oid == to.oid
}

fn is_anonymous_row(expr: &Expr) -> bool {
    matches!(expr, Expr::Row { ty, .. } if !ty.is_composite())
}

fn is_untyped(expr: &Expr) -> bool {
    matches!(expr, Expr::Const { ty, .. } if ty.oid == SqlType::UNKNOWN.oid)
}

/// Empty for a user routine.
fn builtin_name(function: FunctionId) -> &'static str {
    functions::by_id(function).map_or("", |entry| entry.name)
}

/// The operator that a call stands for.
pub(super) fn operator_of(function: FunctionId, args: &[Expr]) -> Option<&'static operators::OperatorEntry> {
    operators::by_function(function).filter(|operator| args.len() == 1 + usize::from(operator.left.is_some()))
}
