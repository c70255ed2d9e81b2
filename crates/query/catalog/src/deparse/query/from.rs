//! The items of a FROM clause.

use std::collections::BTreeMap;

use syntax::ast::{
    Alias, At, ColumnDefinition, ExprKind, FunctionRef, FunctionsRef, JoinConstraint, JoinRef, JoinType, Name,
    ObjectName, TableRef,
};

use super::column_lists::ColumnList;
use super::naming::{Range, columns_differ};
use super::{QueryWriter, name_list};
use crate::deparse::relation::join;
use crate::descriptor::{Referent, RelationReference, StoredQuery, Table};
use crate::quote::quote_ident;

impl<'a> QueryWriter<'a> {
    pub(super) fn table_list(&mut self, keyword: &str, items: &[TableRef]) {
        for (position, item) in items.iter().enumerate() {
            self.push_if(position > 0, ",");
            if position == 0 {
                self.clause(2, keyword)
            } else {
                self.clause(4, "")
            }
            self.table_ref(item);
        }
    }

    /// Brings the names of a FROM clause into scope.
    pub(super) fn enter_all(&mut self, items: &[TableRef]) {
        let outer = self.ranges.len();
        items.iter().for_each(|item| self.enter(item));
        let mut first_with_name = BTreeMap::new();
        for (name, relation) in self.ranges[outer..].iter().filter(|range| range.1.is_some()) {
            if *first_with_name.entry(name).or_insert(relation) != relation {
                self.naming.ambiguous.insert((name.clone(), *relation));
            }
        }
    }

    fn enter(&mut self, item: &TableRef) {
        let (name, relation) = match item {
            TableRef::Relation { name, alias, .. } => (
                Some(alias.as_ref().map_or(&name.name, |alias| &alias.name)),
                self.bound_relation(name).map(|(table, _)| table.oid),
            ),
            TableRef::Query { alias, .. } => (alias.as_ref().map(|alias| &alias.name), None),
            TableRef::Functions(functions) => (functions.alias.as_ref().map(|alias| &alias.name), None),
            TableRef::Join(join) => {
                [&join.left, &join.right].into_iter().for_each(|side| self.enter(side));
                (join.alias.as_ref().map(|alias| &alias.name), None)
            }
        };
        self.ranges.extend(name.map(|name| (name.text.clone(), relation)));
    }

    /// The printed name of the FROM item that `t` or `s.t` means at `at`, or else of a function's argument.
    pub(super) fn range_name(&mut self, names: &[Name], at: At) -> String {
        let Some((name, qualifiers)) = names.split_last() else { return String::new() };
        self.naming.unqualified.insert(name.text.clone());
        let (catalog, bound) = (self.deparser.catalog, self.stored.whole_row_relation(at));
        let is_meant = |range: &&Range| {
            if bound.is_some() {
                return range.1 == bound;
            }
            let table = range.1.and_then(|oid| catalog.table(oid));
            table.zip(qualifiers.last()).is_some_and(|(table, schema)| catalog.schema_name(table.schema) == schema.text)
        };
        let mut namesakes = self.ranges.iter().rev().filter(|range| range.0 == name.text);
        let innermost = namesakes.clone().next();
        let found = namesakes.find(is_meant).or(innermost);
        self.naming.ambiguous.extend(found.filter(|_| found != innermost).cloned());
        quote_ident(&self.naming.range(&name.text, found.and_then(|range| range.1)))
    }

    /// Prints a relation or functions. `print` returns the column list that it has used.
    fn leaf(&mut self, is_lateral: bool, print: impl FnOnce(&mut Self) -> Option<ColumnList>) {
        let mut columns = None;
        let text = self.captured(|writer| columns = print(writer));
        let subquery = columns.filter(|_| self.hides_added_columns).and_then(|columns| columns.without_added(&text));
        self.push_if(is_lateral && subquery.is_some(), "LATERAL ");
        self.push(subquery.unwrap_or(text));
    }

