//! Name resolution: the relations and columns that are in scope at each query level.

use functions::Expr;
use types::{Oid, SqlType};

use super::Binder;
pub(super) use super::clause::Clause;
use super::from::system_field;
use super::pending::Pending;
use super::phase::substitute_typed;
use super::privileges::Mention;
use super::select::Locked;
use crate::plan::Field;
use crate::plan::expression::map_columns;
use catalog::{Referent, SystemColumn};
use sqlstate::SqlResult;
use syntax::ast;

/// The state of one query level.
#[derive(Default)]
pub(super) struct Level {
    pub scope: Scope,
    /// The columns of this level that the current subquery refers to, with their parameter slots.
    pub bindings: Vec<(usize, Expr)>,
    /// The aggregates, window calls, subqueries and set-returning calls found so far.
    pub pending: Pending,
    /// The clause being bound.
    pub clause: Clause,
    /// Column references in clauses that are evaluated after grouping, for the position of a grouping error.
    pub references: Vec<(usize, ast::At)>,
    /// The items of FROM that a locking clause applies to.
    pub locked: Locked,
    /// The clauses after WHERE are being bound, and GROUP BY or DISTINCT requires their expressions to match.
    pub matches_expressions: bool,
}

/// The names that a FROM clause defines.
#[derive(Clone, Debug, Default)]
pub(super) struct Scope {
    pub relations: Vec<Relation>,
    /// The columns that unqualified names and `*` see, in order. A column merged by USING appears once.
    pub visible: Vec<Column>,
}

#[derive(Clone, Debug)]
pub(super) struct Relation {
    pub name: String,
    pub schema: Option<String>,
    /// The columns that `name.column` can refer to.
    pub columns: Vec<Column>,
    /// The catalog relation, unless this is a subquery, a function or a join.
    pub table: Option<Oid>,
    /// Its columns cannot be qualified.
    pub anonymous: bool,
    /// Its columns must be qualified: OLD and NEW in RETURNING.
    pub needs_qualifier: bool,
    /// It is a function that returns a scalar, so its name means that value and not a row.
    pub is_scalar: bool,
    /// It is a function that returns this composite type.
    pub row_type: Option<SqlType>,
    /// It is on the nullable side of an outer join.
    pub nullable: bool,
    /// A column that is NULL only where an outer join found no row. It distinguishes a missing row from a row of NULLs.
    pub witness: Option<usize>,
    /// The first column of the scan that can supply its system columns, if there is one.
    pub scan: Option<usize>,
}

