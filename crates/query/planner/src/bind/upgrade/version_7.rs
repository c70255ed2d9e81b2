//! From cluster version 7 to version 8, whose stored queries have [`Choices`].
//!
//! Version 7 chose the operators and casts of a stored query again whenever it was used. The query is therefore bound once with all
//! that it could see there, and keeps those that the binder then uses. [`differences`] decides whether it keeps its meaning.

use std::sync::Arc;

use catalog::{
    CastDescriptor, Catalog, Choices, ColumnUse, Descriptor, ObjectId, Provenance, Referent, RelationKind,
    RelationReference, RoutineDescriptor, SearchPath, StoredQuery, TableDescriptor,
};
use sqlstate::SqlResult;
use syntax::ast::At;
use types::{Definitions, Oid, SqlType, operators};

use super::differences;
use crate::bind::domain::has_domain;
use crate::bind::stored::{bind_stored, in_environment};
use crate::bind::{Binder, declared_output_type};
use crate::plan::Plan;

/// The extensions of version 7 that have types. A query saw their operators even if it did not depend on them.
const EXTENSIONS_WITH_TYPES: [&str; 3] = ["citext", "hstore", "vector"];

pub(super) struct Version7 {
    /// The composite types that have lost attributes under a later version, each with the attributes that it had before.
    former_row_types: Vec<RelationReference>,
}

impl Version7 {
    pub fn new(catalog: &Catalog) -> Version7 {
        let former = |descriptor: &Descriptor| {
            let Descriptor::Relation(table) = descriptor else { return None };
            table.columns.iter().find(|column| column.drop_version.is_some())?;
            let columns = table.columns.iter().filter(|it| !it.hidden && (!it.dropped || it.drop_version.is_some()));
            Some(RelationReference { oid: table.oid, columns: columns.map(|it| (it.id, it.name.clone())).collect() })
        };
        Version7 { former_row_types: catalog.descriptors().filter_map(former).collect() }
    }

    pub fn convert_relation(&self, catalog: &Catalog, table: &mut TableDescriptor) {
        let database = table.database;
        for condition in table.policies.iter_mut().flat_map(|it| it.using.iter_mut().chain(&mut it.with_check)) {
            self.convert(catalog, database, condition, None);
        }
        let stores_rows = table.stores_rows();
        let (RelationKind::View { query } | RelationKind::MaterializedView { query, .. }) = &mut table.kind else {
            return;
        };
        let Some(plan) = self.convert(catalog, database, query, None) else { return };
        let path = SearchPath::empty(database);
        for (position, column) in table.columns.iter_mut().filter(|column| !column.hidden).enumerate() {
            let declared = output_type(catalog, &plan, position);
            if declared.is_none_or(|declared| declared.oid != column.declared_type().oid) {
                Arc::make_mut(query).provenance = Provenance::Changed;
            }
            // The column takes the modifier and the domain of its query, so that the same statement can replace the view.
            if let Some(declared) = declared.filter(|_| !stores_rows)
                && let base = catalog.definitions(&path).erase_domain(declared)
                && base.oid == column.ty.oid
            {
                (column.ty.typmod, column.domain) = (base.typmod, has_domain(declared).then_some(declared.oid));
            }
        }
    }

    pub fn convert_routine(&self, catalog: &Catalog, routine: &mut RoutineDescriptor) {
        let original = routine.clone();
        for statement in routine.standard_body.iter_mut().flat_map(|body| &mut body.statements) {
            self.convert(catalog, original.database, statement, Some(&original));
        }
    }

    /// Converts a query of version 7, and returns its plan. `None` if it is of a later version, or does not bind any more.
    fn convert(
        &self,
        catalog: &Catalog,
        database: Oid,
        query: &mut Arc<StoredQuery>,
        routine: Option<&RoutineDescriptor>,
    ) -> Option<Plan> {
        if query.provenance != Provenance::Version7 {
            return None;
        }
        let visible = Choices {
            operators: visible_operators(catalog, database, query),
            casts: visible_casts(catalog, database, query),
            ..Choices::default()
        };
        let choices = Choices { row_types: self.former_row_types.clone(), ..visible.clone() };
        let open = Arc::new(StoredQuery { choices, ..StoredQuery::clone(query) });
        let Ok((plan, mut recorded)) = record(catalog, database, &open, routine) else {
            *query = Arc::new(StoredQuery {
                choices: visible,
                provenance: Provenance::Changed,
                ..StoredQuery::clone(query)
            });
            return None;
        };
        recorded.choices.casts.retain(|cast| visible.casts.contains(cast));
        let differs = differences::may_differ(catalog, database, [&**query, &recorded], routine, &plan);
        let provenance = if differs { Provenance::Changed } else { Provenance::Current };
        *query = Arc::new(StoredQuery { provenance, ..merged(query, recorded) });
        Some(plan)
    }
}