    pub(super) fn table_ref(&mut self, item: &TableRef) {
        match item {
            TableRef::Relation { name, only, alias, sampled } => self.leaf(false, |writer| {
                writer.push_if(*only, "ONLY ");
                let columns = writer.relation(name, alias.as_ref());
                if let Some(sample) = sampled {
                    writer.push(format!(" TABLESAMPLE {} ", sample.method.last().map_or("", Name::as_str)));
                    writer.list("(", &sample.args, ")");
                    sample.seed.iter().for_each(|seed| writer.list(" REPEATABLE (", [seed], ")"));
                }
                columns
            }),
            TableRef::Query { query, lateral, alias, .. } => {
                self.push_if(*lateral, "LATERAL ");
                self.with_visible_names(true, |writer| writer.parenthesized_query(query));
                self.alias(alias.as_ref());
            }
            TableRef::Functions(functions) => self.leaf(true, |writer| writer.functions(functions)),
            TableRef::Join(join) => {
                self.naming.matches_columns |= join.alias.is_some();
                let encloses = !self.deparser.pretty || join.alias.is_some();
                let outer = self.hides_added_columns;
                self.hides_added_columns |= join.alias.as_ref().is_some_and(|alias| {
                    !alias.columns.is_empty()
                        || self.namesakes(&alias.name).is_some()
                        || self.naming.unqualified.contains(&alias.name.text)
                });
                stacker::maybe_grow(64 << 10, 1 << 20, || self.enclosed_if(encloses, |writer| writer.join(join)));
                self.hides_added_columns = outer;
                self.alias(join.alias.as_ref());
            }
        }
    }

    fn alias(&mut self, alias: Option<&Alias>) {
        let Some(alias) = alias else { return };
        self.naming.add_range(&alias.name.text);
        self.named(&self.naming.range(&alias.name.text, None), Some(alias));
    }

    fn named(&mut self, range: &str, alias: Option<&Alias>) {
        let columns = alias.map_or_else(|| ColumnList::new(range), |alias| self.aliased_columns(range, alias));
        self.push(columns.alias());
    }

    /// The relation that a name was bound to; `None` for a CTE.
    pub(super) fn bound_relation(&self, name: &ObjectName) -> Option<(&'a Table, &'a RelationReference)> {
        let Referent::Relation(bound) = self.referent(name.at())? else { return None };
        Some((self.deparser.catalog.table(bound.oid)?, bound))
    }

    /// The composite type of the value that is expanded at `at`.
    pub(super) fn expansion(&self, at: syntax::ast::At) -> Option<(&'a Table, &'a RelationReference)> {
        let position = StoredQuery::expansion_position(at);
        // A star at the start of a policy is a whole row. The relation at its position is the policy's table.
        if position == StoredQuery::POLICY_TABLE_POSITION {
            return None;
        }
        let Referent::Relation(bound) = self.referent(position)? else { return None };
        Some((self.deparser.catalog.table(bound.oid)?, bound))
    }

    fn relation(&mut self, name: &ObjectName, alias: Option<&Alias>) -> Option<ColumnList> {
        let written = &alias.map_or(&name.name, |alias| &alias.name).text;
        let aliases = alias.map_or(&[][..], |alias| &alias.columns[..]);
        let Some((table, bound)) = self.bound_relation(name) else {
            self.push(quote_ident(&name.name.text));
            let own = Alias { name: name.name.clone(), columns: Vec::new() };
            let needs_alias = self.naming.range(written, None) != *written || self.namesakes(&name.name).is_some();
            self.alias(alias.or(needs_alias.then_some(&own)));
            return None;
        };
        self.naming.add_relation(table, bound, written, alias.is_some());
        self.naming.matches_columns |= !aliases.is_empty();
        let qualified =
            self.naming.is_cte(&table.name).then(|| self.deparser.catalog.qualified_name(table.schema, &table.name));
        self.push(qualified.unwrap_or_else(|| self.deparser.relation_name(table)));
        let range = self.naming.range(written, Some(table.oid));
        if self.naming.uses_aliases && columns_differ(table, bound) {
            let mut columns = ColumnList::new(&range);
            self.restore_columns(&mut columns, table, bound, aliases);
            self.push(columns.alias());
            return Some(columns);
        }
        if alias.is_some() || range != table.name {
            self.named(&range, alias);
        }
        None
    }