impl Relation {
    /// A relation that is not in the catalog.
    pub fn derived(name: &str, columns: Vec<Column>) -> Relation {
        Relation {
            name: name.to_owned(),
            schema: None,
            columns,
            table: None,
            anonymous: false,
            needs_qualifier: false,
            is_scalar: false,
            row_type: None,
            nullable: false,
            witness: None,
            scan: None,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Column {
    pub name: String,
    pub ty: SqlType,
    pub id: usize,
    pub origin: Option<(Oid, i16)>,
    /// Set if a reference to the column needs the SELECT privilege.
    pub mention: Option<Mention>,
    /// The declared type of a subquery's column, if that is a domain, an array of one, or a `record` with such columns.
    pub domain: Option<SqlType>,
    /// Left out of `*` and of ordinary name lookup: the hidden row id and system columns.
    pub hidden: bool,
    /// Can be named, but `*` leaves it out: the columns that SEARCH and CYCLE add, within the recursive term.
    pub unexpanded: bool,
    /// The value of a column that USING merges, where it is not simply the column `id`.
    pub computed: Option<Expr>,
    /// The position of the join that has merged a `computed` column.
    pub merged_at: Option<ast::At>,
}

impl Scope {
    /// The names of one relation.
    pub fn of(relation: Relation) -> Scope {
        Scope { visible: relation.columns.clone(), relations: vec![relation] }
    }

    /// The names of two joined rows.
    pub fn joined(mut self, mut right: Scope) -> Scope {
        self.relations.append(&mut right.relations);
        self.visible.append(&mut right.visible);
        self
    }

    /// The scope with each column id replaced by `number`.
    pub fn renumbered(mut self, number: &mut dyn FnMut(usize) -> usize) -> Scope {
        for column in self.relations.iter_mut().flat_map(|relation| &mut relation.columns).chain(&mut self.visible) {
            match &mut column.computed {
                Some(computed) => map_columns(computed, number),
                None => column.id = number(column.id),
            }
        }
        self
    }

    pub fn column_by_id(&self, id: usize) -> Option<&Column> {
        self.relations.iter().flat_map(|relation| &relation.columns).find(|column| column.id == id)
    }

    fn relation(&self, schema: Option<&str>, name: &str) -> Vec<&Relation> {
        let named = self.relations.iter().filter(|relation| !relation.anonymous && relation.name == name);
        named.filter(|relation| schema.is_none() || relation.schema.as_deref() == schema).collect()
    }
}

impl Column {
    pub fn of_field(id: usize, field: &Field) -> Column {
        Column {
            name: field.name.clone(),
            ty: field.ty,
            id,
            origin: field.origin,
            mention: None,
            domain: None,
            hidden: false,
            unexpanded: false,
            computed: None,
            merged_at: None,
        }
    }

    pub fn expr(&self) -> Expr {
        self.computed.clone().unwrap_or(Expr::Column { index: self.id, ty: self.ty })
    }

    pub fn is(&self, other: &Column) -> bool {
        self.id == other.id && self.computed.is_some() == other.computed.is_some()
    }
}

impl Binder<'_> {
    pub(super) fn level(&mut self) -> &mut Level {
        self.scopes.levels.last_mut().expect("an expression is bound within a level")
    }

    /// `a`, `t.a`, `s.t.a`; a relation's name alone is its whole row.
    pub(super) fn column(&mut self, names: &[ast::Name], at: ast::At) -> SqlResult<Expr> {
        if let Some(place) = self.scopes.levels.last().and_then(|level| level.clause.without_columns()) {
            let message = format!("cannot use column reference in {place}");
            return Err(self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        if let Some(column) = names.last().and_then(|name| SystemColumn::named(name.as_str())) {
            self.offer_system_column(column);
        }
        if let [database, _, _, _] = names {
            self.check_database(database, names, at)?;
        }
        self.find_column(names, at).or_else(|error| match names {
            [qualifier @ .., name] if error.state() == sqlstate::UNDEFINED_COLUMN && !qualifier.is_empty() => {
                if self.overloads(name.as_str().into(), name.at).is_empty() {
                    return Err(error);
                }
                let row = self.whole_row_of(qualifier, at)?;
                self.computed_field(row, name)?.ok_or(error)
            }
            _ => Err(error),
        })
    }

    /// Adds a system column to the names of each table in scope.
    fn offer_system_column(&mut self, column: SystemColumn) {
        let catalog = self.catalog();
        for relation in self.scopes.levels.iter_mut().flat_map(|level| &mut level.scope.relations) {
            let Some((sibling, table)) = relation.scan.zip(relation.table.and_then(|oid| catalog.table(oid))) else {
                continue;
            };
            let id = self.late.offer_system(sibling, column, &self.ids);
            if relation.columns.iter().all(|known| known.id != id) {
                let mention = relation.columns.first().and_then(|first| first.mention);
                relation.columns.push(Column {
                    hidden: true,
                    mention,
                    ..Column::of_field(id, &system_field(table, column))
                });
            }
        }
    }

    fn find_column(&mut self, names: &[ast::Name], at: ast::At) -> SqlResult<Expr> {
        for depth in (0..self.scopes.levels.len()).rev() {
            let found = match names {
                [name] => self.unqualified(depth, name.as_str(), at)?,
                [relation, name] => self.qualified(depth, None, relation, name, at)?,
                [schema, relation, name] | [_, schema, relation, name] => {
                    self.qualified(depth, Some(schema), relation, name, at)?
                }
                _ => {
                    return Err(self.error_at(
                        at,
                        sqlstate::SYNTAX_ERROR,
                        "improper qualified name (too many dotted names)",
                    ));
                }
            };
            if let Some(column) = found {
                self.record_column(depth, &column, at);
                return Ok(self.reach(depth, column.expr(), at));
            }
        }
        if names.len() == 1 && self.find_relation(names, at)?.is_some() {
            return self.whole_row_of(names, at);
        }
        Err(self.missing_column(names, at))
    }

    /// Whether an unqualified name refers to a relation. A column of any level takes precedence.
    pub(super) fn names_relation(&self, name: &ast::Name) -> bool {
        let mut scopes = self.scopes.levels.iter().map(|level| &level.scope);
        let is_column = |column: &Column| !column.hidden && column.name == name.text;
        !scopes.clone().any(|scope| scope.visible.iter().any(is_column))
            && scopes.any(|scope| !scope.relation(None, name.as_str()).is_empty())
    }

    /// The innermost relation called `t` or `s.t`, and its level.
    pub(super) fn find_relation(&self, names: &[ast::Name], at: ast::At) -> SqlResult<Option<(usize, &Relation)>> {
        let Some((name, qualifiers)) = names.split_last() else { return Ok(None) };
        for depth in (0..self.scopes.levels.len()).rev() {
            if let Some(relation) = self.relation_at(depth, qualifiers.last(), name, at)? {
                return Ok(Some((depth, relation)));
            }
        }
        Ok(None)
    }

    /// Like [`Binder::find_relation`], but fails if there is none.
    pub(super) fn named_relation(&self, names: &[ast::Name], at: ast::At) -> SqlResult<(usize, Relation)> {
        match self.find_relation(names, at)? {
            Some((depth, relation)) => Ok((depth, relation.clone())),
            None => Err(self.missing_relation(names, at)),
        }
    }

    fn relation_at(
        &self,
        depth: usize,
        schema: Option<&ast::Name>,
        name: &ast::Name,
        at: ast::At,
    ) -> SqlResult<Option<&Relation>> {
        let scope = &self.scopes.levels[depth].scope;
        let mut found = scope.relation(schema.map(ast::Name::as_str), name.as_str());
        // The schema in the text of a stored query may have been renamed since.
        if let Some((schema, stored)) = schema.zip(self.expansion.stored.as_ref()) {
            let bound = match self.referent(at) {
                Some(Referent::Column(column)) => column.relation,
                Some(Referent::Star(columns)) => columns.first().and_then(|column| column.relation),
                _ => stored.whole_row_relation(at),
            };
            let has_name = |level: &Level| !level.scope.relation(Some(schema.as_str()), name.as_str()).is_empty();
            if bound.is_some() || !self.scopes.levels.iter().any(has_name) {
                found = scope.relation(None, name.as_str());
                found.retain(|relation| {
                    relation.schema.is_some() && bound.is_none_or(|oid| relation.table == Some(oid))
                });
            }
        }
        match found[..] {
            [] => Ok(None),
            [relation] => Ok(Some(relation)),
            _ => Err(self.error_at(at, sqlstate::AMBIGUOUS_ALIAS, format!("table reference \"{name}\" is ambiguous"))),
        }
    }

    fn unqualified(&self, depth: usize, name: &str, at: ast::At) -> SqlResult<Option<Column>> {
        let scope = &self.scopes.levels[depth].scope;
        let mut system_columns: Vec<&Column> = Vec::new();
        if let Some(column) = SystemColumn::named(name) {
            for relation in scope.relations.iter().filter(|relation| !relation.needs_qualifier) {
                system_columns.extend(self.system_column(relation, column, at)?);
            }
        }
        let shown = scope.visible.iter().filter(|column| !column.hidden && column.name == name);
        let mut found = shown.chain(system_columns);
        let column = found.next();
        if found.next().is_some() {
            return Err(self.error_at(
                at,
                sqlstate::AMBIGUOUS_COLUMN,
                format!("column reference \"{name}\" is ambiguous"),
            ));
        }
        Ok(column.cloned())
    }

    fn qualified(
        &self,
        depth: usize,
        schema: Option<&ast::Name>,
        relation: &ast::Name,
        name: &ast::Name,
        at: ast::At,
    ) -> SqlResult<Option<Column>> {
        let Some(relation) = self.relation_at(depth, schema, relation, at)? else { return Ok(None) };
        let mut columns = relation.columns.iter().filter(|column| !column.hidden && column.name == name.as_str());
        match (columns.next(), columns.next()) {
            (Some(column), None) => Ok(Some(column.clone())),
            (Some(_), Some(_)) => {
                Err(self.error_at(at, sqlstate::AMBIGUOUS_COLUMN, format!("column reference \"{name}\" is ambiguous")))
            }
            (None, _) => {
                if let Some(column) = SystemColumn::named(name.as_str())
                    && let Some(column) = self.system_column(relation, column, at)?
                {
                    return Ok(Some(column.clone()));
                }
                let message = format!("column {}.{} does not exist", relation.name, name.as_str());
                Err(self.error_at(at, sqlstate::UNDEFINED_COLUMN, message))
            }
        }
    }

    /// The system column, if the relation has system columns.
    fn system_column<'r>(
        &self,
        relation: &'r Relation,
        column: SystemColumn,
        at: ast::At,
    ) -> SqlResult<Option<&'r Column>> {
        let table = relation.table.and_then(|oid| self.catalog().table(oid));
        let origin = relation.table.map(|oid| (oid, column.attnum()));
        let found = relation.columns.iter().find(|other| origin.is_some() && other.origin == origin);
        // A table that is being created is not in the catalog yet.
        let Some(table) = table.filter(|table| table.has_system_columns()) else {
            return Ok(found.filter(|_| self.is_definition));
        };
        let is_known = column != SystemColumn::Ctid || table.storage().is_some() || table.partition_scheme().is_some();
        if found.is_none() || !is_known {
            let message = format!("system column \"{}\" of \"{}\" is not supported here", column.name(), relation.name);
            return Err(self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        Ok(found)
    }

    /// Makes an expression over the columns of level `depth` usable in the innermost level. The columns of an enclosing
    /// query become parameter slots, which that query fills.
    pub(super) fn reach(&mut self, depth: usize, mut expr: Expr, at: ast::At) -> Expr {
        substitute_typed(&mut expr, &mut |index, ty| {
            self.note_reference(depth, index, at);
            (depth + 1 < self.scopes.levels.len()).then(|| Expr::Param { index: self.slot_for(depth, index, ty), ty })
        });
        expr
    }

    /// Whether `expr` is a witness that an outer join has offered, or the slot that [`Binder::reach`] has made for one.
    pub(super) fn is_witness(&self, expr: &Expr) -> bool {
        let is_column = |expr: &Expr| matches!(expr, Expr::Column { index, .. } if self.late.is_witness(*index));
        let Expr::Param { index, .. } = expr else { return is_column(expr) };
        let mut bindings = self.scopes.levels.iter().flat_map(|level| &level.bindings);
        bindings.any(|(slot, bound)| slot == index && is_column(bound))
    }

    fn slot_for(&mut self, depth: usize, index: usize, ty: SqlType) -> usize {
        let mut bindings = self.scopes.levels[depth].bindings.iter();
        let known = bindings.find(|(_, bound)| matches!(bound, Expr::Column { index: other, .. } if *other == index));
        if let Some((slot, _)) = known {
            return *slot;
        }
        let slot = self.new_slot();
        self.scopes.levels[depth].bindings.push((slot, Expr::Column { index, ty }));
        slot
    }

    fn note_reference(&mut self, depth: usize, column: usize, at: ast::At) {
        self.late.note_use(column);
        let level = &mut self.scopes.levels[depth];
        if level.clause.is_over_groups() {
            level.references.push((column, at));
        }
    }

    fn missing_column(&self, names: &[ast::Name], at: ast::At) -> sqlstate::SqlError {
        let [name] = names else { return self.missing_relation(&names[..names.len().saturating_sub(1)], at) };
        let error = self.error_at(at, sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"));
        match self.similar_column(name.as_str()) {
            Some(similar) => error.with_hint(format!("Perhaps you meant to reference the column \"{similar}\".")),
            None => error,
        }
    }

    fn missing_relation(&self, names: &[ast::Name], at: ast::At) -> sqlstate::SqlError {
        let name = names.last().map_or("", ast::Name::as_str);
        let aliased = self.scopes.levels.iter().flat_map(|level| &level.scope.relations).find(|other| {
            let table = other.table.and_then(|oid| self.catalog().table(oid));
            table.is_some_and(|table| table.name == name) && other.name != name
        });
        match aliased {
            Some(other) => self
                .error_at(
                    at,
                    sqlstate::UNDEFINED_TABLE,
                    format!("invalid reference to FROM-clause entry for table \"{name}\""),
                )
                .with_hint(format!("Perhaps you meant to reference the table alias \"{}\".", other.name)),
            None => {
                self.error_at(at, sqlstate::UNDEFINED_TABLE, format!("missing FROM-clause entry for table \"{name}\""))
            }
        }
    }

    /// The qualified name of the column most similar to `name`, for a hint.
    fn similar_column(&self, name: &str) -> Option<String> {
        let scope = &self.scopes.levels.last()?.scope;
        let columns = scope.relations.iter().flat_map(|relation| {
            relation.columns.iter().filter(|column| !column.hidden).map(move |column| (relation, column))
        });
        let close = columns.map(|(relation, column)| (distance(name, &column.name), relation, column));
        let (far, relation, column) = close.min_by_key(|(far, ..)| *far)?;
        let limit = (name.len().max(column.name.len()) / 2).min(3);
        (far <= limit).then(|| {
            if relation.anonymous { column.name.clone() } else { format!("{}.{}", relation.name, column.name) }
        })
    }

    /// The columns that `*` or `t.*` expands to.
    pub(super) fn star(
        &mut self,
        qualifier: &[ast::Name],
        at: ast::At,
    ) -> SqlResult<Vec<(String, Expr, Option<(Oid, i16)>)>> {
        if let Some(record) = self.star_variable(qualifier, at)? {
            return Ok(self.expand_row(&record, at)?.into_iter().map(|(name, expr)| (name, expr, None)).collect());
        }
        let (depth, columns) = if qualifier.is_empty() {
            if self.level().scope.relations.is_empty() {
                return Err(self.error_at(
                    at,
                    sqlstate::SYNTAX_ERROR,
                    "SELECT * with no tables specified is not valid",
                ));
            }
            (self.scopes.levels.len() - 1, self.level().scope.visible.clone())
        } else {
            let (depth, relation) = self.named_relation(qualifier, at)?;
            (depth, relation.columns)
        };
        let shown: Vec<Column> = columns.into_iter().filter(|column| !column.hidden && !column.unexpanded).collect();
        self.record_star(depth, &shown, at);
        let shown = shown.into_iter();
        Ok(shown.map(|column| (column.name.clone(), self.reach(depth, column.expr(), at), column.origin)).collect())
    }
}

/// The Levenshtein distance.
fn distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.chars().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], i + 1);
        for (j, y) in b.iter().enumerate() {
            let substituted = diagonal + usize::from(x != *y);
            diagonal = row[j + 1];
            row[j + 1] = substituted.min(diagonal + 1).min(row[j] + 1);
        }
    }
    row[b.len()]
}
