//! The operators, casts and constraints of a stored query.
//!
//! A stored query is resolved again whenever it is used. It sees PostgreSQL's own operators and casts, and of all others only
//! those that it chose when it was created, so later DDL cannot change its meaning. These are its
//! [`Choices`](catalog::Choices).

use catalog::{CastDescriptor, Catalog, CatalogDefinitions, ObjectId, Referent, StoredQuery};
use functions::{ExprDefinitions, Operator};
use syntax::ast::At;
use types::casts::CastEntry;
use types::operators::{self, OperatorEntry};
use types::{FunctionId, Oid, SqlType};

use super::Binder;

impl Binder<'_> {
    /// Whether the text being bound is a stored query. It must stay valid even if it would be refused as a new one.
    pub(super) fn is_stored(&self) -> bool {
        self.expansion.stored.is_some()
    }

    pub(super) fn record_operator(&mut self, operator: &Operator, at: At) {
        let (Some(recorder), oid) = (&mut self.recorder, operator.oid) else { return };
        if operators::by_oid(oid).is_none_or(|entry| entry.extension.is_some()) {
            recorder.choices.operators.push((at, oid));
            self.record(at, ObjectId::of_operator(oid), || Referent::Operator(oid));
            self.depend_on(ObjectId::of_function(Oid(operator.function.0)));
        }
    }

    /// Records the user-defined cast between two types or between their elements, if there is one.
    pub(super) fn record_cast(&mut self, from: SqlType, to: SqlType) {
        let (catalog, database) = (self.catalog(), self.environment.path.database);
        let Some(recorder) = &mut self.recorder else { return };
        let of_elements = || catalog.cast(database, from.element()?.oid, to.element()?.oid);
        let Some(cast) = catalog.cast(database, from.oid, to.oid).or_else(of_elements) else { return };
        let copy = CastDescriptor { oid: Oid(0), database: Oid(0), ..CastDescriptor::clone(cast) };
        if !recorder.choices.casts.contains(&copy) {
            recorder.choices.casts.push(copy);
        }
    }

    pub(super) fn record_constraint(&mut self, table: Oid, constraint: Oid, at: At) {
        self.depend_on([ObjectId::Constraint { table, constraint }]);
        if let Some(recorder) = &mut self.recorder {
            recorder.choices.constraints.push((at, constraint));
        }
    }

    /// The operators that the token at `at` can mean. Of two with the same operand types, the first one wins.
    pub(super) fn operators_of_stored(&self, query: &StoredQuery, symbol: &str, at: At) -> Vec<Operator> {
        let choices = &query.choices;
        let onwards = &choices.operators[choices.operators.partition_point(|chosen| chosen.0 < at)..];
        let chosen: Vec<Oid> = onwards.iter().take_while(|chosen| chosen.0 == at).map(|chosen| chosen.1).collect();
        // NOT IN examines both `=` and `<>`, and uses only one of them.
        let extensions: Vec<_> = chosen.iter().filter_map(|oid| operators::by_oid(*oid)?.extension).collect();
        let is_visible = |entry: &OperatorEntry| entry.extension.is_none_or(|name| extensions.contains(&name));
        let mut found = named_operators(self.catalog(), symbol, &chosen, is_visible);
        found.sort_by_key(|operator| !chosen.contains(&operator.oid));
        found
    }
}

/// The visible built-in operators of a name, followed by the user-defined ones among `used`.
fn named_operators(
    catalog: &Catalog,
    symbol: &str,
    used: &[Oid],
    is_visible: impl Fn(&OperatorEntry) -> bool,
) -> Vec<Operator> {
    let user = used.iter().filter_map(|oid| catalog.operator(*oid)).filter(|operator| operator.name == symbol);
    let user = user.map(|operator| Operator {
        oid: operator.oid,
        left: operator.left,
        right: operator.right,
        result: operator.result,
        function: FunctionId(operator.function.0),
    });
    operators::by_name(symbol).iter().filter(|entry| is_visible(entry)).map(Operator::from).chain(user).collect()
}

/// A row of `pg_cast` as a stored query sees it.
pub(super) fn cast_of_stored(
    definitions: CatalogDefinitions<'_>,
    query: &StoredQuery,
    from: Oid,
    to: Oid,
) -> Option<CastEntry> {
    if let Some(copy) = query.choices.casts.iter().find(|cast| (cast.from, cast.to) == (from, to)) {
        return Some(copy.entry());
    }
    let current = definitions.cast(from, to)?;
    if current.oid.0 < catalog::FIRST_USER_OID {
        return Some(current);
    }
    types::casts::find(from, to).copied()
}
