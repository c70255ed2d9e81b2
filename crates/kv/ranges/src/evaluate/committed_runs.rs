//! Reading the runs of a committed transaction before they are resolved (rules 12 and 49).
//!
//! Resolving a run writes all of its rows on every replica. A small read takes its rows from the run's intent instead. The
//! writes of a committed transaction are final, so they can be loaded before the fence. They are used only if the run is
//! still in the intent index after the fence, which shows that no later write has replaced one.

use env::probe;
use keyspace::{Block, Key, PackedWrite, Span};
use rpc::KvResult;
use rpc::range::{ReadOp, ReadRequest};

use super::page::Narrowed;
use super::{Evaluation, engine_error, recovery};
use crate::replica::intents::RunIntent;

/// The most runs that one request loads. It waits for the resolution of others.
const RUNS_MAX: usize = 16;

/// The most keys that a scan takes from one run. A scan with larger pages gains more from the resolution.
const PAGE_KEYS_MAX: usize = 512;

#[derive(Default)]
pub struct CommittedRuns(Vec<(RunIntent, Block)>);

impl CommittedRuns {
    /// Loads the committed runs in the spans of `reads`, and shortens the scans that would take many of their keys.
    pub async fn load(
        request: &Evaluation<'_>,
        read: &ReadRequest,
        reads: &mut [Narrowed<'_>],
    ) -> KvResult<CommittedRuns> {
        let mut loaded = CommittedRuns::default();
        for Narrowed { op, span } in reads {
            let reverse = match op {
                ReadOp::Scan(scan) if (1..=PAGE_KEYS_MAX as u64).contains(&scan.rows_max) => scan.reverse,
                ReadOp::Scan(_) => continue,
                ReadOp::Get { .. } | ReadOp::Writer { .. } => false,
            };
            let is_narrowed = matches!(op, ReadOp::Scan(scan) if scan.span != *span);
            let mut runs = request.replica.intents.runs_in(span);
            if reverse {
                runs.reverse();
            }
            for (run, intent) in runs {
                if intent.at > read.at || Some(run.txn) == read.txn {
                    continue;
                }
                if loaded.rows_of(&run).is_none() {
                    if loaded.0.len() == RUNS_MAX || !recovery::has_committed(request, &intent).await? {
                        return Ok(loaded);
                    }
                    let Some(rows) = stored_rows(request, run.clone()).await? else { return Ok(loaded) };
                    // The scan was narrowed to its first stored rows, so it would need many requests to pass these
                    // deletions.
                    if is_narrowed && only_deletes(&rows, span) {
                        return Ok(loaded);
                    }
                    probe!("read_a_committed_run");
                    loaded.0.push((run.clone(), rows));
                }
                if loaded.rows_of(&run).is_some_and(|rows| shorten(span, reverse, rows)) {
                    break;
                }
            }
        }
        Ok(loaded)
    }

    pub fn rows_of(&self, run: &RunIntent) -> Option<&Block> {
        self.0.iter().find(|(loaded, _)| loaded == run).map(|(_, rows)| rows)
    }
}

/// `None` if the run has been resolved or expanded meanwhile. Its resolution reports a run that cannot be decoded.
async fn stored_rows(request: &Evaluation<'_>, run: RunIntent) -> KvResult<Option<Block>> {
    let snapshot = request.shared.engine.snapshot();
    let load = move || -> storage::Result<Option<Block>> {
        let stored = mvcc::get_intent(&*snapshot, &run.first)?;
        let intent = stored.filter(|intent| intent.txn == run.txn && intent.run_last.as_ref() == Some(&run.last));
        Ok(intent.and_then(|intent| intent.value).and_then(Block::decode))
    };
    request.shared.env.blocking(load).await.map_err(engine_error)
}

fn only_deletes(rows: &Block, span: &Span) -> bool {
    let (entries, mut within) = (rows.entries(), rows.entries().within(span));
    !within.is_empty() && within.all(|position| PackedWrite::decode(entries.get(position).1).value.is_none())
}

/// Returns true if `span` now ends within the run.
fn shorten(span: &mut Span, reverse: bool, rows: &Block) -> bool {
    let (entries, within) = (rows.entries(), rows.entries().within(span));
    if within.len() <= PAGE_KEYS_MAX {
        return false;
    }
    match reverse {
        true => span.start = Key::from(entries.key(within.end - PAGE_KEYS_MAX)),
        false => span.end = Key::from(entries.key(within.start + PAGE_KEYS_MAX)),
    }
    true
}
