//! Derives from the links of branches what garbage collection and clearing must keep (docs/internals/decisions/0121).
//!
//! ## Invariant
//! Any task that removes versions under a GC threshold honours every link that was attached at any time above that
//! threshold. So the links are read after the threshold, and a detached link counts until the threshold has passed its
//! end.

use std::collections::BTreeMap;

use keyspace::{IndexId, TableId, Timestamp};
use mvcc::Pins;
use txn::{Link, Links, TxnClient, TxnOptions, TxnResult};

pub struct Bases {
    links: Links,
    threshold: Timestamp,
    /// For each base, the storages that have linked to it.
    branches: BTreeMap<TableId, Vec<TableId>>,
}

impl Bases {
    /// `threshold` is the lowest that the caller uses. `None` if it is too old for the links that remain.
    pub async fn read(client: &TxnClient, threshold: Timestamp) -> TxnResult<Option<Bases>> {
        let links = client.links().await?;
        let mut branches = BTreeMap::<TableId, Vec<TableId>>::new();
        for (storage, (link, _)) in &links.by_storage {
            link.bases.iter().for_each(|base| branches.entry(TableId(base.storage)).or_default().push(*storage));
        }
        Ok((links.watermark <= threshold).then_some(Bases { links, threshold, branches }))
    }

    pub fn pins(&self) -> Pins {
        let mut pins = Pins::default();
        for link in self.in_use() {
            let mut upper = TableId(link.storage);
            for base in &link.bases {
                pins.keep_deletions(std::mem::replace(&mut upper, TableId(base.storage)));
                pins.keep_snapshot(upper, Timestamp(base.at));
            }
        }
        pins
    }

    /// True if a branch reads this storage, or this index of it.
    pub fn include(&self, storage: TableId, index: Option<IndexId>) -> bool {
        let links = self.branches.get(&storage).into_iter().flatten().filter_map(|it| self.links.by_storage.get(it));
        let mut bases = links.filter(|stored| self.is_in_use(stored)).flat_map(|(link, _)| &link.bases);
        bases.any(|base| base.storage == storage.0 && index.is_none_or(|index| base.indexes.contains(&index.0)))
    }

    /// Removes a storage or an index that has been cleared from its own link.
    pub async fn unlink(&mut self, client: &TxnClient, storage: TableId, index: Option<IndexId>) -> TxnResult<()> {
        if self.links.of(storage).is_none() {
            return Ok(());
        }
        let txn = client.begin(TxnOptions::default()).await?;
        match (txn.link(storage).await?.filter(|link| !link.is_detached), index) {
            (None, _) => {}
            (Some(_), None) => txn.writes().put(Link::key(storage), None, true)?,
            (Some(mut link), Some(index)) => {
                link.bases.iter_mut().for_each(|base| base.indexes.retain(|id| *id != index.0));
                txn.put_link(&link)?;
            }
        }
        txn.commit().await?;
        if index.is_none() {
            self.links.by_storage.remove(&storage);
        }
        Ok(())
    }

    /// Deletes the links that no reader can use any more.
    pub async fn delete_unused(&self, client: &TxnClient) -> TxnResult<()> {
        let (mut storages, mut latest) = (Vec::new(), Timestamp::ZERO);
        for (storage, (_, at)) in self.links.by_storage.iter().filter(|(_, stored)| !self.is_in_use(stored)) {
            storages.push(*storage);
            latest = latest.max(*at);
        }
        if storages.is_empty() {
            return Ok(());
        }
        let txn = client.begin(TxnOptions::default()).await?;
        txn.delete_detached_links(&storages, latest).await?;
        txn.commit().await.map(drop)
    }

    fn in_use(&self) -> impl Iterator<Item = &Link> {
        self.links.by_storage.values().filter(move |stored| self.is_in_use(stored)).map(|(link, _)| link)
    }

    fn is_in_use(&self, (link, changed_at): &(Link, Timestamp)) -> bool {
        !link.is_detached || *changed_at > self.threshold
    }
}
