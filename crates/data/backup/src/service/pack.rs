//! Exports the next block of a task.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use env::Env;
use keyspace::encoding::take_uint;
use keyspace::{Key, Span, Timestamp};
use prost::Message;
use sqlstate::SqlResult;
use txn::{ExportReply, ExportRequest, ExportedVersion, TxnClient};

use crate::archive::{DataFile, Delta, Layer};
use crate::block::{Block, Version};
use crate::delta::{self, in_storage};
use crate::protocol::{KeySpan, Pack, Packed, Task};

/// The size of a block before compression, in full pages of an export.
const BLOCK_PAGES: usize = 8;

/// An increment may scan for long without finding a version, and requests between nodes have a time limit.
const PACK_TIME: Duration = Duration::from_secs(3);

/// A block that is being filled.
#[derive(Default)]
struct Filling {
    encoded: Vec<u8>,
    first_key: Option<Key>,
    /// The key and timestamp of the last version.
    last: Option<(Key, Timestamp)>,
}

pub(crate) async fn pack(env: &Env, txn: &TxnClient, pack: &Pack) -> SqlResult<Packed> {
    let Pack { task, since, at } = pack;
    let is_history = matches!(task.layer(), Layer::CatalogHistory | Layer::History);
    let (after, at) = if is_history { (Some(Timestamp(*since)), Timestamp(*at)) } else { (None, Timestamp(*since)) };
    let span = |span: &KeySpan| Span::new(Key::new(span.start.clone()), Key::new(span.end.clone()));
    let mut requests: VecDeque<_> = task.spans.iter().map(|it| ExportRequest::new(span(it), after, at)).collect();
    // The key whose newer versions are in an earlier block.
    let continued = requests.front().map(|first| first.span.start.clone()).zip(task.superseded_at.map(Timestamp));
    if let (Some(first), Some((_, superseded_at))) = (requests.front_mut(), &continued) {
        first.first_key_at = superseded_at.before();
    }
    let (mut block, deadline) = (Filling::default(), env.now() + PACK_TIME);
    let deltas = delta::by_storage(&task.deltas);
    while let Some(request) = requests.pop_front() {
        let delta = take_uint(&mut &request.span.start[..]).and_then(|storage| deltas.get(&storage).copied());
        let page = match delta.filter(|delta| delta.covers(&request.span.start)) {
            Some(delta) => export_difference(txn, delta, request).await?,
            None => txn.export(request).await?,
        };
        block.append(page.versions, is_history, continued.as_ref());
        page.resume.into_iter().for_each(|resume| requests.push_front(resume));
        if block.encoded.len() >= BLOCK_PAGES * env.knobs().scan_page_bytes || env.now() >= deadline {
            break;
        }
    }
    let last = block.last.clone().or(continued).filter(|_| is_history);
    let (rest, file) = (rest(task, requests, last, block.encoded.len()), block.entry(task));
    let block = env.blocking(move || Block::compress(&block.encoded)).await?;
    Ok(Packed { block, file, rest })
}

/// A page of the rows and deletions that turn the source of a delta into its storage, both as of the request's snapshot.
async fn export_difference(txn: &TxnClient, delta: &Delta, request: ExportRequest) -> SqlResult<ExportReply> {
    let (Span { start, end }, at) = (request.span.clone(), request.at);
    let own = txn.export(request).await?;
    let reached = own.resume.map_or_else(|| end.clone(), |rest| rest.span.start);
    let in_source = Span::new(in_storage(&start, delta.source), in_storage(&reached, delta.source));
    let source = txn.export(ExportRequest::new(in_source, None, at)).await?;
    let reached = source.resume.map_or(reached, |rest| in_storage(&rest.span.start, delta.storage));
    let own = own.versions.into_iter().filter(|row| row.key < reached);
    let mut changes: BTreeMap<_, _> = own.map(|row| (row.key, row.value)).collect();
    for row in source.versions {
        let (key, inherited) = delta.inherit(&row.key, row.value)?;
        match changes.entry(key) {
            Entry::Occupied(own) if *own.get() == inherited => {
                own.remove();
            }
            Entry::Occupied(_) => {}
            Entry::Vacant(deleted) => {
                deleted.insert(None);
            }
        }
    }
    Ok(ExportReply {
        versions: changes.into_iter().map(|(key, value)| ExportedVersion { key, at, value }).collect(),
        resume: (reached < end).then(|| ExportRequest::new(Span::new(reached, end), None, at)),
    })
}

