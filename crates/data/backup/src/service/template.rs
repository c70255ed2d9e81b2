//! The copy that CREATE DATABASE makes of its template. It is a restore whose source is a snapshot. A branch links its
//! tables to that snapshot instead of copying their rows.
//!
//! The rows are copied, not linked, from `template0` and `template1`, under `STRATEGY wal_log` or `file_copy`, without
//! fast paths, and from a branch that already has eight ancestors.

use catalog::{Catalog, DatabaseDescriptor, Descriptor, FIRST_USER_OID, LargeObject, RelationKind};
use catalog_store::rows::ahead_rows;
use catalog_store::sequence::{current_state, value_key};
use env::{BoxFuture, FastPath};
use keyspace::encoding::put_uint;
use keyspace::{IndexId, Key, Span, TableId, index_span, table_span};
use planner::statistics::key_of;
use sqlstate::{SqlError, SqlResult};
use txn::{CommandId, IdKind, ScanSpec, Transaction, TxnClient};
use types::Oid;

use super::catalog_history::Source;
use super::publish::allocate_oids;
use super::{Service, branch, statistics};
use crate::protocol::{OidColumns, Position, RestorePlan};
use crate::relocation::{has_oids_outside, move_storage, relocate, relocations};
use crate::selection::scope::Scope;
use crate::selection::{Restored, commentable, select_template};

/// A database as one transaction sees it.
#[derive(Clone, Copy)]
pub struct Template<'a> {
    pub reader: &'a Transaction,
    pub catalog: &'a Catalog,
    pub database: &'a DatabaseDescriptor,
}

/// Buffers the rows, the large objects and the statistics of a copy called `name`, and returns its descriptors.
///
/// With `branches` it may become a branch. Its reads are not validated at commit, so the template's
/// writers neither wait for it nor abort it. With `replaces_plain_oids`, values of type `oid` follow their objects.
pub fn copy_database<'a>(
    client: &'a TxnClient,
    txn: &'a Transaction,
    catalog: &'a Catalog,
    template: Template<'a>,
    name: &'a str,
    branches: Option<&'a Service>,
    replaces_plain_oids: bool,
) -> BoxFuture<'a, SqlResult<Vec<Descriptor>>> {
    Box::pin(async move {
        let _untracked = txn.reads().untracked(&[Span::all()]);
        let Template { reader, catalog: source, database: template } = template;
        let scope = Scope::database(&template.name, Some(name))?;
        let oid_count = select_template(source, catalog, &scope, FIRST_USER_OID, false)?.oid_count;
        let first_oid = allocate_oids(client, oid_count).await?;
        let mut copy = select_template(source, catalog, &scope, first_oid, replaces_plain_oids)?;
        if replaces_plain_oids && names_large_object(reader, template, &copy).await? {
            return Err(keeps_old_oids("a database where a large object has the OID of another object"));
        }
        if let Some(obstacle) = &copy.stored_oids.obstacle {
            return Err(keeps_old_oids(obstacle));
        }
        let storages: Vec<TableId> =
            copy.stored_relations().into_keys().chain([template.large_object_storage()]).collect();
        require_committed_rows(reader, &storages)?;
        let links = client.links_of(storages).await?;
        let branches = branches.filter(|_| branch::may_branch(&links, template));
        let first =
            ScanSpec { rows_max: 1, ..ScanSpec::new(reader.snapshot(), table_span(template.large_object_storage())) };
        let has_large_objects = branches.is_some() || !reader.reads().scan(first).next_page().await?.is_empty();
        let first_storage = match relocations(&copy, has_large_objects, 0).len() {
            0 => 0,
            count => client.oracle().allocate_ids(IdKind::Storage, count as u32).await?,
        };
        let relocations = relocations(&copy, has_large_objects, first_storage);
        let (types, objects) = (copy.types.clone(), copy.stored_oids.objects.clone());
        let mut plan = RestorePlan { relocations, types, objects, position: Position::default() };
        if let Some(service) = branches {
            service.link_storage(txn, reader.timestamp().at, &links, template.oid, &copy, &mut plan).await?;
            txn.fast_paths().count(FastPath::Branch);
        }
        copy_storage(client, txn, reader, &copy, &plan).await?;
        copy_statistics(txn, reader, source, &copy, &plan).await?;
        move_storage(&mut copy.descriptors, &plan.relocations);
        Ok(copy.descriptors)
    })
}

