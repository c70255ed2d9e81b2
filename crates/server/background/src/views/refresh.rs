//! Catching up on demand.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use catalog::{Catalog, ObjectId, RelationKind, Table};
use env::BoxFuture;
use gateway::Server;
use planner::optimise::incremental::Circuit;
use sqlstate::{Severity, SqlError, SqlResult};
use types::Oid;

use super::maintainer::{Maintainer, Round};

/// The pause grows by this much with each attempt.
const RETRY_STEP: Duration = Duration::from_millis(5);
const ATTEMPTS_MAX: u32 = 50;

/// Moves a view to the present, after the incremental views that it reads.
pub fn catch_up_view<'a>(
    server: &'a Arc<Server>,
    catalog: &'a Catalog,
    view: &'a Table,
    lock_timeout: Option<Duration>,
) -> BoxFuture<'a, SqlResult<()>> {
    Box::pin(async move {
        let mut sources = Vec::new();
        add_sources(catalog, view, &mut BTreeSet::new(), &mut sources);
        if !sources.is_empty() {
            // An owner who may no longer read the sources must not move them.
            Circuit::of(catalog, view, &|| Ok(()))?;
        }
        for source in sources {
            catch_up(server, source.oid, lock_timeout).await.map_err(|error| of_source(error, &source))?;
        }
        catch_up(server, view.oid, lock_timeout).await
    })
}

async fn catch_up(server: &Arc<Server>, view: Oid, lock_timeout: Option<Duration>) -> SqlResult<()> {
    let (mut maintainer, mut attempts) = (Maintainer::new(server, view, lock_timeout), 0);
    let until = server.config.txn.timestamp().await?;
    loop {
        match maintainer.advance(until, Duration::ZERO).await {
            Ok(Round::Done { progress, .. }) if progress.at >= until.at => return Ok(()),
            Ok(Round::Done { .. }) => {}
            // Its snapshot was taken after `until`.
            Ok(Round::Recomputed) => return Ok(()),
            Ok(Round::Obsolete) => {
                return Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, sqlstate::SCHEMA_CHANGED));
            }
            Err(error) if jobs::is_transient(&error) && attempts < ATTEMPTS_MAX => {
                server.config.env.sleep(RETRY_STEP * attempts).await;
                attempts += 1;
            }
            Err(mut error) => {
                // An error that ends the maintainer's session must not end the client's.
                error.0.severity = Severity::Error;
                return Err(error);
            }
        }
    }
}

/// Lists the incremental views that `view` reads, each after its own sources.
fn add_sources(catalog: &Catalog, view: &Table, seen: &mut BTreeSet<Oid>, sources: &mut Vec<Table>) {
    for object in view.query().into_iter().flat_map(|query| &query.depends_on) {
        if let ObjectId::Relation(oid) = object
            && let Some(source) = catalog.table(*oid)
            && (source.is_maintained() || matches!(source.kind, RelationKind::View { .. }))
            && seen.insert(*oid)
        {
            planner::plan::deeper(|| add_sources(catalog, source, seen, sources));
            sources.extend(source.is_maintained().then(|| source.clone()));
        }
    }
}

/// Keeps only the SQLSTATE, because the text may show values that only the owner of the source may read.
fn of_source(error: SqlError, source: &Table) -> SqlError {
    let message = format!("could not refresh materialized view \"{}\", which this one reads", source.name);
    let mut hidden = SqlError::new(sqlstate::INTERNAL_ERROR, message).with_hint("Refresh that view to see the cause.");
    hidden.0.state = error.0.state;
    hidden
}