/// `last` is the last version that the blocks so far have, if older ones of its key may follow.
fn rest(task: &Task, requests: VecDeque<ExportRequest>, last: Option<(Key, Timestamp)>, packed: usize) -> Option<Task> {
    let next_key = &requests.front()?.span.start;
    let superseded_at = last.filter(|(key, _)| key == next_key).map(|(_, at)| at.0);
    let spans =
        requests.into_iter().map(|it| KeySpan { start: it.span.start.into(), end: it.span.end.into() }).collect();
    let bytes = task.bytes.saturating_sub(packed as u64).max(1);
    Some(Task { layer: task.layer, spans, superseded_at, node: task.node, bytes, deltas: task.deltas.clone() })
}

impl Filling {
    fn append(&mut self, page: Vec<ExportedVersion>, is_history: bool, continued: Option<&(Key, Timestamp)>) {
        let (Some(first), Some(last)) = (page.first(), page.last()) else { return };
        let first_key = self.first_key.get_or_insert_with(|| first.key.clone());
        let superseded_at = continued.filter(|(key, _)| key == first_key).map(|(_, at)| at.0);
        self.last = Some((last.key.clone(), last.at));
        let version = |it: ExportedVersion| Version {
            key: it.key.into(),
            at: if is_history { it.at.0 } else { 0 },
            value: it.value,
        };
        self.encoded.extend(Block { versions: page.into_iter().map(version).collect(), superseded_at }.encode_to_vec());
    }

    fn entry(&self, task: &Task) -> Option<DataFile> {
        let storage = |key: &Key| take_uint(&mut &key[..]).expect("the spans of a task are within indexes");
        let (first_storage, last_storage) = (storage(self.first_key.as_ref()?), storage(&self.last.as_ref()?.0));
        Some(DataFile { layer: task.layer, first_storage, last_storage, ..DataFile::default() })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use env::Knobs;
    use keyspace::{IndexId, TableId, index_span};
    use kv_cluster::Cluster;
    use txn::TxnOptions;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn small_blocks_hold_each_moment_once_although_they_end_within_a_key() {
        let env = kv_cluster::env_with(Knobs { scan_page_bytes: 1, ..Knobs::default() });
        let span = index_span(TableId(1000), IndexId::PRIMARY);
        let key = |row: u8| Key::from([&span.start[..], &[row]].concat());
        let client = Cluster::start(env.clone(), 1, [key(2)]).await.gateway();
        let since = client.timestamp().await.unwrap().at;
        let (mut rows, mut moments) = (BTreeMap::new(), Vec::new());
        for step in 0..50_u8 {
            let (key, value) = (key(step % 4), (step % 7 != 0).then(|| Bytes::from(vec![step])));
            let txn = client.begin(TxnOptions::default()).await.unwrap();
            txn.writes().put(key.clone(), value.clone(), false).unwrap();
            rows.insert(Bytes::from(key), value);
            moments.push((txn.commit().await.unwrap(), rows.clone()));
        }
        let at = client.timestamp().await.unwrap().at;
        let spans = vec![KeySpan { start: span.start.to_bytes(), end: span.end.to_bytes() }];
        let (mut next, mut blocks) =
            (Some(Task { layer: Layer::History.into(), spans, ..Task::default() }), Vec::new());
        while let Some(task) = next {
            let packed = pack(&env, &client, &Pack { task, since: since.0, at: at.0 }).await.unwrap();
            blocks.push(Block::decompress(&packed.block).unwrap());
            next = packed.rest;
        }
        assert!(blocks.iter().any(|block| block.superseded_at.is_some()));
        for (at, rows) in moments {
            let visible = blocks.iter().flat_map(|block| block.visible_at(at));
            assert!(visible.map(|version| (&version.key, &version.value)).eq(&rows), "at {at}");
        }
    }
}
