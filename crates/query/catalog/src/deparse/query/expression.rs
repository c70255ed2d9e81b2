//! The expressions of a stored query, from their syntax trees.

use syntax::ast::{
    At, Between, Bound, Call, Case, Expr, ExprKind, Frame, FrameExclude, FrameUnit, Like, LikeKind, Name, Subscript,
    TypeName, WindowSpec,
};
use types::{SqlType, operators};

use super::{QueryWriter, dotted};
use crate::deparse::constant::quoted;
use crate::deparse::expression::{Parent, truth_value};
use crate::descriptor::{ArgMode, ColumnUse, Referent, StoredQuery};
use crate::quote::quote_ident;

impl QueryWriter<'_> {
    pub(super) fn expr(&mut self, expr: &Expr) {
        let is_operation = is_operation(&expr.kind);
        if let Some(ty) = self.implicit_cast(expr) {
            if ty == SqlType::UNKNOWN
                && let Some(Referent::Literal(constant)) = self.referent(expr.at)
                && let Some(value) = constant.value()
            {
                return self.push(quoted(&self.deparser.value_text(value, constant.ty())));
            }
            let outer = self.converted.replace(expr.at);
            self.enclosed_if(is_operation || !self.deparser.pretty, |writer| writer.expr(expr));
            self.converted = outer;
            return self.push(format!("::{}", self.deparser.type_name(ty)));
        }
        stacker::maybe_grow(64 << 10, 1 << 20, || {
            self.enclosed_if(is_operation && !self.deparser.pretty, |writer| {
                if is_operation { writer.operation(expr) } else { writer.primary(expr) }
            });
        });
    }

    /// The type to which the binder converted an operand, unless that cast is printed already.
    fn implicit_cast(&self, operand: &Expr) -> Option<SqlType> {
        match self.referent(StoredQuery::cast_position(operand.at)) {
            Some(Referent::Type(ty)) if self.converted != Some(operand.at) => Some(SqlType::from(*ty)),
            _ => None,
        }
    }

    fn operand(&mut self, expr: &Expr, parent: Parent<'_>) {
        let is_simple = match &expr.kind {
            _ if self.implicit_cast(expr).is_some() => true,
            ExprKind::Binary(binary) => parent.admits_operator(&self.operator(&binary.operator.symbol, expr.at)),
            ExprKind::And(_) | ExprKind::Not(_) | ExprKind::Between(_) => matches!(parent, Parent::And | Parent::Or),
            ExprKind::Or(_) => parent == Parent::Or,
            ExprKind::InList { .. }
            | ExprKind::AnyArray { .. }
            | ExprKind::InQuery { .. }
            | ExprKind::AnyQuery { .. } => false,
            other => !is_operation(other) || parent.is_boolean(),
        };
        self.enclosed_if(self.deparser.pretty && !is_simple, |writer| writer.expr(expr));
    }

    pub(super) fn list<'e>(&mut self, open: &str, list: impl IntoIterator<Item = &'e Expr>, close: &str) {
        self.push(open);
        self.separated(list, ", ", Self::expr);
        self.push(close);
    }

    // ---- operations ----

    fn operation(&mut self, expr: &Expr) {
        let not = |negated: bool| if negated { "NOT " } else { "" };
        let quantifier = |all: bool| if all { "ALL" } else { "ANY" };
        match &expr.kind {
            ExprKind::Prefix(operator, arg) => {
                self.push(self.operator(&operator.symbol, expr.at) + " ");
                self.operand(arg, Parent::Other);
            }
            ExprKind::Binary(binary) => {
                self.binary(&binary.left, &self.operator(&binary.operator.symbol, expr.at), &binary.right)
            }
            ExprKind::And(list) => self.separated(list, " AND ", |writer, arg| writer.operand(arg, Parent::And)),
            ExprKind::Or(list) => self.separated(list, " OR ", |writer, arg| writer.operand(arg, Parent::Or)),
            ExprKind::Not(arg) => {
                self.push("NOT ");
                self.operand(arg, Parent::Not);
            }
            ExprKind::IsNull { arg, negated } => self.postfix(arg, &format!(" IS {}NULL", not(*negated))),
            ExprKind::IsBool { arg, value, negated } => {
                self.postfix(arg, &format!(" IS {}{}", not(*negated), truth_value(*value)))
            }
            ExprKind::IsDistinct { left, right, negated } => {
                self.binary(left, &format!("IS {}DISTINCT FROM", not(*negated)), right)
            }
            ExprKind::Between(between) => self.between(between, expr.at),
            ExprKind::Like(like) => self.like(like, expr.at),
            ExprKind::InList { arg, list, negated } => self.in_list(arg, list, *negated, expr.at),
            ExprKind::InQuery { arg, query, negated } => {
                self.push(not(*negated));
                self.enclosed_if(*negated, |writer| {
                    let equals = writer.operator("=", expr.at);
                    writer.postfix(arg, &if equals == "=" { " IN ".to_owned() } else { format!(" {equals} ANY ") });
                    writer.subquery(query);
                });
            }
            ExprKind::AnyArray { left, operator, array, all } => {
                self.postfix(left, &format!(" {} {} ", self.operator(&operator.symbol, expr.at), quantifier(*all)));
                self.list("(", [&**array], ")");
            }
            ExprKind::AnyQuery { left, operator, query, all } => {
                self.postfix(left, &format!(" {} {} ", self.operator(&operator.symbol, expr.at), quantifier(*all)));
                self.subquery(query);
            }
            ExprKind::Collate(arg, _) if self.is_uncollatable_literal(arg) => self.expr(arg),
            ExprKind::Collate(arg, names) => self.postfix(arg, &format!(" COLLATE {}", self.collation(names))),
            _ => self.primary(expr),
        }
    }

    fn postfix(&mut self, arg: &Expr, text: &str) {
        self.operand(arg, Parent::Other);
        self.push(text);
    }

    fn binary(&mut self, left: &Expr, symbol: &str, right: &Expr) {
        self.operand(left, Parent::Operator { symbol, is_left: true });
        self.push(format!(" {symbol} "));
        self.operand(right, Parent::Operator { symbol, is_left: false });
    }

    /// The operator `symbol` of the construct at `at`. BETWEEN has one binding for both of its operators.
    pub(super) fn operator(&self, symbol: &str, at: At) -> String {
        let bound = match self.referent(at) {
            Some(Referent::Operator(oid)) => self.deparser.symbol_beside(*oid, symbol),
            _ => None,
        };
        bound.unwrap_or_else(|| symbol.to_owned())
    }

    /// Whether the search path does not find the operator of the construct at `at`, so that keywords would mean another one.
    fn hides_operator(&self, at: At) -> bool {
        self.operator("=", at) != "="
    }

    /// Compares `arg` with each of the operands by its operator, within parentheses.
    fn comparisons<'e>(
        &mut self,
        arg: &Expr,
        others: impl IntoIterator<Item = (&'e str, &'e Expr)>,
        junction: &str,
        at: At,
    ) {
        self.push("(");
        self.separated(others, junction, |writer, (symbol, other)| {
            writer.binary(arg, &writer.operator(symbol, at), other);
        });
        self.push(")");
    }

    fn between(&mut self, between: &Between, at: At) {
        let Between { arg, low, high, negated, symmetric } = between;
        if *negated || *symmetric || !matches!(arg.kind, ExprKind::Column(_)) {
            if self.hides_operator(at) {
                self.push_if(*negated, "NOT ");
                let limits = [(low, high), (high, low)].into_iter().take(1 + usize::from(*symmetric));
                return self.enclosed_if(*symmetric, |writer| {
                    writer.separated(limits, " OR ", |writer, (low, high)| {
                        writer.comparisons(arg, [(">=", low), ("<=", high)], " AND ", at);
                    });
                });
            }
            self.postfix(arg, if *negated { " NOT BETWEEN " } else { " BETWEEN " });
            self.push_if(*symmetric, "SYMMETRIC ");
            return self.binary(low, "AND", high);
        }
        self.separated([(">=", low), ("<=", high)], " AND ", |writer, (symbol, limit)| {
            writer
                .enclosed_if(!writer.deparser.pretty, |writer| writer.binary(arg, &writer.operator(symbol, at), limit));
        });
    }

    fn like(&mut self, like: &Like, at: At) {
        let (keywords, symbol) = match like.kind {
            LikeKind::Like => ("LIKE", Some("~~")),
            LikeKind::ILike => ("ILIKE", Some("~~*")),
            LikeKind::SimilarTo => ("SIMILAR TO", None),
        };
        if (symbol.is_none() || like.escape.is_some()) && self.hides_operator(at) {
            let operator = format!("{}{}", if like.negated { "!" } else { "" }, symbol.unwrap_or("~"));
            self.postfix(&like.arg, &format!(" {} ", self.operator(&operator, at)));
            let function = if symbol.is_some() { "like_escape(" } else { "similar_to_escape(" };
            return self.list(function, std::iter::once(&like.pattern).chain(&like.escape), ")");
        }
        let infix = match symbol.filter(|_| like.escape.is_none()) {
            Some(symbol) => self.operator(&format!("{}{symbol}", if like.negated { "!" } else { "" }), at),
            None => format!("{}{keywords}", if like.negated { "NOT " } else { "" }),
        };
        self.binary(&like.arg, &infix, &like.pattern);
        if let Some(escape) = &like.escape {
            self.push(" ESCAPE ");
            self.operand(escape, Parent::Other);
        }
    }

    /// PostgreSQL turns a list of constants into an array, unless they are arrays themselves.
    fn in_list(&mut self, arg: &Expr, list: &[Expr], negated: bool, at: At) {
        let is_typed = |item: &Expr| match item.kind {
            ExprKind::Text(_) => match self.referent(item.at) {
                Some(Referent::Literal(constant)) => constant.ty().element().is_none(),
                other => other.is_some(),
            },
            _ => matches!(item.kind, ExprKind::Number(_)),
        };
        if list.len() > 1 && list.iter().all(is_typed) {
            let (symbol, quantifier) = if negated { ("<>", "ALL") } else { ("=", "ANY") };
            let own = self.operator_of_literal(symbol, &list[0]).filter(|_| !self.hides_operator(at));
            let operator = own.unwrap_or_else(|| self.operator(symbol, at));
            self.postfix(arg, &format!(" {operator} {quantifier} "));
            return self.list("(ARRAY[", list, "])");
        }
        if self.hides_operator(at) && !matches!(arg.kind, ExprKind::Row(_)) {
            let (symbol, junction) = if negated { ("<>", " AND ") } else { ("=", " OR ") };
            return self.comparisons(arg, list.iter().map(|item| (symbol, item)), junction, at);
        }
        self.postfix(arg, if negated { " NOT IN " } else { " IN " });
        self.list("(", list, ")");
    }

    /// Whether a literal got a type without collations. It is printed with that type, which COLLATE cannot follow.
    fn is_uncollatable_literal(&self, mut expr: &Expr) -> bool {
        while let ExprKind::Collate(arg, _) = &expr.kind {
            expr = arg;
        }
        matches!(expr.kind, ExprKind::Text(_))
            && matches!(self.referent(expr.at), Some(Referent::Literal(constant)) if !constant.ty().is_collatable())
    }

    /// The built-in operator between two values of a literal's type. That of an extension may need its schema.
    fn operator_of_literal(&self, symbol: &str, literal: &Expr) -> Option<String> {
        let Referent::Literal(constant) = self.referent(literal.at)? else { return None };
        let ty = constant.ty().oid;
        let found = operators::by_name(symbol).iter().find(|entry| (entry.left, entry.right) == (Some(ty), ty))?;
        self.deparser.operator_symbol(found.oid)
    }

    // ---- primary expressions ----

    fn primary(&mut self, expr: &Expr) {
        if let Some(fields) = self.former_fields(expr) {
            return self.separated(&fields, ", ", |writer, field| writer.push(&field.text));
        }
        match &expr.kind {
            ExprKind::Null | ExprKind::Text(_) => self.push(self.literal(expr, true)),
            ExprKind::Bool(value) => self.push(value.to_string()),
            ExprKind::Number(digits) => self.push(number(digits)),
            ExprKind::Bits(bits) => self.push(format!("{}'{}'", bits[..1].to_uppercase(), &bits[1..])),
            ExprKind::Param(number) => self.push(format!("${number}")),
            ExprKind::Column(names) => self.column(expr, names),
            // Within ROW and VALUES, a star stands for the columns that it had.
            ExprKind::Star(_) | ExprKind::FieldStar(_)
                if let Some(Referent::Star(columns)) = self.referent(expr.at)
                    && !columns.is_empty() =>
            {
                self.separated(columns, ", ", Self::qualified_column);
            }
            ExprKind::Star(_) if let Some(row) = self.former_whole_row(expr.at) => self.push(row),
            ExprKind::Star(names) => {
                let range = self.range_name(names, expr.at);
                self.push(if range.is_empty() { "*".to_owned() } else { range + ".*" });
            }
            ExprKind::Field(arg, name) if let Some(function) = self.called_as_field(name) => {
                self.list(&format!("{function}("), [&**arg], ")");
            }
            // `(t).a` is a column.
            ExprKind::Field(arg, name)
                if matches!(arg.kind, ExprKind::Column(_) | ExprKind::Star(_))
                    && !self.is_plain_column(arg)
                    && let Some(Referent::Column(column)) = self.referent(arg.start())
                    && column.name == name.text =>
            {
                self.qualified_column(column);
            }
            ExprKind::Field(arg, name) => self.list("(", [&**arg], &format!(").{}", self.field_name(name))),
            ExprKind::FieldStar(arg) => self.list("(", [&**arg], ").*"),
            ExprKind::Subscript(arg, subscripts) => {
                self.enclosed_if(!matches!(arg.kind, ExprKind::Column(_)), |writer| writer.expr(arg));
                subscripts.iter().for_each(|subscript| self.subscript(subscript));
            }
            ExprKind::Exists(query) => self.enclosed_if(true, |writer| {
                writer.push("EXISTS ");
                writer.subquery(query);
            }),
            ExprKind::Subquery(query) => self.subquery(query),
            ExprKind::ArrayQuery(query) => {
                self.push("ARRAY");
                self.subquery(query);
            }
            ExprKind::Case(case) => self.case(case),
            ExprKind::Cast(arg, ty) => self.cast(arg, ty),
            ExprKind::Call(call) => self.call(call, expr.at),
            ExprKind::Special(value, precision) => {
                self.push(
                    value.name().to_uppercase() + &precision.map(|digits| format!("({digits})")).unwrap_or_default(),
                );
            }
            ExprKind::Coalesce(args) => self.list("COALESCE(", args, ")"),
            ExprKind::NullIf(args) => self.list("NULLIF(", [&args.0, &args.1], ")"),
            ExprKind::Greatest(args) => self.list("GREATEST(", args, ")"),
            ExprKind::Least(args) => self.list("LEAST(", args, ")"),
            ExprKind::Row(fields) => self.row(fields, expr.at),
            ExprKind::Array(elements) => self.list("ARRAY[", elements, "]"),
            ExprKind::Grouping(args) => self.list("GROUPING(", args, ")"),
            ExprKind::Default => self.push("DEFAULT"),
            ExprKind::CurrentOf(cursor) => self.push(format!("CURRENT OF {}", quote_ident(&cursor.text))),
            _ => self.operation(expr),
        }
    }

    /// A string or NULL. `labelled` appends the type that it was bound to. The operand of BETWEEN or IN may be read as a
    /// different type for each comparison, and is then printed as it was written.
    pub(super) fn literal(&self, expr: &Expr, labelled: bool) -> String {
        let bound = match (self.referent(expr.at), self.referent(StoredQuery::second_position(expr.at))) {
            (Some(Referent::Literal(first)), Some(Referent::Literal(second))) if first.ty().oid != second.ty().oid => {
                None
            }
            (Some(Referent::Literal(constant)), _) => constant.value().map(|value| (value, constant.ty())),
            _ => None,
        };
        match (bound, &expr.kind) {
            (Some((value, ty)), _) if labelled => self.deparser.constant(value, ty),
            (Some((value, ty)), _) => self.deparser.literal(value, ty),
            (None, ExprKind::Text(text)) => quoted(text),
            (None, _) => "NULL".to_owned(),
        }
    }

    /// A constant where the grammar allows no `::`.
    pub(super) fn prefix_constant(&mut self, expr: &Expr) {
        match &expr.kind {
            ExprKind::Text(text) => self.push(quoted(text)),
            ExprKind::Cast(arg, ty) if let ExprKind::Text(text) = &arg.kind => {
                self.push(format!("{} {}", self.type_name(ty), quoted(text)))
            }
            _ => self.expr(expr),
        }
    }

    /// False if the reference goes on with the fields of a composite column.
    pub(super) fn is_plain_column(&self, expr: &Expr) -> bool {
        match (&expr.kind, self.referent(expr.at)) {
            (ExprKind::Column(names), Some(Referent::Column(column))) => {
                names.last().is_some_and(|last| last.text == column.name)
            }
            _ => false,
        }
    }

    fn column(&mut self, expr: &Expr, names: &[Name]) {
        match (self.referent(expr.at), names) {
            (Some(Referent::Column(column)), _) if self.is_plain_column(expr) => {
                let text = self.column_text(column, names.len() > 1);
                self.column_value(&text, expr.at);
            }
            (_, [name]) if let Some(number) = self.hidden_argument(name) => self.push(format!("${number}")),
            // A whole row, or an argument of a function.
            (_, [_]) => {
                let row = self.former_whole_row(expr.at).unwrap_or_else(|| self.whole_row(names, expr.at));
                self.push(row);
            }
            (_, [row @ .., name]) if let Some(function) = self.called_as_field(name) => {
                let row = self.former_whole_row(expr.at).unwrap_or_else(|| self.whole_row(row, expr.at));
                self.push(format!("{function}({row})"));
            }
            // A field of a function's argument.
            (_, [first, others @ .., field]) => {
                let first = self.argument_or_routine(first);
                self.push(quote_ident(&first) + ".");
                others.iter().for_each(|name| self.push(quote_ident(&name.text) + "."));
                self.push(self.field_name(field));
                self.naming.unqualified.insert(first);
            }
            (_, []) => {}
        }
    }

    /// The number of the argument with this name, if a column could take its place.
    fn hidden_argument(&self, written: &Name) -> Option<usize> {
        let routine = self.deparser.catalog.routine(self.deparser.body_of?)?;
        let position = routine.inputs().position(|it| it.name.as_ref() == Some(&written.text))?;
        self.naming.may_hide_argument(&written.text).then_some(position + 1)
    }

    /// The first part of a dotted name in a routine's body. Unless it is an argument, it is the routine's name of that time.
    fn argument_or_routine(&self, written: &Name) -> String {
        let routine = self.deparser.body_of.and_then(|oid| self.deparser.catalog.routine(oid));
        let named =
            routine.filter(|routine| routine.parameters.iter().all(|it| it.name.as_ref() != Some(&written.text)));
        named.map_or(&written.text, |routine| &routine.name).clone()
    }

    fn qualified_column(&mut self, column: &ColumnUse) {
        let text = self.column_text(column, true);
        self.push(text);
    }

    /// A column with its qualifier. One that had none stays so if an inner FROM item may hide the qualifier.
    pub(super) fn column_text(&mut self, column: &ColumnUse, was_qualified: bool) -> String {
        let mut namesakes = self.ranges.iter().rev().filter(|(name, _)| Some(name) == column.qualifier.as_ref());
        let is_innermost =
            namesakes.next().is_none_or(|(_, relation)| relation.is_some() && *relation == column.relation);
        let may_be_hidden = !was_qualified && !is_innermost && namesakes.next().is_some();
        self.naming.matches_columns |= may_be_hidden;
        if was_qualified && !is_innermost && column.relation.is_some() {
            let range = column.qualifier.clone().map(|name| (name, column.relation));
            self.naming.ambiguous.extend(range.filter(|range| self.ranges.contains(range)));
        }
        let is_implied = self.has_implicit_range && self.ranges.len() == 1;
        let qualifier = column
            .qualifier
            .as_ref()
            .filter(|_| !may_be_hidden && !is_implied)
            .map(|range| quote_ident(&self.naming.range(range, column.relation)) + ".");
        qualifier.unwrap_or_default() + &quote_ident(&self.column_name(column))
    }

    /// The printed name of a column, without a qualifier or quotes.
    pub(super) fn column_name(&self, column: &ColumnUse) -> String {
        let mut items = self.ranges.iter().skip(usize::from(self.has_implicit_range));
        let is_in_from =
            items.any(|(name, relation)| Some(name) == column.qualifier.as_ref() && *relation == column.relation);
        self.naming.column(column.relation, &column.name, is_in_from)
    }

    /// The current name of the function that `value.name` calls.
    fn called_as_field(&self, name: &Name) -> Option<String> {
        let Referent::Routine(oid) = self.referent(name.at)? else { return None };
        self.deparser.function_name(*oid)
    }

    pub(super) fn field_name(&self, written: &Name) -> String {
        let current = match self.referent(written.at) {
            Some(Referent::Field { relation, column }) => {
                self.deparser.catalog.table(*relation).and_then(|table| table.column(*column))
            }
            _ => None,
        };
        quote_ident(current.map_or(&written.text, |column| &column.name))
    }

    pub(super) fn subscript(&mut self, subscript: &Subscript) {
        match subscript {
            Subscript::Index(index) => self.list("[", [index], "]"),
            Subscript::Slice(lower, upper) => {
                self.list("[", lower, ":");
                self.list("", upper, "]");
            }
        }
    }

    fn case(&mut self, case: &Case) {
        self.line(0, "CASE");
        self.list(if case.operand.is_some() { " " } else { "" }, &case.operand, "");
        self.indented(4, |writer| {
            for (when, then) in &case.whens {
                writer.line(0, "WHEN ");
                writer.expr(when);
                writer.list(" THEN ", [then], "");
            }
            if let Some(otherwise) = &case.otherwise {
                writer.line(0, "ELSE ");
                writer.expr(otherwise);
            }
        });
        self.line(0, "END");
    }

    fn cast(&mut self, arg: &Expr, ty: &TypeName) {
        match &arg.kind {
            ExprKind::Row(fields) => self.row(fields, arg.at),
            ExprKind::Null | ExprKind::Text(_) => self.push(self.literal(arg, false)),
            ExprKind::Array(_) | ExprKind::Star(_) => self.expr(arg),
            ExprKind::Number(digits)
                if digits.contains('.') && ty.names.last().is_some_and(|name| name.text == "numeric") =>
            {
                self.expr(arg)
            }
            _ => self.enclosed_if(!self.deparser.pretty, |writer| writer.operand(arg, Parent::Other)),
        }
        self.push(format!("::{}", self.type_name(ty)));
    }

    pub(super) fn type_name(&self, written: &TypeName) -> String {
        let brackets = if written.dimensions > 0 { "[]" } else { "" };
        let Some(Referent::Type(oid)) = self.referent(written.at) else { return dotted(&written.names) + brackets };
        let words = written.modifier_words().filter(|words| !words.is_empty());
        let typmod = words.and_then(|words| types::typmod_of_words(*oid, &words).ok()).unwrap_or(-1);
        self.deparser.type_name(SqlType::from(*oid).with_typmod(typmod)) + brackets
    }

    pub(super) fn collation(&self, names: &[Name]) -> String {
        let bound = match names.first().and_then(|first| self.referent(first.at)) {
            Some(Referent::Collation(oid)) => self.deparser.collation_name(*oid),
            _ => None,
        };
        bound.unwrap_or_else(|| dotted(names))
    }

    // ---- calls ----

    fn call(&mut self, call: &Call, at: At) {
        let written = call.name.last().map_or("", Name::as_str);
        match (written, &call.args[..], self.referent(at)) {
            (_, [row], Some(Referent::Field { .. })) => {
                self.list("(", [row], &format!(").{}", self.field_name(&call.name[0])))
            }
            ("extract", [Expr { kind: ExprKind::Text(field), .. }, source], _)
                if call.sql_syntax && field.chars().all(char::is_alphabetic) =>
            {
                self.list(&format!("EXTRACT({field} FROM "), [source], ")");
            }
            ("timezone", [value], _) if call.sql_syntax => {
                self.enclosed_if(true, |writer| writer.postfix(value, " AT LOCAL"))
            }
            ("timezone", [zone, value], _) if call.sql_syntax => {
                self.enclosed_if(true, |writer| writer.binary(value, "AT TIME ZONE", zone))
            }
            ("btrim" | "ltrim" | "rtrim", [text, characters @ ..], _) if call.sql_syntax && characters.len() < 2 => {
                self.push(match written {
                    "ltrim" => "TRIM(LEADING",
                    "rtrim" => "TRIM(TRAILING",
                    _ => "TRIM(BOTH",
                });
                self.list(if characters.is_empty() { "" } else { " " }, characters, "");
                self.list(" FROM ", [text], ")");
            }
            ("substring", [text, start, length @ ..], _) if call.sql_syntax && length.len() < 2 => {
                self.list("SUBSTRING(", [text], " FROM ");
                self.expr(start);
                self.list(if length.is_empty() { "" } else { " FOR " }, length, ")");
            }
            ("position", [text, part], _) if call.sql_syntax => {
                self.list("POSITION((", [part], ") IN (");
                self.list("", [text], "))");
            }
            (_, args, Some(Referent::Type(ty))) if let Some(name) = self.deparser.constructor_name(*ty) => {
                let variadic = if call.variadic && args.len() == 1 { "VARIADIC " } else { "" };
                self.list(&format!("{name}({variadic}"), args, ")")
            }
            (_, [arg], Some(Referent::Type(ty))) => {
                self.list("(", [arg], &format!(")::{}", self.deparser.type_name((*ty).into())))
            }
            (_, _, referent) => {
                let bound = match referent {
                    Some(Referent::Routine(oid)) => self.deparser.function_name(*oid),
                    _ => None,
                };
                match call.json.as_ref().filter(|_| referent.is_none()) {
                    Some(clauses) => self.json(call, clauses),
                    None => {
                        self.push(bound.unwrap_or_else(|| quote_ident(written)));
                        self.arguments(call, self.collected_from(call, referent));
                    }
                }
                call.filter.iter().for_each(|filter| self.list(" FILTER (WHERE ", [filter], ")"));
                if let Some(window) = &call.over {
                    self.push(" OVER ");
                    self.window(window);
                }
            }
        }
    }

    /// The first of the single arguments for the VARIADIC parameter of a user's function. They are printed as an array, because
    /// they could otherwise mean an overload that was created later.
    fn collected_from(&self, call: &Call, referent: Option<&Referent>) -> Option<usize> {
        let Referent::Routine(oid) = referent? else { return None };
        let (position, last) = self.deparser.catalog.routine(*oid)?.inputs().enumerate().last()?;
        let is_collected = last.mode == ArgMode::Variadic && last.ty != SqlType::ANY.oid && position < call.args.len();
        // The sort keys of DISTINCT must be spelled like the arguments.
        let is_plain = !call.variadic && !call.distinct && !call.within_group && call.arg_names.is_empty();
        (is_collected && is_plain).then_some(position)
    }

    fn arguments(&mut self, call: &Call, collected_from: Option<usize>) {
        self.push(if call.distinct { "(DISTINCT " } else { "(" });
        self.push_if(call.star, "*");
        let positional = call.args.len() - call.arg_names.len();
        self.separated(call.args.iter().enumerate(), ", ", |writer, (position, arg)| {
            writer.push_if(call.variadic && position + 1 == call.args.len(), "VARIADIC ");
            writer.push_if(collected_from == Some(position), "VARIADIC ARRAY[");
            let name = position.checked_sub(positional).map(|named| &call.arg_names[named]);
            name.into_iter().for_each(|name| writer.push(format!("{} => ", quote_ident(&name.text))));
            writer.expr(arg);
        });
        self.push_if(collected_from.is_some(), "]");
        if !call.order_by.is_empty() {
            self.push(if call.within_group { ") WITHIN GROUP (ORDER BY " } else { " ORDER BY " });
            self.order_by(&call.order_by, &[]);
        }
        self.push(")");
    }

    pub(super) fn window(&mut self, window: &WindowSpec) {
        let mut parts: Vec<String> = window.base.iter().map(|base| quote_ident(&base.text)).collect();
        if !window.partition_by.is_empty() {
            parts.push(self.captured(|writer| writer.list("PARTITION BY ", &window.partition_by, "")));
        }
        if !window.order_by.is_empty() {
            parts.push("ORDER BY ".to_owned() + &self.captured(|writer| writer.order_by(&window.order_by, &[])));
        }
        parts.extend(window.frame.as_ref().map(|frame| self.captured(|writer| writer.frame(frame))));
        self.enclosed_if(!window.is_reference, |writer| writer.push(parts.join(" ")));
    }

    fn frame(&mut self, frame: &Frame) {
        self.push(match frame.unit {
            FrameUnit::Rows => "ROWS ",
            FrameUnit::Range => "RANGE ",
            FrameUnit::Groups => "GROUPS ",
        });
        self.push_if(frame.end.is_some(), "BETWEEN ");
        self.separated([&frame.start].into_iter().chain(&frame.end), " AND ", |writer, bound| match bound {
            Bound::UnboundedPreceding => writer.push("UNBOUNDED PRECEDING"),
            Bound::Preceding(offset) => writer.postfix(offset, " PRECEDING"),
            Bound::CurrentRow => writer.push("CURRENT ROW"),
            Bound::Following(offset) => writer.postfix(offset, " FOLLOWING"),
            Bound::UnboundedFollowing => writer.push("UNBOUNDED FOLLOWING"),
        });
        self.push(match frame.exclude {
            FrameExclude::NoOthers => "",
            FrameExclude::CurrentRow => " EXCLUDE CURRENT ROW",
            FrameExclude::Group => " EXCLUDE GROUP",
            FrameExclude::Ties => " EXCLUDE TIES",
        });
    }
}

/// True for an expression with an operator or keyword at its top, which needs parentheses as an operand.
fn is_operation(kind: &ExprKind) -> bool {
    use ExprKind::*;
    matches!(
        kind,
        Prefix(..)
            | Binary(_)
            | And(_)
            | Or(_)
            | Not(_)
            | IsNull { .. }
            | IsBool { .. }
            | IsDistinct { .. }
            | Between(_)
            | Like(_)
            | InList { .. }
            | InQuery { .. }
            | AnyArray { .. }
            | AnyQuery { .. }
            | Collate(..)
    )
}

/// A negative number is quoted, so that its sign is not taken for an operator.
fn number(digits: &str) -> String {
    let ty = match digits.parse::<i64>() {
        _ if !digits.starts_with('-') => return digits.to_owned(),
        Ok(value) if i32::try_from(value).is_ok() => "integer",
        Ok(_) => "bigint",
        Err(_) => "numeric",
    };
    format!("'{digits}'::{ty}")
}
