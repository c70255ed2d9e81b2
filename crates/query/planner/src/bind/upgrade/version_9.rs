//! From cluster version 9, whose binder accepted some queries that PostgreSQL refuses.
//!
//! Each stored query is bound. While that fails, its text gets the first of the [`repairs`] after which the binder comes further.
//! The result is valid in PostgreSQL, so a dump of it can be restored. The repairs see only tokens, so the query is marked as
//! changed, and the operator is asked to check it.

use std::sync::Arc;

use catalog::{Catalog, Descriptor, Provenance, Referent, RelationKind, RoutineDescriptor, StoredQuery};
use sqlstate::SqlResult;
use types::Oid;

use super::draft::Draft;
use super::repairs::{self, Failure};
use super::version_7::record;

/// The most repairs of one query.
const REPAIRS_MAX: usize = 200;

pub(super) fn convert(catalog: &Catalog, descriptor: &mut Descriptor) {
    match descriptor {
        Descriptor::Relation(table) => {
            let table = Arc::make_mut(table);
            for condition in table.policies.iter_mut().flat_map(|it| it.using.iter_mut().chain(&mut it.with_check)) {
                convert_query(catalog, table.database, condition, None);
            }
            if let RelationKind::View { query } | RelationKind::MaterializedView { query, .. } = &mut table.kind {
                convert_query(catalog, table.database, query, None);
            }
        }
        Descriptor::Routine(routine) => {
            let original = routine.clone();
            for statement in Arc::make_mut(routine).standard_body.iter_mut().flat_map(|body| &mut body.statements) {
                convert_query(catalog, original.database, statement, Some(&*original));
            }
        }
        _ => unreachable!("only relations and routines have outdated forms"),
    }
}

fn convert_query(catalog: &Catalog, database: Oid, query: &mut Arc<StoredQuery>, routine: Option<&RoutineDescriptor>) {
    let Provenance::Version9 { is_changed } = query.provenance else { return };
    let bind = |query: StoredQuery| record(catalog, database, &Arc::new(query), routine).map(|(_, recorded)| recorded);
    let failure = bind(StoredQuery::clone(query)).err().and_then(|error| Failure::of(&error, &query.text));
    let provenance = if is_changed || failure.is_some() { Provenance::Changed } else { Provenance::Current };
    if let Some(repaired) = failure.and_then(|failure| repaired(query, failure, bind)) {
        *query = Arc::new(repaired);
    }
    Arc::make_mut(query).provenance = provenance;
}

/// `bind` returns what the binder records for a query.
fn repaired(
    original: &StoredQuery,
    mut failure: Failure,
    bind: impl Fn(StoredQuery) -> SqlResult<StoredQuery>,
) -> Option<StoredQuery> {
    let mut draft = Draft::new(original)?;
    'repair: for _ in 0..REPAIRS_MAX {
        for edit in repairs::candidates(&draft, &failure) {
            let edited = draft.edited(&edit);
            let query = edited.to_query();
            match bind(query.clone()) {
                Ok(recorded) => return Some(with_new_bindings(query, recorded)),
                Err(error) => {
                    if let Some(next) = Failure::of(&error, &query.text).filter(|next| next.is_beyond(&failure, &edit))
                    {
                        (draft, failure) = (edited, next);
                        continue 'repair;
                    }
                }
            }
        }
        break;
    }
    None
}

/// Adds the bindings of the tokens that the repairs have written. A copied name may mean another column in its new place.
fn with_new_bindings(mut query: StoredQuery, recorded: StoredQuery) -> StoredQuery {
    let end = query.text.len();
    query.references.retain(|it| !matches!(it.target, Referent::Column(_)) || it.at as usize > end);
    // Of two references at one position, the first is kept.
    query.references.extend(recorded.references);
    query.depends_on.extend(recorded.depends_on);
    StoredQuery { choices: query.choices, ..StoredQuery::new(query.text, query.references, query.depends_on) }
}
