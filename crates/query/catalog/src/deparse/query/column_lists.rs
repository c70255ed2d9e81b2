//! The column lists that give a changed FROM item the columns that it had when the query was bound.

use syntax::ast::{Alias, Expr, ExprKind, FunctionRef, FunctionsRef, Name};
use types::FunctionId;

use super::QueryWriter;
use super::naming::{NameCounts, Naming, columns_differ};
use crate::deparse::relation::join;
use crate::descriptor::{ColumnUse, Referent, RelationReference, StoredQuery, Table};
use crate::quote::quote_ident;

/// The alias of a FROM item, with a name for each column that it has now. All names are quoted.
pub(super) struct ColumnList {
    range: String,
    columns: Vec<String>,
    /// Those of `columns` that the query can see. The others were added later.
    known: Vec<String>,
    counts: NameCounts,
}

impl ColumnList {
    pub fn new(range: &str) -> ColumnList {
        ColumnList { range: quote_ident(range), columns: Vec::new(), known: Vec::new(), counts: NameCounts::default() }
    }

    fn push_known(&mut self, naming: &mut Naming, name: &str) {
        let name = quote_ident(&naming.distinct(name, &mut self.counts));
        self.columns.push(name.clone());
        self.known.push(name);
    }

    /// ` t(a, b)`
    pub fn alias(&self) -> String {
        match self.columns.is_empty() {
            true => format!(" {}", self.range),
            false => format!(" {}({})", self.range, self.columns.join(", ")),
        }
    }

    /// A subquery that returns only the known columns of the printed `item`; `None` if it has no others.
    pub fn without_added(&self, item: &str) -> Option<String> {
        let (range, known) = (&self.range, &self.known);
        let outputs = join(known.iter().map(|column| format!("{range}.{column}")));
        (known.len() < self.columns.len()).then(|| format!("( SELECT {outputs} FROM {item}) {range}"))
    }
}

impl<'a> QueryWriter<'a> {
    /// All columns of the FROM item with this name, if some of them share a name.
    pub(super) fn namesakes(&self, item: &Name) -> Option<&'a [ColumnUse]> {
        match self.referent(StoredQuery::namesakes_position(item.at))? {
            Referent::Star(columns) => Some(columns),
            _ => None,
        }
    }

    /// The column list that an alias needs: the written one, or else one that tells namesakes apart.
    pub(super) fn aliased_columns(&mut self, range: &str, alias: &Alias) -> ColumnList {
        let names: Vec<&str> = match self.namesakes(&alias.name) {
            Some(columns) => columns.iter().map(|column| column.name.as_str()).collect(),
            None => alias.columns.iter().map(Name::as_str).collect(),
        };
        let mut list = ColumnList::new(range);
        names.into_iter().for_each(|name| list.push_known(&mut self.naming, name));
        list
    }

    /// Appends the columns of a relation or composite type. `aliases` are the names that the text gives them.
    pub(super) fn restore_columns(
        &mut self,
        list: &mut ColumnList,
        table: &Table,
        bound: &RelationReference,
        aliases: &[Name],
    ) {
        for column in table.visible_columns() {
            match bound.columns.iter().position(|(id, _)| *id == column.id) {
                Some(position) => list.push_known(
                    &mut self.naming,
                    aliases.get(position).map_or(&bound.columns[position].1, |it| &it.text),
                ),
                None => list.columns.push(quote_ident(&self.naming.invent(&table.name, column.attnum.into()))),
            }
        }
    }

    /// The column list of functions in FROM, if a result type or the name of a function has changed their columns.
    pub(super) fn function_columns(&mut self, functions: &FunctionsRef, alias: &Alias) -> Option<ColumnList> {
        let mut list = ColumnList::new(&self.naming.range(&alias.name.text, None));
        let (mut aliases, mut has_changed) = (&alias.columns[..], false);
        for function in &functions.calls {
            let width = match self.referent(StoredQuery::expansion_position(function.at))? {
                Referent::Relation(bound) => {
                    let table = self.deparser.catalog.table(bound.oid)?;
                    self.naming.add_columns(table, bound);
                    self.restore_columns(&mut list, table, bound, aliases);
                    has_changed |= columns_differ(table, bound);
                    bound.columns.len()
                }
                Referent::Star(columns) => {
                    for (position, column) in columns.iter().enumerate() {
                        list.push_known(
                            &mut self.naming,
                            aliases.get(position).map_or(&column.name, |alias| &alias.text),
                        );
                    }
                    has_changed |= self.is_renamed(&function.expr);
                    columns.len()
                }
                _ => return None,
            };
            aliases = aliases.get(width..).unwrap_or_default();
        }
        if functions.ordinality && !functions.calls.iter().any(|function| self.unnests_several(function)) {
            list.push_known(&mut self.naming, aliases.first().map_or("ordinality", Name::as_str));
        }
        has_changed.then_some(list)
    }

    /// Whether the printed call would give its column another name than the written one did.
    fn is_renamed(&self, function: &Expr) -> bool {
        // A field selection or a cast in the form of a call is printed within COALESCE.
        if matches!(function.kind, ExprKind::Call(_))
            && matches!(self.referent(function.at), Some(Referent::Field { .. } | Referent::Type(_)))
        {
            return true;
        }
        let (ExprKind::Call(call), Some(Referent::Routine(oid))) = (&function.kind, self.referent(function.at)) else {
            return false;
        };
        let current = functions::ExprDefinitions::function(&self.deparser.definitions(), FunctionId(oid.0));
        current.is_some_and(|current| Some(current.name()) != call.name.last().map(Name::as_str))
    }

    /// Only the columns of the first array are recorded for such a call.
    fn unnests_several(&self, function: &FunctionRef) -> bool {
        !matches!(self.referent(function.expr.at), Some(Referent::Routine(_) | Referent::Type(_)))
            && matches!(&function.expr.kind, ExprKind::Call(call)
        if call.args.len() > 1 && call.name.last().is_some_and(|name| name.text == "unnest"))
    }
}