/// Whether a large object has an OID that the copy would replace, as after the restore of a dump. Large objects keep their OIDs, so
/// a value of type `oid` is then ambiguous.
async fn names_large_object(reader: &Transaction, template: &DatabaseDescriptor, copy: &Restored) -> SqlResult<bool> {
    let replaced = copy.stored_oids.objects.keys().flat_map(|object| commentable(Oid(*object)));
    let prefix = index_span(template.large_object_storage(), LargeObject::METADATA).start;
    let metadata_key = |oid: Oid| {
        let mut key = prefix.to_vec();
        put_uint(&mut key, oid.0.into());
        Key::from(key)
    };
    let keys: Vec<Key> = replaced.map(metadata_key).collect();
    Ok(reader.reads().get(reader.snapshot(), &keys, None).await?.iter().any(Option::is_some))
}

/// Fails if the transaction has written to one of the template's `storages`. Its writes need not form a consistent state with
/// its snapshot: their checks may be pending, or may have read newer rows.
fn require_committed_rows(reader: &Transaction, storages: &[TableId]) -> SqlResult<()> {
    for storage in storages {
        if !reader.writes().writes_since(CommandId::default(), &table_span(*storage), 1)?.entries.is_empty() {
            return Err(SqlError::not_supported("copying a database in a transaction that has written to it")
                .with_hint("Commit the transaction first."));
        }
    }
    Ok(())
}

fn keeps_old_oids(obstacle: &str) -> SqlError {
    SqlError::not_supported(format!("copying the OIDs in {obstacle}"))
        .with_detail("The objects of a new database get new OIDs, and these values cannot be replaced.")
        .with_hint("Copy the database with pg_dump. KEEP_OIDS true or --keep-oids copies values of type oid unchanged.")
}

async fn copy_storage(
    client: &TxnClient,
    txn: &Transaction,
    reader: &Transaction,
    copy: &Restored,
    plan: &RestorePlan,
) -> SqlResult<()> {
    let relations = copy.stored_relations();
    for relocation in &plan.relocations {
        let (old, new) = (TableId(relocation.old_storage), TableId(relocation.new_storage));
        if new.may_have_base() {
            continue;
        }
        let kind = relations.get(&old).map(|relation| &relation.kind);
        if let Some(RelationKind::Sequence(sequence)) = kind
            && !reader.is_historic()
        {
            // The stored state may be ahead of the values that were allocated.
            let state = current_state(sequence, client).await?;
            txn.writes().put(value_key(new), Some(state.encode()), false)?;
            continue;
        }
        txn.writes().own(table_span(new), Some(ahead_rows(new, None)));
        for index in &relocation.indexes {
            let oids = relocation.oids.as_ref().filter(|_| *index == IndexId::PRIMARY.0);
            let has_rows = copy_span(txn, reader, index_span(old, IndexId(*index)), plan, oids).await?;
            // No other index has entries if the first has none.
            if !has_rows && *index == relocation.indexes[0] {
                break;
            }
        }
    }
    Ok(())
}

/// Returns whether the span has rows. Fails if one of `oids` is stored outside its row.
async fn copy_span(
    txn: &Transaction,
    reader: &Transaction,
    span: Span,
    plan: &RestorePlan,
    oids: Option<&OidColumns>,
) -> SqlResult<bool> {
    let (mut scan, mut has_rows) = (reader.reads().scan(ScanSpec::new(reader.snapshot(), span)), false);
    while !scan.has_ended() {
        for row in scan.next_page().await? {
            if oids.is_some_and(|oids| has_oids_outside(&row.value, oids)) {
                return Err(keeps_old_oids("a large array of regclass or a similar type"));
            }
            let (key, value) = relocate(&row.key, Some(&row.value), plan)?.expect("the span is part of the plan");
            txn.writes().put(key, value, false)?;
            has_rows = true;
        }
        txn::yield_now().await;
    }
    Ok(has_rows)
}

async fn copy_statistics(
    txn: &Transaction,
    reader: &Transaction,
    catalog: &Catalog,
    copy: &Restored,
    plan: &RestorePlan,
) -> SqlResult<()> {
    let tables: Vec<TableId> = copy.stored_relations().into_keys().collect();
    let keys: Vec<_> = tables.iter().copied().map(key_of).collect();
    let found = reader.reads().get(reader.snapshot(), &keys, None).await?;
    let stored = tables.into_iter().zip(found).filter_map(|(storage, value)| Some((storage, value?))).collect();
    let source = Source { catalog: catalog.clone(), statistics: stored, ..Source::default() };
    // A table that is left out is analysed when it is first used.
    statistics::restore(txn, &source, copy, &plan.relocations).map(drop)
}
