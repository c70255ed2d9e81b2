//! Keeps the values of constrained tables out of the errors that jobs store in the system range.

use catalog::Mark;
use gateway::Server;
use sqlstate::SqlError;
use types::Oid;

/// The form in which a job stores an error of its statements. They can reach any table of their database through foreign keys,
/// triggers and functions, so one constrained table is enough. `hint` says how to see the whole error.
pub fn stored_error(server: &Server, database: Oid, error: SqlError, hint: &str) -> SqlError {
    let has_constraints = server.catalogs.newest().is_none_or(|catalog| {
        catalog.marked_relations(Mark::PlacementRules).any(|it| it.database == database && it.is_constrained())
    });
    if !has_constraints {
        return error;
    }
    let mut stored = txn::without_values(error);
    if stored.0.detail.is_some() {
        stored.0.hint.get_or_insert_with(|| hint.to_owned());
    }
    stored
}