/// Binds a query by its own bindings, and returns what this release records for it.
fn record(
    catalog: &Catalog,
    database: Oid,
    query: &Arc<StoredQuery>,
    routine: Option<&RoutineDescriptor>,
) -> SqlResult<(Plan, StoredQuery)> {
    in_environment(catalog, database, query, routine, |environment| {
        let mut binder = Binder::recording(environment.without_inlining().without_expanding_target_views());
        let plan = binder.run(|binder| bind_stored(binder, query))?;
        Ok((plan, binder.take_stored_query()?))
    })
}

/// For each token, the operators of users and extensions that it could mean, with the recorded one first.
fn visible_operators(catalog: &Catalog, database: Oid, query: &StoredQuery) -> Vec<(At, Oid)> {
    let used = query.depends_on.iter().filter_map(|object| match object {
        ObjectId::Operator(oid) => Some(*oid),
        _ => None,
    });
    // A built-in operator hid a user's with the same operands, unless the token had recorded the latter.
    let is_hidden = |oid: &Oid| {
        let Some(user) = catalog.operator(*oid) else { return false };
        operators::by_name(&user.name)
            .iter()
            .any(|it| it.extension.is_none() && (it.left, it.right) == (user.left, user.right))
    };
    // One operator of an extension makes all of them visible.
    let of_extension = |name: &str| {
        catalog.extension(database, name)?;
        operators::by_name("=").iter().find(|entry| entry.extension == Some(name)).map(|entry| entry.oid)
    };
    let everywhere: Vec<Oid> =
        used.filter(|oid| !is_hidden(oid)).chain(EXTENSIONS_WITH_TYPES.into_iter().filter_map(of_extension)).collect();
    let mut visible = Vec::new();
    for (at, _) in syntax::tokens(&query.text).unwrap_or_default() {
        let recorded = if let Some(Referent::Operator(oid)) = query.referent(at) { Some(*oid) } else { None };
        let others = everywhere.iter().copied().filter(|oid| Some(*oid) != recorded);
        visible.extend(recorded.into_iter().chain(others).map(|oid| (at, oid)));
    }
    visible
}

/// The user-defined casts that need no function of a user, or one on which the query depends.
fn visible_casts(catalog: &Catalog, database: Oid, query: &StoredQuery) -> Vec<CastDescriptor> {
    let is_visible = |cast: &&Arc<CastDescriptor>| {
        let function = cast.entry().function.and_then(|function| ObjectId::of_function(Oid(function.0)));
        function.is_none_or(|function| query.depends_on.contains(&function))
    };
    let copy =
        |cast: &Arc<CastDescriptor>| CastDescriptor { oid: Oid(0), database: Oid(0), ..CastDescriptor::clone(cast) };
    catalog.casts(database).into_iter().filter(is_visible).map(copy).collect()
}

/// The bindings of `old` with the choices of `recorded`, and with its stars that tell columns of one name apart when it is printed.
fn merged(old: &StoredQuery, recorded: StoredQuery) -> StoredQuery {
    let names_join = |column: &ColumnUse| column.qualifier.as_deref().is_some_and(StoredQuery::is_join_qualifier);
    let StoredQuery { mut references, choices, .. } = recorded;
    references.retain(|reference| {
        matches!(&reference.target, Referent::Star(columns)
            if old.referent(reference.at).is_none() || columns.iter().any(names_join))
    });
    // Of two references at one position, the first is kept.
    references.extend(old.references.iter().cloned());
    StoredQuery { choices, ..StoredQuery::new(old.text.clone(), references, old.depends_on.clone()) }
}

/// The type that a new view would give a column.
fn output_type(catalog: &Catalog, plan: &Plan, position: usize) -> Option<SqlType> {
    Some(match plan.result_fields().get(position)?.ty {
        SqlType::UNKNOWN => SqlType::TEXT,
        ty if ty.record_columns().is_some() => ty.base(),
        _ => declared_output_type(catalog, plan, position),
    })
}
