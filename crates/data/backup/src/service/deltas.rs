//! Chooses the source from which the rows of each branch's storage are derived in a backup.
//!
//! A branch that began within the backup's interval refers to that moment of its parent, and needs no base layer. The history
//! before the interval is in no backup, so an older branch is compared with a relative as of `since`. Any source gives the
//! right rows, and a closer one gives a smaller difference.

use std::collections::BTreeMap;

use keyspace::{IndexId, TableId, Timestamp};
use txn::{Base, Link};

use super::catalog_history::Indexes;
use crate::archive::Delta;

/// `all` are the indexes of the backup, and `covered` those whose rows at `since` are in its parent. The result is sorted by
/// storage, and each source has a lower id than its storage.
pub(super) fn choose(links: &BTreeMap<u64, Link>, all: &Indexes, covered: &Indexes, since: Timestamp) -> Vec<Delta> {
    // For each base, the first storage of the backup that inherits from it.
    let mut heirs: BTreeMap<u64, (u64, &Base)> = BTreeMap::new();
    let mut deltas = Vec::new();
    for link in links.values().filter(|link| has_storage(all, link.storage)) {
        if !has_storage(covered, link.storage)
            && let Some(mut delta) = link.bases.iter().find_map(|base| relative(link, base, all, &heirs, since))
        {
            let is_stored = |storage: u64, index: u64| all.contains(&(TableId(storage), IndexId(index)));
            let source = delta.source;
            delta.indexes.retain(|index| is_stored(link.storage, *index) && is_stored(source, *index));
            deltas.push(delta);
        }
        for base in &link.bases {
            heirs.entry(base.storage).or_insert((link.storage, base));
        }
    }
    deltas
}

/// A delta from one base of the link. If that is dropped or left out, a sibling takes its place.
fn relative(
    link: &Link,
    base: &Base,
    all: &Indexes,
    heirs: &BTreeMap<u64, (u64, &Base)>,
    since: Timestamp,
) -> Option<Delta> {
    let mut delta = Delta {
        storage: link.storage,
        source: base.storage,
        at: since.0,
        indexes: base.indexes.clone(),
        types: base.types.iter().map(|ty| (ty.stored, ty.wanted)).collect(),
        database: link.database,
        parent: link.parent,
    };
    if !has_storage(all, base.storage) {
        let (sibling, shared) = heirs.get(&base.storage)?;
        let types = shared.types.iter().filter_map(|ty| Some((ty.wanted, *delta.types.get(&ty.stored)?))).collect();
        (delta.source, delta.types) = (*sibling, types);
        delta.indexes.retain(|index| shared.indexes.contains(index));
    } else if base.storage == link.bases[0].storage {
        delta.at = base.at.max(since.0);
    }
    Some(delta)
}

fn has_storage(indexes: &Indexes, storage: u64) -> bool {
    indexes.range((TableId(storage), IndexId(0))..).next().is_some_and(|(found, _)| found.0 == storage)
}
