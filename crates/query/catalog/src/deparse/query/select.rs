//! SELECT, VALUES, set operations and WITH.

use std::collections::BTreeMap;

use syntax::ast::{
    self, Cte, Direction, Distinctness, ExprKind, GroupItem, LockWait, OrderItem, Query, QueryBody, Select, SetKind,
    Target, column_name,
};
use types::operators;

use super::naming::{NameCounts, columns_differ};
use super::{LEVEL, QueryWriter, dotted, name_list};
use crate::descriptor::{ColumnUse, Referent, StoredQuery};
use crate::quote::quote_ident;

/// An entry of a select list.
pub(super) struct Output {
    pub text: String,
    /// The name by which ORDER BY and GROUP BY refer to it, if it is known.
    name: Option<String>,
    /// The name that `text` has without an alias, if it is a column.
    column: Option<String>,
    /// A sort or group key must refer to it by its position.
    needs_position: bool,
}

impl QueryWriter<'_> {
    /// Returns the output columns, or none if they are not known.
    pub(super) fn query(&mut self, query: &Query, columns: &[&str]) -> Vec<Output> {
        stacker::maybe_grow(64 << 10, 1 << 20, || {
            let (indent, ranges) = (self.indent, self.ranges.len());
            let hides_added_columns = std::mem::take(&mut self.hides_added_columns);
            self.with(query.with.as_ref());
            let outputs = self.body(&query.body, columns);
            self.tail(query, &outputs);
            (self.indent, self.hides_added_columns) = (indent, hides_added_columns);
            self.ranges.truncate(ranges);
            outputs
        })
    }

    /// A query within an expression.
    pub(super) fn subquery(&mut self, query: &Query) {
        self.with_visible_names(false, |writer| writer.parenthesized_query(query));
    }

    pub(super) fn parenthesized_query(&mut self, query: &Query) {
        self.enclosed_if(true, |writer| drop(writer.query(query, &[])));
    }

    pub(super) fn with(&mut self, with: Option<&ast::With>) {
        let Some(with) = with else { return };
        with.ctes.iter().for_each(|cte| self.naming.add_cte(&cte.name.text));
        self.push(if with.recursive { " WITH RECURSIVE " } else { " WITH " });
        self.indented(LEVEL, |writer| writer.separated(&with.ctes, ", ", Self::cte));
        self.line(0, "");
    }

    fn cte(&mut self, cte: &Cte) {
        self.push(quote_ident(&cte.name.text));
        self.push_if(!cte.columns.is_empty(), &format!("({})", name_list(&cte.columns)));
        self.push(match cte.materialized {
            None => " AS (",
            Some(true) => " AS MATERIALIZED (",
            Some(false) => " AS NOT MATERIALIZED (",
        });
        self.line(0, "");
        self.with_visible_names(true, |writer| writer.statement(&cte.statement));
        self.line(0, ")");
        if let Some(search) = &cte.search {
            let order = if search.breadth_first { "BREADTH" } else { "DEPTH" };
            self.push(format!(
                " SEARCH {order} FIRST BY {} SET {}",
                name_list(&search.columns),
                quote_ident(&search.sequence_column.text)
            ));
        }
        if let Some(cycle) = &cte.cycle {
            self.push(format!(" CYCLE {} SET {}", name_list(&cycle.columns), quote_ident(&cycle.mark_column.text)));
            if !matches!(
                (&cycle.mark_value.kind, &cycle.mark_default.kind),
                (ExprKind::Bool(true), ExprKind::Bool(false))
            ) {
                self.push(" TO ");
                self.prefix_constant(&cycle.mark_value);
                self.push(" DEFAULT ");
                self.prefix_constant(&cycle.mark_default);
            }
            self.push(format!(" USING {}", quote_ident(&cycle.path_column.text)));
        }
    }

    /// Leaves the indentation as the clauses that follow need it.
    fn body(&mut self, body: &QueryBody, columns: &[&str]) -> Vec<Output> {
        let by_position =
            |outputs: Vec<Output>| outputs.into_iter().map(|it| Output { needs_position: true, ..it }).collect();
        match body {
            QueryBody::Select(select) => self.select(select, columns),
            QueryBody::Values(rows) => {
                self.indent += LEVEL;
                self.push(" VALUES ");
                self.separated(rows, ", ", |writer, row| {
                    writer.enclosed_if(true, |writer| writer.separated(row, ",", Self::expr))
                });
                Vec::new()
            }
            QueryBody::SetOperation { kind, all, left, right, .. } => {
                let is_same = matches!(&left.body, QueryBody::SetOperation { kind: inner, all: inner_all, .. } if (inner, inner_all) == (kind, all));
                let outputs = self.set_operand(left, columns, is_same);
                self.line(
                    0,
                    match kind {
                        SetKind::Union => "UNION ",
                        SetKind::Intersect => "INTERSECT ",
                        SetKind::Except => "EXCEPT ",
                    },
                );
                self.push_if(*all, "ALL ");
                self.line(0, "");
                self.with_visible_names(false, |writer| drop(writer.set_operand(right, columns, false)));
                by_position(outputs)
            }
            QueryBody::Nested(query) => {
                let mut outputs = Vec::new();
                self.enclosed_if(true, |writer| outputs = writer.query(query, columns));
                by_position(outputs)
            }
        }
    }

    /// `continues` is true if the operand is the same set operation, which needs no parentheses on the left.
    fn set_operand(&mut self, query: &Query, columns: &[&str], continues: bool) -> Vec<Output> {
        let has_clauses = query.with.is_some()
            || !query.order_by.is_empty()
            || query.limit.is_some()
            || query.offset.is_some()
            || !query.locking.is_empty();
        let is_operation = matches!(query.body, QueryBody::SetOperation { .. });
        let mut outputs = Vec::new();
        self.enclosed_if(has_clauses || is_operation && !continues, |writer| outputs = writer.query(query, columns));
        outputs
    }

    fn select(&mut self, select: &Select, columns: &[&str]) -> Vec<Output> {
        self.indent += LEVEL;
        self.push(" SELECT");
        self.enter_all(&select.from);
        let outputs = self.outputs(&select.targets);
        let known =
            if select.targets.iter().all(|target| self.has_known_outputs(&target.expr)) { outputs.len() } else { 0 };
        match &select.distinct {
            Distinctness::All => {}
            Distinctness::Distinct => self.push(" DISTINCT"),
            Distinctness::On(keys) => {
                self.push(" DISTINCT ON (");
                self.separated(keys, ", ", |writer, key| writer.key(key, &outputs[..known]));
                self.push(")");
            }
        }
        self.select_list(&outputs, if known == columns.len() { columns } else { &[] });
        self.table_list(" FROM ", &select.from);
        self.condition(1, " WHERE ", select.filter.as_ref());
        if !select.group_by.is_empty() {
            self.clause(1, if select.group_distinct { " GROUP BY DISTINCT " } else { " GROUP BY " });
            self.separated(&select.group_by, ", ", |writer, item| writer.group_item(item, &outputs[..known]));
        }
        self.condition(0, " HAVING ", select.having.as_ref());
        if !select.windows.is_empty() {
            self.clause(1, " WINDOW ");
            self.separated(&select.windows, ", ", |writer, (name, window)| {
                writer.push(format!("{} AS ", quote_ident(&name.text)));
                writer.window(window);
            });
        }
        outputs.into_iter().take(known).collect()
    }

    pub(super) fn condition(&mut self, offset: isize, keyword: &str, condition: Option<&ast::Expr>) {
        if let Some(condition) = condition {
            self.clause(offset, keyword);
            self.expr(condition);
        }
    }

    /// The fields that `(row).*` or `argument.*` stood for, if the row's type has changed since.
    pub(super) fn former_fields(&mut self, star: &ast::Expr) -> Option<Vec<Output>> {
        let (table, bound) = self.expansion(expanded_row(star)?.at)?;
        if columns_differ(table, bound) { self.expanded_fields(star) } else { None }
    }

    /// The fields that `(row).*` or `argument.*` stood for.
    pub(super) fn expanded_fields(&mut self, star: &ast::Expr) -> Option<Vec<Output>> {
        let row = expanded_row(star)?;
        let (table, bound) = self.expansion(row.at)?;
        let row = match &row.kind {
            ExprKind::Star(names) => dotted(names),
            _ => self.captured(|writer| writer.expr(row)),
        };
        let fields = bound.columns.iter().map(|(id, then)| {
            let now = table.column(*id).map_or(then, |column| &column.name);
            let text = format!("({row}).{}", quote_ident(now));
            Output { text, name: Some(then.clone()), column: Some(now.clone()), needs_position: false }
        });
        Some(fields.collect())
    }

    /// False for the `(row).*` of a `record`, whose fields are not stored. The positions of the outputs are then unknown.
    fn has_known_outputs(&self, target: &ast::Expr) -> bool {
        let ExprKind::FieldStar(row) = &target.kind else { return true };
        self.expansion(row.at).is_some() || matches!(self.referent(target.at), Some(Referent::Star(_)))
    }

    pub(super) fn outputs(&mut self, targets: &[Target]) -> Vec<Output> {
        let mut outputs = Vec::new();
        for Target { expr, alias } in targets {
            let alias = alias.as_ref().map(|alias| alias.text.clone());
            let fields = match expr.kind {
                ExprKind::FieldStar(_) => self.expanded_fields(expr),
                _ => self.former_fields(expr),
            };
            if let Some(fields) = fields {
                outputs.extend(fields);
                continue;
            }
            match (&expr.kind, self.referent(expr.at)) {
                (ExprKind::Star(_) | ExprKind::FieldStar(_), Some(Referent::Star(columns))) => {
                    outputs.extend(self.star_outputs(columns));
                }
                (ExprKind::Column(names), Some(Referent::Column(column))) if self.is_plain_column(expr) => {
                    outputs.push(self.column_output(column, names.len() > 1, alias));
                }
                (kind, _) => outputs.push(Output {
                    text: self.captured(|writer| writer.expr(expr)),
                    name: alias.or_else(|| self.implied_name(kind)),
                    column: None,
                    needs_position: matches!(
                        kind,
                        ExprKind::Null
                            | ExprKind::Bool(_)
                            | ExprKind::Number(_)
                            | ExprKind::Text(_)
                            | ExprKind::Bits(_)
                    ),
                }),
            }
        }
        outputs
    }

    /// The name of an output without an alias. The printed expression may imply another one: `'a'::text` is named `text`.
    fn implied_name(&self, kind: &ExprKind) -> Option<String> {
        match kind {
            ExprKind::Star(_) | ExprKind::FieldStar(_) => None,
            // Its name may come from a star, and is then unknown here.
            ExprKind::Subquery(_) => column_name(kind),
            _ => column_name(kind).or_else(|| self.has_visible_names.then(|| "?column?".to_owned())),
        }
    }

    pub(super) fn star_outputs(&mut self, columns: &[ColumnUse]) -> Vec<Output> {
        let mut earlier: BTreeMap<_, NameCounts> = BTreeMap::new();
        let mut outputs = Vec::with_capacity(columns.len());
        for column in columns {
            self.naming.unnamed_joins.extend(column.qualifier.clone().filter(|it| StoredQuery::is_join_qualifier(it)));
            let name = match &column.qualifier {
                Some(item) => self.naming.distinct(&column.name, earlier.entry((item, column.relation)).or_default()),
                None => column.name.clone(),
            };
            outputs.push(self.column_output(&ColumnUse { name, ..column.clone() }, true, Some(column.name.clone())));
        }
        outputs
    }

    fn column_output(&mut self, column: &ColumnUse, was_qualified: bool, alias: Option<String>) -> Output {
        Output {
            text: self.column_text(column, was_qualified),
            name: alias.or_else(|| Some(column.name.clone())),
            column: Some(self.column_name(column)),
            needs_position: false,
        }
    }

    pub(super) fn select_list(&mut self, outputs: &[Output], names: &[&str]) {
        for (position, output) in outputs.iter().enumerate() {
            self.push_if(position > 0, ",");
            match position {
                _ if output.text.starts_with('\n') => {}
                0 => self.push(" "),
                _ => self.clause(4, ""),
            }
            self.push(&output.text);
            let name = names.get(position).copied().or(output.name.as_deref());
            if let Some(name) = name.filter(|name| Some(*name) != output.column.as_deref()) {
                self.push(format!(" AS {}", quote_ident(name)));
            }
        }
    }

    /// A sort or group key. One that refers to an output column is replaced by that column's expression.
    fn key(&mut self, key: &ast::Expr, outputs: &[Output]) {
        let position = match &key.kind {
            ExprKind::Number(digits) => digits.parse::<usize>().ok().and_then(|number| number.checked_sub(1)),
            ExprKind::Column(names) if names.len() == 1 && self.referent(key.at).is_none() => {
                outputs.iter().position(|output| output.name.as_ref() == Some(&names[0].text))
            }
            _ => None,
        };
        // A column without a qualifier would mean the output of that name.
        let is_hidden = |output: &Output| {
            let has_name = |other: &Output| other.name.as_deref().is_some_and(|name| quote_ident(name) == output.text);
            outputs.iter().any(|other| other.text != output.text && has_name(other))
        };
        let start = self.out.len();
        match position.and_then(|position| Some((position, outputs.get(position)?))) {
            Some((position, output)) if output.needs_position || is_hidden(output) => {
                self.push((position + 1).to_string())
            }
            Some((_, output)) => self.enclosed_if(output.column.is_none() && !output.text.starts_with('('), |writer| {
                writer.push(&output.text)
            }),
            None => self.enclosed_if(matches!(key.kind, ExprKind::Call(_)), |writer| writer.expr(key)),
        }
        let printed = self.out.get(start..).unwrap_or_default();
        self.keys.insert(printed.trim_matches(['(', ')']).to_owned());
    }

    fn group_item(&mut self, item: &GroupItem, outputs: &[Output]) {
        let keys = |writer: &mut Self, keyword: &str, keys: &[ast::Expr]| {
            writer.push(keyword);
            writer
                .enclosed_if(true, |writer| writer.separated(keys, ", ", |writer, key| writer.group_key(key, outputs)));
        };
        match item {
            GroupItem::Expr(key) => self.group_key(key, outputs),
            GroupItem::Empty => self.push("()"),
            GroupItem::Rollup(list, _) => keys(self, "ROLLUP", list),
            GroupItem::Cube(list, _) => keys(self, "CUBE", list),
            GroupItem::Sets(items, _) => {
                self.push("GROUPING SETS ");
                self.enclosed_if(true, |writer| {
                    writer.separated(items, ", ", |writer, item| writer.group_item(item, outputs))
                });
            }
        }
    }

    /// In GROUP BY, `(a, b)` is a list of keys and not a row.
    fn group_key(&mut self, key: &ast::Expr, outputs: &[Output]) {
        match &key.kind {
            ExprKind::Row(keys) if !self.stored.has_row_keyword(key.at) => self
                .enclosed_if(true, |writer| writer.separated(keys, ", ", |writer, key| writer.group_key(key, outputs))),
            _ => self.key(key, outputs),
        }
    }

    pub(super) fn order_by(&mut self, items: &[OrderItem], outputs: &[Output]) {
        self.separated(items, ", ", |writer, item| {
            writer.key(&item.expr, outputs);
            let (is_descending, using) = match &item.direction {
                Direction::Using(operator, at) => {
                    (operator.symbol.contains('>'), writer.ordering_operator(&operator.symbol, *at))
                }
                direction => (*direction == Direction::Descending, None),
            };
            match &using {
                Some(operator) => writer.push(format!(" USING {operator}")),
                None => writer.push_if(is_descending, " DESC"),
            }
            let is_implied = |first: &bool| *first == is_descending && using.is_none();
            if let Some(first) = item.nulls_first.filter(|first| !is_implied(first)) {
                writer.push(if first { " NULLS FIRST" } else { " NULLS LAST" });
            }
        });
    }

    /// The operator of `USING`. It is `None` for the default order of the type, which no search path can change.
    fn ordering_operator(&self, symbol: &str, at: ast::At) -> Option<String> {
        match self.referent(at) {
            // The binder records one of PostgreSQL's own operators only if the value's type has another one of that name.
            Some(Referent::Operator(oid)) if operators::by_oid(*oid).is_some_and(|it| it.extension.is_none()) => {
                Some(format!("OPERATOR(pg_catalog.{symbol})"))
            }
            _ => symbol.starts_with('~').then(|| self.operator(symbol, at)),
        }
    }

    fn tail(&mut self, query: &Query, outputs: &[Output]) {
        if !query.order_by.is_empty() {
            self.clause(1, " ORDER BY ");
            self.order_by(&query.order_by, outputs);
        }
        self.condition(0, " OFFSET ", query.offset.as_ref());
        match &query.limit {
            Some(limit) if query.with_ties => {
                self.clause(0, " FETCH FIRST ");
                self.enclosed_if(true, |writer| writer.expr(limit));
                self.push(" ROWS WITH TIES");
            }
            Some(ast::Expr { kind: ExprKind::Null, .. }) => self.clause(0, " LIMIT ALL"),
            limit => self.condition(0, " LIMIT ", limit.as_ref()),
        }
        for locking in &query.locking {
            self.clause(0, &format!(" {}", locking.strength.sql()));
            self.push_if(!locking.of.is_empty(), " OF ");
            self.separated(&locking.of, ", ", |writer, range| {
                let name = writer.range_name(std::slice::from_ref(&range.name), range.name.at);
                writer.push(name)
            });
            self.push_if(locking.wait == LockWait::NoWait, " NOWAIT");
            self.push_if(locking.wait == LockWait::SkipLocked, " SKIP LOCKED");
        }
    }
}

/// The expression at whose position the expansion of a star is recorded.
fn expanded_row(star: &ast::Expr) -> Option<&ast::Expr> {
    match &star.kind {
        ExprKind::FieldStar(row) => Some(&**row),
        ExprKind::Star(_) => Some(star),
        _ => None,
    }
}