    fn functions(&mut self, functions: &FunctionsRef) -> Option<ColumnList> {
        self.push_if(functions.lateral, "LATERAL ");
        let single = match &functions.calls[..] {
            [only] if !functions.ordinality || only.columns.is_empty() => Some(only),
            _ => None,
        };
        match single {
            Some(only) => self.function(only),
            None => {
                self.push("ROWS FROM(");
                self.separated(&functions.calls, ", ", |writer, function| {
                    writer.function(function);
                    writer.push_if(!function.columns.is_empty(), " AS ");
                    writer.column_definitions(&function.columns);
                });
                self.push(")");
            }
        }
        self.push_if(functions.ordinality, " WITH ORDINALITY");
        // The item keeps its name if the function is renamed.
        let implied = functions.calls.first().and_then(|first| match &first.expr.kind {
            ExprKind::Call(call) => call.name.last(),
            _ => None,
        });
        let implied = implied.map(|name| Alias { name: Name::new(name.as_str(), functions.at), columns: Vec::new() });
        let alias = functions.alias.as_ref().or(implied.as_ref());
        if let Some(alias) = alias
            && let Some(columns) = self.function_columns(functions, alias)
        {
            self.naming.add_range(&alias.name.text);
            self.push(columns.alias());
            return Some(columns);
        }
        self.alias(alias);
        if let Some(alias) = functions.alias.as_ref().filter(|alias| alias.columns.is_empty())
            && let Some(Referent::Star(columns)) = self.referent(alias.name.at)
        {
            self.push(format!("({})", join(columns.iter().map(|column| quote_ident(&column.name)))));
        }
        single.into_iter().for_each(|only| self.column_definitions(&only.columns));
        None
    }

    /// The grammar of FROM has no `::` and no field selection. A call that means one of them is wrapped in COALESCE.
    fn function(&mut self, function: &FunctionRef) {
        match &function.expr.kind {
            ExprKind::Cast(arg, ty) => self.list("CAST(", [&**arg], &format!(" AS {})", self.type_name(ty))),
            _ => {
                let text = self.captured(|writer| writer.expr(&function.expr));
                self.push(if text.starts_with('(') { format!("COALESCE({text})") } else { text });
            }
        }
    }

    fn column_definitions(&mut self, columns: &[ColumnDefinition]) {
        self.enclosed_if(!columns.is_empty(), |writer| {
            writer.separated(columns, ", ", |writer, column| {
                writer.push(format!("{} {}", quote_ident(&column.name.text), writer.type_name(&column.ty)));
                if let Some(collation) = &column.collation {
                    writer.push(format!(" COLLATE {}", writer.collation(collation)));
                }
            });
        });
    }

    fn join(&mut self, join: &JoinRef) {
        self.table_ref(&join.left);
        // Only USING can give a name to the merged columns, so it replaces NATURAL if they need one.
        let invented = self.naming.join_alias(join.at);
        let is_natural = matches!(join.constraint, JoinConstraint::Natural) && invented.is_none();
        let natural = if is_natural { " NATURAL" } else { "" };
        let kind = match join.join {
            JoinType::Inner => "",
            JoinType::Left => " LEFT",
            JoinType::Right => " RIGHT",
            JoinType::Full => " FULL",
            JoinType::Cross => " CROSS",
        };
        self.clause(4, &format!("{natural}{kind} JOIN "));
        let is_nested = matches!(&join.right, TableRef::Join(inner) if inner.alias.is_none());
        self.enclosed_if(is_nested && self.deparser.pretty, |writer| writer.table_ref(&join.right));
        match &join.constraint {
            JoinConstraint::None => {}
            JoinConstraint::Natural => {
                self.naming.matches_columns = true;
                if !is_natural
                    && let Some(Referent::Star(columns)) = self.referent(StoredQuery::common_columns_position(join.at))
                {
                    let names: Vec<String> = columns.iter().map(|column| quote_ident(&column.name)).collect();
                    self.push(format!(" USING ({})", names.join(", ")));
                }
            }
            JoinConstraint::On(condition) => {
                self.push(" ON ");
                self.enclosed_if(!self.deparser.pretty, |writer| writer.expr(condition));
            }
            JoinConstraint::Using { columns, alias } => {
                self.naming.unqualified.extend(columns.iter().map(|column| column.text.clone()));
                self.push(format!(" USING ({})", name_list(columns)));
                if let Some(alias) = alias {
                    self.push(" AS");
                    self.alias(Some(&Alias { name: alias.clone(), columns: Vec::new() }));
                }
            }
        }
        if let Some(alias) = invented {
            self.push(format!(" AS {alias}"));
        }
    }
}
