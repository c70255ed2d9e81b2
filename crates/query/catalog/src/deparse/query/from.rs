//! The items of a FROM clause.

use syntax::ast::{
    Alias, ColumnDefinition, ExprKind, FunctionRef, FunctionsRef, JoinConstraint, JoinRef, JoinType, ObjectName,
    TableRef,
};

use super::naming::columns_differ;
use super::{QueryWriter, dotted, name_list};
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

    /// Brings the names of a FROM item into scope.
    pub(super) fn enter(&mut self, item: &TableRef) {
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

    pub(super) fn table_ref(&mut self, item: &TableRef) {
        match item {
            TableRef::Relation { name, only, alias, sampled } => {
                self.push_if(*only, "ONLY ");
                self.relation(name, alias.as_ref());
                if let Some(sample) = sampled {
                    self.push(format!(" TABLESAMPLE {} ", dotted(&sample.method)));
                    self.list("(", &sample.args, ")");
                    sample.seed.iter().for_each(|seed| self.list(" REPEATABLE (", [seed], ")"));
                }
            }
            TableRef::Query { query, lateral, alias, .. } => {
                self.push_if(*lateral, "LATERAL ");
                self.subquery(query);
                self.alias(alias.as_ref());
            }
            TableRef::Functions(functions) => self.functions(functions),
            TableRef::Join(join) => {
                self.naming.matches_columns |= join.alias.is_some();
                let encloses = !self.deparser.pretty || join.alias.is_some();
                stacker::maybe_grow(64 << 10, 1 << 20, || self.enclosed_if(encloses, |writer| writer.join(join)));
                self.alias(join.alias.as_ref());
            }
        }
    }

    pub(super) fn alias(&mut self, alias: Option<&Alias>) {
        let Some(alias) = alias else { return };
        self.naming.add_range(&alias.name.text);
        self.push(format!(" {}", quote_ident(&alias.name.text)));
        self.push_if(!alias.columns.is_empty(), &format!("({})", name_list(&alias.columns)));
    }

    /// The relation that a name was bound to; `None` for a CTE.
    pub(super) fn bound_relation(&self, name: &ObjectName) -> Option<(&'a Table, &'a RelationReference)> {
        let Referent::Relation(bound) = self.referent(name.at())? else { return None };
        Some((self.deparser.catalog.table(bound.oid)?, bound))
    }

    /// The composite type of the value that is expanded at `at`, if its attributes have changed since.
    pub(super) fn changed_expansion(&self, at: syntax::ast::At) -> Option<(&'a Table, &'a RelationReference)> {
        let Referent::Relation(bound) = self.referent(StoredQuery::expansion_position(at))? else { return None };
        Some((self.deparser.catalog.table(bound.oid).filter(|table| columns_differ(table, bound))?, bound))
    }

    pub(super) fn relation(&mut self, name: &ObjectName, alias: Option<&Alias>) {
        let Some((table, bound)) = self.bound_relation(name) else {
            self.push(quote_ident(&name.name.text));
            return self.alias(alias);
        };
        self.naming.add_relation(table, bound, alias.is_none().then_some(&name.name.text));
        self.naming.matches_columns |= alias.is_some_and(|alias| !alias.columns.is_empty());
        let qualified =
            self.naming.is_cte(&table.name).then(|| self.deparser.catalog.qualified_name(table.schema, &table.name));
        self.push(qualified.unwrap_or_else(|| self.deparser.relation_name(table)));
        let range = quote_ident(&alias.map_or(&name.name, |alias| &alias.name).text);
        match alias {
            _ if self.naming.uses_aliases
                && !self.naming.targets.contains(&table.oid)
                && columns_differ(table, bound) =>
            {
                self.push(format!(" {range}({})", restored_columns(table, bound, alias)))
            }
            None if self.naming.uses_aliases && name.name.text != table.name => self.push(format!(" {range}")),
            alias => self.alias(alias),
        }
    }

    fn functions(&mut self, functions: &FunctionsRef) {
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
        let implied = implied.map(|name| Alias { name: name.clone(), columns: Vec::new() });
        let alias = functions.alias.as_ref().or(implied.as_ref());
        if let Some((alias, (table, bound))) = alias.zip(single.and_then(|only| self.changed_expansion(only.at))) {
            let ordinality = alias.columns.get(bound.columns.len()).map(|name| quote_ident(&name.text));
            let columns = join([restored_columns(table, bound, Some(alias))].into_iter().chain(ordinality));
            self.naming.add_range(&alias.name.text);
            return self.push(format!(" {}({columns})", quote_ident(&alias.name.text)));
        }
        self.alias(alias);
        if let Some(alias) = functions.alias.as_ref().filter(|alias| alias.columns.is_empty())
            && let Some(Referent::Star(columns)) = self.referent(alias.name.at)
        {
            self.push(format!("({})", join(columns.iter().map(|column| quote_ident(&column.name)))));
        }
        single.into_iter().for_each(|only| self.column_definitions(&only.columns));
    }

    /// The grammar of FROM has no `::`.
    fn function(&mut self, function: &FunctionRef) {
        match &function.expr.kind {
            ExprKind::Cast(arg, ty) => self.list("CAST(", [&**arg], &format!(" AS {})", self.type_name(ty))),
            _ => self.expr(&function.expr),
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
        let natural = if matches!(join.constraint, JoinConstraint::Natural) { " NATURAL" } else { "" };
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
            JoinConstraint::Natural => self.naming.matches_columns = true,
            JoinConstraint::On(condition) => {
                self.push(" ON ");
                self.enclosed_if(!self.deparser.pretty, |writer| writer.expr(condition));
            }
            JoinConstraint::Using { columns, alias } => {
                self.naming.unqualified.extend(columns.iter().map(|column| column.text.clone()));
                self.push(format!(" USING ({})", name_list(columns)));
                alias.iter().for_each(|alias| self.push(format!(" AS {}", quote_ident(&alias.text))));
            }
        }
    }
}

/// A column list that gives a relation's columns the names that they have in the query. A column that was added later gets
/// a name that the query does not use.
fn restored_columns(table: &Table, bound: &RelationReference, alias: Option<&Alias>) -> String {
    join(table.visible_columns().map(|column| match bound.columns.iter().position(|(id, _)| *id == column.id) {
        Some(position) => {
            let renamed = alias.and_then(|alias| alias.columns.get(position));
            quote_ident(renamed.map_or(&bound.columns[position].1, |name| &name.text))
        }
        None => quote_ident(&format!("{}_{}", alias.map_or(&table.name, |alias| &alias.name.text), column.attnum)),
    }))
}
