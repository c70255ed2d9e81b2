//! Stored queries, laid out as `pg_get_viewdef` does.
//!
//! The text is parsed, and the syntax tree is printed with the current name of every object that it was bound to.

mod column_lists;
mod expression;
mod from;
mod json;
mod naming;
mod policy;
mod rows;
mod select;
mod write;

use std::collections::BTreeSet;

use sqlstate::SqlResult;
use syntax::ast::{self, At, Name, QueryBody, Statement};

use self::naming::{Naming, Range};
use super::Deparser;
use super::relation::join;
use crate::descriptor::{Referent, RowConversions, StoredQuery};
use crate::quote::quote_ident;

/// The indentation of a subquery.
const LEVEL: isize = 8;

struct QueryWriter<'a> {
    deparser: Deparser<'a>,
    stored: &'a StoredQuery,
    naming: Naming,
    /// The FROM items of the enclosing statements, the innermost last. The target of a write is not among them.
    ranges: Vec<Range>,
    /// The target of the enclosing write, where it is in scope.
    written: Option<Range>,
    /// The FROM items are part of a join whose columns count by position, so they must not show any new ones.
    hides_added_columns: bool,
    /// An outer query can refer to the output columns by name, so each of them is printed with its name.
    has_visible_names: bool,
    /// The sort and group keys as they were printed. An output column with such a name would take the key's place.
    keys: BTreeSet<String>,
    /// The first of `ranges` is the table of a policy, whose columns are qualified only within subqueries.
    has_implicit_range: bool,
    /// The position of the expression whose implicit cast is being printed.
    converted: Option<At>,
    /// Empty unless a composite type to which the query converts rows may have changed.
    conversions: RowConversions,
    indent: isize,
    out: String,
}

impl Deparser<'_> {
    /// The query of a view. `columns` are the names for its output columns; if it is empty they keep their own.
    pub fn query(self, stored: &StoredQuery, columns: &[&str]) -> SqlResult<String> {
        match parse(stored) {
            Some(Statement::Query(query)) => self.print_query(stored, |writer| writer.named_query(&query, columns)),
            _ => Ok(format!(" {}", stored.text)),
        }
    }

    /// A statement of `BEGIN ATOMIC`, whose later lines are indented by one more space.
    pub(super) fn body_statement(self, stored: &StoredQuery) -> SqlResult<String> {
        match parse(stored).and_then(Statement::into_preparable) {
            None => Ok(format!(" {}", stored.text)),
            Some(statement) => {
                self.print_query(stored, |writer| writer.indented(1, |writer| writer.statement(&statement)))
            }
        }
    }

    /// The expression of a stored `SELECT expression`.
    pub(super) fn returned_expression(self, stored: &StoredQuery) -> Option<SqlResult<String>> {
        let Statement::Query(query) = parse(stored)? else { return None };
        let QueryBody::Select(select) = &query.body else { return None };
        let target = select.targets.first()?;
        Some(self.print_query(stored, |writer| writer.expr(&target.expr)))
    }

    /// The first pass finds out which names can be used. A second one is needed only after relations have changed.
    fn print_query(self, stored: &StoredQuery, print: impl Fn(&mut QueryWriter<'_>)) -> SqlResult<String> {
        let mut writer = QueryWriter {
            deparser: self,
            stored,
            naming: Naming::new(&stored.text),
            ranges: Vec::new(),
            written: None,
            hides_added_columns: false,
            has_visible_names: false,
            keys: BTreeSet::new(),
            has_implicit_range: false,
            converted: None,
            conversions: self.outdated_conversions(stored)?,
            indent: 0,
            out: String::new(),
        };
        print(&mut writer);
        if writer.naming.decide() {
            writer.out.clear();
            print(&mut writer);
        }
        Ok(writer.out)
    }
}

fn parse(stored: &StoredQuery) -> Option<Statement> {
    syntax::parse(&stored.text).ok()?.pop().map(|parsed| parsed.statement)
}

impl<'a> QueryWriter<'a> {
    fn push(&mut self, text: impl AsRef<str>) {
        self.out.push_str(text.as_ref());
    }

    fn push_if(&mut self, condition: bool, text: &str) {
        self.push(if condition { text } else { "" });
    }

    /// Starts a line with `offset` more spaces than the current indentation.
    fn line(&mut self, offset: isize, text: &str) {
        self.out.truncate(self.out.trim_end_matches(' ').len());
        self.push(format!("\n{}{text}", " ".repeat((self.indent + offset).max(0) as usize)));
    }

    /// Starts a clause of the current SELECT, `offset` spaces from its left margin.
    fn clause(&mut self, offset: isize, keyword: &str) {
        self.line(offset + (-LEVEL).max(-self.indent), keyword);
    }

    fn indented(&mut self, by: isize, body: impl FnOnce(&mut Self)) {
        self.indent += by;
        body(self);
        self.indent -= by;
    }

    fn with_visible_names(&mut self, are_visible: bool, body: impl FnOnce(&mut Self)) {
        let outer = std::mem::replace(&mut self.has_visible_names, are_visible);
        body(self);
        self.has_visible_names = outer;
    }

    /// Returns what `body` prints, instead of appending it.
    fn captured(&mut self, body: impl FnOnce(&mut Self)) -> String {
        let outer = std::mem::take(&mut self.out);
        body(self);
        std::mem::replace(&mut self.out, outer)
    }

    fn enclosed_if(&mut self, encloses: bool, body: impl FnOnce(&mut Self)) {
        self.push_if(encloses, "(");
        body(self);
        self.push_if(encloses, ")");
    }

    fn separated<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        separator: &str,
        mut print: impl FnMut(&mut Self, T),
    ) {
        for (position, item) in items.into_iter().enumerate() {
            self.push_if(position > 0, separator);
            print(self, item);
        }
    }

    fn referent(&self, at: At) -> Option<&'a Referent> {
        self.stored.referent(at)
    }

    /// A query whose output columns get the names in `columns`. If its select list cannot have them, it becomes a subquery.
    fn named_query(&mut self, query: &ast::Query, columns: &[&str]) {
        let mut outputs = Vec::new();
        self.keys.clear();
        let mut text = self.captured(|writer| outputs = writer.query(query, columns));
        let takes_key = outputs.iter().zip(columns).any(|(output, name)| {
            let printed = quote_ident(name);
            output.text != printed && self.keys.contains(&printed)
        });
        let is_default = |(position, name): (usize, &&str)| **name == format!("column{}", position + 1);
        if takes_key {
            text = self.captured(|writer| drop(writer.query(query, &[])));
        } else if outputs.len() == columns.len() || columns.iter().enumerate().all(is_default) {
            return self.push(text);
        }
        let columns = join(columns.iter().map(|name| quote_ident(name)));
        self.push(format!(" SELECT {columns}\n   FROM ({text}) query({columns})"));
    }
}

fn name_list(names: &[Name]) -> String {
    join(names.iter().map(|name| quote_ident(&name.text)))
}

fn dotted(names: &[Name]) -> String {
    names.iter().map(|name| quote_ident(&name.text)).collect::<Vec<_>>().join(".")
}
